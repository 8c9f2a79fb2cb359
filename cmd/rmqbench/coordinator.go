package main

import (
	"io"
	"net"
	"os"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/runner"
)

// newCoordinator is the hidden command that makes the runs of --on kubernetes inside the cluster.
func newCoordinator(s *state) *cobra.Command {
	var listen string
	var generators int
	cmd := &cobra.Command{
		Use:    "coordinator",
		Hidden: true,
		Args:   noArguments,
		RunE: func(*cobra.Command, []string) error {
			if generators < 1 || generators > runner.MaxGenerators {
				return usagef("--generators wants a number from 1 to %d", runner.MaxGenerators)
			}

			listener, err := net.Listen("tcp", listen)
			if err != nil {
				return i18n.Errorf("listening for generators: %w", err)
			}
			defer listener.Close()

			s.stop.setNote(func(i18n.Message) {}) // the user is at the other end of the stream
			stream := struct {
				io.ReadCloser
				io.Writer
			}{os.Stdin, os.Stdout} // s.stdout would escape control characters
			return runner.ServeCoordinator(s.stop.listen(), stream, listener, s.getenv(runner.TokenEnv), generators)
		},
	}

	cmd.Flags().StringVar(&listen, "listen", "", "`HOST:PORT` to which the generators connect")
	cmd.Flags().IntVar(&generators, "generators", 1, "share the load among `N` generator processes")
	return cmd
}
