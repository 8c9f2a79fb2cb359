package main

import (
	"cmp"

	"rmqbench/report/locale"
)

// language is the value of --lang.
type language struct{ locale.Language }

// Set takes "zh" as well as "zh_CN.UTF-8".
func (l *language) Set(name string) (err error) {
	l.Language, err = locale.ParseLanguage(name)
	return err
}

func (l *language) String() string { return string(l.Language) }

// Type names the value in the help.
func (l *language) Type() string { return "language" }

// language is that of all texts for people: the one asked for, or that of the
// locale, as other programs do. What programs read is the same in all of them.
func (s *state) language() locale.Language {
	if s.lang.Language != "" {
		return s.lang.Language
	}
	l, err := locale.ParseLanguage(cmp.Or(s.getenv("LC_ALL"), s.getenv("LC_MESSAGES"), s.getenv("LANG")))
	if err != nil { // C, POSIX, or one that there are no texts in
		return locale.English
	}
	return l
}
