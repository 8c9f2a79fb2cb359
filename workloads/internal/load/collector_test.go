package load

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/recorder"
)

const ms = time.Millisecond

// Rejections and failed requests are on the timeline, which is all that remains if the generator is killed.
func TestTimelineHasRejections(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.plant = every(map[int64]anomaly{7: reject})
	cfg := configOf(tg, simplePlan(100, 2*time.Second))
	cfg.Plan.Producers[0].Request = true
	var told, requested, failed int64
	cfg.Progress = func(s results.Snapshot) {
		reply := s.Point.Ops[results.OpReply]
		requested += reply.Planned
		failed += reply.Errors
		for kind, n := range s.Point.Rejections {
			if kind == "14" {
				told += n
			}
		}
	}

	run(t, cfg, tg, func(r *results.Run) {
		if n := operation(t, r, "rush", results.OpSend).Errors["SERVICE_NOT_AVAILABLE"]; n == 0 || n != told {
			t.Errorf("%d rejected, %d on the timeline", n, told)
		}
		if o := operation(t, r, "rush", results.OpReply); o.Latency.Failed != failed || o.Planned != requested {
			t.Errorf("%d of %d requests failed, on the timeline %d of %d", o.Latency.Failed, o.Planned, failed, requested)
		}
	})
}

// Results classify failures by name in the same way as the ledger does by outcome.
func TestFailedSends(t *testing.T) {
	t.Parallel()

	for o := range driver.NumOutcomes {
		one := new(recorder.Tally)
		one.Outcomes[o] = 1
		if o == driver.Rejected {
			one.AddRejections(13, 1)
		}

		byOutcome := map[results.ErrorClass]int64{}
		for kind, n := range one.ErrorsByName(rocketmq.Explainer{}) {
			byOutcome[results.OutcomeOf(kind)] += n
		}

		failed := byOutcome[results.ErrorFailed]
		unknown := byOutcome[results.ErrorUnknown] + one.Outcomes[driver.OneWay]
		c := ledger.Config{Producers: []ledger.Producer{{Topic: "t"}}, Generators: 1}
		l := ledger.New(c)
		j := ledger.NewJournal(c)
		if m := (driver.Message{}); o != driver.Dropped { // never sent
			j.RecordSend(&m)
			j.RecordResult(&m, &driver.Result{Outcome: o}, 0)
		}

		must(t, l.Import([]*ledger.Entries{j.Take(1, true)}))
		if want := l.Finish(nil); failed != want.Failed || unknown != want.Unknown {
			t.Errorf("%v: %d failed, %d unknown; in the ledger %d and %d", o, failed, unknown, want.Failed, want.Unknown)
		}
	}
}
