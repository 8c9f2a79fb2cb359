// Package option lets an error carry the options that it concerns, as arguments of its message:
//
//	i18n.Errorf("directory %s already holds a run: choose another with %s", dir, option.Out)
//
// An option is printed as the user of rmqbench writes it. It also has the field that a caller of package runner sets
// in its place. Because an option is a message, it is kept when an error is wrapped or sent to another process.
package option

import (
	"slices"

	"rmqbench/internal/i18n"
)

// The options that errors name.
var (
	AllowPodFaults = define("--allow-pod-faults", "Options.PodFaults")
	Context        = define("--context", "Options.PodFaults.Context")
	Data           = define("--data", "Options.Nodes.Data")
	Driver         = define("--driver", "Options.Driver")
	Endpoint       = define("--endpoint", "Options.Set[endpoint]")
	FromTopic      = define("--from-topic", "Config.Topics")
	Listen         = define("--listen", "Options.Generators")
	Namesrv        = define("--namesrv", "Options.Set[namesrv]")
	On             = define("--on", "Options.Generators")
	Out            = define("--out", "Options.Out")
	Profile        = define("--profile", "Options.Profile")
	Resume         = define("--resume", "SeriesOptions.Resume")
	SecretKey      = define(SecretKeyEnv, "Options.Credentials.SecretKey")
	Set            = define("--set", "Options.Set")
)

// SecretKeyEnv is the environment variable from which rmqbench reads the secret key.
const SecretKeyEnv = "RMQBENCH_SECRET_KEY"

// code is the code of every option. The catalog has no entry for it, so an option is the same in every language.
const code = "option"

func define(flag, field string) i18n.Message {
	return i18n.Message{Code: code, Args: i18n.Arguments{i18n.Plain(field)}, Text: flag}
}

// Name has both names of an option.
type Name struct {
	Flag  string // of rmqbench, or its environment variable: "--out"
	Field string // for a caller of package runner: "Options.Out", or "Options.Set[namesrv]" for the setting with that path
}

// Find returns the options among the arguments of m, at any depth, in their order and without duplicates.
func Find(m i18n.Message) (names []Name) {
	if m.Code == code && len(m.Args) == 1 {
		return []Name{{Flag: m.Text, Field: m.Args[0].Text}}
	}

	for _, arg := range m.Args {
		for _, name := range Find(arg) {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
