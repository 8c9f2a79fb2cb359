package locale

import (
	"fmt"
	"strings"
	"unicode"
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
	return "", fmt.Errorf("unsupported language %q: want en or zh", name)
}

// Sprintf is fmt.Sprintf with the translation of an English format, which must be a literal. Formats are
// matched without regard to case. To give the same words a second translation, use indexed verbs such as %[1]s.
func (l Language) Sprintf(format string, args ...any) string {
	if l != Chinese {
		return fmt.Sprintf(format, args...)
	}
	return tidyChinese(fmt.Sprintf(l.lookup(format), args...))
}

// Headings translates the column headings of a table.
func (l Language) Headings(english ...string) []string {
	all := make([]string, len(english))
	for i, head := range english {
		all[i] = l.lookup(head)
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
		all = l.Sprintf("%[1]s, %[2]s", all, w)
	}
	return l.Sprintf("%s and %s", all, words[last])
}

// Paragraph joins sentences.
func (l Language) Paragraph(sentences ...string) string {
	return l.Sprintf("%s", strings.Join(sentences, " "))
}

// Deferred is a text whose language is chosen later, because programs need it in English.
type Deferred func(Language) string

// All returns the texts in the language.
func (l Language) All(all []Deferred) []string {
	var texts []string
	for _, s := range all {
		texts = append(texts, s(l))
	}
	return texts
}

// lookup returns the translation of an English format, or the format itself.
func (l Language) lookup(english string) string {
	if l == Chinese {
		if f, ok := chineseCatalog().Texts[strings.ToLower(english)]; ok {
			return f
		}
	}
	return english
}

// IsUntranslated reports whether s is an English sentence on a page in another language. Screen readers need it
// marked.
func (l Language) IsUntranslated(s string) bool {
	return l == Chinese && strings.Count(s, " ") > 1 && !strings.ContainsFunc(s, func(r rune) bool { return unicode.Is(unicode.Han, r) })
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

// Lower returns a name in lower case, for use within a line. Chinese is left alone.
func (l Language) Lower(name string) string {
	if l == Chinese {
		return name
	}
	return strings.ToLower(name)
}
