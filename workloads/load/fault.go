package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

// FaultInjector makes the faults of a workload in the nodes of the target.
type FaultInjector interface {
	// Roles returns the current roles of the nodes. With an error it returns those that
	// are known.
	Roles(ctx context.Context) (*profiles.Roles, error)
	// Fault makes a fault of the node that f.Target names, and returns once it has taken
	// effect.
	Fault(ctx context.Context, f faults.Fault) (Effect, error)
}

// Effect is a fault that has taken effect.
type Effect struct {
	At time.Time
	// Over returns when the fault is over: the node is back, or whole again.
	Over func(context.Context) error
}

const (
	faultLead = 500 * time.Millisecond // how long before a fault the cluster is watched
	// afterFault is how long a fault is watched after it is over and every client is
	// served.
	afterFault = 5 * time.Second
	waitsLong  = 500 * time.Millisecond // a client that waits longer than this waits because of the fault
	// wholeWithin is how long a fault of a master waits for a replica that can take its place.
	wholeWithin = time.Minute
	settleStep  = 50 * time.Millisecond
)

// witnesses pass the results of messages to the faults that are being watched.
type witnesses struct {
	open atomic.Int32 // no lock where there is no fault
	mu   sync.Mutex
	all  []*sightings
	acks acks          // of late
	next chan struct{} // closed by the next watch
}

// begin ends the watch over earlier faults: what happens from now on may be caused by the
// next one.
func (w *witnesses) begin() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next != nil {
		close(w.next)
	}
	w.next = make(chan struct{})
	return w.next
}

func (w *witnesses) add(s *sightings) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = append(w.all, s)
	w.open.Store(int32(len(w.all)))
}

func (w *witnesses) remove(s *sightings) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = slices.DeleteFunc(w.all, func(other *sightings) bool { return other == s })
	w.open.Store(int32(len(w.all)))
}

func (w *witnesses) sent(m *driver.Message, r *driver.Result, now time.Time) {
	if w.open.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Outcome == driver.Acked {
		w.acks.add(m, r)
	}
	for _, s := range w.all {
		s.sent(m, r, now)
	}
}

func (w *witnesses) received(group int, id payload.Identity, r *driver.Received, now time.Time) {
	if w.open.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.all {
		s.received(group, id, r, now)
	}
}

// fault makes a fault and watches its effects. It begins faultLead before the fault is
// due.
func (e *engine) fault(ctx context.Context, at time.Duration, f *faults.Fault) {
	ev := results.Event{What: string(f.Action), Target: f.Target}
	e.record(at, ev, func() (string, error) {
		if e.cfg.Faults == nil {
			return "", errors.New("this target was not started by the run: nothing was done to it")
		}
		aim, err := e.aim(ctx, f)
		for begin := e.elapsed(); err != nil && f.ByRole() && e.elapsed()-begin < wholeWithin && e.wait(e.elapsed()+settleStep); {
			aim, err = e.aim(ctx, f) // there may be no master at the moment
		}
		if err != nil {
			return "", err
		}
		waited := e.awaitHeir(ctx, &aim)
		w := &faultWatch{e: e, fault: f, aim: aim}
		if err := w.run(ctx, max(at, e.elapsed()+faultLead/2)); err != nil {
			return "", err
		}
		return aim.name + " is back" + waited, nil
	})
}

// faultWatch is one fault that is being watched.
type faultWatch struct {
	e     *engine
	fault *faults.Fault
	aim   aim
	seen  *sightings
	hit   time.Duration // when it really struck, counted from seen.at
	stop  context.CancelFunc
	looks sync.WaitGroup
	next  <-chan struct{} // closed when another fault is about to strike
	logs  []nodeLog
}

// run makes the fault at a time of the run and returns when the fault is over; its effects
// are watched for longer. Consumers may receive again what they had not committed, so the
// ledger is told to expect that, before and after the fault.
func (w *faultWatch) run(ctx context.Context, at time.Duration) error {
	e := w.e
	w.begin(ctx, at)
	if !e.wait(at) {
		w.end()
		return errTooLate
	}
	e.expectRedelivery()
	struck := *w.fault
	struck.Target = w.aim.name
	effect, err := e.cfg.Faults.Fault(ctx, struck)
	if err != nil {
		w.end()
		return err
	}
	w.hit = effect.At.Sub(w.seen.at)
	err = effect.Over(ctx)
	e.expectRedelivery()
	e.diary.doing.Go(func() {
		w.awaitQuiet()
		w.end()
		e.diary.addFault(w.result(err), e.ledger.SnapshotAcked())
	})
	return err
}

// errTooLate says that a fault was not made because the run had ended.
var errTooLate = errors.New("the run was over before it: nothing was done to the node")

// begin starts to watch the load, the cluster and the nodes' logs.
func (w *faultWatch) begin(ctx context.Context, at time.Duration) {
	e := w.e
	w.next, w.logs = e.witnesses.begin(), e.nodeLogs()
	w.seen = newSightings(e.start.Add(at), at-e.elapsed())
	w.seen.master = w.aim.master
	if w.aim.role == faults.Master || w.aim.role == faults.Slave {
		w.seen.struck = w.aim.address
	}
	w.seen.readers, w.seen.away = map[string][]int{}, func(g int) bool { return e.groups[g].size() == 0 }
	for g := range e.plan.Consumers {
		if c := &e.plan.Consumers[g]; c.SQL == "" && (c.Tags == "" || c.Tags == "*") && c.Mode != workloads.Pop {
			topic := e.names.of(c.Topic)
			w.seen.readers[topic] = append(w.seen.readers[topic], g)
		}
	}
	e.witnesses.add(w.seen)
	ctx, w.stop = context.WithCancel(ctx)
	w.looks.Go(func() { w.expectRedelivery(ctx) })
	if w.aim.broker != "" {
		w.looks.Go(func() { (&lookout{e: e, scout: e.admin.prober, seen: w.seen, aim: &w.aim}).run(ctx) })
	}
}

// expectRedelivery tells the ledger to expect second deliveries whenever consumers find a
// new master, or the old one after a while. Such a master may lack some commits, and does
// not know the members yet, so queues change hands until every member has come back.
func (w *faultWatch) expectRedelivery(ctx context.Context) {
	tick := time.NewTicker(settleStep)
	defer tick.Stop()
	for waited, moved := false, false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		waits := w.seen.waiting(w.e.clock.Now().Sub(w.seen.at)) > waitsLong
		other := w.seen.moved()
		if waited && !waits || other && !moved {
			for _, g := range w.e.groups {
				for range min(g.size(), ledger.MaxEvents/4) {
					g.expectRedelivery()
				}
			}
		}
		waited, moved = waits, other
	}
}

// awaitQuiet returns when no client has had to wait for the last afterFault, when another
// fault is due, or when the run is over.
func (w *faultWatch) awaitQuiet() {
	e := w.e
	for quiet := e.elapsed(); e.elapsed()-quiet < afterFault; {
		if isClosed(w.next) || !e.wait(e.elapsed()+settleStep) {
			return
		}
		if w.seen.waiting(e.clock.Now().Sub(w.seen.at)) > waitsLong {
			quiet = e.elapsed()
		}
	}
}

func (w *faultWatch) end() {
	w.stop()
	w.looks.Wait()
	w.e.witnesses.remove(w.seen)
}

// result returns what was seen. over is the error with which the fault ended, or nil.
func (w *faultWatch) result(over error) results.Fault {
	e := w.e
	f := results.Fault{
		Action: string(w.fault.Action), Target: w.fault.Target, AtMillis: (w.seen.at.Sub(e.start) + w.hit).Milliseconds(), Gap: map[string]int64{},
		Node: w.aim.name, Broker: w.aim.broker, Role: w.aim.role, ForMillis: w.fault.For.Milliseconds(), Ready: w.aim.ready,
	}
	if over != nil {
		f.Notes = append(f.Notes, over.Error())
	}
	w.seen.refine(w.logs, w.aim.broker)
	w.seen.decompose(&f, w.hit, e.clock.Now().Sub(w.seen.at), func(g int) string { return e.plan.Consumers[g].Name })
	return f
}

// seenFault is a fault that is no longer watched.
type seenFault struct {
	results.Fault
	acked []ledger.SequenceSet // messages that were acknowledged by then, by producer
	nth   int                  // its place in the order in which faults ended
}

func (d *diary) addFault(f results.Fault, acked []ledger.SequenceSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, seenFault{f, acked, len(d.faults)})
	slices.SortStableFunc(d.faults, func(a, b seenFault) int { return int(a.AtMillis - b.AtMillis) })
}

// awaitHeir waits before a fault of a master until another replica can replace it and has
// the topics of the run. It gives up after a while. The text says so, for the record.
func (e *engine) awaitHeir(ctx context.Context, a *aim) string {
	if a.role != faults.Master || a.controller == "" {
		return ""
	}
	begin := e.elapsed()
	for e.elapsed()-begin < wholeWithin && ctx.Err() == nil {
		ready, alone := e.heirs(ctx, a)
		if a.ready = ready; ready > 0 || alone {
			break
		}
		if !e.wait(e.elapsed() + settleStep) {
			break
		}
	}
	switch waited := e.elapsed() - begin; {
	case a.ready == 0:
		return fmt.Sprintf("; no replica could take its place, also not after %s", roundDuration(waited))
	case waited > faultLead:
		return fmt.Sprintf("; it was struck %s late, when a replica could take its place", roundDuration(waited))
	}
	return ""
}

// heirs returns how many replicas could replace the master now. alone reports whether the
// master is the only replica.
func (e *engine) heirs(ctx context.Context, a *aim) (ready int, alone bool) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	r, err := e.admin.prober.Replicas(ctx, a.controller, a.broker)
	if errors.Is(err, driver.ErrNotLeader) {
		a.controller = e.leader(ctx)
	}
	if err != nil {
		return 0, false
	}
	for _, one := range r.All {
		if !one.Alive || !one.InSync || one.Address == r.Master {
			continue
		}
		if has, _ := e.hasTopics(ctx, one.Address); has { // one that does not answer is not ready
			ready++
		}
	}
	return ready, len(r.All) == 1
}

// hasTopics reports whether a replica has the topics of the run: a master
// without them would refuse the messages.
func (e *engine) hasTopics(ctx context.Context, addr string) (bool, error) {
	topics := []string{e.names.of(scoutTopic)}
	for _, t := range e.plan.Topics {
		topics = append(topics, e.names.of(t.Name))
	}
	for _, t := range topics {
		if has, err := e.admin.prober.HasTopic(ctx, addr, t); err != nil || !has {
			return false, err
		}
	}
	return true, nil
}
