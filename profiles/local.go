package profiles

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/secret"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/chaos"
	"rmqbench/profiles/internal/proc"
	"rmqbench/profiles/target"
)

// localKind is the profileKind of a profile whose nodes this program starts. The program chooses their settings, and knows
// their topology.
type localKind struct{ profile *Profile }

func (k localKind) prepare(ctx context.Context, notice func(i18n.Message)) error {
	return k.profile.adapter(Options{Notice: notice}).Install(ctx)
}

func (k localKind) topology() Topology {
	p := k.profile
	return Topology{
		IsKnown:     true,
		Groups:      p.Groups(),
		Controllers: p.Controllers(),
		Elects:      p.Elects(),
		HasProxy:    slices.ContainsFunc(p.Nodes, NodeSpec.IsProxy),
	}
}

func (k localKind) unsupported(feature string) i18n.Message {
	return i18n.Or(chaos.Unsupported(faults.Action(feature)), k.profile.adapter(Options{}).Unsupported(feature))
}

func (k localKind) checkFile(c profileChecker) {
	p := k.profile
	for _, n := range p.Nodes {
		c.failIf(n.Address != "" || len(n.Commands) > 0, "node %s: an address and commands apply only to kind external", n.Name)
		c.failIf(n.Heap != "" && p.spec().KindOf(&n) != Java, "node %s: heap applies only to kind java", n.Name)
	}

	c.failIf(p.NamesNameServers(), "namesrv: applies only to kind external; here the name server is one of the nodes")
	c.failIf(len(p.Endpoints) > 0, "endpoint: applies only to kind external; here a proxy is one of the nodes")
	c.failIf(p.Cluster != "", "cluster: applies only to kind external; here all nodes form one cluster")
	c.failIf((p.Provision != nil && !*p.Provision) || len(p.SharedGroups) > 0,
		"provision and allowSharedGroups: apply only to kind external; a new cluster has no topics")
	c.failIf(p.Pods != target.Pods{}, "pods: applies only to kind external; here the nodes are local processes")
	c.failIf(p.MaxDisk != 0, "maxDisk: applies only to kind external; here the nodes use the local disk")

	runsJava := p.spec().Runs(Java)
	c.failIf(runsJava && (p.Java.Version == "" || p.Java.Heap == ""),
		"a profile with Java nodes needs java.version and java.heap: add a line such as `java: {version: 5.3.3, heap: 2g}`")
	c.failIf(!runsJava && p.hasJavaKeys(), "java: applies only to kind java, and no node is of that kind")

	// The user's own files contribute settings, such as brokerName, on which the topology depends.
	errs := p.adapter(Options{}).ReadFiles()
	if len(errs) == 0 {
		errs = p.adapter(Options{}).CheckTopology()
	}

	for _, err := range errs {
		c.decoder.failf(c.root, "%v", err)
	}
}

func (k localKind) checkOtherSystemNodes() error {
	p := k.profile
	if groups := p.Groups(); len(groups) != 1 || groups[target.SingleGroup] == 0 {
		return i18n.Errorf("nodes: %s has one entry, with the name %s and optionally replicas", p.System, target.SingleGroup)
	}
	return errors.Join(p.adapter(Options{}).CheckTopology()...)
}

// checkLocation has nothing to check, because start chooses the addresses.
func (localKind) checkLocation() error { return nil }

func (k localKind) checkSettings(ctx context.Context, opt CheckOptions) error {
	return k.profile.adapter(Options{}).CheckSettings(ctx, opt)
}

func (k localKind) tune() (target.Tuning, error) {
	p := k.profile
	for group, replicas := range p.Groups() {
		if p.Durability == target.Replicated && replicas < 2 {
			return target.Tuning{}, i18n.Errorf("%s has one node in profile %s, so no second one can have a message: "+
				"choose a profile with replicas (`rmqbench list`)", group, p.Name)
		}
	}

	return p.adapter(Options{}).Tune(p.Durability)
}

func (k localKind) promise(broker map[string]string) target.Promise {
	spec := k.profile.spec()
	firstBroker := spec.WithRole(RoleBroker)[0]
	return k.profile.adapter(Options{}).Promise(spec.BrokerSettings(firstBroker, broker))
}

// localCluster is a cluster whose nodes are child processes of this one.
type localCluster struct {
	profile  *Profile
	opt      Options // with absolute paths
	adapter  target.Adapter
	launcher target.Launcher // with which the nodes first start
	// deployments has that of the profile, followed by one for each of opt.RollingRestarts.
	deployments []*deployment
	tempDir     string       // the data directory, if Stop has to remove it
	slots       []*nodeSlot  // in the profile's order
	relay       *chaos.Relay // nil unless network faults were requested

	restartGrace time.Duration // shorter in tests
	exits        chan Exit
	stopping     chan struct{}
	stopOnce     sync.Once

	// mu guards the fields below, and the placement, deployment, launch and process of each slot.
	// A process is started, or one of the wait groups incremented, only under mu and while stopping is open, so Stop misses none.
	mu       sync.Mutex
	settings map[string]string // constant once Start has returned
	effects  []*Effect         // active faults
	watchers sync.WaitGroup
	faults   sync.WaitGroup // active faults, and those that are being injected
}

// nodeSlot is what a node keeps across restarts.
type nodeSlot struct {
	target.Placement
	index        int
	spec         NodeSpec
	portOffsets  []int
	portReserved bool
	deployment   *deployment    // of its next start
	launch       target.Launch  // likewise
	sandbox      *chaos.Sandbox // nil unless network or disk faults were requested
	faultMu      sync.Mutex     // held during a process fault; a node has one at a time
	proc         *nodeProcess   // nil before the first start
}

// nodeProcess is one incarnation of a node.
type nodeProcess struct {
	*proc.Process
	node         Node
	exitExpected atomic.Bool   // its exit is not reported on Exits
	terminating  chan struct{} // closed when a fault tells it to exit
	reachable    chan struct{} // closed when the relay forwards its main port; nil without a relay
}

// maxStartAttempts bounds the starts of a node whose port another process has taken, or that prints its RetryLine.
const maxStartAttempts = 5

// errPortTaken means that a node lost a port that other nodes already know, so all must start again.
var errPortTaken = i18n.Errorf("its port was taken meanwhile")

// start starts all nodes of the profile, or none.
func (k localKind) start(ctx context.Context, opt Options) (Cluster, error) {
	p := k.profile
	deployments, err := p.prepareDeployments(ctx, opt)
	if err != nil {
		return nil, err
	}

	launcher := deployments[0].launcher
	for attempt := 1; ; attempt++ {
		c := &localCluster{
			profile:      p,
			opt:          opt,
			adapter:      p.adapter(opt),
			deployments:  deployments,
			launcher:     launcher,
			settings:     launcher.Settings(),
			restartGrace: restartGrace,
			exits:        make(chan Exit, len(p.Nodes)),
			stopping:     make(chan struct{}),
		}

		err := c.startNodes(ctx)
		if err == nil {
			return c, nil
		}

		canceled, cancel := context.WithCancel(ctx)
		cancel() // no need for a graceful stop
		err = errors.Join(err, c.Stop(canceled))
		if !errors.Is(err, errPortTaken) || attempt == maxStartAttempts {
			return nil, err
		}
	}
}

func (c *localCluster) startNodes(ctx context.Context) error {
	for _, step := range []func() error{c.createDirs, c.createSlots, c.createSandboxes} {
		if err := step(); err != nil {
			return err
		}
	}

	for _, stage := range c.launcher.StartOrder() {
		if len(stage) == 0 {
			continue
		}
		if err := c.startStage(ctx, stage); err != nil {
			return err
		}
		if err := c.awaitHealthy(ctx); err != nil {
			return err
		}
	}

	for _, slot := range c.slots {
		if err := c.watchForExit(slot.proc); err != nil {
			return err
		}
	}

	return nil
}

// createDirs creates the directories for logs and data, and checks that the disk has room.
func (c *localCluster) createDirs() error {
	if c.opt.Data == "" {
		if err := c.createTempDir(); err != nil {
			return err
		}
	}

	c.opt.Dir = cmp.Or(c.opt.Dir, c.opt.Data)
	for _, dir := range []*string{&c.opt.Dir, &c.opt.Data} {
		abs, err := filepath.Abs(*dir)
		if err == nil {
			err = os.MkdirAll(abs, 0o755)
		}
		if err != nil {
			return target.UsageError(i18n.Errorf("creating %s: %w; choose a writable directory", *dir, err))
		}
		*dir = abs
	}

	return checkDisk(c.opt.Data)
}

// createTempDir creates a data directory that Stop removes.
func (c *localCluster) createTempDir() (err error) {
	if c.opt.DataParent != "" {
		err = os.MkdirAll(c.opt.DataParent, 0o755)
	}
	if err == nil {
		c.tempDir, err = os.MkdirTemp(c.opt.DataParent, "rmqbench-"+c.profile.Name+"-")
	}
	if err != nil {
		return target.UsageError(
			i18n.Errorf("creating a temporary directory for the nodes' data: %w; set TMPDIR or %s to a writable directory",
				err, option.Data))
	}

	c.opt.Data = c.tempDir
	if c.opt.ClaimDataDir != nil {
		c.opt.ClaimDataDir(c.tempDir)
	}
	return nil
}

// createSlots assigns all ports before any node starts, because controllers must know each other's.
func (c *localCluster) createSlots() (err error) {
	for i, spec := range c.profile.Nodes {
		slot := &nodeSlot{index: i, spec: spec, portOffsets: c.launcher.PortOffsets(i), deployment: c.deployments[0]}
		slot.Dir = filepath.Join(c.opt.Data, spec.Name)
		slot.ConfigFile = filepath.Join(c.opt.Data, spec.Name+".conf")
		c.slots = append(c.slots, slot)

		if c.opt.Pprof && c.profile.spec().KindOf(&spec) == Go {
			if slot.PprofPort, err = reservePorts(spec.Role, []int{0}); err != nil {
				return err
			}
		}

		if slot.Port, err = c.launcher.FixedPort(i); err != nil {
			return err
		}

		if slot.Port == 0 {
			if err := c.assignPort(slot); err != nil {
				return err
			}
		} else if busy := findBusyPort(slot.Port, slot.portOffsets); busy != 0 {
			return i18n.Errorf("%s cannot start: port %d is in use by another process; stop that one, "+
				"or leave listenPort out and let free ports be chosen", spec.Name, busy)
		}
	}

	return nil
}

// assignPort reserves new ports for a node, in place of those that it has.
func (c *localCluster) assignPort(slot *nodeSlot) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slot.portReserved {
		releasePorts(slot.Port, slot.portOffsets)
	}
	slot.Port, err = reservePorts(slot.spec.Role, slot.portOffsets)
	slot.portReserved = err == nil
	return err
}

// startStage starts nodes concurrently. The first error cancels the others.
func (c *localCluster) startStage(ctx context.Context, nodes []int) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, i := range nodes {
		group.Go(func() error { return c.startNode(ctx, c.slots[i]) })
	}
	return group.Wait()
}

// startNode starts a node for the first time and waits until it is ready.
func (c *localCluster) startNode(ctx context.Context, slot *nodeSlot) error {
	for attempt := 1; ; attempt++ {
		if err := c.writeConfig(slot); err != nil {
			return err
		}
		c.recordSettings(slot)

		if err := slot.runInit(ctx, c.secretFilter(slot)); err != nil {
			return err
		}
		if err := slot.sandbox.SyncDisk(); err != nil { // a power cut must take only what the node has written
			return i18n.Errorf("creating the data directory of %s: %w", slot.spec.Name, err)
		}

		p, err := c.startProcess(slot, false)
		if err != nil {
			return err
		}
		if err = c.awaitReady(ctx, slot, p); err == nil {
			return nil
		}

		portTaken := strings.Contains(strings.ToLower(strings.Join(p.Log.Tail(), "\n")), "address already in use")
		asksForRetry := slot.launch.RetryLine != "" && strings.Contains(err.Error(), slot.launch.RetryLine)
		// The members of a Raft group, and the nodes of other systems, have each other's ports in their files.
		othersKnowPort := slot.spec.Role == RoleController || c.profile.spec().UsesDLedger(&slot.spec) ||
			!c.profile.System.HasNameServers()

		switch {
		case attempt == maxStartAttempts:
			return err
		case asksForRetry:
			continue
		case !slot.portReserved || !portTaken:
			return err
		case othersKnowPort:
			return i18n.Errorf("%w: %w", errPortTaken, err)
		}

		if err := c.assignPort(slot); err != nil {
			return err
		}
	}
}

// runInit runs Launch.Init in the sandbox, which may have its own file system.
func (slot *nodeSlot) runInit(ctx context.Context, filter *strings.Replacer) (err error) {
	if len(slot.launch.Init) == 0 {
		return nil
	}

	var out string
	slot.sandbox.Do(func() { out, err = proc.Run(ctx, slot.launch.Init[0], slot.launch.Init[1:], slot.launch.Env...) })
	if err != nil {
		return i18n.Errorf("preparing the data directory of %s: %w; %s", slot.spec.Name, err, proc.Cause(filter.Replace(out)))
	}

	return nil
}

// writeConfig creates the data directory and the configuration file of a node. The directory of the logs, which
// users keep and share, gets a copy without secrets.
func (c *localCluster) writeConfig(slot *nodeSlot) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if isClosed(c.stopping) {
		return errStopped
	}

	// The logs that a Java node has written are still kept if a Go node replaces it.
	earlier := slot.launch
	slot.launch = slot.deployment.launcher.Configure(slot.index, c.placements())
	slot.launch.OwnLogs = cmp.Or(slot.launch.OwnLogs, earlier.OwnLogs)
	slot.launch.GCLogs = cmp.Or(slot.launch.GCLogs, earlier.GCLogs)

	if err := os.MkdirAll(slot.Dir, 0o755); err != nil {
		return i18n.Errorf("creating the data directory of %s: %w", slot.spec.Name, err)
	}

	for path, content := range slot.launch.Files { // they may contain secrets
		var err error
		slot.sandbox.Do(func() { err = cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o600)) })
		needsCopy := filepath.Dir(path) == c.opt.Data && c.opt.Dir != c.opt.Data
		if err == nil && needsCopy {
			content = []byte(c.secretFilter(slot).Replace(string(secret.ConcealConfig(content))))
			err = os.WriteFile(filepath.Join(c.opt.Dir, filepath.Base(path)), content, 0o600)
		}
		if err != nil {
			return i18n.Errorf("writing the config file of %s: %w", slot.spec.Name, err)
		}
	}

	return nil
}

// placements returns those of all nodes. The caller holds c.mu.
func (c *localCluster) placements() (all []target.Placement) {
	for _, slot := range c.slots {
		all = append(all, slot.Placement)
	}
	return all
}

// recordSettings adds the settings of a node's first start to Settings.
func (c *localCluster) recordSettings(slot *nodeSlot) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for key, value := range slot.launch.Settings {
		c.settings[slot.spec.Name+"."+key] = value
	}
}

// secretFilter returns a filter for the secrets that a node has been given.
func (c *localCluster) secretFilter(slot *nodeSlot) *strings.Replacer {
	given := map[string]string{"secretKey": c.profile.Access.SecretKey}
	maps.Copy(given, c.launcher.Settings())
	maps.Copy(given, slot.launch.Settings)
	return secret.NewFilter(strings.Join(slot.launch.Argv, " "), given)
}

// startProcess starts a new process in a slot, unless the cluster is stopping. Until watchForExit is
// called, it is the caller who reports if the process exits.
func (c *localCluster) startProcess(slot *nodeSlot, restart bool) (*nodeProcess, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if isClosed(c.stopping) {
		return nil, errStopped
	}

	deployed := slot.deployment.Profile.spec()
	node := Node{
		Name:      slot.spec.Name,
		Role:      slot.spec.Role,
		Group:     slot.spec.Group(),
		Kind:      deployed.KindOf(&deployed.Nodes[slot.index]),
		Version:   slot.launch.Version,
		Address:   slot.Address(),
		Command:   secret.ConcealCommand(strings.Join(slot.launch.Argv, " ")),
		Data:      slot.Dir,
		Log:       filepath.Join(c.opt.Dir, slot.spec.Name+".log"),
		Endpoints: slot.launch.Endpoints,
	}

	process, err := proc.Start(proc.Config{
		Name:      node.Name,
		Argv:      slot.launch.Argv,
		Env:       slices.Concat(slot.launch.Env, c.opt.Env),
		Dir:       slot.Dir,
		LogFile:   node.Log,
		AppendLog: restart,
		ReadyLine: slot.launch.ReadyLine,
		OwnLogs:   slot.launch.OwnLogs,
		OnThread:  slot.sandbox.Do,
		Filter:    c.secretFilter(slot),
	})
	if err != nil {
		return nil, err
	}

	node.PID = process.PID()
	slot.proc = &nodeProcess{Process: process, node: node, terminating: make(chan struct{})}
	slot.proc.exitExpected.Store(true) // until watchForExit
	if c.relay != nil {
		slot.proc.reachable = make(chan struct{})
		go c.relayPorts(slot, slot.proc, slot.Port, slot.launch.Standby, restart)
	}

	return slot.proc, nil
}

// awaitReady waits until a process is ready. After an error the process has exited.
func (c *localCluster) awaitReady(ctx context.Context, slot *nodeSlot, p *nodeProcess) error {
	reachable := p.reachable
	if slot.launch.Standby {
		reachable = nil
	}

	boot, err := p.AwaitReady(ctx, slot.launch.ReadyTimeout, reachable)
	if err == nil && slot.launch.CheckLog != nil {
		var log []byte
		if log, err = os.ReadFile(p.node.Log); err == nil {
			err = slot.launch.CheckLog(string(log))
		}
	}
	if err != nil {
		p.Kill()
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	p.node.Boot = boot
	return nil
}

// A Java slave joins the SyncStateSet 20 to 30 s after its start, and a broker whose first
// registration failed tries again after 30 s. The timeout allows for a busy machine on top of that.
const (
	healthTimeout     = 5 * time.Minute
	healthPollMax     = 300 * time.Millisecond
	healthNoticeAfter = 2 * time.Second
)

// awaitHealthy waits until the nodes that were started so far have joined the cluster, and tells the
// user what it is waiting for.
func (c *localCluster) awaitHealthy(ctx context.Context) error {
	if c.opt.Admin == nil && c.profile.System.HasNameServers() {
		return nil
	}

	start := time.Now()
	reported := ""
	for {
		pending := c.newInspector().Pending(ctx, c.Nodes())
		if pending.IsZero() {
			return nil
		}

		for _, slot := range c.slots {
			if p := slot.proc; p != nil && p.HasExited() {
				return i18n.Errorf("%s died while the cluster was starting: %w; %s", slot.spec.Name, p.ExitError(), p.Log.Excerpt())
			}
		}

		elapsed := time.Since(start)
		if elapsed > healthTimeout {
			return i18n.Errorf("the nodes are running, but after %s %s; their logs are in %s", healthTimeout, pending, c.opt.Dir)
		}
		if elapsed > healthNoticeAfter && pending.Text != reported {
			reported = pending.Text
			c.opt.Notice(i18n.Sprintf("waiting: %s", pending))
		}

		select {
		case <-time.After(pollInterval(start, healthPollMax)):
		case <-ctx.Done():
			return i18n.Errorf("start interrupted while %s: %w", pending, context.Cause(ctx))
		}
	}
}

// pollInterval returns 2% of the time waited so far, within bounds. Polling then costs little and
// adds little delay.
func pollInterval(start time.Time, limit time.Duration) time.Duration {
	return min(max(time.Since(start)/50, 2*time.Millisecond), limit)
}

// watchForExit reports on Exits if the process exits although nothing told it to.
func (c *localCluster) watchForExit(p *nodeProcess) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if isClosed(c.stopping) {
		return errStopped
	}

	p.exitExpected.Store(false)
	c.watchers.Go(func() {
		<-p.Exited() // Stop ends all processes before it waits for the watchers
		if isClosed(c.stopping) || p.exitExpected.Load() {
			return
		}
		select {
		case c.exits <- Exit{Node: p.node, At: time.Now(), Err: p.ExitError(), Last: p.Log.Tail()}:
		case <-c.stopping:
		}
	})
	return nil
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func (c *localCluster) addressesOf(role string) (all []string) {
	for _, i := range c.profile.spec().WithRole(role) {
		all = append(all, c.slots[i].Address())
	}
	return all
}

func (c *localCluster) Endpoints(protocol Protocol) (all []string) {
	for _, n := range c.Nodes() {
		if address := n.Endpoints[protocol]; address != "" {
			all = append(all, address)
		}
	}
	return all
}

func (c *localCluster) newInspector() target.Inspector { return c.newInspectorAt(c.NameServers()) }

func (c *localCluster) newInspectorAt(nameServers []string) target.Inspector {
	return c.adapter.Inspector(target.Endpoints{
		ClusterSize: len(c.profile.Nodes),
		NameServers: nameServers,
		Controllers: c.addressesOf(RoleController),
		Nodes:       c.Nodes,
	})
}

func (c *localCluster) NameServers() []string                     { return c.addressesOf(RoleNameServer) }
func (c *localCluster) Settings() map[string]string               { return maps.Clone(c.settings) }
func (c *localCluster) Exits() <-chan Exit                        { return c.exits }
func (c *localCluster) Roles(ctx context.Context) (*Roles, error) { return c.newInspector().Roles(ctx) }
func (c *localCluster) FetchOffsets(ctx context.Context, r *Roles) {
	c.newInspector().FetchOffsets(ctx, r)
}

// Nodes leaves out the nodes that were never started, of which there are none once Start has returned.
func (c *localCluster) Nodes() (all []Node) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, slot := range c.slots {
		if slot.proc == nil {
			continue
		}
		node := slot.proc.node
		isDown := slot.proc.exitExpected.Load() || slot.proc.HasExited()
		if isDown && !isClosed(c.stopping) {
			node.PID = 0
		}
		all = append(all, node)
	}

	return all
}

func (c *localCluster) DialPprof(node string) (conn *net.TCPConn, err error) {
	i := slices.IndexFunc(c.slots, func(slot *nodeSlot) bool { return slot.spec.Name == node && slot.PprofPort != 0 })
	if i < 0 {
		return nil, errors.ErrUnsupported
	}

	slot := c.slots[i]

	c.mu.Lock()
	if isClosed(c.stopping) {
		c.mu.Unlock()
		return nil, errStopped
	}

	c.watchers.Add(1) // keeps the sandbox open
	c.mu.Unlock()
	defer c.watchers.Done()

	slot.sandbox.Do(func() {
		conn, err = net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.ParseIP(target.Loopback), Port: slot.PprofPort})
	})
	return conn, err
}

func (c *localCluster) Stop(ctx context.Context) (err error) {
	c.stopOnce.Do(func() { err = c.stopNodes(ctx) })
	return err
}

// keepOwnLogs copies the log files that a node has written among its data, which is about to be removed.
func (c *localCluster) keepOwnLogs(slot *nodeSlot) {
	if slot.proc == nil || slot.launch.OwnLogs == "" {
		return
	}

	// The node's directory may be mounted only in its sandbox.
	var err error
	to := filepath.Join(c.opt.Dir, slot.spec.Name)
	slot.sandbox.Do(func() {
		for _, pattern := range []string{slot.launch.OwnLogs, slot.launch.GCLogs} {
			err = errors.Join(err, proc.KeepOwnLogs(slot.Dir, pattern, to, c.secretFilter(slot)))
		}
	})
	if err != nil {
		c.opt.Notice(i18n.Sprintf("the logs of %s could not be kept: %v", slot.spec.Name, err))
	}
}

// stopNodes stops proxies and brokers first, so that they can unregister.
func (c *localCluster) stopNodes(ctx context.Context) error {
	c.mu.Lock()
	close(c.stopping)
	c.mu.Unlock()

	for _, role := range []string{RoleProxy, RoleBroker, RoleController, RoleNameServer} {
		var exited sync.WaitGroup
		for _, slot := range c.slots {
			if slot.spec.Role == role && slot.proc != nil {
				_ = slot.proc.Signal(syscall.SIGTERM)
				exited.Go(func() { slot.proc.AwaitExit(ctx, slot.launch.StopTimeout) })
			}
		}
		exited.Wait()
	}

	c.faults.Wait()
	c.watchers.Wait()
	close(c.exits)
	if c.relay != nil {
		c.relay.Close()
	}

	for _, slot := range c.slots {
		c.keepOwnLogs(slot)
		slot.sandbox.Close()
		releasePorts(slot.PprofPort, []int{0})
		if slot.portReserved {
			releasePorts(slot.Port, slot.portOffsets)
		}
	}

	if err := os.RemoveAll(c.tempDir); err != nil { // does nothing for ""
		return i18n.Errorf("removing the nodes' temporary data: %w", err)
	}
	return nil
}
