package locale

import (
	"cmp"
	_ "embed" // for zh.json
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"rmqbench/results"
)

// catalog is the content of zh.json.
type catalog struct {
	Texts      map[string]string                                  // by the English format; in lower case once loaded
	Terms      map[string]string                                  // by a word that runs store, such as the action of a fault
	Messages   map[string]string                                  // by results.Message.Code; every verb is %s
	Rejections map[string]struct{ Meaning, Setting, Help string } // by results.Rejection.Explanation
}

//go:embed zh.json
var chineseJSON []byte

func parseChinese() (c catalog) {
	if err := json.Unmarshal(chineseJSON, &c); err != nil {
		panic("zh.json: " + err.Error()) // the file is embedded, and every test reads it
	}
	return c
}

var chineseCatalog = sync.OnceValue(func() catalog {
	c := parseChinese()
	texts := make(map[string]string, len(c.Texts))
	for english, chinese := range c.Texts {
		texts[strings.ToLower(english)] = chinese
	}
	c.Texts = texts
	return c
})

// Term translates a word that runs store, such as "kill" or the fault target "master of broker-a".
// Other text is only cleaned.
func (l Language) Term(word string) string {
	word = Clean(word)
	if l != Chinese {
		return word
	}
	c := chineseCatalog()
	if term := cmp.Or(c.Terms[word], c.Texts[strings.ToLower(word)]); term != "" && !strings.Contains(term, "%") {
		return term
	}
	if role, name, ok := strings.Cut(word, " of "); ok && c.Terms[role+" of %s"] != "" {
		return fmt.Sprintf(c.Terms[role+" of %s"], name)
	}
	return word
}

// Message translates a message by its code, as one clean line. It returns the English text if the
// code is missing or unknown, or if the arguments do not fit it.
func (l Language) Message(m results.Message) string {
	if m.Code == results.TermCode {
		return l.Term(m.Text)
	}
	if l != Chinese || chineseCatalog().Messages[m.Code] == "" {
		return OneLine(m.Text)
	}
	args := make([]any, len(m.Args))
	for i, arg := range m.Args {
		args[i] = l.Message(arg)
	}
	format := chineseCatalog().Messages[m.Code]
	if strings.Count(strings.ReplaceAll(format, "%%", ""), "%") != len(args) {
		return OneLine(m.Text)
	}
	return tidyChinese(fmt.Sprintf(format, args...))
}

// Sentences returns messages as sentences, with a capital and a full stop. Untranslated text may
// join several errors, one on each line, which become a sentence each. Indented lines, such as the
// end of a node's log, belong to the line before them.
func (l Language) Sentences(messages []results.Message) (all []string) {
	for _, m := range messages {
		if text := l.Message(m); text != OneLine(m.Text) {
			all = append(all, strings.TrimSuffix(text, "。")+"。")
			continue
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(m.Text, "\n ", " "), "\n") {
			if line = Capitalize(OneLine(line)); line == "" {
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

// Rejection returns r with its explanation translated.
func (l Language) Rejection(r results.Rejection) results.Rejection {
	if l == Chinese {
		e := chineseCatalog().Rejections[r.Explanation]
		r.Meaning, r.Setting, r.Help = cmp.Or(e.Meaning, r.Meaning), cmp.Or(e.Setting, r.Setting), cmp.Or(e.Help, r.Help)
	}
	return r
}
