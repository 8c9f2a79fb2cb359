package failover

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/paths"
)

const never = history.Never

// probeClient records the spans of a probe, with the recorder that the workload's producers have.
type probeClient struct {
	path     *paths.Producer
	lead     time.Duration // from the start of the watch to the fault; the path takes no negative times
	nextTake time.Duration
	waits    map[time.Duration]history.Span // the latest reports, by LastProgress

	lastServed   time.Duration
	failingSince time.Duration // the first request since lastServed that has failed, or never
}

func newProbeClient(lead time.Duration) *probeClient {
	return &probeClient{
		path:         paths.NewProducer(0, sendTimeout),
		lead:         lead,
		waits:        map[time.Duration]history.Span{},
		lastServed:   -lead,
		failingSince: never,
	}
}

func (c *probeClient) recordServed(requested, now time.Duration) {
	c.lastServed = max(c.lastServed, now)
	c.failingSince = never
	c.record(driver.Acked, requested, now)
}

func (c *probeClient) recordFailed(requested, now time.Duration) {
	c.failingSince = min(c.failingSince, max(requested, c.lastServed))
	c.record(driver.Rejected, requested, now)
}

func (c *probeClient) record(outcome driver.Outcome, requested, now time.Duration) {
	c.path.AddResult(&driver.Message{}, &driver.Result{Outcome: outcome, Broker: "probed"}, c.lead+requested, c.lead+now)
	if now >= c.nextTake {
		c.take(now, false)
		c.nextTake = now + history.Resolution
	}
}

func (c *probeClient) take(now time.Duration, isLast bool) {
	for _, span := range c.path.Take(nil, c.lead+now, isLast) {
		if span.State != history.Served {
			span.Path = history.Path{}
			c.waits[span.LastProgress] = span
		}
	}
}

// finish returns the spans in which the probe failed or waited, in order.
func (c *probeClient) finish(now time.Duration) []history.Span {
	c.take(now, true)
	return slices.SortedFunc(maps.Values(c.waits), func(a, b history.Span) int { return cmp.Compare(a.From, b.From) })
}
