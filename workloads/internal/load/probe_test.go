package load

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

var errProcessEnded = errors.New("the process has ended")

// endsBeforeProbe is a driver whose process dies when the probe starts its producer.
type endsBeforeProbe struct {
	*target
	hasEnded atomic.Bool
}

func (*endsBeforeProbe) Start(context.Context) error { return nil }
func (*endsBeforeProbe) TakePauses() []time.Duration { return nil }

func (d *endsBeforeProbe) Status() driver.ProcessStatus {
	if d.hasEnded.Load() {
		return driver.ProcessStatus{Err: errProcessEnded}
	}
	return driver.ProcessStatus{}
}

func (d *endsBeforeProbe) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	if !strings.HasPrefix(cfg.Instance, "probe-") {
		return d.target.NewProducer(ctx, cfg)
	}
	d.hasEnded.Store(true)
	return nil, errProcessEnded
}

func TestFailedProcessOfProbeIsNoFailureToServe(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, parsePlan(t, "phases: {a: {duration: 1s, arrivals: 5/s}}"))
	cfg.Driver = &endsBeforeProbe{target: tg}

	run(t, cfg, tg, func(r *results.Run) {
		namesProcess := strings.Contains(r.Verdict.Cause().Text, errProcessEnded.Error())
		if r.Verdict.Status != results.Incomplete || !namesProcess || len(r.Unrecovered) > 0 {
			t.Errorf("%+v, and %v do not serve", r.Verdict, r.Unrecovered)
		}
	})
}
