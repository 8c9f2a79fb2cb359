package controller

import (
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/refbroker/protocol"
)

// three is a set of three replicas with master 1 in its second term; 3 is not in sync.
func three() *syncStateInfo {
	return &syncStateInfo{
		Cluster: "c", NextID: 4, Replicas: map[int64]replica{1: {"a:1", "a"}, 2: {"a:2", "b"}, 3: {"a:3", "c"}},
		Master: 1, MasterEpoch: 2, InSync: []int64{1, 2}, SetEpoch: 5,
	}
}

func with(change func(s *syncStateInfo)) *syncStateInfo {
	s := three()
	change(s)
	return s
}

func masterless(s *syncStateInfo) {
	s.Master = 0
	s.MasterEpoch = 3
}

func replaced(s *syncStateInfo) { s.Replaced = []int64{2} }

// candidates makes candidates with the given ids. Each has fewer messages than the one before it.
func candidates(ids ...int64) []candidate {
	var all []candidate
	for i, id := range ids {
		all = append(all, candidate{ID: id, Epoch: 2, MaxOffset: int64(1000 - i)})
	}
	return all
}

func TestEvents(t *testing.T) {
	t.Parallel()

	became := func(master int64) *syncStateInfo {
		return with(func(s *syncStateInfo) {
			s.Master = master
			s.MasterEpoch++
			s.InSync = []int64{master}
			s.SetEpoch++
		})
	}

	first := &syncStateInfo{Cluster: "c", NextID: 2, Replicas: map[int64]replica{1: {"a:1", "a"}}}
	elected := &syncStateInfo{
		Cluster: "c", NextID: 2, Replicas: first.Replicas, Master: 1, MasterEpoch: 1, InSync: []int64{1}, SetEpoch: 1,
	}
	for _, tc := range []struct {
		name   string
		before *syncStateInfo
		event  event
		after  *syncStateInfo // nil: as before
		code   protocol.ResponseCode
	}{
		{"first id", nil, event{Apply: &applyIDEvent{"c", 1, replica{"a:1", "a"}}}, first, 0},
		{"second id first", nil, event{Apply: &applyIDEvent{"c", 2, replica{"a:1", "a"}}}, nil, 2014},
		{"id zero", three(), event{Apply: &applyIDEvent{"c", 0, replica{"a:1", "a"}}}, nil, 2014},
		{"the same id again", three(), event{Apply: &applyIDEvent{"c", 2, replica{"a:9", "b"}}}, nil, 0},
		{"another's id", three(), event{Apply: &applyIDEvent{"c", 2, replica{"a:2", "x"}}}, nil, 2014},
		{"another cluster", three(), event{Apply: &applyIDEvent{"d", 4, replica{"a:4", "d"}}}, nil, 2014},
		{"a free id", three(), event{Apply: &applyIDEvent{"c", 4, replica{"a:4", "d"}}},
			with(func(s *syncStateInfo) {
				s.NextID = 5
				s.Replicas[4] = replica{"a:4", "d"}
			}), 0},
		{"a new id at a known address", three(), event{Apply: &applyIDEvent{"c", 4, replica{"a:2", "d"}}},
			with(func(s *syncStateInfo) {
				s.NextID = 5
				s.Replicas[4] = replica{"a:2", "d"}
				s.Replaced = []int64{2}
			}), 0},
		{"elect a replaced id", with(replaced), event{Elect: &electEvent{ID: 2, Alive: candidates(2)}}, nil, 2012},
		{"register a replaced id", with(replaced), event{Register: &registerEvent{2, "a:2", ""}}, three(), 0},

		{"register nobody", nil, event{Register: &registerEvent{1, "a:1", ""}}, nil, 2010},
		{"register without id", three(), event{Register: &registerEvent{4, "a:1", ""}}, nil, 2010},
		{"register as before", three(), event{Register: &registerEvent{2, "a:2", ""}}, nil, 0},
		{"register a copy", three(), event{Register: &registerEvent{2, "b:2", "a:2"}}, nil, 2014},
		{"register as before, alive", three(), event{Register: &registerEvent{2, "a:2", "a:2"}}, nil, 0},
		{"register elsewhere", three(), event{Register: &registerEvent{2, "b:2", ""}},
			with(func(s *syncStateInfo) { s.Replicas[2] = replica{"b:2", "b"} }), 0},

		{"alter nobody", nil, event{Alter: &alterEvent{1, 2, 5, []int64{1}, []int64{1}}}, nil, 2013},
		{"alter to the same", three(), event{Alter: &alterEvent{9, 9, 9, []int64{2, 1, 2}, nil}}, nil, 2013},
		{"alter by a slave", three(), event{Alter: &alterEvent{2, 9, 9, []int64{1}, nil}}, nil, 2002},
		{"alter without master", with(masterless), event{Alter: &alterEvent{0, 3, 5, []int64{1}, nil}}, nil, 2002},
		{"alter in an old term", three(), event{Alter: &alterEvent{1, 1, 9, []int64{1}, nil}}, nil, 2000},
		{"alter an old set", three(), event{Alter: &alterEvent{1, 2, 4, []int64{1}, nil}}, nil, 2001},
		{"alter with a stranger", three(), event{Alter: &alterEvent{1, 2, 5, []int64{1, 9}, []int64{1, 9}}}, nil, 2003},
		{"alter with the dead", three(), event{Alter: &alterEvent{1, 2, 5, []int64{1, 3}, []int64{1}}}, nil, 2006},
		{"alter without the master", three(), event{Alter: &alterEvent{1, 2, 5, []int64{2}, []int64{1, 2}}}, nil, 2013},
		{"one leaves", three(), event{Alter: &alterEvent{1, 2, 5, []int64{1}, []int64{1}}}, with(func(s *syncStateInfo) {
			s.InSync = []int64{1}
			s.SetEpoch = 6
		}), 0},
		{"one joins", three(), event{Alter: &alterEvent{1, 2, 5, []int64{3, 2, 1}, []int64{1, 2, 3}}}, with(func(s *syncStateInfo) {
			s.InSync = []int64{1, 2, 3}
			s.SetEpoch = 6
		}), 0},

		{"elect for nobody", nil, event{Elect: &electEvent{ID: 1}}, nil, 2010},
		{"the first to ask", first, event{Elect: &electEvent{ID: 1}}, elected, 0},
		{"a stranger asks first", first, event{Elect: &electEvent{ID: 7, Alive: candidates(1)}}, nil, 2012},
		{"the first is designated and dead", first, event{Elect: &electEvent{ID: 1, Designate: true}}, nil, 2012},
		{"the master lives", three(), event{Elect: &electEvent{ID: -1, Alive: candidates(2, 1)}}, nil, 2011},
		{"a slave asks, the master lives", three(), event{Elect: &electEvent{ID: 2, Alive: candidates(2, 1)}}, nil, 2011},
		{"the master is dead", three(), event{Elect: &electEvent{ID: -1, Alive: candidates(3, 2)}}, became(2), 0},
		{"only a replica that is behind lives", three(), event{Elect: &electEvent{ID: -1, Alive: candidates(3)}},
			with(masterless), 2004},
		{"only a replica that is behind lives and asks", three(), event{Elect: &electEvent{ID: 3, Alive: candidates(3)}}, nil, 2012},
		{"still no master", with(masterless), event{Elect: &electEvent{ID: -1, Alive: candidates(3)}}, nil, 2004},
		{"better lose messages", three(), event{Elect: &electEvent{ID: -1, Unclean: true, Alive: candidates(3)}}, became(3), 0},
		{"complete before unclean", three(), event{Elect: &electEvent{ID: -1, Unclean: true, Alive: candidates(3, 2)}}, became(2), 0},
		{"a stranger lives", three(), event{Elect: &electEvent{ID: -1, Unclean: true, Alive: candidates(9)}}, with(masterless), 2004},
		{"designated", three(), event{Elect: &electEvent{ID: 2, Designate: true, Alive: candidates(1, 2, 3)}}, became(2), 0},
		{"designated, behind", three(), event{Elect: &electEvent{ID: 3, Designate: true, Alive: candidates(1, 2, 3)}}, nil, 2012},
		{"designated, master already", three(),
			event{Elect: &electEvent{ID: 1, Designate: true, Alive: candidates(1, 2, 3)}}, nil, 2011},

		{"clean nobody", nil, event{Clean: &cleanEvent{}}, nil, 2009},
		{"clean all with a master", three(), event{Clean: &cleanEvent{}}, nil, 2009},
		{"clean all without one", with(masterless), event{Clean: &cleanEvent{}}, gone, 0},
		{"clean all though they live", three(), event{Clean: &cleanEvent{EvenIfAlive: true, Alive: []int64{1, 2, 3}}}, gone, 0},
		{"clean an unknown one", three(), event{Clean: &cleanEvent{IDs: []int64{9}}}, nil, 2009},
		{"clean one that lives", three(), event{Clean: &cleanEvent{IDs: []int64{3}, Alive: []int64{3}}}, nil, 2009},
		{"clean one though it lives", three(), event{Clean: &cleanEvent{IDs: []int64{3}, EvenIfAlive: true, Alive: []int64{1, 2, 3}}},
			with(func(s *syncStateInfo) { delete(s.Replicas, 3) }), 0},
		{"clean the dead master", three(), event{Clean: &cleanEvent{IDs: []int64{1}}},
			with(func(s *syncStateInfo) {
				delete(s.Replicas, 1)
				masterless(s)
				s.InSync = []int64{2}
				s.SetEpoch = 6
			}), 0},
		{"clean one by one", three(), event{Clean: &cleanEvent{IDs: []int64{1, 2, 3}}}, gone, 0},
		{"from the future", three(), event{}, nil, 3},
	} {
		before := snapshot(tc.before)
		after, v := tc.event.apply(tc.before)

		want := tc.after
		switch want {
		case nil:
			want = tc.before
		case gone:
			want = nil
		}

		if d := cmp.Diff(want, after, cmpopts.EquateEmpty()); d != "" || v.Code != tc.code || (v.Remark == "") != (v.Code == 0) {
			t.Errorf("%s: %d %q, want %d\n%s", tc.name, v.Code, v.Remark, tc.code, d)
		}
		if snapshot(tc.before) != before {
			t.Errorf("%s: the set was changed in place", tc.name)
		}
	}
}

// gone stands for no set in the table above.
var gone = &syncStateInfo{}

func snapshot(s *syncStateInfo) string { return string(protocol.Marshal(s)) }

func TestElectPolicy(t *testing.T) {
	t.Parallel()

	s := &syncStateInfo{Replicas: map[int64]replica{}, MasterEpoch: 1}
	for id := int64(1); id <= 4; id++ {
		s.Replicas[id] = replica{}
		s.InSync = append(s.InSync, id)
	}

	for i, tc := range []struct {
		a, b candidate // a is better
	}{
		{candidate{2, 3, 1, 9}, candidate{1, 2, math.MaxInt64, 0}},
		{candidate{2, 2, 5 << 31, 9}, candidate{1, 2, 1 << 31, 0}}, // further apart than 32 bits
		{candidate{2, 2, 7, 1}, candidate{1, 2, 7, math.MaxInt32}},
		{candidate{2, 2, 7, math.MinInt32}, candidate{1, 2, 7, 1}},
		{candidate{1, 2, 7, 1}, candidate{2, 2, 7, 1}},
	} {
		for _, alive := range [][]candidate{{tc.a, tc.b}, {tc.b, tc.a}} {
			e := electEvent{ID: protocol.AnyBroker, Alive: alive}
			if got := e.choose(s); got != tc.a.ID {
				t.Errorf("%s: chose %d of %v", fmt.Sprint(i), got, alive)
			}
		}
	}
}

// TestRestoreDamagedSnapshot: a damaged snapshot is an error at the start, not a panic later.
func TestRestoreDamagedSnapshot(t *testing.T) {
	t.Parallel()
	for _, snapshot := range []string{`{"version":1,"sets":null}`, `{"version":1,"sets":{"a":null}}`, `{"version":9}`, `{`} {
		if err := new(stateMachine).Restore(io.NopCloser(strings.NewReader(snapshot))); err == nil {
			t.Errorf("%s is taken", snapshot)
		}
	}
}
