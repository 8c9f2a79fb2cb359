package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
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
		RunE: func(cmd *cobra.Command, args []string) error { return s.clusterUp(cmd.Context(), args[0], *dir, &f) },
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

// clusterUp checks the flags and starts the cluster: in this process with --foreground, and
// otherwise in the background.
func (s *state) clusterUp(ctx context.Context, name, dir string, f *upFlags) error {
	sets, err := splitSets(f.set, false)
	if err != nil {
		return wrong(err)
	}
	if len(sets.workload) > 0 {
		return wrong(fmt.Errorf("--set %s: a cluster has broker.KEY, replicas, maxProcs, java.heap, java.version, accessKey and tls", sets.workload[0]))
	}
	for _, set := range f.set {
		if path, _, _ := strings.Cut(set, "="); path != "accessKey" && results.ConcealSet(set) != set {
			return wrong(fmt.Errorf("--set %s: everybody could read it in the list of processes for as long as the cluster is up: put a secret key into %s, and other secrets into a profile file", path, envSecret))
		}
	}
	p, err := sets.named(name)
	if err != nil {
		return wrong(err)
	}
	if p.Kind == profiles.External {
		return wrong(errors.New("an external cluster is up already: name a profile whose nodes are to be started"))
	}
	if err := s.checkSettings(p, new(workloads.Plan), sets); err != nil {
		return err
	}
	dir, err = s.clusterDir(dir)
	if err != nil {
		return err
	}
	lock, err := lockCluster(ctx, dir)
	if err != nil {
		return wrong(err)
	}
	defer lock.Close()
	_ = os.Remove(filepath.Join(dir, upFile)) // of one that was killed
	if f.foreground {
		return s.holdCluster(ctx, p, sets.broker, dir, lock, f)
	}
	return s.detach(ctx, dir, lock)
}

// clusterLock is locked in a cluster's folder from before its start until it has stopped.
const clusterLock = "cluster.lock"

// lockCluster keeps a folder for one cluster until what it returns is closed.
func lockCluster(ctx context.Context, dir string) (io.Closer, error) {
	err := os.MkdirAll(dir, 0o700)
	var f lockFile
	if err == nil {
		f.File, err = os.OpenFile(filepath.Join(dir, clusterLock), os.O_CREATE|os.O_RDWR, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("making the cluster's folder: %w; name one that can be written with --dir", err)
	}
	if err = f.lock(); err == nil {
		return f, nil
	}
	_ = f.Close()
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("locking the cluster's folder %s: %w; name another one with --dir", dir, err)
	}
	if up, err := readUp(dir); err == nil && up.answers(ctx) {
		return nil, fmt.Errorf("a cluster is up in %s already (%s): stop it with `rmqbench cluster down`, or start another one with another --dir", dir, up.Profile)
	}
	return nil, fmt.Errorf("a cluster is starting or stopping in %s: wait until it is done, or name another folder with --dir", dir)
}

// clusterDown stops the cluster, or cleans up after one that was killed.
func (s *state) clusterDown(ctx context.Context, dir string) error {
	err := s.tellCluster(ctx, dir, "down", nil, nil)
	if !errors.Is(err, errNotUp) && !errors.Is(err, errSilent) {
		return err
	}
	if dir, _ = s.clusterDir(dir); !isFolder(dir) { // it was good a moment ago
		return err
	}
	lock, busy := lockCluster(ctx, dir)
	switch {
	case busy != nil && errors.Is(err, errSilent): // somebody holds it, elsewhere
		return err
	case busy != nil:
		return wrong(busy)
	}
	defer lock.Close()
	var left []string
	if data := filepath.Join(dir, clusterData); abandoned(data) {
		left = append(left, data)
	}
	if file := filepath.Join(dir, upFile); isFile(file) {
		left = append(left, file)
	}
	if len(left) == 0 {
		return err
	}
	for _, path := range left {
		if err := os.RemoveAll(path); err != nil {
			return failed(fmt.Errorf("removing what a killed cluster has left: %w", err))
		}
	}
	s.say("The cluster had been killed; what it left is removed.\n")
	return nil
}

// startLog is what the process in the background says.
const startLog = "rmqbench.log"

// detach runs this very command in the background and returns when the cluster
// is up, or cannot be. The process in the background locks the folder for itself.
func (s *state) detach(ctx context.Context, dir string, lock io.Closer) error {
	log, err := os.Create(filepath.Join(dir, startLog))
	if err != nil {
		return wrong(fmt.Errorf("creating the log of the cluster: %w", err))
	}
	defer log.Close()
	_ = lock.Close()
	cmd, err := s.background(log)
	if err != nil {
		return failed(fmt.Errorf("starting rmqbench in the background: %w", err))
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // its exit code says it
	}()
	stop := s.interruptible(ctx)
	defer stop.release()
	stop.onNote(func(string) { s.say("Stopping.\n") })
	said, err := os.Open(log.Name())
	if err != nil {
		return failed(err)
	}
	defer said.Close()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	done := stop.ctx.Done()
	for {
		select {
		case <-tick.C:
			_, _ = io.Copy(s.stderr, said)
			if up, err := readUp(dir); err == nil && up.PID == cmd.Process.Pid {
				return s.showUp(ctx, dir)
			}
		case <-done:
			done = nil
			_ = cmd.Process.Signal(syscall.SIGTERM) // fails only when it is gone
		case <-ended:
			_, _ = io.Copy(s.stderr, said)
			return &exitError{code: max(exitFailed, cmd.ProcessState.ExitCode())}
		}
	}
}

// background starts this command again, detached from the terminal. A user without the
// right to create networks for the nodes gets it in a user namespace, if the kernel
// allows these.
func (s *state) background(log *os.File) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// What the caller has open would stay open: the file of a lock, or the pipe that a test framework reads to its end.
	_ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) // fails before Linux 5.11
	again := func(attr *syscall.SysProcAttr) (*exec.Cmd, error) {
		cmd := exec.Command(self, append(append([]string{}, s.args...), "--foreground")...)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, attr
		return cmd, cmd.Start()
	}
	if os.Getuid() != 0 {
		cmd, err := again(&syscall.SysProcAttr{
			Setsid: true, Cloneflags: syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		})
		if err == nil {
			return cmd, nil
		}
	}
	return again(&syscall.SysProcAttr{Setsid: true})
}

func (s *state) showUp(ctx context.Context, dir string) error {
	var status clusterStatus
	if err := s.tellCluster(ctx, dir, "status", nil, &status); err != nil {
		return err
	}
	if err := s.printCluster(&status, false); err != nil {
		return err
	}
	_, err := fmt.Fprintf(s.stdout, "\nTo send load to it: rmqbench run flashsale.yaml --profile external --set namesrv=%s\nLogs: %s\n", status.NameServers[0], dir)
	return err
}
