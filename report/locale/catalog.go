package locale

import (
	"cmp"
	_ "embed" // for zh.json
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"rmqbench/internal/i18n"
)

//go:embed zh.json
var chineseJSON []byte

// chinese returns the catalog. It maps the code of a message, or the text of a term, to its translation.
var chinese = sync.OnceValue(func() (catalog map[string]string) {
	if err := json.Unmarshal(chineseJSON, &catalog); err != nil {
		panic("zh.json: " + err.Error()) // the file is embedded, and every test reads it
	}
	return catalog
})

// lookUpText returns the catalog's entry for an English text, or else that text.
func (l Language) lookUpText(english string) string {
	if l != Chinese {
		return english
	}
	return cmp.Or(chinese()[english], english)
}

// Sprintf is i18n.Sprintf for a text that is shown at once, such as a part of a report.
func (l Language) Sprintf(format string, args ...any) string {
	if l != Chinese {
		return fmt.Sprintf(i18n.ChooseForms(format, args), args...)
	}

	m := i18n.Sprintf(format, args...)
	return tidyChinese(l.expandFormat(l.lookUpText(m.Code), m, concat))
}

// Text translates a message by its code. It returns the English text if the code is missing or unknown, or if
// the arguments do not fit it.
func (l Language) Text(m i18n.Message) string {
	if m.Code == i18n.TermCode {
		return l.Term(m.Text)
	}
	if l != Chinese {
		return m.Text
	}

	format := chinese()[m.Code]
	isFormat := strings.Contains(m.Code, "%")
	switch {
	case m.Code == m.Text && len(m.Args) == 0: // a phrase, in which "%" is no verb
		return l.lookUpText(m.Text)
	case m.Code == i18n.TableCode && len(m.Args) == 1:
		return i18n.Align(l.Text(m.Args[0]))
	case isFormat && hasHan(format): // the same argument of an error may be Chinese or a name
		return l.expandFormat(format, m, joinChinese)
	case format != "":
		return l.expandFormat(format, m, concat)
	case isFormat && !strings.Contains(m.Code, "["): // with indexes, a stored format could expand without bound
		return l.expandFormat(m.Code, m, concat) // formats such as "%s %w" have their words in the arguments
	}

	return m.Text
}

// Term cleans and translates a value that runs store, such as "kill". It may share its entry with a heading.
// A role and its group are one value, "master of broker-a", as workloads write it.
func (l Language) Term(word string) string {
	word = Clean(word)
	if l != Chinese || strings.Contains(word, "%") {
		return word
	}
	if role, name, ok := strings.Cut(word, " of "); ok && chinese()["role."+role] != "" {
		return fmt.Sprintf(chinese()["role."+role], name)
	}
	return cmp.Or(chinese()[word], chinese()[Capitalize(word)], word)
}

// expandFormat replaces the verbs of format with the translated arguments of m, which are formatted already. It returns
// the English text if they do not fit.
func (l Language) expandFormat(format string, m i18n.Message, join func(a, b string) string) string {
	var text string
	var end, next, used int
	for _, at := range i18n.Verb.FindAllStringSubmatchIndex(format, -1) {
		text = join(text, format[end:at[0]])
		end = at[1]
		if format[at[0]:at[1]] == "%%" {
			text += "%"
			continue
		}

		next++
		if at[2] >= 0 {
			next, _ = strconv.Atoi(strings.Trim(format[at[2]:at[3]], "[]"))
		}

		used++
		if next < 1 || next > len(m.Args) {
			return m.Text
		}

		text = join(text, l.Text(m.Args[next-1]))
	}

	if used != len(m.Args) {
		return m.Text
	}
	return join(text, format[end:])
}

func concat(a, b string) string { return a + b }

// joinChinese joins a part of a translation and an argument, which may be Chinese or a name: with a space
// between Chinese and Latin, and none within Chinese.
func joinChinese(a, b string) string {
	left := strings.TrimSuffix(a, " ")
	right := strings.TrimPrefix(b, " ")
	last, _ := utf8.DecodeLastRuneInString(left)
	first, _ := utf8.DecodeRuneInString(right)
	isHan := func(r rune) bool { return unicode.Is(unicode.Han, r) }
	isLatin := func(r rune) bool { return r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r) || r == '`') }
	switch {
	case isHan(last) && isLatin(first), isLatin(last) && isHan(first):
		return left + " " + right
	case (isHan(last) || last == '）') && isHan(first):
		return left + right
	}

	return a + b
}

func hasHan(s string) bool {
	return strings.ContainsFunc(s, func(r rune) bool { return unicode.Is(unicode.Han, r) })
}

// tidyChinese removes the spaces after Chinese punctuation, which has its own spacing.
func tidyChinese(s string) string {
	var last rune
	return strings.Map(func(r rune) rune {
		if r == ' ' && strings.ContainsRune("，。；：！？、）", last) {
			return -1
		}
		last = r
		return r
	}, s)
}
