package profiles

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

const (
	dialTimeout     = 5 * time.Second
	commandTimeout  = 2 * time.Minute
	recoveryTimeout = 5 * time.Minute // until a node serves again; Java brokers take minutes to recover large logs
	recoveryPoll    = 100 * time.Millisecond
)

// ErrUnmanaged is returned for a fault in an external cluster whose profile has neither pods nor commands.
var ErrUnmanaged = i18n.Errorf("the nodes of an external cluster were not started by this program, which cannot restart, " +
	"kill or freeze them: use a profile whose nodes it starts, or one with pods.selector or commands for them")

// externalKind is the profileKind of a cluster that is already running. This program neither installs nor configures its
// nodes, and knows only those that the profile names.
type externalKind struct{ profile *Profile }

func (externalKind) prepare(context.Context, func(i18n.Message)) error { return nil }
func (externalKind) topology() Topology                                { return Topology{} }
func (externalKind) checkOtherSystemNodes() error                      { return nil }
func (externalKind) checkSettings(context.Context, CheckOptions) error { return nil }

func (k externalKind) unsupported(feature string) i18n.Message {
	p := k.profile
	action := faults.Action(feature)
	hasCommand := func(n NodeSpec) bool { return n.Commands[injectCommand(action)] != "" }
	switch {
	case p.HasPods() && action.Kind() != 0 && action != faults.Kill && injectCommand(action) != faults.Stop:
		return i18n.Sprintf("pods can only be deleted, by kill, stop or restart")
	case p.HasPods():
	case len(p.Nodes) == 0 && (feature == "faults" || action.Kind() != 0):
		return i18n.MessageOf(ErrUnmanaged)
	case action.Kind() != 0 && !slices.ContainsFunc(p.Nodes, hasCommand):
		return i18n.Sprintf("no node of the profile has a command for it; only kill, stop and freeze can have one")
	}

	return i18n.None
}

func (k externalKind) checkFile(c profileChecker) {
	p := k.profile
	nodeAt := map[string]string{}
	for _, n := range p.Nodes {
		c.failIf(n.Address == "", "node %s: an external profile starts no nodes: "+
			"give the address of a running one, or set kind to go or java", n.Name)

		// A fault could be injected into the wrong one of two nodes with the same address.
		other := nodeAt[n.Address]
		c.failIf(n.Address != "" && other != "", "nodes %s and %s have the same address, %s", other, n.Name, n.Address)
		nodeAt[n.Address] = n.Name

		saysHowToStart := n.Heap != "" || n.Kind != "" || n.Entry != "" || len(n.Settings) > 0 || n.WithProxy || n.Conf != ""
		c.failIf(saysHowToStart, "node %s: in an external profile a node has only a name, a role, an address and commands", n.Name)

		for _, action := range []faults.Action{faults.Kill, faults.Stop, faults.Freeze} {
			undo := undoCommand(action)
			lacksUndo := n.Commands[action] != "" && n.Commands[undo] == ""
			c.failIf(lacksUndo, "node %s: %s needs a command %s, which undoes it", n.Name, action, undo)
		}
	}

	c.failIf(len(p.Settings)+len(p.ProxySettings) > 0 || p.MaxProcs != 0 || p.hasJavaKeys(),
		"settings, proxy, maxProcs and java have no effect on an external cluster")
	c.failIf(p.HasPods() && len(p.Nodes) > 0, "a profile has either pods or nodes with commands: remove one of them")
	c.failIf(p.ACL != "", "acl has no effect on an external cluster")
}

func (k externalKind) checkLocation() error {
	p := k.profile
	switch {
	case !p.System.HasNameServers() && len(p.Endpoints) == 0:
		return i18n.Errorf("profile %s needs the address of a broker: add %s HOST:PORT", p.Name, option.Endpoint)
	case !p.NamesNameServers() && len(p.Endpoints) == 0:
		return i18n.Errorf("profile %s needs the address of a name server or a proxy: "+
			"add %s HOST:PORT or %s HOST:PORT", p.Name, option.Namesrv, option.Endpoint)
	}
	return nil
}

func (k externalKind) tune() (target.Tuning, error) {
	client, err := k.profile.adapter(Options{}).TuneClients(k.profile.Durability)
	return target.Tuning{Client: client}, err
}

func (k externalKind) promise(broker map[string]string) target.Promise {
	return k.profile.adapter(Options{}).ObservedPromise(broker)
}

// externalCluster is a cluster that was already running. Its faults are injected by the shell commands
// in the profile. Once such a command has been started the fault is always undone, even if the
// command failed or the run is interrupted.
type externalCluster struct {
	profile   *Profile
	inspector target.Inspector
	operator  Operator
	nodes     []Node // those of the profile
	exits     chan Exit
	stopping  chan struct{} // closed by Stop, under mu
	aborted   chan struct{} // closed when Stop must not wait for nodes to recover
	stopOnce  sync.Once
	faults    sync.WaitGroup // those that are not undone yet

	mu      sync.Mutex
	active  map[string]bool // by name: the nodes that have a fault
	undoErr error           // faults that could not be undone
}

// start checks that a name server accepts connections, and that the masters have disk space.
func (k externalKind) start(ctx context.Context, opt Options) (Cluster, error) {
	p, err := k.profile.Locate(ctx)
	if err != nil {
		return nil, err
	}

	if len(opt.Overrides) > 0 {
		return nil, i18n.Errorf("the settings of a broker in an external cluster cannot be changed: leave out %s broker.…", option.Set)
	}
	if len(p.NameServers)+len(p.Endpoints) == 0 {
		return nil, i18n.Errorf("an external cluster needs the address of its name server or proxy: "+
			"give %s HOST:PORT or %s HOST:PORT, or a profile file with kind external and one of them", option.Namesrv, option.Endpoint)
	}
	if err := dialAny(ctx, p.NameServers...); err != nil {
		return nil, i18n.Errorf("no name server is reachable; check the address and that it is up: %w", err)
	}
	if err := dialAny(ctx, p.Endpoints...); err != nil {
		return nil, i18n.Errorf("no endpoint is reachable; check the address and that the server is up: %w", err)
	}

	endpoints := target.Endpoints{NameServers: p.NameServers}
	for _, i := range p.spec().WithRole(RoleController) {
		endpoints.Controllers = append(endpoints.Controllers, p.Nodes[i].Address)
	}

	c := &externalCluster{
		profile:  p,
		operator: opt.Operator,
		exits:    make(chan Exit),
		stopping: make(chan struct{}),
		aborted:  make(chan struct{}),
		active:   map[string]bool{},
	}
	endpoints.Nodes = c.Nodes
	c.inspector = p.adapter(opt).Inspector(endpoints)
	if c.operator == nil {
		c.operator = &LocalOperator{Profile: p}
	}

	if !p.System.HasNameServers() { // the nodes cannot be looked up
		for _, n := range p.Nodes {
			c.nodes = append(c.nodes, Node{Name: n.Name, Role: n.Role, Kind: External, Address: n.Address, Group: target.SingleGroup})
		}
		return c, nil
	}

	if opt.Admin == nil || p.ClientOnly() {
		return c, nil
	}

	_, diskErr := c.checkDisks(ctx, p.maxDisk()-diskReserve)
	if err := errors.Join(c.resolveNodes(ctx), diskErr); err != nil {
		return nil, err
	}
	if p.HasPods() && len(opt.Faults) > 0 { // other runs need no rights in Kubernetes
		return attachPods(ctx, c, opt)
	}

	return c, nil
}

// dialAny returns nil if one of the addresses accepts a connection.
func dialAny(ctx context.Context, addresses ...string) (errs error) {
	for _, address := range addresses {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close()
			return nil
		}
		errs = errors.Join(errs, err)
	}

	return errs
}

// resolveNodes looks up the nodes of the profile in the cluster.
func (c *externalCluster) resolveNodes(ctx context.Context) error {
	if len(c.profile.Nodes) == 0 {
		return nil
	}

	groups, err := c.inspector.Groups(ctx)
	if err != nil {
		return err
	}

	for _, spec := range c.profile.Nodes {
		n := Node{Name: spec.Name, Role: spec.Role, Kind: External, Address: spec.Address, Group: groupOf(groups, spec.Address)}
		if n.Role == RoleBroker && n.Group == "" {
			return target.UsageError(
				i18n.Errorf("the name servers know no broker at %s, the address of %s: use its registered address, or start it",
					n.Address, n.Name))
		}
		c.nodes = append(c.nodes, n)
	}

	return nil
}

// groupOf returns the name of the group that has a replica at the address, or "".
func groupOf(groups []Group, address string) string {
	if i := slices.IndexFunc(groups, func(g Group) bool { return g.Has(address) }); i >= 0 {
		return groups[i].Name
	}
	return ""
}

func (c *externalCluster) NameServers() []string                     { return c.profile.NameServers }
func (c *externalCluster) Endpoints(Protocol) []string               { return c.profile.Endpoints }
func (c *externalCluster) Settings() map[string]string               { return map[string]string{} }
func (c *externalCluster) Exits() <-chan Exit                        { return c.exits }
func (c *externalCluster) DialPprof(string) (*net.TCPConn, error)    { return nil, errors.ErrUnsupported }
func (c *externalCluster) Roles(ctx context.Context) (*Roles, error) { return c.inspector.Roles(ctx) }
func (c *externalCluster) FetchOffsets(ctx context.Context, r *Roles) {
	c.inspector.FetchOffsets(ctx, r)
}

func (c *externalCluster) Nodes() []Node {
	all := slices.Clone(c.nodes)
	addresses := c.profile.NameServers
	role := RoleNameServer
	group := ""
	if !c.profile.System.HasNameServers() {
		addresses = c.profile.Endpoints
		role = RoleBroker
		group = target.SingleGroup
	}

	for _, address := range addresses {
		if !slices.ContainsFunc(all, func(n Node) bool { return n.Address == address }) {
			all = append(all, Node{Name: address, Role: role, Group: group, Kind: External, Address: address})
		}
	}

	return all
}

// Stop undoes the active faults, even if ctx has ended. Until ctx ends it also waits for their nodes
// to recover, because the next run needs them. The error lists the faults that could not be undone.
func (c *externalCluster) Stop(ctx context.Context) error {
	c.stopOnce.Do(func() {
		defer context.AfterFunc(ctx, func() { close(c.aborted) })()
		c.mu.Lock()
		close(c.stopping)
		c.mu.Unlock()
		c.faults.Wait()
		close(c.exits)
	})
	return c.undoErr
}

// injectCommand returns the key of the command that injects a fault, or "" if it cannot have one.
func injectCommand(a faults.Action) faults.Action {
	switch {
	case a == faults.Restart:
		return faults.Stop
	case a.Kind() != faults.Process:
		return ""
	}
	return a
}

// undoCommand returns the key of the command that ends a fault.
func undoCommand(a faults.Action) faults.Action {
	if faults.Thaw.Ends(a) {
		return faults.Thaw
	}
	return faults.Start
}

// findNode returns the node with a name, or the first node that has a role now.
func findNode(ctx context.Context, c Cluster, nameOrRole string) (_ Node, err error) {
	roles := new(Roles)
	wanted, isRole := faults.ParseRole(nameOrRole)
	if isRole {
		if roles, err = c.Roles(ctx); err != nil {
			return Node{}, err
		}
	}

	var names []string
	for _, n := range c.Nodes() {
		if n.Name == nameOrRole || wanted.Includes(roles.Of(n)) {
			return n, nil
		}
		names = append(names, n.Name)
	}

	if !isRole {
		return Node{}, unknownNodeError(nameOrRole, names)
	}
	return Node{}, i18n.Errorf("no node of the profile has that role now")
}

func (c *externalCluster) Fault(ctx context.Context, f faults.Fault) (*Effect, error) {
	if len(c.nodes) == 0 {
		return nil, ErrUnmanaged
	}
	if err := CheckFaultFields(f); err != nil {
		return nil, err
	}

	n, err := findNode(ctx, c, f.Target)
	if err == nil {
		_, err = c.profile.findCommand(n.Name, injectCommand(f.Action))
	}
	if err == nil {
		err = c.beginFault(n)
	}
	if err != nil {
		return nil, i18n.Errorf("%s: %w", f, err)
	}

	e := newEffect(f)
	e.Nodes = []Node{n}
	e.At = time.Now()
	injectErr := c.applyAction(n, injectCommand(f.Action))
	e.Uncertainty = time.Since(e.At)

	go func() {
		if injectErr == nil {
			_ = e.awaitEnd(nil, c.stopping) // it is undone in any case
		}
		c.endFault(e, c.undoFault(n, f))
	}()

	if injectErr != nil { // it may have taken effect all the same
		<-e.done
		return nil, errors.Join(i18n.Errorf("%s: %w", f, injectErr), e.err)
	}
	return e, nil
}

// applyAction runs a command to its end, so that the command that undoes it cannot overtake it.
func (c *externalCluster) applyAction(n Node, a faults.Action) error {
	return c.operator.Apply(context.Background(), Operation{Action: a, Node: n.Name})
}

// beginFault adds to the faults that Stop waits for, unless Stop was called or the node has one.
func (c *externalCluster) beginFault(n Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.active[n.Name]:
		return errFaultActive(n.Name)
	case isClosed(c.stopping):
		return errStopped
	}

	c.active[n.Name] = true
	c.faults.Add(1)
	return nil
}

// endFault records that a fault is over, or why its node is not back. Stop returns that error as well, so that
// nobody overlooks a node that is still down.
func (c *externalCluster) endFault(e *Effect, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err != nil {
		e.err = i18n.Errorf("%s is not undone: %w", e.Fault, err)
		c.undoErr = errors.Join(c.undoErr, e.err)
	}

	delete(c.active, e.Nodes[0].Name)
	close(e.done)
	c.faults.Done()
}

// undoFault ends a fault and waits until the node serves again.
func (c *externalCluster) undoFault(n Node, f faults.Fault) error {
	if err := c.applyAction(n, undoCommand(f.Action)); err != nil {
		return err
	}
	return c.awaitRecovery(n, recoveryPoll, func() (pending, fatal error) { return c.checkServing(n), nil })
}

// awaitRecovery calls check until nothing is pending, or until waiting longer is of no use.
func (c *externalCluster) awaitRecovery(n Node, interval time.Duration, check func() (pending, fatal error)) error {
	for start := time.Now(); ; {
		pending, fatal := check()
		if pending == nil {
			return fatal
		}
		if time.Since(start) > recoveryTimeout {
			return i18n.Errorf("%s is not back within %s: %w", n.Name, recoveryTimeout, pending)
		}

		select {
		case <-time.After(interval):
		case <-c.aborted:
			return nil
		}
	}
}

// checkServing returns an error if a node does not accept connections, or is a broker that has not
// registered yet, which the next run would not find.
func (c *externalCluster) checkServing(n Node) error {
	if err := dialAny(context.Background(), n.Address); err != nil {
		return err
	}
	if n.Role != RoleBroker || !c.profile.System.HasNameServers() {
		return nil
	}

	groups, err := c.inspector.Groups(context.Background())
	if err == nil && groupOf(groups, n.Address) == "" {
		err = i18n.Errorf("the name servers do not know it")
	}
	return err
}
