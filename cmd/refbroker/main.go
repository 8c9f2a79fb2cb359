// Command refbroker runs the nodes of a RocketMQ 5.3 compatible cluster, with
// the flags and configuration files of mqnamesrv, mqbroker and mqcontroller.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/refbroker/cli"
)

func main() {
	// A log that nobody reads any more ends no node that has messages to keep.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	stderr := terminal.NewWriter(os.Stderr)
	log.SetOutput(stderr) // of libraries, and of slog's default logger
	os.Exit(cli.Run(context.Background(), os.Args[1:], terminal.NewWriter(os.Stdout), stderr))
}
