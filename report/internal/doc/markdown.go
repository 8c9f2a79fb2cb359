package doc

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rmqbench/report/locale"
)

// Markdown returns the header and the brief sections as GitHub-flavoured Markdown.
func Markdown(v *Document) string {
	var b strings.Builder
	fmt.Fprintf(&b, "## %s\n\n", EscapeMarkdown(v.Title))
	fmt.Fprintf(&b, "**%s %s** – %s\n\n", v.Mark, v.Verdict, EscapeMarkdown(v.Sentence))

	for _, warning := range v.Conditions.Warnings {
		fmt.Fprintf(&b, "> **⚠ %s** %s\n\n", v.Lang.Sprintf("Warning:"), EscapeMarkdown(warning))
	}

	for _, r := range v.Reasons {
		fmt.Fprintf(&b, "- %s\n", EscapeMarkdown(locale.Clean(r)))
	}

	if v.Summary != "" {
		fmt.Fprintf(&b, "\n**%s**\n", EscapeMarkdown(v.Summary))
	}

	b.WriteByte('\n')
	if v.Thresholds != nil {
		WriteMarkdownTable(&b, *v.Thresholds)
	}

	for _, n := range v.Headlines {
		fmt.Fprintf(&b, "- %s: **%s** %s\n", EscapeMarkdown(n.Label), EscapeMarkdown(n.Value), EscapeMarkdown(n.Note))
	}

	b.WriteByte('\n')
	writeMarkdownNotes(&b, v.Findings)
	writeMarkdownConditions(&b, v)

	for _, s := range v.Sections {
		if (s.Brief || s.ID == "reproduce") && s.hasContent() {
			writeMarkdownSection(&b, s)
		}
	}

	return b.String()
}

func writeMarkdownConditions(b *strings.Builder, v *Document) {
	section := Section{Title: v.Lang.Sprintf("Conditions of the test"), Facts: v.Conditions.Facts}
	if commands := v.Conditions.Commands; len(commands) > 0 {
		section.Code = []Code{{Text: strings.Join(commands, "\n")}}
	}

	if section.hasContent() {
		writeMarkdownSection(b, section)
	}
}

func writeMarkdownSection(b *strings.Builder, s Section) {
	fmt.Fprintf(b, "### %s\n\n", EscapeMarkdown(s.Title))

	for _, p := range slices.Concat(s.Lead, s.Caveats) {
		fmt.Fprintf(b, "%s\n\n", EscapeMarkdown(p))
	}

	for _, t := range s.Tables {
		if t.PageOnly {
			continue
		}
		fmt.Fprintf(b, "%s:\n\n", EscapeMarkdown(t.Caption))
		WriteMarkdownTable(b, t)
	}

	writeMarkdownFacts(b, s.Facts)
	writeMarkdownNotes(b, s.Notes)

	for _, c := range s.Code {
		if !c.Collapsed {
			fence := "```"
			for strings.Contains(c.Text, fence) {
				fence += "`"
			}
			fmt.Fprintf(b, "%s\n%s\n%s\n\n", fence, c.Text, fence)
		}
	}
}

func writeMarkdownNotes(b *strings.Builder, notes []Note) {
	for _, n := range notes {
		fmt.Fprintf(b, "**%s**\n\n", EscapeMarkdown(n.Title))
		writeMarkdownFacts(b, n.Facts)
	}
}

func writeMarkdownFacts(b *strings.Builder, facts []Fact) {
	for _, f := range facts {
		fmt.Fprintf(b, "- %s: %s\n", EscapeMarkdown(f.Name), EscapeMarkdown(f.Value))
	}
	if len(facts) > 0 {
		b.WriteByte('\n')
	}
}

// WriteMarkdownTable writes a table without its caption.
func WriteMarkdownTable(b *strings.Builder, t Table) {
	write := func(cells []string) {
		for _, c := range cells {
			b.WriteString("| " + EscapeMarkdown(c) + " ")
		}
		b.WriteString("|\n")
	}

	write(t.Head)

	for i := range t.Head {
		if isTextColumn(t, i) {
			b.WriteString("|:--")
		} else {
			b.WriteString("|--:")
		}
	}

	b.WriteString("|\n")

	for _, r := range t.Rows {
		write(r.Texts())
	}

	b.WriteByte('\n')
}

// EscapeMarkdown keeps names from being read as markup. A flag or a command in backticks remains a code span.
func EscapeMarkdown(text string) string {
	var b strings.Builder
	end := 0
	for _, span := range codeSpan.FindAllStringIndex(text, -1) {
		if code := text[span[0]:span[1]]; plainCode.MatchString(code) {
			b.WriteString(escapeMarkup(text[end:span[0]]))
			b.WriteString(code)
			end = span[1]
		}
	}

	b.WriteString(escapeMarkup(text[end:]))
	return b.String()
}

var (
	codeSpan = regexp.MustCompile("`[^`]*`")
	// plainCode matches a span that is harmless even if a renderer pairs the backticks in another way.
	plainCode = regexp.MustCompile("^`[\\w .,:=/%-]+`$")
)

var escapeMarkup = strings.NewReplacer(`\`, `\\`, "`", "\\`", "*", `\*`, "_", `\_`, "|", `\|`, "<", "&lt;", ">", "&gt;",
	"[", `\[`, "]", `\]`, "#", `\#`, "@", "&#64;").Replace
