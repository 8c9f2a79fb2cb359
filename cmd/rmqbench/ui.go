package main

import (
	"cmp"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/report/ui"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

const defaultUIAddress = "127.0.0.1:9465"

// rejectUIAddress explains `--ui HOST:PORT`, where the address would count as a workload: an optional value needs "=".
func rejectUIAddress(cmd *cobra.Command, args []string) error {
	if i := slices.IndexFunc(args, regexp.MustCompile(`:\d+$`).MatchString); i >= 0 && cmd.Flags().Changed("ui") {
		return usagef("--ui takes its address after an equals sign: --ui=%s", args[i])
	}
	return nil
}

func newUI(s *state) *cobra.Command {
	var address string
	cmd := &cobra.Command{
		Use:   "ui [DIR]",
		Short: "Watch, browse and compare runs in a browser",
		Long: "Serve a page that lists the runs in DIR (default " + results.DefaultRoot + "), shows those in progress live, and\n" +
			"compares those that you tick. It only reads, and runs until Ctrl-C.",
		Example:           "  rmqbench ui\n  rmqbench ui failover --listen 127.0.0.1:8080",
		Args:              wantArguments(cobra.MaximumNArgs(1), i18n.Sprintf("DIR only once")),
		ValidArgsFunction: completeRuns,
		RunE: func(_ *cobra.Command, args []string) error {
			dir := results.DefaultRoot // it may not exist until the first run
			if len(args) > 0 {
				dir = resolveRunDir(args[0])
				if dir == "" {
					return usagef("%s is not a directory; give one with runs, such as %s", args[0], results.DefaultRoot)
				}
			}

			s.stop.setNote(func(i18n.Message) {}) // there is no run to stop
			ctx := s.stop.listen()
			server, err := s.serveUI("--listen", address, dir)
			if err != nil {
				return err
			}

			s.logf("Serving the runs in %s at %s until Ctrl-C.\n", dir, server.URL)
			<-ctx.Done()
			return server.Close()
		},
	}

	cmd.Flags().StringVar(&address, "listen", defaultUIAddress, "`HOST:PORT` of the page; port 0 for a free one")
	return cmd
}

// serveUI starts the server. If the default port is taken, it uses a free one.
func (s *state) serveUI(flag, address, dir string) (*ui.Server, error) {
	if !isAddress(address) {
		return nil, usagef("%s=%s: want HOST:PORT, for example %s", flag, address, defaultUIAddress)
	}

	opt := ui.Options{Dir: dir, Lang: s.language(), Recover: runner.RecoverLedger}
	server, err := ui.Listen(address, opt)
	if errors.Is(err, syscall.EADDRINUSE) && address == defaultUIAddress {
		server, err = ui.Listen("127.0.0.1:0", opt)
	}
	if err != nil {
		return nil, usagef("%s=%s: %w; choose another address, or port 0 for a free one", flag, address, err)
	}
	if server.IsPublic() {
		s.logf("Anyone who can reach %s can read the runs in %s: the page has no password.\n", address, dir)
	}

	return server, nil
}

// runPage is the page of `run --ui`.
type runPage struct {
	address string // empty without the flag
	dir     string
	server  *ui.Server
}

// start serves the directory that will hold the runs, if the flag was given.
func (p *runPage) start(s *state, out string) (err error) {
	if p.address == "" {
		return nil
	}
	p.dir = cmp.Or(out, results.DefaultRoot)
	if p.server, err = s.serveUI("--ui", p.address, p.dir); err == nil {
		s.logf("Live page: %srun\n", p.server.URL)
	}
	return err
}

// follow shows the run in dir.
func (p *runPage) follow(dir string) {
	if id, err := filepath.Rel(p.dir, dir); err == nil && p.server != nil {
		p.server.Follow(id)
	}
}

func (p *runPage) close() {
	if p.server != nil {
		_ = p.server.Close() // the page must not change the exit code of the run
	}
}
