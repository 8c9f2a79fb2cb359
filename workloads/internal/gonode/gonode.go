// Package gonode lets any program that imports it start the nodes of refbroker, without a second binary and without a
// line in its main function.
//
// A node must be a child process, so that its CPU time and memory are its own and a fault can kill it. Command therefore
// starts the running executable again, with an argument that this package's init function recognizes. In that process,
// init runs the node and exits, so main is never reached. The packages that Go initializes earlier do run their init
// functions in each node.
//
// This is the only package of the load generator that links the broker.
package gonode

import (
	"context"
	"os"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/cli"
)

// marker is the first argument of a node's process. No program is likely to have a command of this name.
const marker = "rmqbench-go-node"

func init() {
	if len(os.Args) > 1 && os.Args[1] == marker {
		os.Exit(cli.Run(context.Background(), os.Args[2:], os.Stdout, os.Stderr))
	}
}

// Schema validates the settings of the nodes.
type Schema = cli.Schema

// Command returns the command line that starts a node; see profiles.Options.Command.
func Command() ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, i18n.Errorf("locating this executable: %w", err)
	}
	return []string{self, marker}, nil
}
