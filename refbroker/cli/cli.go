// Package cli is the command line of refbroker. It runs each role of a cluster as a process of its own, with
// the flags and files of Java's scripts (NamesrvStartup, BrokerStartup and so on), and inspects stores. The command
// dev runs refbroker.Start. The package is outside internal only because both cmd/refbroker and
// cmd/rmqbench call it.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/remoting"
)

// Exit codes, see docs/design.md.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2 // wrong flags, configuration or environment
)

// usageError is an error that the user can fix. Its text says what is wrong, where, and what to do.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// Run runs a command of refbroker, such as "broker", "-n", "127.0.0.1:9876". A node runs until ctx ends or the
// process receives SIGINT, SIGTERM or SIGHUP. When it is ready, it writes Java's "boot success" line to stdout.
// Errors go to stderr, and so do logs unless --log-dir is given.
//
// Run returns the exit code: 0 on success, 1 if the command failed, and 2 for an error that the user can fix:
// wrong flags or settings, a port in use, a directory without permission.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signals = append(signals, syscall.SIGHUP)
	}

	ctx, stop := signal.NotifyContext(ctx, signals...)
	remoting.AddPollerProcs()
	var heap sync.WaitGroup
	heap.Go(func() { budget.ManageHeap(ctx) })
	defer heap.Wait()
	defer stop()

	root := newRoot()
	root.SetArgs(expandShortFlags(args))
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}

	fmt.Fprintf(stderr, "refbroker: %v\n", err) //nolint:errcheck // nowhere left to report it

	switch {
	case errors.Is(err, store.ErrStopped): // a signal interrupted the recovery
		return exitOK
	case errors.As(err, new(usageError)):
		return exitUsage
	}

	return exitFailed
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "refbroker",
		Short: "A RocketMQ 5.3 compatible name server, broker, controller and proxy",
		Long: `refbroker runs one node of a RocketMQ 5.3 compatible cluster. Flags, configuration
files and their keys are those of mqnamesrv, mqbroker, mqcontroller and mqproxy;
clients and mqadmin of Apache RocketMQ work with it unchanged.`,
		Example: `  refbroker dev     # all nodes in one process, for the tests of an application

  refbroker namesrv &
  refbroker broker -n 127.0.0.1:9876`,
		Version:       version(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArgs,
		PersistentPreRunE: func(*cobra.Command, []string) error {
			if _, err := remoting.FrameLimit(); err != nil {
				return usagef("%w", err)
			}
			return nil
		},
		RunE: showHelp,
	}

	root.AddCommand(devCommand(), readyCommand(),
		namesrvCommand(), brokerCommand(), controllerCommand(), proxyCommand(), containerCommand(), storeCommand())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = fmt.Errorf("--%s %s: want %s", invalid.GetFlag().Name, invalid.GetValue(), describeValue(invalid.GetFlag()))
		}
		return usagef("%w; see %s --help", err, cmd.CommandPath())
	})
	return root
}

// describeValue says which values a flag accepts.
func describeValue(flag *pflag.Flag) string {
	return cmp.Or(map[string]string{
		"bool": "true or false", "duration": "a duration such as 1s", "stringSlice": "a list separated by commas",
	}[flag.Value.Type()], "a whole number")
}

func showHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// version returns the version of the module, with the commit if the Go tool knew it.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "unknown"
}

// noArgs rejects positional arguments.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usagef("unknown command or argument %q; see %s --help", args[0], cmd.CommandPath())
	}
	return nil
}

// nodeArgs is noArgs for nodes. Many users pass settings as arguments, such as autoCreateTopicEnable=true. As
// in Java, they have no effect and the node starts, but with a warning.
func nodeArgs(cmd *cobra.Command, args []string) error {
	settings := slices.IndexFunc(args, func(word string) bool { return !strings.Contains(word, "=") })
	if settings >= 0 {
		return noArgs(cmd, args[settings:])
	}
	for _, word := range args {
		cmd.PrintErrf("refbroker: %s has no effect here: put settings in the file given with -c\n", word)
	}
	return nil
}

// namesrvHelp describes -n for the roles that use it.
const namesrvHelp = "name server `ADDR`esses, host:port separated by \";\" (default: namesrvAddr of the file, else $NAMESRV_ADDR)"

// completeFlag offers fixed values for a flag in shell completion.
func completeFlag(cmd *cobra.Command, flag string, values ...string) {
	_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
}

// nodeFlags are the flags that all roles have, named as Java's.
type nodeFlags struct {
	configFile  string
	namesrvAddr string
	printAll    bool
	logFlags
	pprofAddress string
}

func (f *nodeFlags) register(cmd *cobra.Command, help string) {
	cmd.Flags().StringVarP(&f.configFile, "configFile", "c", "", "configuration `FILE`, Java properties")
	cmd.Flags().StringVarP(&f.namesrvAddr, "namesrvAddr", "n", "", help)
	cmd.Flags().BoolVarP(&f.printAll, "printConfigItem", "p", false, "print all settings with their values, and exit")
	cmd.MarkFlagFilename("configFile", "conf", "properties") //nolint:errcheck // the flag exists
	f.registerLog(cmd)
	f.registerPprof(cmd)
}

// loadTLS reads the TLS settings that the nodes of a machine share into targets. own are the node's
// own settings, which may name the file.
func loadTLS(log *slog.Logger, own *conf.Properties, targets ...any) error {
	if err := conf.LoadTLS(log, own, targets...); err != nil {
		return usagef("tls.config.file: %w", err)
	}
	return nil
}

// load reads the configuration file, if there is one, into targets.
func (f *nodeFlags) load(log *slog.Logger, targets ...any) (*conf.Properties, error) {
	if conf.Home() == "" {
		return nil, usagef("this user has no home directory, where nodes keep their files; set the environment variable HOME")
	}
	if f.configFile == "" {
		return nil, loadTLS(log, nil, targets...)
	}

	p, err := conf.Load(f.configFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usagef("configuration file %s does not exist; check the path given with -c", f.configFile)
	}
	if err != nil {
		return nil, usagef("configuration file %s cannot be read: %w; check the path given with -c", f.configFile, err)
	}

	for _, e := range p.CutComments() {
		log.Warn("ignoring a comment after a value; Java would read it as part of the value", "file", p.Name, "line", e.Line,
			"key", e.Key)
	}

	if err := loadTLS(log, p, targets...); err != nil {
		return nil, err
	}

	conf.Warn(log, conf.Apply(p, targets...))
	return p, nil
}

// startError adds advice to a startup error that the user can fix. portKey is the setting of the node's port.
func startError(err error, portKey string) error {
	if errors.Is(err, exporter.ErrListen) {
		portKey = exporter.ErrListen.Error()
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return usagef("the port is in use: %w; stop the other process or set %s in the file given with -c", err, portKey)
	}
	if errors.Is(err, syscall.EACCES) || errors.Is(err, fs.ErrPermission) {
		return usagef("permission denied: %w; "+
			"run as a user with permission, or set another path or port in the file given with -c", err)
	}

	return err
}

// serve prints the ready line, waits for the command's context to end, and closes the node.
func (f *nodeFlags) serve(cmd *cobra.Command, log *slog.Logger, node io.Closer, ready string) error {
	err := f.announce(cmd, ready, log)
	if err == nil {
		<-cmd.Context().Done()
	}
	return errors.Join(err, node.Close())
}

// serializeType returns the encoding that the ready line names.
func serializeType() string {
	if os.Getenv("ROCKETMQ_SERIALIZE_TYPE") == "ROCKETMQ" {
		return "ROCKETMQ"
	}
	return "JSON"
}
