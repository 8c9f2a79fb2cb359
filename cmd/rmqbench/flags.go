package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// How many arguments a command takes.

// noArguments refuses arguments.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usageError(fmt.Errorf("%s takes no argument, found %q", cmd.CommandPath(), args[0]))
	}
	return nil
}

// oneArgument requires one argument; the error says which one.
func oneArgument(what string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) != 1 {
			return usageError(fmt.Errorf("want %s", what))
		}
		return nil
	}
}

// someArguments requires at least one argument; the error says what they are.
func someArguments(what string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usageError(fmt.Errorf("want %s", what))
		}
		return nil
	}
}

// commaFlag is a flag with a list. Given again, it adds to the list: who names a second target
// so means both.
type commaFlag struct {
	list  *string
	given bool
}

func commaVar(flags *pflag.FlagSet, list *string, name, value, usage string) {
	*list = value
	flags.Var(&commaFlag{list: list}, name, usage)
}

// Set implements pflag.Value.
func (f *commaFlag) Set(more string) error {
	if f.given {
		more = *f.list + "," + more
	}
	*f.list, f.given = more, true
	return nil
}

// String implements pflag.Value.
func (f *commaFlag) String() string { return *f.list }

// Type implements pflag.Value.
func (f *commaFlag) Type() string { return "string" }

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

// What the shell offers for arguments and flags. Files are offered too where a
// file will do.

func completions(all []listEntry) []cobra.Completion {
	var out []cobra.Completion
	for _, e := range all {
		out = append(out, cobra.CompletionWithDesc(e.Name, e.Description))
	}
	return out
}

// completeWorkload offers the library and the YAML files at hand.
func completeWorkload(_ *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var out []cobra.Completion
	for _, c := range completions(libraryWorkloads()) {
		if strings.HasPrefix(c, toComplete) {
			out = append(out, c)
		}
	}
	if len(out) == 0 {
		return []cobra.Completion{"yaml", "yml"}, cobra.ShellCompDirectiveFilterFileExt
	}
	return out, cobra.ShellCompDirectiveDefault
}

// completeRuns offers the runs that are kept where runs go, or else folders and archives.
func completeRuns(_ *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
	entries, _ := os.ReadDir(results.DefaultRoot) // none, when it is not there
	var out []cobra.Completion
	for _, e := range slices.Backward(entries) { // the newest first
		if e.IsDir() && strings.HasPrefix(e.Name(), toComplete) && !slices.Contains(args, e.Name()) {
			out = append(out, e.Name())
		}
	}
	if len(out) == 0 {
		return []cobra.Completion{strings.TrimPrefix(results.ArchiveSuffix, ".")}, cobra.ShellCompDirectiveFilterFileExt
	}
	return out, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
}

// completeTarget offers profiles and drivers for the flags of a command that has them.
func completeTarget(cmd *cobra.Command) {
	fixed := map[string]cobra.CompletionFunc{
		"profile": completeProfile,
		"driver":  cobra.FixedCompletions(runner.Drivers(), cobra.ShellCompDirectiveNoFileComp),
		"set":     cobra.NoFileCompletions,
	}
	for name, f := range fixed {
		if cmd.Flags().Lookup(name) == nil {
			continue
		}
		if err := cmd.RegisterFlagCompletionFunc(name, f); err != nil {
			panic(fmt.Sprintf("completion of --%s: %v", name, err)) // registered twice: a mistake of this program
		}
	}
}

// completeProfile reads the library only when the shell asks for it.
func completeProfile(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return completions(libraryProfiles()), cobra.ShellCompDirectiveDefault
}

func flagError(name, value string, err error, want string) error {
	if err != nil {
		return fmt.Errorf("--%s %s: %w", name, value, err)
	}
	return fmt.Errorf("--%s %s: want %s", name, value, want)
}

// toStdout stands for --markdown without a file.
const toStdout = "-"

// fileOrStdout is a flag with or without a file; the help shows it as --markdown[=FILE].
type fileOrStdout string

// noFile is the value of the flag alone.
const noFile = "FILE"

// Set implements pflag.Value.
func (f *fileOrStdout) Set(file string) error {
	if *f = fileOrStdout(file); file == noFile {
		*f = toStdout
	}
	return nil
}

// String implements pflag.Value.
func (f *fileOrStdout) String() string { return string(*f) }

// Type implements pflag.Value: of a bool, the help names no value but that in brackets.
func (f *fileOrStdout) Type() string { return "bool" }

// completeFiles offers files with these endings for flags.
func completeFiles(cmd *cobra.Command, endings map[string][]string) {
	for name, all := range endings {
		if err := cmd.MarkFlagFilename(name, all...); err != nil {
			panic(fmt.Sprintf("completion of --%s: %v", name, err)) // no such flag: a mistake of this program
		}
	}
}

// parseEffect reads --min-effect, "10%" or "0.1".
func parseEffect(text string) (float64, error) {
	number, percent := strings.CutSuffix(strings.TrimSpace(text), "%")
	v, err := strconv.ParseFloat(number, 64)
	if percent {
		v /= 100
	}
	if err != nil || !(v > 0 && v <= 10) || !percent && v >= 1 { // 5 is meant as 5 %
		return 0, fmt.Errorf("--min-effect %s: want a change such as 5%% or 0.05", text)
	}
	return v, nil
}

func commaList(list string) []string {
	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

// isAddress reports whether a server could listen on the address; the port may be a name.
func isAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	return err == nil
}
