package controller

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"rmqbench/refbroker/protocol"
)

// machine applies events by the rules, or by a version of them with a planted bug.
type machine func(e *event, s *syncStateInfo) (*syncStateInfo, status)

func rules(e *event, s *syncStateInfo) (*syncStateInfo, status) { return e.apply(s) }

// history checks what has to stay true over all events of one broker name.
type history struct {
	masters map[int32]int64 // by epoch
	last    *syncStateInfo
}

// check reports what an event broke.
func (h *history) check(e *event, after *syncStateInfo) error {
	before := h.last
	h.last = after

	if after == nil {
		h.masters = map[int32]int64{}
		if before != nil && e.Clean == nil {
			return errors.New("replicas were forgotten")
		}
		return nil
	}

	if before != nil && (after.MasterEpoch < before.MasterEpoch || after.SetEpoch < before.SetEpoch) {
		return errors.New("an epoch went back")
	}
	if before != nil && !slices.Equal(after.InSync, before.InSync) && after.SetEpoch == before.SetEpoch {
		return errors.New("the set changed within its epoch")
	}
	if m, seen := h.masters[after.MasterEpoch]; seen && m != after.Master {
		return fmt.Errorf("epoch %d has masters %d and %d", after.MasterEpoch, m, after.Master)
	}

	h.masters[after.MasterEpoch] = after.Master

	for _, id := range append([]int64{after.Master}, after.InSync...) {
		if _, known := after.Replicas[id]; !known && id != 0 {
			return fmt.Errorf("%d is not a replica", id)
		}
	}

	if after.Master != 0 && !slices.Contains(after.InSync, after.Master) {
		return errors.New("the master is not in sync")
	}
	return h.checkMaster(e, before, after)
}

// checkMaster checks that a new master was allowed to become one.
func (h *history) checkMaster(e *event, before, after *syncStateInfo) error {
	if after.Master == 0 || (before != nil && after.Master == before.Master) {
		return nil
	}

	switch {
	case e.Elect == nil:
		return errors.New("a master without an election")
	case before.MasterEpoch > 0 && !e.Elect.isAlive(after.Master):
		return errors.New("the dead were elected")
	case before.MasterEpoch > 0 && !e.Elect.Unclean && !slices.Contains(before.InSync, after.Master):
		return fmt.Errorf("%d lacks messages and became master", after.Master)
	}

	return nil
}

// randomEvent makes an event that often fits the set and often does not.
func randomEvent(r *rand.Rand, s *syncStateInfo) *event {
	if s == nil {
		s = &syncStateInfo{NextID: firstID}
	}

	id := func() int64 { return r.Int64N(6) }
	some := func() (ids []int64) {
		for i := int64(1); i < 6; i++ {
			if r.IntN(2) == 0 {
				ids = append(ids, i)
			}
		}
		return ids
	}

	near := func(n int32) int32 { return n - int32(max(0, r.IntN(8)-6)) }
	switch n := r.IntN(100); {
	case n < 15:
		return &event{Apply: &applyIDEvent{"c", id(), replica{"a", fmt.Sprint(r.IntN(3))}}}
	case n < 20:
		return &event{Register: &registerEvent{id(), fmt.Sprint(r.IntN(3)), fmt.Sprint(r.IntN(3))}}
	case n < 60:
		a := &alterEvent{s.Master, near(s.MasterEpoch), near(s.SetEpoch), some(), some()}
		if r.IntN(4) > 0 {
			a.InSync = append(a.InSync, s.Master)
			a.Alive = []int64{1, 2, 3, 4, 5}
		}
		return &event{Alter: a}
	case n < 98:
		e := &electEvent{ID: id() - 1, Designate: r.IntN(4) == 0, Unclean: r.IntN(20) == 0}
		for _, i := range some() {
			e.Alive = append(e.Alive, candidate{i, r.Int32N(3), r.Int64N(3), r.Int32N(3)})
		}
		return &event{Elect: e}
	}

	return &event{Clean: &cleanEvent{some(), r.IntN(2) == 0, some()}}
}

// run feeds a machine with random events and returns the first thing that went wrong.
func run(m machine, seed uint64, steps int) error {
	r := rand.New(rand.NewPCG(seed, 0))
	h := history{masters: map[int32]int64{}}
	for i := range steps {
		e := randomEvent(r, h.last)
		after, _ := m(e, h.last)
		if err := h.check(e, after); err != nil {
			return fmt.Errorf("seed %d, event %d, %s: %w", seed, i, protocol.Marshal(e), err)
		}
	}

	return nil
}

func TestRandomEvents(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		if err := run(rules, seed, 4000); err != nil {
			t.Error(err)
		}
	}
}

// Rules with one planted bug each: the same events must find it.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()

	for name, m := range map[string]machine{
		"a term keeps its number": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			after, v := e.apply(s)
			if s != nil && after != nil && e.Elect != nil && after != s {
				after.MasterEpoch = s.MasterEpoch
			}
			return after, v
		},
		"a replica that is behind may be master": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			if e.Elect != nil {
				careless := *e.Elect
				careless.Unclean = true
				return careless.apply(s)
			}
			return e.apply(s)
		},
		"the dead may be master": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			if e.Elect != nil && s != nil && len(s.InSync) > 0 {
				careless := *e.Elect
				careless.Alive = append(candidates(s.InSync...), careless.Alive...)
				return careless.apply(s)
			}
			return e.apply(s)
		},
		"strangers may be in sync": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			if e.Alter != nil && s != nil {
				crowd := s.clone()
				for id := int64(1); id < 6; id++ {
					crowd.Replicas[id] = replica{}
				}
				if after, v := e.apply(crowd); after != crowd {
					after.Replicas = s.Replicas
					return after, v
				}
			}

			return e.apply(s)
		},
		"the master may leave the set": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			after, v := e.apply(s)
			if e.Alter != nil && v == statusOK && len(after.InSync) > 1 {
				after.InSync = slices.DeleteFunc(after.InSync, func(id int64) bool { return id == after.Master })
			}
			return after, v
		},
		"the set changes within its epoch": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			after, v := e.apply(s)
			if e.Alter != nil && v == statusOK {
				after.SetEpoch--
			}
			return after, v
		},
		"who is forgotten stays master": func(e *event, s *syncStateInfo) (*syncStateInfo, status) {
			after, v := e.apply(s)
			if e.Clean != nil && after != nil && after != s {
				after.Master = s.Master
				after.MasterEpoch = s.MasterEpoch
				after.InSync = s.InSync
			}
			return after, v
		},
	} {
		if err := run(m, 1, 4000); err == nil {
			t.Errorf("%s: not found", name)
		} else {
			t.Logf("%s: %v", name, err)
		}
	}
}
