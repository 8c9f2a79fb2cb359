package main

import (
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/refbroker/cli"
)

const firstSteps = `rmqbench shows what a RocketMQ cluster does when it is busy, or when part of it dies.

Start with this; it needs nothing but this program, and takes a minute:

  rmqbench run flashsale.yaml

Then
  rmqbench run flashsale.yaml --profile java-single   the same load on Apache RocketMQ in Java
  rmqbench compare flashsale.yaml --profiles go-single,java-single   both, interleaved and compared
  rmqbench run --rate 5000/s --duration 30s --size 1KiB   no file; add --namesrv or --endpoint for your cluster
  rmqbench init flashsale                             write that workload to a file, for editing
  rmqbench list                                       the built-in workloads and profiles
  rmqbench calibrate                                  the limits of this machine
  rmqbench help                                       every command
`

// flagValues describes the expected value by pflag's type name. Custom types have their own errors.
var flagValues = map[string]i18n.Message{
	"int": i18n.Sprintf("a whole number"), "int64": i18n.Sprintf("a whole number"),
	"duration": i18n.Sprintf("a time such as 30s"), "bool": i18n.Sprintf("true or false"),
}

func newRoot(s *state) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "rmqbench",
		Short: "Run scripted load against RocketMQ, and report latency, faults and lost messages",
		Long: "rmqbench runs a scripted load against a RocketMQ cluster. It measures latency from the moment\n" +
			"each message should have been sent (no coordinated omission), accounts for every acknowledged\n" +
			"message, and ends with a report and an exit code.\n\n" +
			"Exit codes: 0 success, 1 the cluster or the run failed, 2 invalid usage or input,\n" +
			"97 the result is inconclusive, 98 the run is not valid as a measurement, 99 a threshold failed.",
		Example:           "  rmqbench run flashsale.yaml",
		SilenceUsage:      true,
		SilenceErrors:     true,
		Args:              unknownCommand,
		PersistentPreRunE: checkExclusiveFlags,
		RunE: func(*cobra.Command, []string) error {
			if version {
				return s.printVersion()
			}
			return s.printf("%s", i18n.Phrase(firstSteps))
		},
	}

	root.SetOut(s.stdout)
	root.SetErr(s.stderr)
	root.Flags().BoolVarP(&version, "version", "v", false, "print the versions, as the command version does")
	root.PersistentFlags().BoolVar(&s.noColor, "no-color", false,
		"disable colors; they are also off if NO_COLOR is set or the output is not a terminal")
	root.PersistentFlags().Func("lang",
		"`LANGUAGE` of reports, help and messages: en or zh (default from LC_ALL or LANG)", s.setLanguage)

	root.SetFlagErrorFunc(s.explainFlagError)
	root.SetHelpCommand(newHelp())
	addGroup(root, "Run:", newRun(s), newCompare(s), newCapacity(s), newGenerator(s))
	addGroup(root, "Analyse:", newReport(s), newUI(s), newGate(s), newTrend(s), newExport(s))
	addGroup(root, "Set up:", newList(s), newInit(s), newValidate(s), newCluster(s), newCalibrate(s), newCleanup(s))
	root.AddCommand(newVersion(s), newNode(s), newCoordinator(s), newEcho(s))
	groupFlags(root)
	rejectUnknownShells(root)
	return root
}

// explainFlagError adds advice to an error of the flag parser.
func (s *state) explainFlagError(cmd *cobra.Command, err error) error {
	unknown, isUnknown := errors.AsType[*pflag.NotExistError](err)
	err = parserError(err)
	if !isUnknown {
		return usagef("%w; `%s --help` lists the flags", err, cmd.CommandPath())
	}

	name := unknown.GetSpecifiedName()
	near := nearestFlag(cmd, cmp.Or(unknown.GetSpecifiedShortnames(), name))
	switch before := cmd.Flags().Args(); {
	case len(before) > 0 && cmd.HasSubCommands(): // the flag is that of a mistyped command
		return unknownCommand(cmd, before)
	case cmd.Name() == "run" && s.asksForComparison(name):
		return s.referToCompare()
	case cmd.Flag("namesrv") != nil && name == "namesrvAddr": // as in RocketMQ's own tools
		err = i18n.Errorf("%w: give the address of your cluster with --namesrv HOST:PORT", err)
	case near != "":
		return usagef("%w; did you mean --%s? `%s --help` lists the flags", err, near, cmd.CommandPath())
	}

	return usagef("%w; `%s --help` lists the flags", err, cmd.CommandPath())
}

// rejectUnknownShells makes `completion foo` an error. Cobra checks arguments only for commands that have a
// RunE.
func rejectUnknownShells(root *cobra.Command) {
	root.InitDefaultCompletionCmd("completion")

	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Args = unknownCommand
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
			for _, shell := range cmd.Commands() {
				shell.Args = noArguments
			}
		}
	}
}

// newHelp replaces cobra's help command with one that fails for an unknown command.
func newHelp() *cobra.Command {
	return &cobra.Command{
		Use:   "help [command]",
		Short: "Show how to use a command",
		RunE: func(help *cobra.Command, args []string) error {
			cmd, rest, err := help.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return unknownCommand(cmd, rest)
			}
			cmd.InitDefaultHelpFlag()
			return cmd.Help()
		},
	}
}

// synonyms are what other tools call our commands and flags.
var synonyms = strictyaml.Synonyms{
	"validate": {"check", "lint"}, "compare": {"diff"}, "list": {"ls"}, "up": {"start"}, "down": {"stop"}, "out": {"output"},
	"init": {"import"}, "threshold": {"slo"}, "kube-namespace": {"namespace"},
}

// unknownCommand is the argument check of a command with subcommands, where any argument is an unknown one.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}

	var names []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}

	text := i18n.Sprintf("unknown command %q", args[0])
	near := synonyms.Nearest(args[0], names)
	if suggested := cmd.SuggestionsFor(args[0]); near == "" && len(suggested) > 0 { // short prefixes
		near = suggested[0]
	} else if !cmd.HasParent() && strings.HasSuffix(args[0], ".yaml") {
		near = "run " + args[0]
	}

	if near != "" {
		text = i18n.Sprintf("%s; did you mean %s?", text, near)
	}
	return usagef("%s\nType `%s` for a list of commands", text, strings.Replace(cmd.CommandPath(), "rmqbench", "rmqbench help", 1))
}

// nearestFlag returns the flag of cmd that the user probably meant, or "".
func nearestFlag(cmd *cobra.Command, typed string) string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	typed, _, _ = strings.Cut(typed, "=")
	return synonyms.Nearest(typed, names)
}

// newNode is the hidden command that runs one node of a Go cluster. Its flags are those of refbroker.
func newNode(s *state) *cobra.Command {
	return &cobra.Command{
		Use:                "node",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if code := cli.Run(cmd.Context(), args, s.stdout, s.stderr); code != exitOK {
				return &exitError{code: code}
			}
			return nil
		},
	}
}

// selfCommand returns the command line that runs this binary with args.
func selfCommand(args ...string) ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, i18n.Errorf("locating this executable: %w", err)
	}
	return append([]string{self}, args...), nil
}
