// Command mqadmin inspects and changes RocketMQ clusters. It has the command names, flags and output of the
// mqadmin that comes with RocketMQ (Java: MQAdminStartup).
//
// A command is an entry in a table: a name, flags, and a function that sends requests through package admin and
// prints the result. Everything runs on one goroutine. If one of several brokers fails, a command goes on with
// the others and reports the failure at the end.
//
// There are two deliberate differences from Java's tool. A failure prints one sentence on standard error and
// exits with 1, or 2 for a usage error, where Java's tool prints a stack trace and exits with 0. And an empty
// flag value, as from an unset variable in a script, is a usage error.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"rmqbench/cmd/internal/terminal"
)

// command is a subcommand (Java: SubCommand).
type command struct {
	name    string
	summary string
	flags   flags
	run     func(*invocation) error
	alias   string
}

// commands are in the order of the help.
var commands = slices.Concat(topicCommands, namesrvCommands, brokerCommands, clusterCommands, controllerCommands,
	groupCommands, offsetCommands, messageCommands, exportCommands, userCommands)

// main installs no signal handler: a command that continued with cancelled requests would print wrong results.
func main() { os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

// errUsage is wrapped by all usage errors.
var errUsage = errors.New("")

func usagef(format string, args ...any) error {
	return fmt.Errorf("%w%s", errUsage, fmt.Sprintf(format, args...))
}

// run runs one command and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	out := bufio.NewWriter(terminal.NewWriter(stdout))
	stderr = terminal.NewWriter(stderr)
	err := dispatch(ctx, args, out, stderr)
	if flushed := out.Flush(); err == nil {
		err = flushed
	}
	if err == nil {
		return 0
	}

	fmt.Fprintf(stderr, "mqadmin: %v\n", err)
	if errors.Is(err, errUsage) {
		return 2
	}
	return 1
}

func dispatch(ctx context.Context, args []string, out *bufio.Writer, errOut io.Writer) error {
	if len(args) == 0 || (len(args) == 1 && slices.Contains([]string{"help", "-h", "--help"}, args[0])) {
		printCommands(out)
		return nil
	}

	help := args[0] == "help"
	if help {
		args = args[1:]
	}

	cmd := findCommand(args[0])
	if cmd == nil {
		return usagef("there is no command %s; `mqadmin help` lists them", args[0])
	}

	given, err := cmd.flags.parse(args[1:])
	if help || given.has("h") {
		cmd.printHelp(out)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w; `mqadmin help %s` lists the flags", err, cmd.name)
	}

	c, err := newInvocation(ctx, given, out, errOut)
	if err != nil {
		return err
	}
	defer c.client.Close()

	return cmd.run(c)
}

// findCommand ignores the case of names, as Java's tool does.
func findCommand(name string) *command {
	for i := range commands {
		if c := &commands[i]; strings.EqualFold(c.name, name) || (c.alias != "" && strings.EqualFold(c.alias, name)) {
			return c
		}
	}
	return nil
}

func printCommands(out io.Writer) {
	fmt.Fprintln(out, "mqadmin inspects and changes RocketMQ clusters. Its commands:")
	for _, c := range commands {
		fmt.Fprintf(out, "   %-35s %s\n", c.name, c.summary)
	}
	fmt.Fprintln(out, "\n`mqadmin help COMMAND` shows the flags of a command.")
}
