package protocol

import (
	"strconv"
	"strings"
)

// Language is the language of the program that sent a command: RocketMQ's
// LanguageCode, a byte in the binary header and a name in the JSON one.
type Language uint8

// The languages that RocketMQ knows.
const (
	LanguageJava Language = iota
	LanguageCPP
	LanguageDotNet
	LanguagePython
	LanguageDelphi
	LanguageErlang
	LanguageRuby
	LanguageOther
	LanguageHTTP
	LanguageGo
	LanguagePHP
	LanguageOMS
	LanguageRust
	LanguageNodeJS
)

// LanguageUnknown stands for all names that RocketMQ does not know.
const LanguageUnknown Language = 255

var languageNames = [...]string{
	"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER",
	"HTTP", "GO", "PHP", "OMS", "RUST", "NODE_JS",
}

// String returns the name that is used in JSON headers.
func (l Language) String() string {
	if int(l) < len(languageNames) {
		return languageNames[l]
	}
	return "UNKNOWN"
}

// parseLanguage accepts a name in any case or an ordinal, as fastjson does. Anything else is LanguageUnknown.
func parseLanguage(name string) Language {
	for i, n := range languageNames {
		if strings.EqualFold(n, name) {
			return Language(i)
		}
	}
	if name != "" && name[0] <= '9' {
		if n, err := strconv.Atoi(name); err == nil && n >= 0 && n < len(languageNames) {
			return Language(n)
		}
	}
	return LanguageUnknown
}

// MarshalText returns the language's name.
func (l Language) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText reads a name. An unknown one becomes LanguageUnknown.
func (l *Language) UnmarshalText(text []byte) error {
	*l = parseLanguage(string(text))
	return nil
}
