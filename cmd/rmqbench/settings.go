package main

import (
	"slices"

	"github.com/spf13/pflag"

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

func (f settingsFlag) Set(text string) error {
	*f.list = append(*f.list, setting.Parse(f.origin, text))
	return nil
}

func (f settingsFlag) String() string { return f.list.Redacted().String() }

// Type returns pflag's name for a repeatable flag, by which cobra knows to complete it again.
func (settingsFlag) Type() string { return "stringArray" }

// hasKey reports whether one of the user's settings, whose scopes are not resolved yet, sets a key of a scope.
func hasKey(given setting.List, scope setting.Scope, key string) bool {
	return slices.ContainsFunc(given, func(s setting.Setting) bool { return s.Path == key || s.Path == scope.Qualify(key) })
}

// concealArgument conceals the secrets in an argument, which may be a setting whose --set was forgotten.
func concealArgument(arg string) string { return setting.Parse("", arg).Concealed().String() }
