// Package cli is the command line of refbroker. It runs each role of a cluster as a
// process of its own, with the flags and files of Java's scripts, and looks into stores.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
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
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/remoting"
)

// Exit codes, see docs/design.md.
const (
	exitFine   = 0
	exitFailed = 1
	exitUsage  = 2 // wrong flags, configuration or surroundings: the user can mend it
)

// usageError is a mistake that the user can mend. Its text says what is wrong, where,
// and what to do.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// Run runs a command of refbroker, such as "broker", "-n", "127.0.0.1:9876". A node runs
// until ctx ends or the process receives SIGINT, SIGTERM or SIGHUP. When it is ready, it
// writes Java's "boot success" line to stdout. Logs and errors go to stderr.
//
// Run returns the exit code: 0 if all went well, 1 if the command failed, and 2 if the
// user can mend it: wrong flags or settings, a port in use, a folder without rights.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	endings := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		endings = append(endings, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, endings...)
	var heap sync.WaitGroup
	heap.Go(func() { budget.ManageHeap(ctx) })
	defer heap.Wait()
	defer stop()
	root := newRoot()
	root.SetArgs(longFlags(args))
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitFine
	}
	fmt.Fprintf(stderr, "refbroker: %v\n", err) //nolint:errcheck // nowhere else to say it
	switch {
	case errors.Is(err, store.ErrStopped): // as somebody wanted
		return exitFine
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
		Example: `  refbroker namesrv &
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
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}
	root.AddCommand(namesrvCommand(), brokerCommand(), controllerCommand(), proxyCommand(), containerCommand(), storeCommand())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if no := (*pflag.InvalidValueError)(nil); errors.As(err, &no) {
			want := "a whole number"
			if no.GetFlag().Value.Type() == "bool" {
				want = "true or false"
			}
			err = fmt.Errorf("--%s %s: want %s", no.GetFlag().Name, no.GetValue(), want)
		}
		return usagef("%w; see %s --help", err, cmd.CommandPath())
	})
	return root
}

// version returns the version of the module, with the commit if the Go tool knew it.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "unknown"
}

// noArgs refuses what is neither a flag nor a command.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usagef("unknown command or argument %q; see %s --help", args[0], cmd.CommandPath())
	}
	return nil
}

// noWords is noArgs for nodes. Many users give settings as arguments, such as
// autoCreateTopicEnable=true. They have no effect, but as in Java the node starts.
func noWords(cmd *cobra.Command, args []string) error {
	settings := slices.IndexFunc(args, func(word string) bool { return !strings.Contains(word, "=") })
	if settings >= 0 {
		return noArgs(cmd, args[settings:])
	}
	for _, word := range args {
		fmt.Fprintf(cmd.ErrOrStderr(), "refbroker: %s has no effect here: settings belong into the file of -c\n", word) //nolint:errcheck // see Run
	}
	return nil
}
