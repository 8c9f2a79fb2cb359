package load

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// troubledNeighbor is an idle group with many queues, which gets a lag or an error after some time.
type troubledNeighbor struct {
	fakeAdmin
	from time.Time
	lag  int64
	err  error
}

const troubleAfter = 5100 * time.Millisecond

func (*troubledNeighbor) InspectGroup(context.Context, string, string) (driver.GroupInfo, error) {
	return driver.GroupInfo{Queues: 4096, Members: 1, ConsumesTopic: true}, nil
}

func (*troubledNeighbor) CountMembers(context.Context, string, string) (int, error) { return 1, nil }

func (n *troubledNeighbor) GroupOffsets(context.Context, string, string) (topicPositions, error) {
	if n.from.IsZero() {
		n.from = time.Now().Add(troubleAfter)
	}
	if time.Now().Before(n.from) {
		return topicPositions{{}: {}}, nil
	}
	return topicPositions{{}: {Max: n.lag}}, n.err
}

func TestRunStopsForNeighbor(t *testing.T) {
	t.Parallel()

	const workload = `
topics: {loadtest: , orders: }
producers: {p: {topic: loadtest}}
consumers: {c: {topic: loadtest}}
watch: {warehouse: {topic: orders}}
phases: {load: {duration: 30s, arrivals: 10/s}}
thresholds: [{threshold: warehouse.lag.max <= 100, abortOnFail: true}]
limits: {interval: 10s}`

	for name, c := range map[string]struct {
		neighbor troubledNeighbor
		want     results.Result
		reason   string
		until    time.Duration
	}{
		"idle":       {troubledNeighbor{}, results.ResultPass, "", time.Minute},
		"behind":     {troubledNeighbor{lag: 101}, results.ResultFail, "abortOnFail", troubleAfter + 2*time.Second},
		"unreadable": {troubledNeighbor{err: errors.New("busy")}, results.ResultIncomplete, "cannot protect", 17 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			tg := newTarget()
			cfg := configOf(tg, parsePlan(t, workload))
			c.neighbor.t = tg
			cfg.Admin = &c.neighbor

			run(t, cfg, tg, func(r *results.Run) {
				sentFor := time.Duration(r.Ledger.Sent) * 100 * time.Millisecond
				reasons := strings.Join(results.Texts(r.Verdict.Reasons), "; ")
				if r.Result() != c.want || !strings.Contains(reasons, c.reason) || sentFor < troubleAfter || sentFor > c.until {
					t.Errorf("%s after sending for %s: %s; %+v", r.Result(), sentFor, reasons, r.Thresholds)
				}
			})
		})
	}
}
