package profiles

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// RecoveryError means that a fault went as planned, and that nodes did not start again on their data, or did not rejoin
// the cluster. That is a finding about the nodes, and not a failure to inject the fault.
type RecoveryError struct {
	Node string // that has not recovered; empty if the error does not single one out
	Err  error  // the errors of the nodes, which quote the causes from their logs
}

func (e RecoveryError) Error() string { return e.Err.Error() }
func (e RecoveryError) Unwrap() error { return e.Err }

// cutPower ends the processes of the fault's nodes at once, discards what they have not synced, and starts them again
// when the fault ends.
func (c *localCluster) cutPower(ctx context.Context, effect *Effect) (finish func() error, err error) {
	slots, err := c.findSlots(ctx, effect.Fault.Target)
	if err != nil {
		return nil, err
	}
	if !slots[0].sandbox.CanCutPower() {
		return nil, i18n.Errorf("the disks were not prepared for this fault: use `cluster up --disks`")
	}
	if i := slices.IndexFunc(slots, func(slot *nodeSlot) bool { return !slot.faultMu.TryLock() }); i >= 0 {
		unlockFaults(slots[:i])
		return nil, errFaultActive(slots[i].spec.Name)
	}

	var processes []*nodeProcess
	c.mu.Lock()
	for _, slot := range slots {
		slot.proc.exitExpected.Store(true)
		processes = append(processes, slot.proc)
		effect.Nodes = append(effect.Nodes, slot.proc.node)
	}
	c.mu.Unlock()

	// All nodes are stopped before any is killed: none may react to the death of another, or to the errors of a disk
	// without power.
	effect.At = time.Now()
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for _, p := range processes {
			_ = p.Signal(signal) // a node that has crashed loses its unsynced data all the same
		}
	}

	var diskErr error
	for _, slot := range slots {
		diskErr = errors.Join(diskErr, slot.sandbox.CutPower())
	}

	return func() error {
		defer unlockFaults(slots)

		for i, slot := range slots {
			<-processes[i].Exited()
			diskErr = errors.Join(diskErr, slot.sandbox.RestorePower())
		}

		if err := cmp.Or(diskErr, effect.awaitEnd(nil, c.stopping)); err != nil {
			return err
		}
		return c.recoverNodes(slots)
	}, nil
}

func unlockFaults(slots []*nodeSlot) {
	for _, slot := range slots {
		slot.faultMu.Unlock()
	}
}

// findSlots is findSlot for a target that may select several nodes. It returns at least one.
func (c *localCluster) findSlots(ctx context.Context, target string) ([]*nodeSlot, error) {
	switch target {
	case faults.AllNodes:
		return c.slots, nil
	case faults.AllBrokers:
		return slices.DeleteFunc(slices.Clone(c.slots), func(slot *nodeSlot) bool { return slot.spec.Role != RoleBroker }), nil
	}
	slot, err := c.findSlot(ctx, target)
	return []*nodeSlot{slot}, err
}

// corruptFiles damages the files of a node that has exited, and starts it again when the fault ends.
func (c *localCluster) corruptFiles(effect *Effect, slot *nodeSlot) error {
	done, err := slot.sandbox.Corrupt(slot.Dir, cmp.Or(effect.Fault.Files, slot.launch.CommitLog), effect.Fault.Damage)
	const maxListed = 8
	if len(done) > maxListed {
		done = append(done[:maxListed], i18n.Sprintf("damaged %d more {file|files}", len(done)-maxListed))
	}
	effect.damage.Store(&done)

	for _, what := range done {
		c.opt.Notice(i18n.Sprintf("%s: %s", slot.spec.Name, what))
	}

	if err != nil {
		return errors.Join(err, c.restartNode(slot))
	}
	if err := effect.awaitEnd(nil, c.stopping); err != nil {
		return err
	}
	return c.recoverNodes([]*nodeSlot{slot})
}

// recoverNodes starts nodes again after a fault, each after those that it registers with. Nodes of one role
// start together, because they may wait for each other.
func (c *localCluster) recoverNodes(slots []*nodeSlot) error {
	errs := make([]error, len(slots))
	for _, role := range []string{RoleNameServer, RoleController, RoleBroker, RoleProxy} {
		var starting sync.WaitGroup
		for i, slot := range slots {
			if slot.spec.Role == role {
				starting.Go(func() { errs[i] = c.restartNode(slot) })
			}
		}
		starting.Wait()
	}

	err := errors.Join(errs...)
	if err == nil || errors.Is(err, errStopped) {
		return err
	}
	return RecoveryError{Err: err}
}
