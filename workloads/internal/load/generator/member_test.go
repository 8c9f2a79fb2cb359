package generator

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/payload"
)

// A guarded group accepts the messages of its own run and of the earlier ones that it was told of, and no others.
func TestGuardDeclinesForeignMessages(t *testing.T) {
	t.Parallel()

	for sender, want := range map[string]error{"earlier": nil, "concurrent": driver.ErrDeclined, "application": driver.ErrDeclined} {
		g, _ := manualGenerator(t, "consumers: {c: }"+oneSecond)
		g.groups[0].Guarded = true
		g.groups[0].earlierRuns = []uint64{layout.Hash("earlier")}
		m := driver.Message{Body: []byte("an order")}
		if sender != "application" {
			payload.NewBuilder(g.cfg.Layout.Plan, 0).Fill(&m, 0, 1)
			payload.StampMessage(&m, layout.Hash(sender), nil)
		}

		member := newMember(g.groups[0], Member{})
		member.cancelProcessing()
		err := member.handleDelivery(&driver.Received{Body: m.Body, Stored: time.Now()})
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

// A change lasts beyond its phase, and a change in a phase that has ended early does not happen.
func TestProcessingTimeChanges(t *testing.T) {
	t.Parallel()

	g, _ := manualGenerator(t, `
consumers: {c: {processing: 1ms}}
phases:
  a: {duration: 10s, arrivals: 1/s, events: [{at: 4s, processing: {c: 2ms}}]}
  b: {duration: 10s, arrivals: 1/s, events: [{at: 8s, processing: {c: 3ms}}]}
  c: {duration: 10s, arrivals: 1/s, events: [{at: 5s, processing: {c: 4ms}}]}`)
	g.clock.Shorten(1, 15*time.Second)

	for second, wantMicros := range map[time.Duration]float64{0: 1000, 3: 1000, 4: 2000, 14: 2000, 19: 2000, 20: 4000, 99: 4000} {
		if got, _ := g.groups[0].processing.at(second * time.Second); got.Mean() != wantMicros {
			t.Errorf("after %d s the processing time is %v µs, want %v", second, got.Mean(), wantMicros)
		}
	}
}

// rejectingProducer rejects a number of sends, and acknowledges the others.
type rejectingProducer struct {
	driver.Producer
	done       func(*driver.Message, driver.Result)
	rejections int
	acked      int
}

func (p *rejectingProducer) Send(m *driver.Message) {
	if p.rejections > 0 {
		p.rejections--
		p.done(m, driver.Result{Outcome: driver.Busy})
		return
	}

	p.acked++
	p.done(m, driver.Result{})
}

// A step acknowledges a message only after it has published it.
func TestStepPublishesBeforeItAcknowledges(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		isLeaving bool
		want      error
		wantAcked int
	}{"stays": {wantAcked: 1}, "leaves": {isLeaving: true, want: driver.ErrDeclined}} {
		synctest.Test(t, func(t *testing.T) {
			g, _ := manualGenerator(t, "topics: {a: , b: }\nproducers: {p: {topic: a}}\nconsumers: {c: {topic: a, publish: b}}"+oneSecond)
			step := g.pacers[1].instances[0]
			producer := &rejectingProducer{Producer: step.producer, done: step.handleResult, rejections: 2}
			step.producer = producer

			var m driver.Message
			g.pacers[0].fillMessage(&m, arrival.Arrival{Messages: 1}, nil)
			member := newMember(g.groups[0], Member{Slowdown: 1})
			if c.isLeaving {
				member.cancelProcessing()
			}

			err := member.handleDelivery(&driver.Received{Topic: "a", Body: m.Body})
			if !errors.Is(err, c.want) || producer.acked != c.wantAcked {
				t.Errorf("a member that %s: %v, after publishing %d messages", name, err, producer.acked)
			}
		})
	}
}
