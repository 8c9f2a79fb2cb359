//go:build e2e || java || soak

package systems

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// adminCases check the optional interfaces of an Admin. All of these drivers have a Pinger and a Provisioner.
var adminCases = []testCase{
	{name: "what exists is not claimed", run: testExisting},
	{name: "delete", run: testDelete},
	{name: "lag", run: testLag},
	{name: "positions", run: testPositions},
	{name: "read a topic", run: testReadTopic},
	{name: "dead letters", run: testDeadLetters},
	{"rewind by offset", workloads.Rewinds, testRewind(false, false)},
	{"rewind by time", workloads.Rewinds, testRewind(true, false)},
	{"rewind online", workloads.Rewinds, testRewind(false, true)},
}

// testExisting matters on external systems, because a run deletes what its Admin says that it has created.
func testExisting(f *fixture) {
	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	p := f.newProducer(driver.ProducerConfig{})
	m := f.join(group)
	m.want(p.sendAll("consumed")...)
	m.leave()
	p.sendAll("kept")
	_, stranger := f.login(password)
	eventually.NoError(f.T, func() error { // see createTopic
		created, err := stranger.(driver.Provisioner).CreateTopics(f.Context(), []string{f.topic}, 1, driver.TypeNormal)
		if len(created) > 0 {
			f.Fatalf("created %q again: %v", created, err)
		}
		return err
	})

	eventually.NoError(f.T, func() error {
		exists, err := stranger.(driver.Provisioner).CreateGroup(f.Context(), groupOf(group))
		if !exists && err == nil {
			f.Fatal("the group is said to be new")
		}
		return err
	})

	if !f.pops() { // see testCloseCommits
		f.wantLag(group, 1)
	}
}

func testDelete(f *fixture) {
	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	admin := f.admin.(driver.Provisioner)
	f.newProducer(driver.ProducerConfig{}).sendAll("m")

	if f.keepsTopics {
		if admin.DeleteGroup(f.Context(), group.Group) == nil || admin.DeleteTopic(f.Context(), f.topic) == nil {
			f.Error("what is left behind must be reported")
		}
		return
	}

	eventually.NoError(f.T, func() error { return admin.DeleteGroup(f.Context(), group.Group) })
	eventually.NoError(f.T, func() error { return admin.DeleteTopic(f.Context(), f.topic) })
	recreated := false // a call may time out after it has created the topic
	eventually.NoError(f.T, func() error {
		created, err := admin.CreateTopics(f.Context(), []string{f.topic}, 2, driver.TypeNormal)
		recreated = recreated || len(created) == 1
		if !recreated || err != nil {
			return fmt.Errorf("the topic is still there (%w)", err)
		}
		return nil
	})

	if exists, err := admin.CreateGroup(f.Context(), groupOf(group)); exists || err != nil {
		f.Errorf("the group is still there (%v)", err)
	}
}

func testLag(f *fixture) {
	optional[driver.LagReader](f)
	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	bodies := f.newProducer(driver.ProducerConfig{}).sendAll(numbered("m", 5)...)
	f.wantLag(group, 5)
	f.join(group).want(bodies...)
	f.wantLag(group, 0) // while the member runs
}

func testPositions(f *fixture) {
	reader := optional[driver.PositionReader](f)
	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	bodies := f.newProducer(driver.ProducerConfig{}).sendAll(numbered("m", 5)...)
	m := f.join(group)
	got := m.want(bodies...)
	m.leave()

	eventually.NoError(f.T, func() error {
		positions, err := reader.Positions(f.Context(), group.Group, f.topic)
		for _, r := range got {
			if p := positions[driver.Queue{Broker: r.Broker, ID: r.Queue}]; r.Offset < p.Min || r.Offset >= p.Max || p.Committed != p.Max {
				return fmt.Errorf("offset %d of queue %d was consumed, and the positions are %+v (%w)", r.Offset, r.Queue, positions, err)
			}
		}
		return err
	})
}

func testReadTopic(f *fixture) {
	reader := optional[driver.TopicReader](f)
	f.createTopic(2, driver.TypeNormal)
	bodies := f.newProducer(driver.ProducerConfig{}).sendAll(numbered("m", 5)...)
	eventually.NoError(f.T, func() error { // a message may become readable after it was acknowledged
		in := &inbox{t: f.T}
		if err := reader.Messages(f.Context(), f.topic, in.add); err != nil {
			return err
		}
		if got := firstDeliveries(in.all()); len(in.all()) != len(bodies) || !slices.Equal(slices.Sorted(slices.Values(got)), bodies) {
			return fmt.Errorf("read %d messages: %s", len(in.all()), got)
		}
		return nil
	})
}

func testDeadLetters(f *fixture) {
	reader := optional[driver.DeadLetterReader](f)
	group := f.setUp(driver.TypeNormal,
		driver.ConsumerConfig{MaxReconsume: 1, Handle: func(*driver.Received) error { return errHandler }})
	f.join(group)
	f.newProducer(driver.ProducerConfig{}).sendAll("m")
	dead := &inbox{t: f.T}
	eventually.NoError(f.T, func() error {
		if err := reader.DeadLetters(f.Context(), group.Group, dead.add); err != nil || len(dead.all()) == 0 {
			return fmt.Errorf("no dead letter (%w)", err)
		}
		return nil
	})

	dead.want("m")
}

// testRewind consumes four messages of one queue, and goes back to the third.
func testRewind(byTime, online bool) func(*fixture) {
	return func(f *fixture) {
		rewinder, ok := f.admin.(driver.Rewinder)
		if !ok {
			f.Fatal("the driver declares rewinds, and its admin client has none")
		}

		f.createTopic(1, driver.TypeNormal)
		group := f.createGroup(driver.ConsumerConfig{})
		p := f.newProducer(driver.ProducerConfig{})
		m := f.join(group)
		bodies := p.sendAll("a", "b")
		time.Sleep(5 * time.Millisecond) // store times are whole milliseconds
		third := m.want(append(bodies, p.sendAll("c", "d")...)...)["c"]
		queue := driver.Queue{Broker: third.Broker, ID: third.Queue}
		to := driver.Place{Offset: third.Offset}
		f.wantLag(group, 0) // before leaving: the last handler has been called, but a client may not have noted its result yet
		if !online {
			m.leave()
			f.awaitEmpty(group)
		}

		if byTime {
			eventually.NoError(f.T, func() error { // see createTopic
				at, found, err := rewinder.Stored(f.Context(), f.topic, queue, third.Offset)
				to = (driver.Place{At: at})
				if !found && err == nil {
					f.Fatal("Stored does not find the message")
				}
				return err
			})
		}

		before := len(m.all())
		eventually.NoError(f.T, func() error {
			offsets, err := rewinder.Rewind(f.Context(), group.Group, f.topic, to, online)
			if err == nil && offsets[queue] != third.Offset {
				f.Fatalf("rewound to %v, want %d", offsets, third.Offset)
			}
			return err
		})

		if !online {
			f.join(group).want("c", "d")
			return
		}

		p.sendAll("e") // ends a long poll
		eventually.NoError(f.T, func() error {
			if got := slices.Sorted(slices.Values(firstDeliveries(m.all()[before:]))); !slices.Equal(got, []string{"c", "d", "e"}) {
				return fmt.Errorf("after the rewind: %s", got)
			}
			return nil
		})
	}
}

// awaitEmpty waits until the broker has seen the members of a group leave. client-go sends its last commit one-way,
// which could otherwise arrive after a rewind and undo it.
func (f *fixture) awaitEmpty(group driver.ConsumerConfig) {
	f.Helper()
	if f.observer == nil {
		return
	}

	eventually.NoError(f.T, func() error {
		if members, err := f.observer.Members(f.Context(), group.Group, f.topic); len(members) > 0 || err != nil {
			return fmt.Errorf("the group still has the members %q (%w)", members, err)
		}
		return nil
	})
}
