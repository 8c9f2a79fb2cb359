package oracle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
)

// admin is the model's admin client and fault injector.
type admin struct{ *model }

func (admin) Close() error { return nil }

// CreateTopics creates every topic, unless the run only reads what others have sent.
func (a admin) CreateTopics(_ context.Context, topics []string, _ int, _ driver.MessageType) ([]string, error) {
	defer a.lock()()
	a.log.changedTopics = a.log.changedTopics || some(topics, a.isServiceTopic)
	if len(a.producers) == 0 {
		return nil, nil
	}
	return topics, nil
}

// CreateGroup creates the groups of the scenarios with a hazard or a service. The others have groups that exist already.
func (a admin) CreateGroup(context.Context, driver.GroupConfig) (exists bool, err error) {
	return a.hazard.name == "" && a.service == nil, nil
}

func (a admin) DeleteTopic(_ context.Context, topic string) error {
	defer a.lock()()
	a.log.changedTopics = a.log.changedTopics || a.isServiceTopic(topic)
	return nil
}

func (admin) DeleteGroup(context.Context, string) error { return nil }

func (a admin) subscriber(group string) *subscriber {
	return where(a.subscribers, func(s *subscriber) bool { return s.group.name == group })[0]
}

func (a admin) Lag(_ context.Context, group string, _ ...string) (int64, error) {
	defer a.lock()()

	switch a.target.admin {
	case "lag fails":
		return 0, errors.New("no response")
	case "lag unknown":
		return -1, nil
	}

	lag := len(a.subscriber(group).uncommitted())
	a.log.reportedLags[group] = append(a.log.reportedLags[group], lag)

	// A frozen broker may store more later.
	if lag == 0 && !some(a.log.members, func(m *membership) bool { return m.left == never }) && now() >= a.log.stopped {
		a.log.finalLag[group] = 0
	}
	return int64(lag), nil
}

func (q *queue) id() driver.Queue { return driver.Queue{Broker: q.broker, ID: int32(q.queue)} }

// end returns the offset after the last message that the broker has dispatched to q.
func (q *queue) end() int {
	offset := len(q.entries)
	for offset > 0 && q.entries[offset-1].readable > now() {
		offset--
	}
	return offset
}

func (s *subscriber) committed(q *queue) int {
	offset := q.end()
	for _, t := range s.uncommitted() {
		if t.queue == q && t.attempt == 0 {
			offset = min(offset, t.offset)
		}
	}
	return offset
}

func (a admin) Positions(_ context.Context, group, topic string) (map[driver.Queue]driver.Position, error) {
	defer a.lock()()

	all := map[driver.Queue]driver.Position{}
	for _, q := range a.queues[topic] {
		position := driver.Position{Max: int64(q.end()), Committed: -1}
		if group != "" {
			position.Committed = int64(a.subscriber(group).committed(q))
		}
		all[q.id()] = position
	}

	return all, nil
}

func (a admin) Rewind(_ context.Context, group, topic string, to driver.Place, _ bool) (map[driver.Queue]int64, error) {
	defer a.lock()()

	// A planned rewind can come before the first message too, but only the set-up comes before the first member.
	isSetUp := len(a.log.messages) == 0 && len(a.log.members) == 0
	if isSetUp && a.service != nil && to.Offset < 0 && to.At.IsZero() {
		a.subscriber(group).isPositioned = true // at the end of the backlog
		return nil, nil
	}

	isThis := func(r *rewind) bool { return r.at == now() && r.group == group } // each topic of a count has a call
	if !some(a.log.rewinds, isThis) {
		a.log.rewinds = append(a.log.rewinds, &rewind{group: group, at: now(), offsets: map[place]int{}})
	}

	s := a.subscriber(group)
	logged := where(a.log.rewinds, isThis)[0]
	set := map[driver.Queue]int64{}
	for _, q := range a.queues[topic] {
		offset := len(q.entries)
		if !to.At.IsZero() {
			offset = count(q.entries, func(e *entry) bool { return e.stored < to.At.Sub(epoch).Truncate(ms) })
		} else if to.Offset >= 0 {
			offset = min(offset, int(to.Offset))
		}

		if offset > 0 && a.hash("inexact", uint64(q.index)) < 0.1 {
			offset--
		} else {
			logged.exact++
		}

		s.reset(q, offset)
		logged.offsets[q.place] = offset
		set[q.id()] = int64(offset)
	}

	// The calls are concurrent.
	slices.SortStableFunc(s.pending, func(a, b *transfer) int { return strings.Compare(a.queue.topic, b.queue.topic) })
	return set, nil
}

// reset makes the subscriber continue at an offset.
func (s *subscriber) reset(q *queue, offset int) {
	for _, e := range q.entries[min(s.committed(q), offset):offset] {
		c := claim{s.name, e.message}
		s.log.skips[c] = append(s.log.skips[c], span{now(), never})
		s.log.passedOver[s.name][q.at(e.offset)] = true
	}

	s.pending = slices.DeleteFunc(s.pending, func(t *transfer) bool { return t.queue == q && t.attempt == 0 })
	handed := slices.Clone(s.active)
	for _, m := range s.members {
		handed = append(handed, m.last)
	}

	for _, t := range where(handed, func(t *transfer) bool { return t != nil && t.queue == q }) {
		t.passed = t.offset < offset
	}

	s.fetched[q] = len(q.entries)

	for _, e := range q.entries[offset:] {
		c := claim{s.name, e.message}
		omitted := s.has("not replayed", e.id)
		delete(s.log.passedOver[s.name], q.at(e.offset))

		for i, skip := range s.log.skips[c] {
			s.log.skips[c][i].to = min(skip.to, now())
		}

		if s.wants(e) && !omitted {
			s.enqueue(&transfer{entry: e, cause: "replayed"}, s.target.transit)
		} else if s.log.fates[c] == "" {
			s.log.fates[c] = "destroyed"
		}
	}
}

func (a admin) Stored(_ context.Context, topic string, id driver.Queue, offset int64) (at time.Time, found bool, err error) {
	defer a.lock()()
	q := where(a.queues[topic], func(q *queue) bool { return q.id() == id })[0]
	if int(offset) >= len(q.entries) {
		return at, false, nil
	}
	return epoch.Add(q.entries[offset].stored.Truncate(ms)), true, nil
}

// readError returns why topics cannot be read, or nil.
func (a admin) readError() error {
	switch a.hazard.unreadable {
	case "forbidden":
		return fmt.Errorf("reading: %w", driver.ErrForbidden)
	case "error":
		return errors.New("no response")
	}
	return nil
}

// awaitDispatch waits until everything that the brokers have stored so far is readable. It fails if that takes too long.
func (a admin) awaitDispatch(ctx context.Context) error {
	var wait time.Duration
	unlock := a.lock()
	for _, broker := range a.target.brokers {
		wait = max(wait, a.remaining(broker, "dispatch"))
	}
	unlock()
	if wait == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 10*sec)
	defer cancel()
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for the dispatch: %w", ctx.Err())
	}
}

func (a admin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	if err := a.readError(); err != nil {
		return err
	}
	if err := a.awaitDispatch(ctx); err != nil {
		return err
	}

	defer a.lock()()
	for _, q := range a.queues[topic] {
		if a.hazard.name != "" && a.remaining(q.broker, "kill", "freeze") > 0 {
			return fmt.Errorf("no response from %s", q.broker)
		}
		for _, e := range where(q.entries, func(e *entry) bool { return !e.gone }) {
			f(e.received())
		}
	}
	return nil
}

func (a admin) DeadLetters(_ context.Context, group string, f func(*driver.Received)) error {
	if err := a.readError(); err != nil {
		return err
	}

	unlock := a.lock()
	all := a.subscriber(group).deadLetters
	unlock()
	for _, e := range all {
		f(e.received())
	}
	return nil
}

func (a admin) Masters(context.Context, string) (map[string]string, error) {
	defer a.lock()()

	masters := map[string]string{}
	for _, broker := range where(a.target.brokers, a.isRouted) {
		failovers := count(a.failures, func(f failure) bool {
			return f.broker == broker && f.kind == "kill" && f.to <= now() && a.target.truncates > 0
		})
		masters[broker] = broker + strings.Repeat("-slave", failovers%2)
	}

	a.log.routes = append(a.log.routes, route{now(), masters})
	return masters, nil
}

// Slaves reports a slave that is far behind for the first second.
func (a admin) Slaves(context.Context) (map[string]driver.Slave, error) {
	if !a.target.hasSlaves {
		return nil, nil
	}
	defer a.lock()()

	lag := slaveLag{now(), int64(now()), int64(100_000 * a.hash("slave", uint64(now()/(200*ms))))}
	if len(a.log.slaveLags) == 0 || now() < a.log.slaveLags[0].at+sec {
		lag.behind += 1 << 30
	}

	a.log.slaveLags = append(a.log.slaveLags, lag)
	return map[string]driver.Slave{"broker-a": {Confirmed: lag.confirmed, Behind: lag.behind}}, nil
}

func (a admin) nodes() (all []profiles.Node) {
	for _, name := range a.target.brokers {
		all = append(all, profiles.Node{Name: name, Role: profiles.RoleBroker, Kind: profiles.External, Group: name, Address: name})
	}
	return all
}

func (a admin) Roles(context.Context) (*profiles.Roles, error) {
	roles := new(profiles.Roles)
	for _, name := range a.target.brokers {
		replicas := []profiles.Replica{{Address: name, InSync: true}, {Address: name + "-slave", ID: 1, InSync: true}}
		roles.Groups = append(roles.Groups, profiles.Group{Name: name, Master: name, Replicas: replicas})
	}
	return roles, nil
}

func (a admin) Fault(_ context.Context, f faults.Fault) (drive.Effect, error) {
	defer a.lock()()
	a.fail(string(f.Action), f.Target, f.For)
	logged := &fault{span: span{now(), now() + f.For}}
	a.log.faults = append(a.log.faults, logged)

	if sequel := a.hazard.sequel; sequel.kind != "" {
		sequel.span = span{logged.to + sequel.from, logged.to + sequel.to}
		a.failures = append(a.failures, sequel)
		a.log.unplanned = append(a.log.unplanned, sequel)
	}

	return drive.Effect{At: time.Now(), Over: func(ctx context.Context) error {
		select {
		case <-time.After(logged.to - now()):
		case <-ctx.Done():
			logged.to = now()
			logged.failed = true
		}
		return ctx.Err()
	}}, nil
}

// selector is one of the two SQL filters that scenarios have.
type selector string

func (selector) Match(_ string, all []driver.Property) bool { return property(all, "region") == "cn" }

func (s selector) SystemProperties() []string {
	return where([]string{"UNIQ_KEY"}, func(name string) bool { return strings.Contains(string(s), name) })
}
