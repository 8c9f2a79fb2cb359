package main

import (
	"slices"

	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
)

// settingsFlag is a flag that may be repeated, and whose values are PATH=VALUE. It is where settings are parsed.
type settingsFlag struct {
	list   *setting.List
	origin setting.Origin
}

// settingsVar defines a flag that appends to list.
func settingsVar(flags *pflag.FlagSet, list *setting.List, name, usage string) {
	flags.Var(settingsFlag{list: list, origin: flagOrigin(name)}, name, usage)
}

func flagOrigin(name string) setting.Origin { return setting.Origin("--" + name) }

// errNoSeparator rejects a setting of which any part may be a secret, so that none can be shown.
var errNoSeparator = i18n.Errorf("want path=value, with `=` between them and no spaces")

// Set appends a setting, or returns errNoSeparator.
func (f settingsFlag) Set(text string) error {
	parsed := setting.Parse(f.origin, text)
	if parsed.LacksSeparator() {
		return errNoSeparator
	}

	*f.list = append(*f.list, parsed)
	return nil
}

func (f settingsFlag) String() string { return f.list.Redacted().String() }

// Type returns pflag's name for a repeatable flag, by which cobra knows to complete it again.
func (settingsFlag) Type() string { return "stringArray" }

// hasKey reports whether one of the user's settings, whose scopes are not resolved yet, sets a key of a scope.
func hasKey(given setting.List, scope setting.Scope, key string) bool {
	return slices.ContainsFunc(given, func(s setting.Setting) bool { return s.Path == key || s.Path == scope.Qualify(key) })
}
