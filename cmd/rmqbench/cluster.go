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

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/daemon"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

func newCluster(s *state) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Start a long-running cluster, inspect it, inject faults, stop it",
		Long: "Start a long-running cluster, inspect it, inject faults, stop it. The nodes belong to an rmqbench\n" +
			"process in the background, and exit when that process does.",
		Example: "  rmqbench cluster up go-controller\n" +
			"  rmqbench cluster status\n" +
			"  rmqbench cluster fault kill master of broker-a --for 5s\n" +
			"  rmqbench cluster down",
		Args: unknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	cmd.PersistentFlags().StringVar(&dir, "dir", "",
		"`DIR` for the cluster's state, logs and data; each cluster needs its own (default ~/.local/state/rmqbench/cluster)")
	cmd.AddCommand(newClusterUp(s, &dir), newClusterStatus(s, &dir), newClusterFault(s, &dir), newClusterDown(s, &dir))
	return cmd
}

// clusterClient returns the client for --dir, which defaults to a directory below XDG_STATE_HOME.
func (s *state) clusterClient(dir string) (daemon.Client, error) {
	if dir == "" {
		base := s.getenv("XDG_STATE_HOME")
		if home := s.getenv("HOME"); base == "" && home != "" {
			base = filepath.Join(home, ".local", "state")
		}
		if base == "" {
			return daemon.Client{}, usagef("there is no HOME to keep the cluster's state in: name a directory with --dir")
		}
		dir = filepath.Join(base, "rmqbench", "cluster")
	}

	dir, err := filepath.Abs(dir)
	if err != nil {
		return daemon.Client{}, usagef("--dir: %w", err)
	}
	return daemon.Client{Dir: dir}, nil
}

func newClusterStatus(s *state, dir *string) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the current role of each node",
		Long: "Show the current role of each node, as the name server and the controllers report it. EPOCH counts\n" +
			"the masters that a group has had. LAG is how many bytes a replica is behind its master's log.",
		Example: "  rmqbench cluster status\n  rmqbench cluster status --json",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := s.clusterStatus(*dir)
			if err != nil {
				return err
			}
			return s.printCluster(status, asJSON)
		},
	}

	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (s *state) clusterStatus(dir string) (*daemon.Status, error) {
	client, err := s.clusterClient(dir)
	if err != nil {
		return nil, err
	}
	return client.Status(s.stop.ctx)
}

func (s *state) printCluster(status *daemon.Status, asJSON bool) error {
	if asJSON {
		return s.printJSON(status.InEnglish())
	}

	var w i18n.Builder
	w.Printf("NODE\tKIND\tROLE\tPID\tADDRESS\tEPOCH\tLAG\n")

	for _, n := range status.Nodes {
		pid := "-"
		epoch := "-"
		lag := "-"
		if n.PID > 0 {
			pid = fmt.Sprint(n.PID)
		}
		if n.Epoch > 0 {
			epoch = fmt.Sprint(n.Epoch)
		}
		if n.Lag != nil {
			lag = fmt.Sprintf("%d B", *n.Lag)
		}

		w.Printf("%s\t%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, n.Kind, i18n.Term(n.Role), pid, n.Address, epoch, lag)
	}

	lines := []i18n.Message{i18n.Table(w.Message())}
	for _, n := range status.Nodes {
		if e := n.Endpoints; e != nil {
			lines = append(lines,
				i18n.Sprintf("endpoints of %s: %s (gRPC), %s (remoting)\n", n.Name, e[profiles.GRPC], e[profiles.Remoting]))
		}
	}

	for _, f := range status.Faults {
		lines = append(lines, i18n.Sprintf("fault: %s\n", f))
	}

	err := s.printf("%s", i18n.Join(lines, ""))
	if !status.Problem.IsZero() {
		s.note(status.Problem)
	}
	return err
}

func newClusterDown(s *state, dir *string) *cobra.Command {
	return &cobra.Command{
		Use:   "down",
		Short: "Stop the cluster and remove its data",
		Long: "Stop the cluster cleanly and remove its data, unless --data named the directory for that.\n" +
			"If the background process was killed, this removes its leftovers.",
		Example: "  rmqbench cluster down",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := s.clusterClient(*dir)
			if err != nil {
				return err
			}
			return s.stopCluster(cmd.Context(), client)
		},
	}
}

func (s *state) stopCluster(ctx context.Context, client daemon.Client) (err error) {
	var wasKilled bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		wasKilled, err = client.Down(ctx)
	}()

	select {
	case <-done:
	case <-time.After(time.Second): // Java brokers need many seconds
		s.note(i18n.Sprintf("Waiting for the nodes to stop."))
		<-done
	}

	switch {
	case wasKilled:
		s.note(i18n.Sprintf("The cluster had been killed; its leftovers have been removed."))
	case err == nil:
		s.note(i18n.Sprintf("The cluster has stopped."))
	}
	return err
}

type faultFlags struct {
	duration, by  time.Duration
	from          []string
	way, share    string
	files, damage string
	wait, json    bool
}

func newClusterFault(s *state, dir *string) *cobra.Command {
	var f faultFlags
	cmd := &cobra.Command{
		Use:   "fault ACTION [TARGET]",
		Short: "Inject a fault into the cluster, or repair one",
		Long: "Inject a fault into the cluster, or repair one. TARGET is the name of a node, or a role: master of\n" +
			"broker-a, slave of broker-a, any master, any slave, controller leader, controller follower. A role\n" +
			"selects the node that has it at that moment.\n\n" +
			"  kill, stop, restart      end its process with SIGKILL or SIGTERM; start repairs it\n" +
			"  freeze                   suspend its process; thaw repairs it\n" +
			"  power-cut                kill it and discard unsynced data; TARGET may be all brokers or all nodes\n" +
			"  corrupt                  stop it, damage its --files, and start it again\n" +
			"  partition, delay, loss   impair its links to all peers, or to those of --from; heal repairs them\n" +
			"  fullDisk, slowDisk       impair its disk; heal repairs it\n\n" +
			"Link faults need Linux, and disk faults and power-cut also `cluster up --disks`. With --for, the\n" +
			"fault ends by itself. Without a TARGET, start, thaw and heal repair all nodes.",
		Example: "  rmqbench cluster fault kill master of broker-a --for 5s\n" +
			"  rmqbench cluster fault partition slave of broker-a --from 'master of broker-a' --for 20s\n" +
			"  rmqbench cluster fault delay broker-a-1 --by 50ms --way out\n" +
			"  rmqbench cluster fault loss controller leader --share 5%\n" +
			"  rmqbench cluster fault heal",
		ValidArgsFunction: s.completeFault(dir),
		RunE: func(cmd *cobra.Command, args []string) error {
			fault, err := f.parseFault(args)
			if err != nil {
				return usageError(err)
			}
			return s.injectFault(cmd.Context(), *dir, fault, f)
		},
	}

	flags := cmd.Flags()
	flags.DurationVar(&f.duration, "for", 0, "`TIME` after which the fault ends by itself, for example 5s")
	flags.StringArrayVar(&f.from, "from", nil,
		"`PEER` at the other end of a link: a node, a role in quotes, or clients; may be repeated")
	flags.StringVar(&f.way, "way", "",
		"direction to impair, `WAY`: out (what the node sends) or in (what it receives); default both")
	flags.DurationVar(&f.by, "by", 0, "`TIME` that delay and slowDisk add, for example 50ms")
	flags.StringVar(&f.share, "share", "", "`PERCENT` of the packets that loss drops, or of the disk that fullDisk fills")
	flags.StringVar(&f.files, "files", "", "`PATTERN` in the node's data directory for corrupt (default the commit log)")
	flags.StringVar(&f.damage, "damage", "",
		"`KIND` of damage that corrupt does to each file: bitflip (default), truncate or delete")
	flags.BoolVar(&f.wait, "wait", false, "return when the fault is over and the node serves again")
	flags.BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

// parseFault parses the arguments and flags. A role of several words needs quotes only as the value of a flag.
func (f *faultFlags) parseFault(args []string) (faults.Fault, error) {
	if len(args) == 0 {
		return faults.Fault{}, i18n.Errorf("name an action, for example: rmqbench cluster fault kill master of broker-a --for 5s")
	}

	fault := faults.Fault{
		Action: faults.Action(args[0]),
		Target: strings.Join(args[1:], " "),
		For:    f.duration,
		Peers:  f.from,
		Way:    f.way,
		By:     f.by,
		Files:  f.files,
		Damage: faults.Damage(f.damage),
	}

	if f.share != "" {
		var percent float64
		if n, err := fmt.Sscanf(f.share, "%f%%", &percent); n != 1 || err != nil || !strings.HasSuffix(f.share, "%") {
			return fault, i18n.Errorf("--share %s: want a percentage, for example 5%%", f.share)
		}
		fault.Share = percent / 100
	}

	roleWords := []string{"master", "slave", "any", "controller"}
	partial := slices.IndexFunc(f.from, func(peer string) bool { return slices.Contains(roleWords, peer) })
	switch { // checked here so that the errors can name the flags
	case partial >= 0 && len(args) > 2 && !fault.ByRole(): // the rest of the role is among the arguments
		return fault, i18n.Errorf("--from %s: put the words of a role in quotes, for example --from 'master of broker-a'",
			f.from[partial])
	case fault.By <= 0 && (fault.Action == faults.Delay || fault.Action == faults.SlowDisk):
		return fault, i18n.Errorf("%s needs --by, for example --by 50ms", fault.Action)
	case fault.Action == faults.Loss && f.share == "":
		return fault, i18n.Errorf("loss needs --share, for example --share 5%%")
	case f.wait && f.duration == 0 && slices.Contains(lastingActions, fault.Action):
		return fault, i18n.Errorf("--wait would wait forever: add --for, so that the fault ends")
	}

	return fault, profiles.CheckFaultFields(fault)
}

// lastingActions stay in effect until they are repaired.
var lastingActions = []faults.Action{
	faults.Kill, faults.Stop, faults.Freeze, faults.PowerCut, faults.Partition, faults.Delay, faults.Loss, faults.FullDisk,
	faults.SlowDisk,
}

func (s *state) injectFault(ctx context.Context, dir string, fault faults.Fault, f faultFlags) error {
	client, err := s.clusterClient(dir)
	if err != nil {
		return err
	}

	effect, err := client.Fault(ctx, fault, f.wait)
	if err != nil {
		return err
	}
	if f.json {
		return s.printJSON(effect)
	}

	var who []string
	for _, n := range effect.Nodes {
		who = append(who, n.Name)
	}

	lasts := i18n.None
	switch {
	case f.wait:
		lasts = i18n.Sprintf("; the fault has ended")
	case fault.For > 0:
		lasts = i18n.Sprintf(", for %s", fault.For.String())
	}

	return s.printf("%s: %s at %s%s\n", fault, strings.Join(who, ", "), effect.At.Format("15:04:05.000000"), lasts)
}

// completeFault completes the action, and then the nodes and roles of the running cluster.
func (s *state) completeFault(dir *string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		var out []cobra.Completion
		if len(args) == 0 {
			for _, a := range faults.Actions() {
				out = append(out, string(a))
			}
			return out, cobra.ShellCompDirectiveNoFileComp
		}

		status, err := s.clusterStatus(*dir)
		if len(args) > 1 || err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		for _, n := range status.Nodes {
			out = append(out, cobra.CompletionWithDesc(n.Name, s.language().Term(n.Role)))
		}

		return append(out, "any master", "any slave", "controller leader"), cobra.ShellCompDirectiveNoFileComp
	}
}

type upFlags struct {
	set                      setting.List
	data                     string
	foreground, links, disks bool
}

func newClusterUp(s *state, dir *string) *cobra.Command {
	var f upFlags
	cmd := &cobra.Command{
		Use:   "up PROFILE",
		Short: "Start a cluster and leave it running",
		Long: "Start a cluster, and return when its replicas are registered, have a master and are in sync.\n" +
			"PROFILE is a file, or the name of a built-in profile (see `rmqbench list`). The cluster runs\n" +
			"until `rmqbench cluster down`, or with --foreground until Ctrl-C.\n\n" +
			"The nodes connect through a relay so that link faults can be injected; --links=false omits it,\n" +
			"for full speed. --disks prepares disk faults as far as this machine allows. fullDisk and power-cut\n" +
			"need root, to mount a small file system for each node.",
		Example: "  rmqbench cluster up go-controller\n" +
			"  rmqbench cluster up java-controller --set replicas=3 --set java.heap=1g\n" +
			"  rmqbench cluster up go-2m-2s-sync --dir /tmp/second --set broker.flushDiskType=SYNC_FLUSH",
		Args: oneArgument(i18n.Sprintf("PROFILE, for example: rmqbench cluster up go-controller")),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return s.completeProfile(cmd, args, toComplete)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return s.clusterUp(args[0], *dir, &f) },
	}

	flags := cmd.Flags()
	settingsVar(flags, &f.set, "set",
		"`path=value`: broker.KEY, replicas, maxProcs, java.heap, java.version, durability, accessKey, tls; may be repeated")
	flags.StringVar(&f.data, "data", "", "`DIR` for the nodes' data, which down keeps (default one below --dir, which down removes)")
	flags.BoolVar(&f.foreground, "foreground", false, "stay in the foreground; Ctrl-C stops the cluster")
	flags.BoolVar(&f.links, "links", true, "prepare for link faults")
	flags.BoolVar(&f.disks, "disks", false, "prepare for disk faults")
	s.completeTarget(cmd)
	return cmd
}

// clusterUp checks the flags and starts the cluster: in this process with --foreground, and otherwise
// in the background.
func (s *state) clusterUp(name, dir string, f *upFlags) error {
	for _, set := range f.set {
		isUser := hasKey(setting.List{set}, setting.Profile, "accessKey")
		if text := set.String(); !isUser && secret.ConcealText(text) != text {
			return usagef("--set %s: all users could read it in the process list while the cluster is up: "+
				"put a secret key into %s, and other secrets into a profile file", set.Path, runner.SecretKeyEnv)
		}
	}

	o, err := s.baseOptions(&runFlags{profile: name, set: f.set})
	if err != nil {
		return err
	}

	p, opt, err := runner.PrepareCluster(s.stop.ctx, o)
	if err != nil {
		return err
	}

	client, err := s.clusterClient(dir)
	if err != nil {
		return err
	}
	if !f.foreground {
		return s.detachCluster(client, p.Access.SecretKey)
	}

	if p.HasJavaNodes() {
		s.logf("The Java nodes are not warmed up, so they are slow at first. Send load for a minute before you measure.\n")
	}

	opt.Data, opt.Faults = f.data, s.preparedFaults(p, f)
	s.stop.setNote(func(i18n.Message) { s.note(i18n.Sprintf("Stopping the cluster.")) })
	return daemon.Serve(s.stop.listen(), s.stop.abort, client.Dir, p, opt)
}

// preparedFaults returns the faults to prepare the cluster for, and prints which ones this machine does not
// support.
func (s *state) preparedFaults(p *profiles.Profile, f *upFlags) []faults.Action {
	var disks, all []faults.Action
	if f.disks {
		disks = []faults.Action{faults.FullDisk, faults.SlowDisk, faults.PowerCut}
	}

	for _, a := range disks {
		if why := p.Unsupported(string(a)); !why.IsZero() {
			s.logf("The fault %s is not available: %s.\n", a, why)
		} else {
			all = append(all, a)
		}
	}

	if !f.links {
		return all
	}
	if why := p.Unsupported(string(faults.Partition)); !why.IsZero() {
		s.logf("Link faults are not available: %s.\n", why)
		return all
	}
	return append(all, faults.Partition, faults.Delay, faults.Loss)
}

// detachCluster runs this command again in the background, with --foreground, and relays its output until the
// cluster is up or has failed to start. secretKey is that of the cluster's user, or "".
func (s *state) detachCluster(client daemon.Client, secretKey string) error {
	lock, err := daemon.Lock(s.stop.ctx, client.Dir) // protects the log of a cluster that is running
	if err != nil {
		return err
	}

	log, err := os.Create(filepath.Join(client.Dir, results.LogFile))
	lock.Close()
	if err != nil {
		return usagef("creating the log of the cluster: %w", err)
	}
	defer log.Close()

	output, err := os.Open(log.Name())
	if err != nil {
		return err
	}
	defer output.Close()

	argv, err := selfCommand(append(slices.Clone(s.args), "--foreground")...)
	if err != nil {
		return err
	}

	// The daemon gets the variable only if the cluster's key has come from there.
	var env []string
	if secretKey != "" && secretKey == s.getenv(runner.SecretKeyEnv) {
		env = append(env, runner.SecretKeyEnv+"="+secretKey)
	}

	cmd, err := daemon.Spawn(argv, log, env...)
	if err != nil {
		return i18n.Errorf("starting rmqbench in the background: %w", err)
	}

	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the exit code is read from ProcessState
		close(exited)
	}()

	s.stop.setNote(func(i18n.Message) { s.note(i18n.Sprintf("Stopping.")) })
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
		s.printf("\nTo send load to it: rmqbench run flashsale.yaml %s\nLogs: %s\n",
			targetFlags(status), client.Dir))
}

// targetFlags returns the flags with which a run reaches a cluster that is up.
func targetFlags(status *daemon.Status) string {
	if status.System != "" {
		var brokers []string
		for _, n := range status.Nodes {
			brokers = append(brokers, n.Address)
		}
		return fmt.Sprintf("--profile %s-external --endpoint %s", status.System, strings.Join(brokers, ","))
	}

	flags := "--namesrv " + status.NameServers[0]
	if i := slices.IndexFunc(status.Nodes, func(n daemon.NodeStatus) bool { return n.Endpoints != nil }); i >= 0 {
		flags += " --endpoint " + status.Nodes[i].Endpoints[profiles.GRPC]
	}
	return flags
}
