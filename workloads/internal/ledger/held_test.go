package ledger

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

func setOf(numbers ...int64) []SequenceSet {
	sets := make([]SequenceSet, 1)
	for _, n := range numbers {
		sets[0].Add(n)
	}
	return sets
}

// In each case, the fate of message 1 depends on what the brokers still hold.
func TestLostOnceProgressHasPassed(t *testing.T) {
	t.Parallel()

	delayed := func(s *fixture) {
		s.send(0, 1)
		put(s.l, &driver.Message{Topic: "t", Sequence: 1, DelayLevel: 1}, driver.Result{Broker: "b", Offset: -1})
		s.get(0, 1, First)
	}
	undelivered := func(s *fixture) {
		s.send(0, 2)
		s.get(0, 1, First)
	}
	failed := func(s *fixture) {
		s.send(0, 2)
		s.get(0, 2, First)
		s.fail(1)
	}
	failedOnRepeat := func(s *fixture) {
		s.send(0, 2)
		s.get(0, 2, First)
		s.l.ExpectRedelivery(0, s.now)
		s.get(1, 2, Redelivered)
		s.fail(1)
	}

	pop := Group{InvisibleTime: time.Second}
	nothing := &Held{ForTopic: setOf(), ForGroup: map[int][]SequenceSet{0: setOf()}}
	forTopic := &Held{ForTopic: setOf(1), ForGroup: map[int][]SequenceSet{0: setOf()}}
	forGroup := &Held{ForTopic: setOf(), ForGroup: map[int][]SequenceSet{0: setOf(1)}}

	for _, c := range []struct {
		name       string
		group      Group
		run        func(*fixture)
		found      []SequenceSet
		held       *Held
		isShared   bool
		lost, left int64
	}{
		{name: "delayed, progress unknown", run: delayed, found: setOf(0), left: 1},
		{name: "delayed, held", run: delayed, found: setOf(0), held: forTopic, left: 1},
		{name: "delayed, passed", run: delayed, found: setOf(0), held: nothing, lost: 1},
		{name: "delayed for POP, held", group: pop, run: delayed, found: setOf(0), held: forTopic, left: 1},
		{name: "retry, progress unknown", run: failed, found: setOf(0, 1), left: 1},
		{name: "retry, held", run: failed, found: setOf(0, 1), held: forGroup, left: 1},
		{name: "retry, passed", run: failed, found: setOf(0, 1), held: nothing, lost: 1},
		{name: "retry, passed by other members", run: failed, found: setOf(0, 1), held: nothing, isShared: true, left: 1},
		{name: "retry of a processed message, passed", run: failedOnRepeat, found: setOf(0, 1), held: nothing},
		{name: "POP, held", group: pop, run: undelivered, found: setOf(0, 1), held: forGroup, left: 1},
		{name: "POP, passed", group: pop, run: undelivered, found: setOf(0, 1), held: nothing, lost: 1},
	} {
		s := newFixture(t, c.group)
		c.run(s)

		if c.held != nil && s.l.MayStillArrive(c.held) != (c.held != nothing) {
			t.Errorf("%s: the drain waits although nothing is held, or the other way round", c.name)
		}

		read := &ReadBack{Found: c.found, Complete: true, Held: c.held}
		if _, isNeeded := s.l.NeedsHeld(read); !isNeeded {
			t.Errorf("%s: the brokers' progress is not asked for", c.name)
		}
		s.l.RecordReadBack(read)
		if c.isShared {
			s.l.MarkShared(0)
		}

		got := s.l.Finish([]bool{false})
		saved, err := decodeState(s.l.encode())
		if err != nil {
			t.Fatal(err)
		}
		if got.Lost != c.lost || got.Left != c.left || saved.summarize().Lost != c.lost {
			t.Errorf("%s: %d lost and %d left, want %d and %d", c.name, got.Lost, got.Left, c.lost, c.left)
		}
	}
}

// A new master delivers a delayed message again if it lacks the delivery of the old one.
func TestHeldMessageHasNotDisappeared(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	for seq := range int64(2) {
		put(s.l, &driver.Message{Topic: "t", Sequence: seq, DelayLevel: 1}, driver.Result{Broker: "b", Offset: -1})
	}
	s.get(0, 2, First)
	s.l.RecordReadBack(&ReadBack{Found: setOf(), Complete: true, Held: &Held{ForTopic: setOf(1)}})

	got := s.l.Finish([]bool{true})
	if got.Disappeared != results.Counted(1) || s.l.MayBeHeldBack(0, 0) || !s.l.MayBeHeldBack(0, 1) {
		t.Errorf("%v disappeared, want only message 0", got.Disappeared)
	}
}

// Each member has received messages 0 and 2 of four. It has passed message 1, and may merely be behind with message 3.
func TestBroadcastMemberThatPassesAMessage(t *testing.T) {
	t.Parallel()

	for wasIdle, wantLost := range map[bool]int64{true: 2, false: 0} {
		s := newFixture(t, Group{Members: 2})
		s.send(0, 4)
		for member := range 2 {
			for _, seq := range []int64{0, 2} {
				_, received := s.at(seq)
				s.l.RecordDelivery(member, received)
			}
		}

		if s.l.MayStillArrive(&Held{ForTopic: setOf(), ForGroup: map[int][]SequenceSet{0: setOf(0, 1, 2)}}) {
			t.Error("a message that the members have passed may still arrive")
		}
		if !s.l.MayStillArrive(&Held{ForTopic: setOf(), ForGroup: map[int][]SequenceSet{0: setOf(0, 1, 2, 3)}}) {
			t.Error("the last message cannot arrive any more")
		}

		s.l.RecordReadBack(&ReadBack{Found: setOf(0, 1, 2, 3), Complete: true})
		if got := s.l.Finish([]bool{wasIdle}); got.Lost != wantLost || got.Left != 4-wantLost {
			t.Errorf("idle %t: %d lost and %d left, want %d lost", wasIdle, got.Lost, got.Left, wantLost)
		}
	}
}
