package main

import (
	"os"
	"regexp"
	"strings"

	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
)

var (
	// settingForm matches PATH=VALUE, but neither a flag nor a threshold.
	settingForm = regexp.MustCompile(`^\w[\w.-]*=[^=]`)
	// keyWithoutValue matches a key whose value a stray space may have made the next argument.
	keyWithoutValue = regexp.MustCompile(`^[\w.-]*[:=]$`)
)

// concealArguments conceals the secrets in a text that may repeat mistyped or misplaced arguments
// of the command line, whole or in parts.
func (s *state) concealArguments(text string) string {
	replace := func(typed, shown string) {
		const minLength = 4 // shorter texts also occur in ordinary words
		if len(typed) >= minLength {
			text = strings.ReplaceAll(text, typed, shown)
		}
	}

	for i, arg := range s.args {
		if _, err := os.Stat(arg); err == nil {
			continue // a file may have any name, such as password-reset.yaml
		}

		if i > 0 && !strings.HasPrefix(arg, "-") {
			replace(arg, concealArgument(s.args[i-1], arg))
		}

		// An error may quote only one side of an "=", and a path without its scope.
		for rest := arg; rest != ""; {
			replace(rest, setting.Parse("", rest).Concealed().String())

			var path string
			path, rest, _ = strings.Cut(rest, "=")
			_, key, _ := strings.Cut(path, ".")
			replace(path, secret.ConcealKey(path))
			replace(key, secret.ConcealKey(key))
		}
	}

	return secret.ConcealURLs(text)
}

// concealArgument conceals an argument if the one before it shows that it is misplaced.
func concealArgument(previous, arg string) string {
	switch {
	case isSettingsFlag(previous):
		if setting.Parse("", arg).LacksSeparator() { // another error may come before errNoSeparator
			return secret.Concealed
		}
	case keyWithoutValue.MatchString(previous):
		return secret.Concealed
	case settingForm.MatchString(arg) && mayHoldSecret(arg): // its --set was forgotten
		path, _, _ := strings.Cut(arg, "=")
		return path + "=" + secret.Concealed
	}
	return arg
}

func isSettingsFlag(arg string) bool {
	return arg == string(setting.SetFlag) || arg == string(setting.VaryFlag)
}
