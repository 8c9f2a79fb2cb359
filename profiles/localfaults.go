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
	for _, s := range c.slots {
		isBroker := s.spec.Role == RoleBroker
		opt := chaos.Options{Network: network, SlowDisk: isBroker && slices.Contains(c.opt.Faults, faults.SlowDisk)}
		if powerCut || (isBroker && slices.Contains(c.opt.Faults, faults.FullDisk)) {
			opt.DiskDir = s.Dir
		}
		if opt == (chaos.Options{}) {
			continue
		}
		if s.sandbox, err = chaos.NewSandbox(opt); err != nil {
			return i18n.Errorf("preparing %s for faults: %w", s.spec.Name, err)
		}

		sandboxes = append(sandboxes, s.sandbox)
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
func (c *localCluster) relayPorts(s *nodeSlot, p *nodeProcess, mainPort int, standby, restart bool) {
	var firstFailure sync.Once
	onFailure := func(err error) {
		if errors.Is(err, syscall.EADDRINUSE) && !restart {
			_, _ = fmt.Fprintln(p.Log, err) // as if the node had failed to bind, so that startNode tries another port
			_ = p.Signal(syscall.SIGKILL)
			return
		}
		firstFailure.Do(func() { c.opt.Notice(i18n.MessageOf(err)) })
	}

	start := time.Now()
	terminating := p.terminating
	for {
		listening := chaos.ListeningPorts(p.PID())
		listensOnAll := !slices.ContainsFunc(s.portOffsets, func(offset int) bool { return !listening[mainPort+offset] })
		open := c.mirrorPorts(s, mainPort, listening, onFailure)
		if s.servesClients(mainPort, open) && !isClosed(p.reachable) {
			close(p.reachable)
		}

		interval := pollInterval(start, time.Second)
		if listensOnAll && terminating != nil {
			interval = time.Second // a serving node rarely changes its ports
		} else if standby {
			interval = standbyPollInterval
		}

		select {
		case <-p.Exited():
			c.mirrorPorts(s, mainPort, nil, onFailure)
			return
		case <-terminating:
			start = time.Now()
			terminating = nil
		case <-time.After(interval):
		}
	}
}

// mirrorPorts opens the ports of a node in the relay on which the node is listening, and closes the others. It returns
// those that are open. A port that cannot be opened is not among them, because clients might reach another process there.
func (c *localCluster) mirrorPorts(s *nodeSlot, mainPort int, listening map[int]bool, onFailure func(error)) map[int]bool {
	open := map[int]bool{}
	for _, offset := range s.portOffsets {
		port := mainPort + offset
		if err := c.relay.SetPortOpen(s.sandbox, port, listening[port]); err != nil {
			onFailure(i18n.Errorf("relaying port %d of %s: %w", port, s.spec.Name, err))
			continue
		}
		open[port] = listening[port]
	}

	return open
}

// servesClients reports whether the ports to which clients connect are open: the main one, and the last two of a proxy.
func (s *nodeSlot) servesClients(mainPort int, open map[int]bool) bool {
	lastPort := mainPort + s.portOffsets[len(s.portOffsets)-1]
	return open[mainPort] && (!s.spec.IsProxy() || (open[lastPort-1] && open[lastPort]))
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

	e := newEffect(f)
	finish, err := c.inject(ctx, e)
	if err != nil {
		c.faults.Done()
		return nil, i18n.Errorf("%s: %w", f, err)
	}

	c.mu.Lock()
	c.effects = append(c.effects, e)
	c.mu.Unlock()

	go func() {
		defer c.faults.Done()
		if err := finish(); err != nil {
			e.err = i18n.Errorf("%s: %w", f, err)
		}
		c.mu.Lock()
		c.effects = slices.DeleteFunc(c.effects, func(other *Effect) bool { return other == e })
		c.mu.Unlock()
		close(e.done)
	}()
	return e, nil
}

// inject applies a fault and sets e.Nodes and e.At. The returned function waits until the fault has
// to end, and ends it.
func (c *localCluster) inject(ctx context.Context, e *Effect) (finish func() error, err error) {
	kind := e.Fault.Action.Kind()
	switch {
	case kind == faults.Repair:
		return c.repair(ctx, e)
	case kind == faults.Link && c.relay == nil:
		return nil, errNoRelay
	case e.Fault.Action == faults.PowerCut:
		return c.cutPower(ctx, e)
	}

	s, err := c.findSlot(ctx, e.Fault.Target)
	if err != nil {
		return nil, err
	}
	if kind == faults.Process && !s.faultMu.TryLock() {
		return nil, errFaultActive(s.spec.Name)
	}

	c.mu.Lock()
	p := s.proc
	e.Nodes = []Node{p.node}
	c.mu.Unlock()

	switch {
	case kind == faults.Link:
		return c.injectLinkFault(ctx, e, s)
	case kind == faults.Disk:
		undo, err := s.sandbox.InjectDiskFault(e.Fault)
		e.At = time.Now()
		return func() error { return errors.Join(e.awaitEnd(nil, c.stopping), undo()) }, err
	case p.HasExited():
		s.faultMu.Unlock()
		return nil, i18n.Errorf("%s is not running", s.spec.Name)
	case e.Fault.Action == faults.Freeze:
		return c.freeze(e, s, p)
	}

	return c.terminate(e, s, p), nil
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
	return c.slots[slices.IndexFunc(c.slots, func(s *nodeSlot) bool { return s.spec.Name == n.Name })], nil
}

var errNoRelay = i18n.Errorf("the cluster was started without the relay that network faults need: request them when it starts")

func (c *localCluster) injectLinkFault(ctx context.Context, e *Effect, s *nodeSlot) (finish func() error, err error) {
	peers := make([]*chaos.Sandbox, len(e.Fault.Peers)) // nil stands for the clients
	for i, name := range e.Fault.Peers {
		if name == faults.Clients {
			continue
		}

		peer, err := c.findSlot(ctx, name)
		if err != nil {
			return nil, err
		}
		if peer == s {
			return nil, i18n.Errorf("%s is the node itself: name another one", name)
		}

		peers[i] = peer.sandbox
	}

	e.At = time.Now()
	undo := c.relay.Inject(e.Fault, s.sandbox, peers)
	return func() error {
		defer undo()
		return e.awaitEnd(nil, c.stopping)
	}, nil
}

// restartGrace is how long a graceful shutdown may take during a fault. It is longer than in Stop,
// because a broker under load has much to flush, and that is part of what is measured.
const restartGrace = time.Minute

// terminate ends a process, and restarts the node when the fault ends. It takes over s.faultMu.
func (c *localCluster) terminate(e *Effect, s *nodeSlot, p *nodeProcess) (finish func() error) {
	p.exitExpected.Store(true)
	signal := syscall.SIGTERM
	if e.Fault.Action == faults.Kill {
		signal = syscall.SIGKILL
	}

	e.At = time.Now()
	_ = p.Signal(signal)
	close(p.terminating)

	return func() error {
		defer s.faultMu.Unlock()

		var killed error
		if !p.AwaitExit(context.Background(), c.restartGrace) && !isClosed(c.stopping) {
			killed = i18n.Errorf("it did not end within %s of SIGTERM and was killed", c.restartGrace)
		}
		if e.Fault.Action == faults.Corrupt && !isClosed(c.stopping) {
			return cmp.Or(c.corrupt(e, s), killed)
		}
		if err := e.awaitEnd(nil, c.stopping); err != nil {
			return err
		}

		return errors.Join(killed, c.restart(s))
	}
}

// freeze suspends a process, and takes over s.faultMu. The process is resumed also when the cluster
// stops, because it would not react to SIGTERM otherwise.
func (c *localCluster) freeze(e *Effect, s *nodeSlot, p *nodeProcess) (finish func() error, err error) {
	e.At = time.Now()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		s.faultMu.Unlock()
		return nil, err
	}

	return func() error {
		defer s.faultMu.Unlock()
		err := e.awaitEnd(p.Exited(), c.stopping)
		_ = p.Signal(syscall.SIGCONT)
		if p.HasExited() && err == nil {
			return p.ExitError()
		}
		return err
	}, nil
}

// restart starts a node again and waits until it is ready.
func (c *localCluster) restart(s *nodeSlot) error {
	p, err := c.startProcess(s, true)
	if err != nil {
		return err
	}
	if err := c.awaitReady(context.Background(), s, p); err != nil && !isClosed(c.stopping) {
		return err
	}
	return c.watchForExit(p)
}

// repair ends the faults that its action undoes, of one node or of all. Start also restarts nodes
// that have crashed.
func (c *localCluster) repair(ctx context.Context, e *Effect) (finish func() error, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	e.At = time.Now()
	var active []*Effect
	for _, other := range c.effects {
		if e.Fault.Action.Ends(other.Fault.Action) && other.affects(e.Fault.Target) {
			active = append(active, other)
			e.Nodes = append(e.Nodes, other.Nodes...)
		}
	}

	var crashed []*nodeSlot
	for _, s := range c.slots {
		selected := e.Fault.Action == faults.Start && (e.Fault.Target == "" || e.Fault.Target == s.spec.Name)
		if selected && s.proc.HasExited() && s.faultMu.TryLock() {
			crashed = append(crashed, s)
			e.Nodes = append(e.Nodes, s.proc.node)
		}
	}

	if len(active)+len(crashed) == 0 {
		return nil, i18n.Errorf("there is no fault to end")
	}

	return func() (err error) {
		for _, s := range crashed {
			err = errors.Join(err, c.restart(s))
			s.faultMu.Unlock()
		}
		for _, other := range active {
			err = errors.Join(err, other.Undo(context.WithoutCancel(ctx)))
		}
		return err
	}, nil
}
