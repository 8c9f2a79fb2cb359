package locale

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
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

// Translate returns an English word or sentence from the record of a run in the language, if it
// is known there.
func (l Language) Translate(text string) string {
	if l != Chinese {
		return text
	}
	return tidyChinese(chineseCatalog().translate(text))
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
		if f, ok := chineseCatalog().texts[strings.ToLower(english)]; ok {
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

// catalog has the translations into a language.
type catalog struct {
	texts  map[string]string // by the English format in small letters
	stored []storedSentence
}

// storedSentence is one that a run was stored with, in English.
type storedSentence struct {
	pattern *regexp.Regexp
	chinese string
}

//go:embed zh.json
var chineseJSON []byte

var chineseFile = sync.OnceValue(func() (file struct{ Texts, Refusals, Stored map[string]string }) {
	if err := json.Unmarshal(chineseJSON, &file); err != nil {
		panic("zh.json: " + err.Error())
	}
	return file
})

var chineseCatalog = sync.OnceValue(func() *catalog {
	c, chineseStored := &catalog{texts: map[string]string{}}, chineseFile().Stored
	for _, m := range []map[string]string{chineseFile().Texts, chineseFile().Refusals} {
		for english, f := range m {
			c.texts[strings.ToLower(english)] = f
		}
	}
	for _, action := range []string{"kill", "stop", "restart", "freeze", "partition", "delay", "loss", "fullDisk", "slowDisk"} {
		for role, f := range map[string]string{"master": "主节点", "slave": "从节点", "controller": " Controller", "namesrv": " NameServer",
			"controller leader": " Controller Leader", "controller follower": " Controller Follower"} {
			c.texts[strings.ToLower(action)+" "+role] = chineseStored[action] + f
		}
	}
	for _, english := range slices.Sorted(maps.Keys(chineseStored)) {
		c.store(english, chineseStored[english])
		if reason, ok := WithoutAdvice(english, "): "); ok {
			translated, _ := WithoutAdvice(chineseStored[english], "）。", "）：")
			c.store(reason, translated)
		}
	}
	return c
})

func (c *catalog) store(english, translated string) {
	pattern := strings.NewReplacer("%s", "(.+?)", "%%", "%").Replace(regexp.QuoteMeta(english))
	c.stored = append(c.stored, storedSentence{regexp.MustCompile("(?is)^" + pattern + `\.?$`), translated})
}

// WithoutAdvice cuts a stored reason after the bracket that ends it. What follows the first
// of stops says what to do about the problem.
func WithoutAdvice(reason string, stops ...string) (string, bool) {
	for _, stop := range stops {
		if i := strings.Index(reason, stop); i >= 0 {
			return reason[:i] + string([]rune(stop)[0]), true
		}
	}
	return reason, false
}

// ofShards is a sentence on some shards of a merged run.
var ofShards = regexp.MustCompile(`(?is)^shards? ([\d, ]+): (.+)$`)

// translate returns the Chinese for a word, or for a sentence whose pattern is known and the
// words within it. What is not known stays English.
func (c *catalog) translate(text string) string {
	if m := ofShards.FindStringSubmatch(text); m != nil {
		return "压测端 " + m[1] + "：" + c.translate(m[2])
	}
	if f, ok := c.texts[strings.ToLower(text)]; ok && !strings.Contains(f, "%") {
		return f
	}
	for _, known := range c.stored {
		m := known.pattern.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		args := make([]any, len(m)-1)
		for i, part := range m[1:] {
			args[i] = c.translate(part)
		}
		translated := fmt.Sprintf(known.chinese, args...)
		if strings.HasSuffix(text, ".") && !strings.HasSuffix(translated, "。") {
			translated += "。"
		}
		return translated
	}
	return text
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
