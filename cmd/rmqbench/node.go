package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/cli"
)

// newNode runs one node of a Go cluster: a run starts this program again with
// it. Its flags are those of the command refbroker.
func newNode(s *state) *cobra.Command {
	return &cobra.Command{
		Use:                "node",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if code := cli.Run(cmd.Context(), args, s.stdout, s.stderr); code != exitFine {
				return &exitError{code: code}
			}
			return nil
		},
	}
}

// itself is the command line that starts this program again with a hidden command.
func itself(args ...string) ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("finding this program's own file: %w", err)
	}
	return append([]string{self}, args...), nil
}
