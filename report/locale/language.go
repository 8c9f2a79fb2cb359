package locale

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"rmqbench/internal/i18n"
)

// Language is a language of reports. The zero value behaves as English.
type Language string

// The languages.
const (
	English Language = "en"
	Chinese Language = "zh" // simplified
)

// ParseLanguage returns the language of a name such as "zh", "zh-CN" or
// "zh_CN.UTF-8".
func ParseLanguage(name string) (Language, error) {
	first, _, _ := strings.Cut(strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name)), "-")
	if l := Language(first); l == English || l == Chinese {
		return l, nil
	}
	return "", i18n.Errorf("unsupported language %q: want en or zh", name)
}

// Headings translates the column headings of a table.
func (l Language) Headings(english ...string) []string {
	all := make([]string, len(english))
	for i, head := range english {
		all[i] = l.lookUpText(head)
	}
	return all
}

// Plural returns a number and its noun: "1 message", "2 messages".
func (l Language) Plural(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return l.Sprintf("%s "+noun, Count(n))
}

// List joins words: "a, b and c".
func (l Language) List(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}

	last := len(words) - 1
	all := words[0]
	for _, w := range words[1:last] {
		all = l.Text(i18n.Coded("list", "%s, %s", all, w))
	}

	return l.Sprintf("%s and %s", all, words[last])
}

// Paragraph joins sentences.
func (l Language) Paragraph(sentences ...string) string {
	return l.Sprintf("%s", strings.Join(sentences, " "))
}

// All returns the Message of each.
func (l Language) All(messages []i18n.Message) (texts []string) {
	for _, m := range messages {
		texts = append(texts, l.Message(m))
	}
	return texts
}

// IsUntranslated reports whether s is an English sentence on a page in another language. Screen readers need it
// marked.
func (l Language) IsUntranslated(s string) bool {
	return l == Chinese && strings.Count(s, " ") > 1 && !hasHan(s)
}

// Lower returns a name without its initial capital, for use within a line. Acronyms and Chinese are left alone.
func (l Language) Lower(name string) string {
	first, size := utf8.DecodeRuneInString(name)
	if second, _ := utf8.DecodeRuneInString(name[size:]); l == Chinese || !unicode.IsUpper(first) || unicode.IsUpper(second) {
		return name
	}
	return string(unicode.ToLower(first)) + name[size:]
}

// Message is Text as one clean line.
func (l Language) Message(m i18n.Message) string { return tidyChinese(OneLine(l.Text(m))) }

// Sentences returns messages as sentences, with a capital and a full stop. Untranslated text may
// join several errors, one on each line, which become a sentence each. Indented lines, such as the
// end of a node's log, belong to the line before them.
func (l Language) Sentences(messages []i18n.Message) (all []string) {
	for _, m := range messages {
		if text := l.Message(m); text != OneLine(m.Text) {
			all = append(all, strings.TrimSuffix(text, "。")+"。")
			continue
		}

		for line := range strings.SplitSeq(strings.ReplaceAll(m.Text, "\n ", " "), "\n") {
			line = Capitalize(OneLine(line))
			if line == "" {
				continue
			}
			if !strings.ContainsAny(line[len(line)-1:], ".!?>") {
				line += "."
			}
			all = append(all, line)
		}
	}

	return all
}
