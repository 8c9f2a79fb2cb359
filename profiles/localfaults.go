package profiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/chaos"
)

// createSandboxes creates the sandboxes and the relay that Options.Faults need.
func (c *localCluster) createSandboxes() (err error) {
	network := false
	powerCut := slices.Contains(c.opt.Faults, faults.PowerCut)

	for _, a := range c.opt.Faults {
		if why := c.profile.Unsupported(string(a)); !why.IsZero() {
			return i18n.Errorf("%s: %s", a, why)
		}
		network = network || a.Kind() == faults.Link
	}

	var sandboxes []*chaos.Sandbox
	for _, slot := range c.slots {
		isBroker := slot.spec.Role == RoleBroker
		opt := chaos.Options{Network: network, SlowDisk: isBroker && slices.Contains(c.opt.Faults, faults.SlowDisk)}
		if powerCut || (isBroker && slices.Contains(c.opt.Faults, faults.FullDisk)) {
			opt.DiskDir = slot.Dir
		}
		if opt == (chaos.Options{}) {
			continue
		}
		if slot.sandbox, err = chaos.NewSandbox(opt); err != nil {
			return i18n.Errorf("preparing %s for faults: %w", slot.spec.Name, err)
		}

		sandboxes = append(sandboxes, slot.sandbox)
	}

	if network {
		c.relay = chaos.NewRelay(sandboxes)
	}
	return nil
}

// standbyPollInterval bounds what the relay adds to the time in which a standby node takes over.
const standbyPollInterval = 50 * time.Millisecond

// relayPorts keeps each port of a process open in the relay for as long as the process listens on
// it. It closes p.reachable when the ports of clients are first open, and returns when the process exits.
// mainPort and standby are parameters because the slot's next start may change them before relayPorts has returned.
func (c *localCluster) relayPorts(slot *nodeSlot, process *nodeProcess, mainPort int, standby, restart bool) {
	var firstFailure sync.Once
	onFailure := func(err error) {
		if errors.Is(err, syscall.EADDRINUSE) && !restart {
			_, _ = fmt.Fprintln(process.Log, err) // as if the node had failed to bind, so that startNode tries another port
			_ = process.Signal(syscall.SIGKILL)
			return
		}
		firstFailure.Do(func() { c.opt.Notice(i18n.MessageOf(err)) })
	}

	start := time.Now()
	terminating := process.terminating
	for {
		listening := c.findListeners(slot, mainPort, onFailure)
		listensOnAll := !slices.ContainsFunc(slot.portOffsets, func(offset int) bool { return !listening[mainPort+offset] })
		open := c.mirrorPorts(slot, mainPort, listening, onFailure)
		if slot.servesClients(mainPort, open) && !isClosed(process.reachable) {
			close(process.reachable)
		}

		interval := pollInterval(start, time.Second)
		if listensOnAll && terminating != nil {
			interval = time.Second // a serving node rarely changes its ports
		} else if standby {
			interval = standbyPollInterval
		}

		select {
		case <-process.Exited():
			c.mirrorPorts(slot, mainPort, nil, onFailure)
			return
		case <-terminating:
			start = time.Now()
			terminating = nil
		case <-time.After(interval):
		}
	}
}

// findListeners returns the ports of a node on which it listens.
func (c *localCluster) findListeners(slot *nodeSlot, mainPort int, onFailure func(error)) map[int]bool {
	listening := map[int]bool{}
	for _, offset := range slot.portOffsets {
		port := mainPort + offset

		var err error
		if listening[port], err = c.relay.IsListening(slot.sandbox, port); err != nil {
			onFailure(i18n.Errorf("relaying port %d of %s: %w", port, slot.spec.Name, err))
		}
	}

	return listening
}

// mirrorPorts opens the ports of a node in the relay on which the node is listening, and closes the others. It returns
// those that are open. A port that cannot be opened is not among them, because clients might reach another process there.
func (c *localCluster) mirrorPorts(slot *nodeSlot, mainPort int, listening map[int]bool, onFailure func(error)) map[int]bool {
	open := map[int]bool{}
	for _, offset := range slot.portOffsets {
		port := mainPort + offset
		if err := c.relay.SetPortOpen(slot.sandbox, port, listening[port]); err != nil {
			onFailure(i18n.Errorf("relaying port %d of %s: %w", port, slot.spec.Name, err))
			continue
		}
		open[port] = listening[port]
	}

	return open
}

// servesClients reports whether the ports to which clients connect are open: the main one, and the last two of a proxy.
func (slot *nodeSlot) servesClients(mainPort int, open map[int]bool) bool {
	lastPort := mainPort + slot.portOffsets[len(slot.portOffsets)-1]
	return open[mainPort] && (!slot.spec.IsProxy() || (open[lastPort-1] && open[lastPort]))
}

func (c *localCluster) Fault(ctx context.Context, f faults.Fault) (*Effect, error) {
	if err := CheckFaultFields(f); err != nil {
		return nil, err
	}

	c.mu.Lock()
	if isClosed(c.stopping) {
		c.mu.Unlock()
		return nil, i18n.Errorf("%s: %w", f, errStopped)
	}

	c.faults.Add(1)
	c.mu.Unlock()

	effect := newEffect(f)
	finish, err := c.injectFault(ctx, effect)
	if err != nil {
		c.faults.Done()
		return nil, i18n.Errorf("%s: %w", f, err)
	}

	c.mu.Lock()
	c.effects = append(c.effects, effect)
	c.mu.Unlock()

	go func() {
		defer c.faults.Done()
		if err := finish(); err != nil {
			effect.err = i18n.Errorf("%s: %w", f, err)
		}
		c.mu.Lock()
		c.effects = slices.DeleteFunc(c.effects, func(other *Effect) bool { return other == effect })
		c.mu.Unlock()
		close(effect.done)
	}()
	return effect, nil
}

// injectFault applies a fault and sets e.Nodes and e.At. The returned function waits until the fault has
// to end, and ends it.
func (c *localCluster) injectFault(ctx context.Context, effect *Effect) (finish func() error, err error) {
	kind := effect.Fault.Action.Kind()
	switch {
	case kind == faults.Repair:
		return c.endFaults(ctx, effect)
	case kind == faults.Link && c.relay == nil:
		return nil, errNoRelay
	case effect.Fault.Action == faults.PowerCut:
		return c.cutPower(ctx, effect)
	}

	slot, err := c.findSlot(ctx, effect.Fault.Target)
	if err != nil {
		return nil, err
	}
	if kind == faults.Process && !slot.faultMu.TryLock() {
		return nil, errFaultActive(slot.spec.Name)
	}

	c.mu.Lock()
	process := slot.proc
	effect.Nodes = []Node{process.node}
	c.mu.Unlock()

	switch {
	case kind == faults.Link:
		return c.injectLinkFault(ctx, effect, slot)
	case kind == faults.Disk:
		undo, err := slot.sandbox.InjectDiskFault(effect.Fault)
		effect.At = time.Now()
		return func() error { return errors.Join(effect.awaitEnd(nil, c.stopping), undo()) }, err
	case process.HasExited():
		slot.faultMu.Unlock()
		return nil, i18n.Errorf("%s is not running", slot.spec.Name)
	case effect.Fault.Action == faults.Freeze:
		return c.freezeNode(effect, slot, process)
	}

	effect.At = time.Now()
	if effect.Fault.HandOver {
		if err := c.handOver(ctx, slot); err != nil {
			slot.faultMu.Unlock()
			return nil, err
		}
	}
	return c.terminateNode(effect, slot, process), nil
}

// findSlot returns the node with a name, or the first node that has a role now.
func (c *localCluster) findSlot(ctx context.Context, nameOrRole string) (*nodeSlot, error) {
	if err := c.profile.checkFaultTarget(nameOrRole); err != nil {
		return nil, err
	}
	n, err := findNode(ctx, c, nameOrRole)
	if err != nil {
		return nil, err
	}
	return c.slotNamed(n.Name), nil
}

var errNoRelay = i18n.Errorf("the cluster was started without the relay that network faults need: request them when it starts")

func (c *localCluster) injectLinkFault(ctx context.Context, effect *Effect, slot *nodeSlot) (finish func() error, err error) {
	peers := make([]*chaos.Sandbox, len(effect.Fault.Peers)) // nil stands for the clients
	for i, name := range effect.Fault.Peers {
		if name == faults.Clients {
			continue
		}

		peer, err := c.findSlot(ctx, name)
		if err != nil {
			return nil, err
		}
		if peer == slot {
			return nil, i18n.Errorf("%s is the node itself: name another one", name)
		}

		peers[i] = peer.sandbox
	}

	effect.At = time.Now()
	undo := c.relay.Inject(effect.Fault, slot.sandbox, peers)
	return func() error {
		defer undo()
		return effect.awaitEnd(nil, c.stopping)
	}, nil
}

// restartGrace is how long a graceful shutdown may take during a fault. It is longer than in Stop,
// because a broker under load has much to flush, and that is part of what is measured.
const restartGrace = time.Minute

// terminateNode ends a process, and restarts the node when the fault ends. It takes over s.faultMu.
func (c *localCluster) terminateNode(effect *Effect, slot *nodeSlot, process *nodeProcess) (finish func() error) {
	process.exitExpected.Store(true)
	signal := syscall.SIGTERM
	if effect.Fault.Action == faults.Kill {
		signal = syscall.SIGKILL
	}

	_ = process.Signal(signal)
	close(process.terminating)

	return func() error {
		defer slot.faultMu.Unlock()

		var killed error
		if !process.AwaitExit(context.Background(), c.restartGrace) && !isClosed(c.stopping) {
			killed = i18n.Errorf("it did not end within %s of SIGTERM and was killed", c.restartGrace)
		}
		if effect.Fault.Action == faults.Corrupt && !isClosed(c.stopping) {
			return cmp.Or(c.corruptFiles(effect, slot), killed)
		}
		if err := effect.awaitEnd(nil, c.stopping); err != nil {
			return err
		}

		return errors.Join(killed, c.recoverNodes([]*nodeSlot{slot}))
	}
}

// freezeNode suspends a process, and takes over s.faultMu. The process is resumed also when the cluster
// stops, because it would not react to SIGTERM otherwise.
func (c *localCluster) freezeNode(effect *Effect, slot *nodeSlot, process *nodeProcess) (finish func() error, err error) {
	effect.At = time.Now()
	if err := process.Signal(syscall.SIGSTOP); err != nil {
		slot.faultMu.Unlock()
		return nil, err
	}

	return func() error {
		defer slot.faultMu.Unlock()
		err := effect.awaitEnd(process.Exited(), c.stopping)
		_ = process.Signal(syscall.SIGCONT)
		if process.HasExited() && err == nil {
			return process.ExitError()
		}
		return err
	}, nil
}

// restartNode starts a node again and waits until it is ready.
func (c *localCluster) restartNode(slot *nodeSlot) error {
	process, err := c.startProcess(slot, true)
	if err != nil {
		return err
	}
	if err := c.awaitReady(context.Background(), slot, process); err != nil && !isClosed(c.stopping) {
		return err
	}
	return c.watchForExit(process)
}

// endFaults ends the faults that its action undoes, of one node or of all. Start also restarts nodes
// that have crashed.
func (c *localCluster) endFaults(ctx context.Context, effect *Effect) (finish func() error, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	effect.At = time.Now()
	var active []*Effect
	for _, other := range c.effects {
		if effect.Fault.Action.Ends(other.Fault.Action) && other.affects(effect.Fault.Target) {
			active = append(active, other)
			effect.Nodes = append(effect.Nodes, other.Nodes...)
		}
	}

	var crashed []*nodeSlot
	for _, slot := range c.slots {
		selected := effect.Fault.Action == faults.Start && (effect.Fault.Target == "" || effect.Fault.Target == slot.spec.Name)
		if selected && slot.proc.HasExited() && slot.faultMu.TryLock() {
			crashed = append(crashed, slot)
			effect.Nodes = append(effect.Nodes, slot.proc.node)
		}
	}

	if len(active)+len(crashed) == 0 {
		return nil, i18n.Errorf("there is no fault to end")
	}

	return func() (err error) {
		for _, slot := range crashed {
			err = errors.Join(err, c.restartNode(slot))
			slot.faultMu.Unlock()
		}
		for _, other := range active {
			err = errors.Join(err, other.Undo(context.WithoutCancel(ctx)))
		}
		return err
	}, nil
}
