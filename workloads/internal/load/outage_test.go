package load

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// movingMaster is a broker whose master is gone from 3 s to 6 s, and whose next master lacks three messages.
type movingMaster struct {
	*deletedPod
	began time.Time
}

func (m movingMaster) Masters(context.Context, string) (map[string]string, error) {
	switch at := time.Since(m.began); {
	case at < 3*time.Second:
		return map[string]string{"broker-a": "old:1"}, nil
	case at < 6*time.Second:
		return nil, nil
	}
	return map[string]string{"broker-a": "new:1"}, nil
}

func (m movingMaster) plant(msg *driver.Message) anomaly {
	switch at := time.Since(m.began); {
	case at >= 3*time.Second && at < 6*time.Second:
		clear(m.stored[len(m.stored)-3:])
		return reject
	case len(m.stored) == 350:
		m.deletedPod.plant(msg)
		return duplicate
	}

	return m.deletedPod.plant(msg)
}

func TestDrill(t *testing.T) {
	t.Parallel()

	const text = `
drill: true
consumers: {c: }
phases: {load: {duration: 1h, arrivals: 100/s}, later: {duration: 1h, arrivals: max}}
thresholds: [outage.max <= 2s, outage.consumers.count == 0]
`

	for _, generators := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			tg := newTarget()
			cfg := configOf(tg, parsePlan(t, text))
			broker := movingMaster{&deletedPod{fakeAdmin: fakeAdmin{t: tg}}, time.Now()}
			ended, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()

			tg.plant = broker.plant
			cfg.Admin = broker
			cfg.EndLoad = ended.Done()
			r, err := Run(t.Context(), (&testFleet{size: generators}).serve(t, cfg))
			if err != nil || len(r.Outages) != 1 {
				t.Fatalf("%v, %+v", err, r)
			}

			got := []string{fmt.Sprint(r.Verdict.Status, " ", r.Finished.Sub(r.Started).Round(5*time.Second)),
				fmt.Sprint("missing ", r.CountMissing(), ", redelivered ", r.Ledger.Redelivered, ", duplicated ", r.Ledger.Duplicated)}
			for _, o := range r.Outages {
				got = append(got, fmt.Sprint(o.Clients, " ", o.Broker, " ", o.Millis/10*10))
			}

			for _, e := range r.Events {
				got = append(got, e.What+": "+e.Result.Text)
			}

			for _, missed := range r.MissedThresholds() {
				got = append(got, missed.Expression)
			}

			want := []string{
				string(results.Valid) + " 10s", "missing 3, redelivered 1, duplicated 0", "producers broker-a 3000",
				"route: broker-a has no writable master in the route", "master: new:1 is the new master of broker-a",
				"outage.max <= 2s", "disappeared == 0",
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%d generators (-want +got):\n%s%q", generators, diff, r.Verdict.Reasons)
			}
		})
	}
}

// Handlers that are slow, groups that pause and groups without members are no outage of the broker.
func TestConsumersOwnDelaysAreNoOutage(t *testing.T) {
	t.Parallel()
	cfg := configOf(newTarget(), parsePlan(t, `
consumers:
  slow: {threads: 1, processing: 1500ms}
  paused: {}
  absent: {}
phases:
  load:
    duration: 6s
    arrivals: 20/s
    events: [{at: 1s, pause: {group: paused, for: 4s}}, {at: 1500ms, members: {absent: 0}}]
  drain: {duration: 4s}
`))

	r := new(testFleet).run(t, cfg, nil)
	if totals, measured := r.OutageTotals[results.Consumers]; len(r.Outages) > 0 || !measured || totals.Count != 0 {
		t.Errorf("outages %+v, totals %+v", r.Outages, r.OutageTotals)
	}
}

// releasingBroker stores a committed transaction a second time after 8 s.
type releasingBroker struct {
	fakeAdmin
	began                   time.Time
	hasOutage, hasNewMaster bool
	hasReleased             bool
}

func (b *releasingBroker) Masters(context.Context, string) (map[string]string, error) {
	if b.hasNewMaster && time.Since(b.began) >= 6*time.Second {
		return map[string]string{"broker-a": "new:1"}, nil
	}
	return map[string]string{"broker-a": "old:1"}, nil
}

func (b *releasingBroker) plant(*driver.Message) anomaly {
	switch at := time.Since(b.began); {
	case b.hasOutage && at >= 3*time.Second && at < 6*time.Second:
		return reject
	case at >= 8*time.Second && !b.hasReleased:
		again := *b.t.stored[0]
		again.Offset = 1_000_000
		b.t.deliver(&again, false)
		b.hasReleased = true
	}
	return noAnomaly
}

func TestSignsOfUnplannedCrash(t *testing.T) {
	t.Parallel()

	const text = `
producers: {p: {transaction: {commit: 100%}}}
consumers: {c: }
phases: {load: {duration: 10s, arrivals: 20/s}}
`

	for name, tt := range map[string]struct {
		broker     releasingBroker
		duplicated int64
	}{
		"none":                    {duplicated: 1},
		"an outage for producers": {broker: releasingBroker{hasOutage: true}},
		"a new master":            {broker: releasingBroker{hasNewMaster: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			tg := newTarget()
			broker := &tt.broker
			broker.fakeAdmin = fakeAdmin{t: tg}
			broker.began = time.Now()
			tg.plant = broker.plant

			cfg := configOf(tg, parsePlan(t, text))
			cfg.Admin = broker
			r, err := Run(t.Context(), cfg)
			must(t, err)

			if r.Ledger.Duplicated != tt.duplicated || r.Ledger.Redelivered != 1-tt.duplicated {
				t.Errorf("%s: %d duplicated, %d redelivered", name, r.Ledger.Duplicated, r.Ledger.Redelivered)
			}
		})
	}
}

// Consumers wait for a transaction only once it is committed: nobody can say when a broker will check it.
func TestUndecidedTransactionIsNoOutage(t *testing.T) {
	t.Parallel()

	for transaction, isOutage := range map[string]bool{"commit: 100%": true, "unknown: 100%, check: {commit: 100%}": false} {
		tg := newTarget()
		tg.plant = func(*driver.Message) anomaly { return withhold }
		plan := parsePlan(t, "producers: {p: {transaction: {"+transaction+"}}}\nconsumers: {c: }\n"+
			"phases: {load: {duration: 3m, arrivals: 1/s}, drain: {duration: 1s}}")

		run(t, configOf(tg, plan), tg, func(r *results.Run) {
			if (len(r.Outages) > 0) != isOutage {
				t.Errorf("%s: the outages are %+v", transaction, r.Outages)
			}
		})
	}
}
