//go:build e2e || java || soak

package main

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load"
)

// outage is a fault that shuts all queues of the target for a time, and
// loses the last messages of one of them.
type outage struct {
	t    *target
	gone map[message]int64 // offsets
}

const (
	planted = 1200 * time.Millisecond // for which the queues are shut
	gapRate = 400.                    // messages a second, over all queues

	goneMessages = 3
)

func (o outage) Roles(context.Context) (*profiles.Roles, error) {
	return &profiles.Roles{Groups: []profiles.Group{{Name: brokerName, Master: o.t.addr}}}, nil
}

func (o outage) Fault(context.Context, faults.Fault) (load.Effect, error) {
	o.t.mu.Lock()
	defer o.t.mu.Unlock()

	slots := o.t.queue(topicName, 1).slots
	for i := max(0, len(slots)-goneMessages); i < len(slots); i++ {
		if id, ok := messageOf(slots[i].Body); ok {
			slots[i].lost = true
			o.gone[id] = int64(i)
		}
	}

	at := time.Now()
	o.t.isClosed = func(topic string, _ int32) bool { return topic == topicName && time.Since(at) < planted }

	return load.Effect{At: at, Over: func(context.Context) error {
		time.Sleep(time.Until(at.Add(planted)))
		return nil
	}}, nil
}

// TestOutageOfAFault: the queues are shut for a time; the fault's
// record has just that, for senders and for consumers, and names what was lost.
func TestOutageOfAFault(t *testing.T) {
	t.Parallel()

	eachDriver(t, func(t *testing.T, name string) {
		expectExact(t, timedAttempts, func() ([]string, time.Duration) {
			f, diffs, wait := runOutage(t, name)
			if len(diffs) > 0 && wait < stallLimit {
				t.Fatal(diffs)
			}
			return append(diffs, diffGaps(f, hops*wait)...), wait
		})
	})
}

// runOutage returns the record of the fault, how its missing messages differ from those that were lost,
// and the longest stall of the machine.
func runOutage(t *testing.T, name string) (f results.Fault, diffs []string, wait time.Duration) {
	s := &scenario{name: "outage", rate: gapRate, length: 3 * time.Second, change: func(p *workloads.Plan) {
		p.Phases[0].Events = []workloads.Event{
			{At: time.Second, Fault: &faults.Fault{Action: faults.Freeze, Target: "any master", For: planted}},
		}
		p.Phases[1].Duration = 10 * time.Second
	}}

	rig, err := startRig(fault{}, name)
	if err != nil {
		t.Fatal(err)
	}
	defer rig.Close()

	target := rig.target
	o := outage{target, map[message]int64{}}
	stopMeter := startStallMeter()

	r, err := load.Run(t.Context(), load.Config{
		Plan: s.plan(), Driver: rig.driver, Admin: rig.admin, Log: quiet,
		Scope: load.Scope{RunID: fmt.Sprintf("outage-%s-%d", name, time.Now().UnixNano())},
		Target: load.Target{Faults: o, Nodes: func() []profiles.Node {
			return []profiles.Node{{Name: "one", Role: profiles.RoleBroker, Address: target.addr, PID: os.Getpid()}}
		}},
	})

	wait = stopMeter()
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Faults) != 1 || r.Faults[0].Node != "one" || r.Faults[0].Role != "master" {
		t.Fatalf("faults %+v, events %+v", r.Faults, r.Events)
	}

	f = r.Faults[0]
	for _, m := range f.Missing {
		if offset, ok := o.gone[message{m.Producer, m.Sequence}]; !ok || m.Broker != brokerName || m.Queue != 1 || m.Offset != offset {
			diffs = append(diffs, fmt.Sprintf("missing %+v, lost %v", m, o.gone))
		}
	}

	if f.MissingCount != goneMessages || len(f.Missing) != goneMessages {
		diffs = append(diffs, fmt.Sprintf("%d messages missing, lost %v; %v", f.MissingCount, o.gone, f.Notes))
	}
	return f, diffs, wait
}

// diffGaps compares the outages of a fault with what was planted. Each may be off by a tick of the detector at either end,
// and by the machine's stalls.
func diffGaps(f results.Fault, waits time.Duration) (diffs []string) {
	for _, gap := range []string{results.GapClient, results.GapConsume} {
		got := time.Duration(f.Gap[gap]) * time.Millisecond
		if (got-planted).Abs() > 30*time.Millisecond+waits || len(f.Open) > 0 {
			diffs = append(diffs, fmt.Sprintf("%s: %s, planted %s, machine %s, open %v", gap, got, planted, waits, f.Open))
		}
	}
	return diffs
}
