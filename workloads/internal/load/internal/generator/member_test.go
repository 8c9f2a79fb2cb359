package generator

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/load/internal/layout"
	"rmqbench/workloads/internal/load/internal/observation"
	"rmqbench/workloads/internal/payload"
)

// A guarded group accepts the messages of its own run and of the earlier ones that it was told of, and no others.
func TestGuardDeclinesForeignMessages(t *testing.T) {
	t.Parallel()

	for sender, want := range map[string]error{"earlier": nil, "concurrent": driver.ErrDeclined, "application": driver.ErrDeclined} {
		g, _ := manualGenerator(t, "consumers: {c: }"+oneSecond)
		g.groups[0].earlierRuns = []uint64{layout.Hash("earlier")}
		m := driver.Message{Body: []byte("an order")}
		if sender != "application" {
			payload.NewBuilder(g.cfg.Layout.Plan, 0).Fill(&m, 0, 1)
			payload.StampMessage(&m, layout.Hash(sender), nil)
		}

		member := newMember(g.groups[0], Member{})
		member.cancelProcessing()
		err := member.handleGuarded(&driver.Received{Body: m.Body, Stored: time.Now()})
		if stopped := g.reporter.takeReport(observation.Request{}, false).Declined != nil; !errors.Is(err, want) ||
			stopped != (want != nil) {
			t.Errorf("a message of %s: %v, stopped: %v", sender, err, stopped)
		}
	}
}

// A message whose identity is in a property gets its reply.
func TestTinyMessageGetsReply(t *testing.T) {
	t.Parallel()
	g, _ := manualGenerator(t, "producers: {p: {size: 1B, request: true}}\nconsumers: {c: {reply: 64B}}"+oneSecond)
	var m driver.Message
	g.pacers[0].fillMessage(&m, arrival.Arrival{Messages: 1}, nil)
	if newMember(g.groups[0], Member{}).makeReply(&driver.Received{Body: m.Body, Identity: m.Properties[0].Value}) == nil {
		t.Error("no reply")
	}
}

// TestPausesOverlap: a short pause does not end a long one.
func TestPausesOverlap(t *testing.T) {
	t.Parallel()
	g, advance := manualGenerator(t, "consumers: {c: }"+oneSecond)
	must(t, g.Pause(t.Context(), Pause{Until: 21 * time.Second}))
	must(t, g.Pause(t.Context(), Pause{Until: 3 * time.Second}))
	advance(10 * time.Second)
	if left := g.groups[0].remainingPause(); left != 11*time.Second {
		t.Errorf("%s of the pause are left", left)
	}
}

// Consumer groups with the same periodic pause do not all pause together.
func TestPausesAreStaggered(t *testing.T) {
	t.Parallel()

	g, advance := manualGenerator(t, `
consumers: {steady: , a: {pause: {every: 10s, for: 1s}}, b: {pause: {every: 10s, for: 1s}}, c: {pause: {every: 10s, for: 1s}}}
phases: {load: {duration: 40s, arrivals: 1/s}}`)
	pausedFor := make([]time.Duration, len(g.groups))
	const step = 100 * time.Millisecond
	for at := 10 * time.Second; at < 40*time.Second; at += step {
		advance(at - g.clock.Elapsed())
		paused := 0
		for i, group := range g.groups {
			if group.remainingPause() > 0 {
				paused++
				pausedFor[i] += step
			}
		}

		if paused > 1 {
			t.Fatalf("%d groups pause at %s", paused, at)
		}
	}

	if got := fmt.Sprint(pausedFor); got != "[0s 3s 3s 3s]" {
		t.Errorf("the groups paused for %s", got)
	}
}
