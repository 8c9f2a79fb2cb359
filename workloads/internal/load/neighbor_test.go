package load

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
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

func (*troubledNeighbor) ConsumerStatus(context.Context, string, string) (driver.ConsumerStatus, error) {
	return driver.ConsumerStatus{}, nil
}

func (n *troubledNeighbor) Follow(string, []string, func(*driver.Received) bool) driver.GroupFollower {
	return n
}

func (*troubledNeighbor) Read(context.Context, driver.ConsumerStatus, driver.TopicPositions) (driver.Attempts, error) {
	return driver.Attempts{}, nil
}

func (n *troubledNeighbor) GroupOffsets(context.Context, string, string) (map[driver.Queue]driver.Position, error) {
	if n.from.IsZero() {
		n.from = time.Now().Add(troubleAfter)
	}
	if time.Now().Before(n.from) {
		return map[driver.Queue]driver.Position{{}: {}}, nil
	}
	return map[driver.Queue]driver.Position{{}: {Max: n.lag}}, n.err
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

func TestNeighborThatIsAlreadyBehind(t *testing.T) {
	t.Parallel()

	for threshold, wantRefusal := range map[string]bool{
		"warehouse.lag.max <= 100, abortOnFail: true":                     true,
		"first.warehouse.lag.max <= 100, abortOnFail: true":               true,
		"second.warehouse.lag.max <= 100, abortOnFail: true":              false,
		"warehouse.lag.max <= 101, abortOnFail: true":                     false,
		"warehouse.lag.max <= 100, abortOnFail: true, delayAbortEval: 1s": false,
		"warehouse.lag.max <= 100":                                        false,
	} {
		synctest.Test(t, func(t *testing.T) {
			tg := newTarget()
			cfg := configOf(tg, parsePlan(t, `
topics: {loadtest: , orders: }
producers: {p: {topic: loadtest}}
watch: {warehouse: {topic: orders}}
phases: {first: {duration: 2s, arrivals: 10/s}, second: {duration: 2s, arrivals: 10/s}}
thresholds: [{threshold: `+threshold+`}]`))
			cfg.Admin = &troubledNeighbor{fakeAdmin: fakeAdmin{t: tg}, from: time.Now(), lag: 101}

			_, err := Run(t.Context(), cfg)
			isRefused := err != nil && strings.Contains(err.Error(), "already has a lag of 101")
			if sent := len(tg.storedMessages()); isRefused != wantRefusal || isRefused != (sent == 0) {
				t.Errorf("%s: %d messages were sent; error: %v", threshold, sent, err)
			}
		})
	}
}

func TestRunStopsForLagOfOwnGroup(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, parsePlan(t, `
topics: {loadtest: }
consumers: {billing: }
phases: {load: {duration: 30s, arrivals: 10/s}}
thresholds: [{threshold: billing.lag.max <= 50, abortOnFail: true}]`))
	tg.plant = func(*driver.Message) anomaly {
		tg.lagging++
		return withhold
	}

	run(t, cfg, tg, func(r *results.Run) {
		reasons := strings.Join(results.Texts(r.Verdict.Reasons), "; ")
		isInTime := r.Ledger.Sent > 50 && r.Ledger.Sent <= 71 // 2 s after the 51st message
		if r.Result() != results.ResultFail || !strings.Contains(reasons, "abortOnFail") || !isInTime {
			t.Errorf("%s after %d messages: %s", r.Result(), r.Ledger.Sent, reasons)
		}
	})
}
