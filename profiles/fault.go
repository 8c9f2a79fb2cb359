package profiles

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

var errStopped = i18n.Errorf("the cluster was stopped meanwhile")

func errFaultActive(node string) error {
	return i18n.Errorf("another fault of %s is not over yet: end it first, or leave more time between them", node)
}

// Effect is a fault that has taken effect.
type Effect struct {
	Fault faults.Fault `json:"fault"`
	Nodes []Node       `json:"nodes"` // the affected nodes, as they were just before
	At    time.Time    `json:"at"`    // when it took effect, with a monotonic clock reading
	// Uncertainty is how long the command or kubectl took, from At on, to inject a fault into an external cluster.
	Uncertainty time.Duration `json:"-"`
	// DeletedPod means that the fault lasts until Kubernetes has replaced the node's pod, and not for Fault.For.
	DeletedPod bool `json:"-"`

	damage atomic.Pointer[[]i18n.Message]

	once sync.Once
	undo chan struct{} // closed by Undo
	done chan struct{} // closed when the fault is over; err is set then
	err  error
}

func newEffect(f faults.Fault) *Effect {
	return &Effect{Fault: f, undo: make(chan struct{}), done: make(chan struct{})}
}

// affects reports whether the fault was injected into a node with this name, or by this role. The
// empty string matches every fault.
func (e *Effect) affects(nameOrRole string) bool {
	return nameOrRole == "" || e.Fault.Target == nameOrRole ||
		slices.ContainsFunc(e.Nodes, func(n Node) bool { return n.Name == nameOrRole })
}

// Damage returns what the fault corrupt has done to the node's files, which is nothing until the node has exited.
func (e *Effect) Damage() []i18n.Message {
	if done := e.damage.Load(); done != nil {
		return *done
	}
	return nil
}

// Wait returns when the fault is over and its nodes serve again, or when ctx ends. The
// error says why a node does not serve; see also RecoveryError.
func (e *Effect) Wait(ctx context.Context) error {
	select {
	case <-e.done:
		return e.err
	case <-ctx.Done():
		return i18n.Errorf("%s: interrupted: %w", e.Fault, context.Cause(ctx))
	}
}

// Undo ends the fault, if it is not over yet, and then waits like Wait.
func (e *Effect) Undo(ctx context.Context) error {
	e.once.Do(func() { close(e.undo) })
	return e.Wait(ctx)
}

// awaitEnd waits until the fault has to end: after its duration, after Undo, or when exited is
// closed. It returns errStopped if stopping is closed first.
func (e *Effect) awaitEnd(exited, stopping <-chan struct{}) error {
	var after <-chan time.Time // nil, which never fires, if the fault has no duration
	endsByItself := e.Fault.For > 0 || e.Fault.Action == faults.Restart || e.Fault.Action == faults.Corrupt
	if endsByItself {
		after = time.After(e.Fault.For)
	}

	select {
	case <-after:
	case <-e.undo:
	case <-exited:
	case <-stopping:
		return errStopped
	}

	return nil
}

// CheckFaultFields returns an error if the fields of a fault do not fit together. It does not
// look at the target.
func CheckFaultFields(f faults.Fault) error {
	kind := f.Action.Kind()
	switch {
	case kind == 0:
		var names []string
		for _, a := range faults.Actions() {
			names = append(names, string(a))
		}
		return i18n.Errorf("there is no fault %q, only %s%s", f.Action, strings.Join(names, ", "), didYouMean(string(f.Action), names))
	case f.Target == "" && kind != faults.Repair:
		return i18n.Errorf("%s needs a node: name one, or a role such as master of broker-a", f.Action)
	case f.For < 0:
		return i18n.Errorf("%s: the duration must not be below 0", f.Action)
	case f.For > 0 && kind == faults.Repair:
		return i18n.Errorf("%s ends faults and takes no duration: leave it out", f.Action)
	case kind != faults.Link && (len(f.Peers) > 0 || f.Way != faults.Both):
		return i18n.Errorf("%s takes no peers and no direction: those are for partition, delay and loss", f.Action)
	case !slices.Contains([]string{faults.Both, faults.Out, faults.In}, f.Way):
		return i18n.Errorf("%s: the direction must be out (what the node sends) or in (what it receives), not %q", f.Action, f.Way)
	case (f.Action == faults.Delay || f.Action == faults.SlowDisk) != (f.By > 0):
		return i18n.Errorf("%s: delay and slowDisk need an amount such as 50ms, and other faults take none", f.Action)
	case !hasValidShare(f):
		return i18n.Errorf("%s: loss needs a share above 0 and up to 100%%, fullDisk may have one, "+
			"and other faults take none", f.Action)
	case faults.SelectsAll(f.Target) && f.Action != faults.PowerCut && kind != faults.Repair:
		return i18n.Errorf("%s takes one node: only power-cut applies to %s", f.Action, f.Target)
	case f.Action != faults.Corrupt && (f.Files != "" || f.Damage != ""):
		return i18n.Errorf("%s takes no files and no damage: those are for corrupt", f.Action)
	case !slices.Contains([]faults.Damage{"", faults.BitFlip, faults.Truncate, faults.Delete}, f.Damage):
		return i18n.Errorf("%s: the damage must be bitflip, truncate or delete, not %q", f.Action, f.Damage)
	}

	if _, err := path.Match(f.Files, ""); err != nil || (f.Files != "" && !fs.ValidPath(f.Files)) {
		return i18n.Errorf("%s: %q is not a path or pattern within the node's data directory, such as store/config/*.json",
			f.Action, f.Files)
	}
	return nil
}

func hasValidShare(f faults.Fault) bool {
	if f.Share == 0 {
		return f.Action != faults.Loss
	}
	return (f.Action == faults.Loss || f.Action == faults.FullDisk) && f.Share > 0 && f.Share <= 1
}

// CheckFault returns a one-sentence error if a fault is not possible with this profile on this machine.
func (p *Profile) CheckFault(f faults.Fault) error {
	if err := CheckFaultFields(f); err != nil {
		return err
	}
	if why := p.Unsupported(string(f.Action)); !why.IsZero() {
		return i18n.Errorf("%s is not possible on %s: %s", f.Action, p.Name, why)
	}
	if f.Action == faults.Corrupt && f.Files == "" && !p.hasCommitLog(f.Target) {
		return i18n.Errorf("%s: only RocketMQ's brokers have a commit log: name the files to damage", f)
	}

	for i, name := range append([]string{f.Target}, f.Peers...) {
		isClientsAsPeer := i > 0 && name == faults.Clients
		if name == "" || faults.SelectsAll(f.Target) || isClientsAsPeer {
			continue
		}
		if err := p.checkFaultTarget(name); err != nil {
			return i18n.Errorf("%s: %w", f, err)
		}
	}

	return nil
}

// hasCommitLog reports whether the node with a name or role has a commit log, if there is such a node.
func (p *Profile) hasCommitLog(nameOrRole string) bool {
	role, _ := faults.ParseRole(nameOrRole)
	isControllerRole := role.Name == faults.Leader || role.Name == faults.Follower
	namesOtherNode := slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return n.Name == nameOrRole && n.Role != RoleBroker })
	return p.IsRocketMQ() && !isControllerRole && !namesOtherNode
}

// Unsupported returns in one sentence why this profile does not offer a feature on this machine, and
// what to use instead, or "" if it does. A feature is a name from the workload language ("faults",
// "pop consumers") or the action of a fault ("partition").
func (p *Profile) Unsupported(feature string) i18n.Message { return p.kind().unsupported(feature) }

// checkFaultTarget returns an error if no node of the profile has the name, or can have the role.
func (p *Profile) checkFaultTarget(nameOrRole string) error {
	seeList := i18n.Sprintf("; `rmqbench list` shows other profiles")
	role, isRole := faults.ParseRole(nameOrRole)
	topology := p.Topology()

	var names []string
	for _, n := range p.Nodes {
		names = append(names, n.Name)
	}

	switch {
	case slices.Contains(names, nameOrRole), p.HasPods(): // only the running cluster knows its pods
		return nil
	case !isRole:
		return unknownNodeError(nameOrRole, names)
	case !topology.IsKnown: // only the running cluster knows its roles
		return nil
	}

	if required := map[string]int{faults.Leader: 1, faults.Follower: 2}[role.Name]; required > 0 {
		if topology.Controllers < required {
			return i18n.Errorf("%s has %d {controller|controllers}%s", p.Name, topology.Controllers, seeList)
		}
		return nil
	}

	for group, replicas := range topology.Groups {
		if (role.Group == "" || role.Group == group) && (role.Name == faults.Master || replicas > 1) {
			return nil
		}
	}

	return i18n.Errorf("%s has no %s%s", p.Name, role, seeList)
}

func unknownNodeError(name string, names []string) error {
	roles := i18n.Sprintf("master of GROUP, slave of GROUP, any master, any slave, controller leader, controller follower")
	return i18n.Errorf("there is no node %q; this cluster has %s, and roles such as %s%s",
		name, strings.Join(names, ", "), roles, didYouMean(name, names))
}
