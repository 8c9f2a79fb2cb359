package generator

import (
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
)

// clientRecords is where clients record what they see, from any goroutine.
type clientRecords struct {
	journal  *ledger.Journal
	flows    *flow.Journal // nil unless the plan has flows
	recorder *recorder.Recorder
	locator  failover.Locator
	errors   *clientErrors
	process  clientProcess
	// due counts the messages that came due since the last report, by phase and producer group. source.mu guards it.
	due recorder.Grid[int64]

	deliveries deliveryLogs
	behaviors  behaviorWatch

	unprocessed    atomic.Int64 // for this field and the following, see observation.Report
	lastDisconnect atomic.Int64
	declined       atomic.Pointer[observation.Declined]
}

func newClientRecords(cfg Config, c *clock.Run) *clientRecords {
	plan := cfg.Layout.Plan
	phases := len(c.Phases)
	producers := len(plan.Producers)
	records := &clientRecords{
		recorder: recorder.New(4*runtime.NumCPU(), phases, producers, producers+len(plan.Consumers)),
		errors:   &clientErrors{log: cfg.Log, protocol: cfg.Protocol},
		due:      recorder.NewGrid[int64](phases, producers),
	}

	records.process.subprocess, _ = cfg.Driver.(driver.Subprocess)

	journal := cfg.Layout.LedgerConfig()
	journal.OnExpected = records.recorder.RecordExpected
	records.journal = ledger.NewJournal(journal)
	if flow.IsUsedBy(plan) {
		records.flows = flow.NewJournal(plan, cfg.Layout.Selectors())
		records.flows.OnRequest = records.journal.RecordRequest
	}

	if reporter, ok := cfg.Driver.(driver.ErrorReporter); ok {
		failures := records.errors // the driver may outlive the run, and must not retain the records
		reporter.ReportErrors(func(err driver.ClientError) { failures.addRequest(err, c.Now()) })
	}

	return records
}

// clientErrors counts failed sends, and the errors that clients retry or skip. If retried errors were not counted, a
// consumer whose pulls are all rejected would look like a slow consumer.
type clientErrors struct {
	recorder.Errors
	log      *slog.Logger
	protocol driver.Explainer
	closing  atomic.Bool // see recorder.ErrorKey.Closing
	shortage shortage
}

// addRequest counts a failed request other than a send.
func (c *clientErrors) addRequest(err driver.ClientError, now time.Time) {
	if err.Code == 0 { // with a code, the text is about the broker's machine
		c.shortage.record(findShortage(err.Text), now)
	}

	if !c.closing.Load() { // closing a client itself causes errors
		c.logFirstOfSeries(c.Add(recorder.ErrorKey{Op: err.Op, Code: err.Code}, err.Text, 0, now))
	}
}

// addSend counts a failed attempt to send a number of messages, and returns the total for logFirstOfSeries.
func (c *clientErrors) addSend(op driver.Op, r driver.Result, messages int, now time.Time) recorder.ErrorCount {
	if r.Code == 0 {
		c.shortage.record(findShortage(r.Remark), now)
	}

	key := recorder.ErrorKey{Op: op, Code: r.Code, Closing: c.closing.Load()}
	rejected := 0
	if r.Code != 0 {
		key.Kind = c.protocol.RejectionKind(r.Code, r.Remark)
		rejected = messages
	} else if op == driver.OpSend {
		key.Outcome = r.Outcome
	}
	return c.Add(key, r.Remark, int64(rejected), now)
}

// logFirstOfSeries logs the first error of a series. It may block.
func (c *clientErrors) logFirstOfSeries(count recorder.ErrorCount) {
	if _, isJudged := recorder.ByRequest(count); isJudged && count.Since.Equal(count.Last) {
		c.log.Warn("client request failed", "request", count.Op, "code", count.Code, "error", count.Text)
	}
}
