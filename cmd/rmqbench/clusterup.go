package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/profiles"
	"rmqbench/profiles/daemon"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// upFlags are those of `cluster up`.
type upFlags struct {
	set                      []string
	data                     string
	foreground, links, disks bool
}

func newClusterUp(s *state, dir *string) *cobra.Command {
	var f upFlags
	cmd := &cobra.Command{
		Use:   "up PROFILE",
		Short: "Start a cluster and leave it running",
		Long: "Start a cluster and return when its replicas are registered, have a master and are in sync.\n" +
			"PROFILE is a file, or the name of one in the library (see `rmqbench list`). The cluster runs\n" +
			"until `rmqbench cluster down`, or with --foreground until Ctrl-C.\n\n" +
			"The nodes talk to each other through a relay, so that links can fail; --links=false leaves it\n" +
			"out, for full speed. --disks prepares faults of the brokers' disks, as far as this machine allows\n" +
			"them: a disk can be filled only by root, who can give each broker a small file system of its own.",
		Example: "  rmqbench cluster up go-controller\n" +
			"  rmqbench cluster up java-controller --set replicas=3 --set java.heap=1g\n" +
			"  rmqbench cluster up go-2m-2s-sync --dir /tmp/second --set broker.flushDiskType=SYNC_FLUSH",
		Args: oneArgument("PROFILE, for example: rmqbench cluster up go-controller"),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return completeProfile(cmd, args, toComplete)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return s.clusterUp(args[0], *dir, &f) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.set, "set", nil, "`path=value`: broker.KEY, replicas, maxProcs, java.heap, java.version, accessKey, tls; may be repeated")
	flags.StringVar(&f.data, "data", "", "`DIR` for the nodes' data, which down keeps (default one in --dir, which down removes)")
	flags.BoolVar(&f.foreground, "foreground", false, "stay in the foreground; Ctrl-C stops the cluster")
	flags.BoolVar(&f.links, "links", true, "prepare for faults of links")
	flags.BoolVar(&f.disks, "disks", false, "prepare for faults of disks")
	completeTarget(cmd)
	return cmd
}

// clusterUp checks the flags and starts the cluster: in this process with --foreground, and otherwise
// in the background.
func (s *state) clusterUp(name, dir string, f *upFlags) error {
	for _, set := range f.set {
		if path, _, _ := strings.Cut(set, "="); path != "accessKey" && results.ConcealSet(set) != set {
			return wrong(fmt.Errorf("--set %s: all users could read it in the process list while the cluster is up: "+
				"put a secret key into %s, and other secrets into a profile file", path, runner.SecretKeyEnv))
		}
	}
	o, err := s.baseOptions()
	if err != nil {
		return err
	}
	o.Profile, o.Set = name, f.set
	p, opt, err := runner.PrepareCluster(o)
	if err != nil {
		return err
	}
	client, err := s.clusterClient(dir)
	if err != nil {
		return err
	}
	if !f.foreground {
		return s.detach(client)
	}
	opt.Data, opt.Faults = f.data, s.failing(p, f)
	s.stop.onNote(func(string) { s.note("Stopping the cluster.") })
	return daemon.Serve(s.stop.listen(), s.stop.hard, client.Dir, p, opt)
}

// failing returns the faults to prepare for, and tells the user which are impossible here.
func (s *state) failing(p *profiles.Profile, f *upFlags) []faults.Action {
	var disks, all []faults.Action
	if f.disks {
		disks = []faults.Action{faults.FullDisk, faults.SlowDisk}
	}
	for _, a := range disks {
		if why := p.Unsupported(string(a)); why != "" {
			s.say("There will be no %s: %s.\n", a, why)
		} else {
			all = append(all, a)
		}
	}
	if !f.links {
		return all
	}
	if why := p.Unsupported(string(faults.Partition)); why != "" {
		s.say("Links cannot fail: %s.\n", why)
		return all
	}
	return append(all, faults.Partition, faults.Delay, faults.Loss)
}

// detach runs this command again in the background, with --foreground, and relays its output until the
// cluster is up or has failed to start.
func (s *state) detach(client daemon.Client) error {
	lock, err := daemon.Lock(s.stop.ctx, client.Dir) // protects the log of a cluster that is running
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(client.Dir, results.LogFile))
	lock.Close()
	if err != nil {
		return wrong(fmt.Errorf("creating the log of the cluster: %w", err))
	}
	defer log.Close()
	output, err := os.Open(log.Name())
	if err != nil {
		return err
	}
	defer output.Close()
	argv, err := itself(append(slices.Clone(s.args), "--foreground")...)
	if err != nil {
		return err
	}
	cmd, err := daemon.Spawn(argv, log)
	if err != nil {
		return fmt.Errorf("starting rmqbench in the background: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	s.stop.onNote(func(string) { s.note("Stopping.") })
	defer context.AfterFunc(s.stop.listen(), func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	for tick := time.Tick(20 * time.Millisecond); client.PID() != cmd.Process.Pid; {
		select {
		case <-tick:
			_, _ = io.Copy(s.stderr, output)
		case <-exited:
			_, _ = io.Copy(s.stderr, output)
			return &exitError{code: max(exitFailed, cmd.ProcessState.ExitCode())}
		}
	}
	_, _ = io.Copy(s.stderr, output)
	status, err := client.Status(s.stop.ctx)
	if err != nil {
		return err
	}
	return cmp.Or(s.printCluster(status, false),
		s.printf("\nTo send load to it: rmqbench run flashsale.yaml --profile external --set namesrv=%s\nLogs: %s\n", status.NameServers[0], client.Dir))
}
