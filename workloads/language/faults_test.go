package language

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles/faults"
	"rmqbench/workloads"
)

const disasters = `
phases:
  rush:
    duration: 100s
    arrivals: 500/s
    events:
      - {at: 5s, every: 40s, fault: {kill: master of broker-a, for: 10s}}
      - {at: 6s, every: 10s, times: 2, fault: {stop: any  slave, for: 1s}}
      - {at: 7s, fault: {partition: controller leader, from: clients, way: in, for: 3s}}
      - {at: 8s, fault: {delay: broker-a, by: 20ms, for: 3s}}
      - {at: 9s, fault: {loss: broker-a, from: slave of broker-a, way: out, share: 5%, for: 3s}}
      - {at: 10s, fault: {fullDisk: broker-a, for: 3s}}
      - {at: 11s, fault: {slowDisk: broker-a, by: 5ms, for: 3s}}
      - {at: {distribution: uniform, from: 50s, to: 60s}, fault: {freeze: any master, for: 3s}}
`

const storageFaults = `
phases:
  rush:
    duration: 10s
    arrivals: 500/s
    events:
      - {at: 1s, fault: {power-cut: all  brokers}}
      - {at: 2s, fault: {corrupt: any slave, files: store/config/*.json, damage: delete, for: 1s}}
`

func TestStorageFaults(t *testing.T) {
	t.Parallel()

	got := parse(t, storageFaults).Faults()
	want := []*faults.Fault{
		{Action: faults.PowerCut, Target: faults.AllBrokers},
		{Action: faults.Corrupt, Target: "any slave", Files: "store/config/*.json", Damage: faults.Delete, For: time.Second},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("faults (-want +got):\n%s", diff)
	}
}

// TestFaults reads every kind of fault: single, repeated, and at random times.
func TestFaults(t *testing.T) {
	t.Parallel()

	const s = time.Second
	events := parse(t, disasters).Phases[0].Events
	drawn := events[len(events)-2]
	if !drawn.Drawn || drawn.At < 50*s || drawn.At > 60*s || drawn.At != drawn.At.Round(time.Millisecond) ||
		drawn.Fault.Action != faults.Freeze {
		t.Errorf("at random: %+v", drawn)
	}

	want := []workloads.Event{
		{At: 5 * s, Fault: &faults.Fault{Action: faults.Kill, Target: "master of broker-a", For: 10 * s}},
		{At: 6 * s, Fault: &faults.Fault{Action: faults.Stop, Target: "any slave", For: s}},
		{At: 7 * s, Fault: &faults.Fault{
			Action: faults.Partition, Target: "controller leader", Peers: []string{"clients"}, Way: "in", For: 3 * s,
		}},
		{At: 8 * s, Fault: &faults.Fault{Action: faults.Delay, Target: "broker-a", By: 20 * time.Millisecond, For: 3 * s}},
		{At: 9 * s, Fault: &faults.Fault{
			Action: faults.Loss, Target: "broker-a", Peers: []string{"slave of broker-a"}, Way: "out", Share: .05, For: 3 * s,
		}},
		{At: 10 * s, Fault: &faults.Fault{Action: faults.FullDisk, Target: "broker-a", For: 3 * s}},
		{At: 11 * s, Fault: &faults.Fault{Action: faults.SlowDisk, Target: "broker-a", By: 5 * time.Millisecond, For: 3 * s}},
		{At: 16 * s, Fault: &faults.Fault{Action: faults.Stop, Target: "any slave", For: s}},
		{At: 45 * s, Fault: &faults.Fault{Action: faults.Kill, Target: "master of broker-a", For: 10 * s}},
		drawn,
		{At: 85 * s, Fault: &faults.Fault{Action: faults.Kill, Target: "master of broker-a", For: 10 * s}},
	}
	if diff := cmp.Diff(want, events); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

// TestFaultsGetADrain: a fault may outlast the load, also if nobody consumes.
func TestFaultsGetADrain(t *testing.T) {
	t.Parallel()
	phases := parse(t, disasters).Phases
	if last := phases[len(phases)-1]; !last.Drain {
		t.Errorf("the last phase is %+v", last)
	}
}

// TestRandomEvents checks that random times depend on the seed, are shown in the summary, and follow their
// distribution.
func TestRandomEvents(t *testing.T) {
	t.Parallel()

	text := func(seed string) string {
		return "seed: " + seed + "\nconsumers: {c: }\nphases: {rush: {duration: 1000s, arrivals: 5/s, events: [{every: " +
			"{distribution: exponential, mean: 2s, max: 20s}, pause: {group: c, for: 1s}}]}}\n"
	}

	a := parse(t, text("7"))
	again := parse(t, text("7"))
	b := parse(t, text("8"))
	if diff := cmp.Diff(a.Phases[0].Events, again.Phases[0].Events); diff != "" {
		t.Errorf("the same seed draws other times:\n%s", diff)
	}
	if cmp.Equal(a.Phases[0].Events, b.Phases[0].Events) {
		t.Error("another seed draws the same times")
	}
	if n := len(a.Phases[0].Events); n < 400 || n > 600 {
		t.Errorf("%d events in 1,000 s, one every 2 s on average", n)
	}
	if !strings.Contains(a.Summary().Text, "(random, seed 7)") {
		t.Errorf("the summary does not tell the seed:\n%s", a.Summary())
	}
}
