// Command mqadmin inspects and changes RocketMQ clusters. It has the command names, the
// flags and the output of the mqadmin that comes with RocketMQ.
//
// # Map
//
//	main.go       which commands there are; help
//	flags.go      what a command takes
//	call.go       one use of a command: flags, output, requests
//	print.go      settings and JSON as Java's tool writes them; -i
//	queue.go      queues that give or take messages; send.go sends some
//	topic.go      topics; topicupdate.go changes them, topicorder.go notes their order
//	static.go     static topics, whose queues can move from broker to broker
//	namesrv.go    name servers: their tables and settings; containers of brokers
//	broker.go     brokers: settings; brokerstats.go has their state, brokerstore.go their files and queues
//	cluster.go    clusters: their brokers, replication
//	controller.go controllers, and replicas as they know them
//	group.go      consumer groups: their settings
//	connection.go who is connected; member.go has members tell of themselves
//	progress.go   how far groups are; offset.go resets them, monitor.go watches them
//	traffic.go    how much goes through topics
//	message.go    messages that are asked for by ids, keys or offsets; record.go writes them, track.go who has them
//	pull.go       messages one after the other; produce.go sends some, trace.go shows what clients tell of them
//	export.go     files about a cluster; exportmetrics.go has what goes through it
//	user.go       users, and what they may do
//
// Commands are data: a name, flags, and a function that prints. There are two
// differences from Java's tool. A failure is one sentence on standard error with exit
// code 1, or 2 for wrong usage, where Java's tool prints a stack trace and exits with
// 0. And an empty value, which a script passes if a variable is not set, is wrong
// usage.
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

// command is one of mqadmin's.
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

// A signal ends the process at once: a command that went on without answers would show what is not true.
func main() { os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

// errUsage is wrapped by all errors of wrong usage.
var errUsage = errors.New("")

func usagef(format string, args ...any) error {
	return fmt.Errorf("%w%s", errUsage, fmt.Sprintf(format, args...))
}

// run runs one command and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	out, stderr := bufio.NewWriter(terminal.NewWriter(stdout)), terminal.NewWriter(stderr)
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
	if len(args) == 0 || len(args) == 1 && slices.Contains([]string{"help", "-h", "--help"}, args[0]) {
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
		if c := &commands[i]; strings.EqualFold(c.name, name) || c.alias != "" && strings.EqualFold(c.alias, name) {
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
