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

// RecoveryError means that a power cut or a corruption went as planned, and that nodes did not start on what was left
// of their data. That is a finding about the nodes, and not a failure to inject the fault.
type RecoveryError struct{ error }

// Unwrap returns the errors of the nodes, which quote the causes from their logs.
func (e RecoveryError) Unwrap() error { return e.error }

// cutPower ends the processes of the fault's nodes at once, discards what they have not synced, and starts them again
// when the fault ends.
func (c *localCluster) cutPower(ctx context.Context, e *Effect) (finish func() error, err error) {
	slots, err := c.findSlots(ctx, e.Fault.Target)
	if err != nil {
		return nil, err
	}
	if !slots[0].sandbox.CanCutPower() {
		return nil, i18n.Errorf("the disks were not prepared for this fault: use `cluster up --disks`")
	}
	if i := slices.IndexFunc(slots, func(s *nodeSlot) bool { return !s.faultMu.TryLock() }); i >= 0 {
		unlockFaults(slots[:i])
		return nil, errFaultActive(slots[i].spec.Name)
	}

	var processes []*nodeProcess
	c.mu.Lock()
	for _, s := range slots {
		s.proc.exitExpected.Store(true)
		processes = append(processes, s.proc)
		e.Nodes = append(e.Nodes, s.proc.node)
	}
	c.mu.Unlock()

	// All nodes are stopped before any is killed: none may react to the death of another, or to the errors of a disk
	// without power.
	e.At = time.Now()
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for _, p := range processes {
			_ = p.Signal(signal) // a node that has crashed loses its unsynced data all the same
		}
	}

	var diskErr error
	for _, s := range slots {
		diskErr = errors.Join(diskErr, s.sandbox.CutPower())
	}

	return func() error {
		defer unlockFaults(slots)

		for i, s := range slots {
			<-processes[i].Exited()
			diskErr = errors.Join(diskErr, s.sandbox.RestorePower())
		}

		if err := cmp.Or(diskErr, e.awaitEnd(nil, c.stopping)); err != nil {
			return err
		}
		return c.recoverNodes(slots)
	}, nil
}

func unlockFaults(slots []*nodeSlot) {
	for _, s := range slots {
		s.faultMu.Unlock()
	}
}

// findSlots is findSlot for a target that may select several nodes. It returns at least one.
func (c *localCluster) findSlots(ctx context.Context, target string) ([]*nodeSlot, error) {
	switch target {
	case faults.AllNodes:
		return c.slots, nil
	case faults.AllBrokers:
		return slices.DeleteFunc(slices.Clone(c.slots), func(s *nodeSlot) bool { return s.spec.Role != RoleBroker }), nil
	}
	s, err := c.findSlot(ctx, target)
	return []*nodeSlot{s}, err
}

// corrupt damages the files of a node that has exited, and starts it again when the fault ends.
func (c *localCluster) corrupt(e *Effect, s *nodeSlot) error {
	done, err := s.sandbox.Corrupt(s.Dir, cmp.Or(e.Fault.Files, s.launch.CommitLog), e.Fault.Damage)
	const maxListed = 8
	if len(done) > maxListed {
		done = append(done[:maxListed], i18n.Sprintf("damaged %d more files", len(done)-maxListed))
	}
	e.damage.Store(&done)

	for _, what := range done {
		c.opt.Notice(i18n.Sprintf("%s: %s", s.spec.Name, what))
	}

	if err != nil {
		return errors.Join(err, c.restart(s))
	}
	if err := e.awaitEnd(nil, c.stopping); err != nil {
		return err
	}
	return c.recoverNodes([]*nodeSlot{s})
}

// recoverNodes starts nodes whose data may be damaged, each after those that it registers with. Nodes of one role
// start together, because they may wait for each other.
func (c *localCluster) recoverNodes(slots []*nodeSlot) error {
	errs := make([]error, len(slots))
	for _, role := range []string{RoleNameServer, RoleController, RoleBroker, RoleProxy} {
		var starting sync.WaitGroup
		for i, s := range slots {
			if s.spec.Role == role {
				starting.Go(func() { errs[i] = c.restart(s) })
			}
		}
		starting.Wait()
	}

	err := errors.Join(errs...)
	if err == nil || errors.Is(err, errStopped) {
		return err
	}
	return RecoveryError{err}
}
