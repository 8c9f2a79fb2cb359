package load

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// persistentAfter is how long a series of rejections must last to count as persistent.
const persistentAfter = 2 * time.Second

// Requests of the engine itself whose errors have no other place in the result.
const (
	opSend        driver.Op = "send"
	opRetriedSend driver.Op = "send, retried by the client"
	opQueryLag    driver.Op = "query lag"
	opDeadLetters driver.Op = "read dead letters"
)

// clientErrors counts failed sends and the errors that clients retry or skip, and detects rejections that persist.
// Without it, a consumer whose every pull is rejected would look like a slow one. It is safe for concurrent use.
type clientErrors struct {
	recorder.Errors
	log      *slog.Logger
	protocol driver.Protocol
	closing  atomic.Bool // see recorder.ErrorKey.Closing

	blockOnce  sync.Once
	persistent chan struct{} // closed at the first persistent rejection of a consumer
	blocked    error         // that rejection; it may be read once persistent is closed
}

// errorKind has the errors with one Op and Code, as the verdict sees them.
type errorKind struct {
	recorder.ErrorCount
	protocol driver.Protocol
}

func newClientErrors(log *slog.Logger, protocol driver.Protocol) *clientErrors {
	return &clientErrors{log: log, protocol: protocol, persistent: make(chan struct{})}
}

// add counts a failed request other than a send.
func (c *clientErrors) add(err driver.ClientError, now time.Time) {
	if !c.closing.Load() || err.Op == opQueryLag || err.Op == opDeadLetters {
		c.count(recorder.ErrorKey{Op: err.Op, Code: err.Code}, err.Text, 0, now)
	}
}

// addSend counts a failed attempt to send a number of messages.
func (c *clientErrors) addSend(op driver.Op, r driver.Result, messages int, now time.Time) {
	key, rejected := recorder.ErrorKey{Op: op, Code: r.Code, Closing: c.closing.Load()}, 0
	if r.Code != 0 {
		key.Kind, rejected = c.protocol.RejectionKind(r.Code, r.Remark), messages
	} else if op == opSend {
		key.Outcome = r.Outcome
	}
	c.count(key, r.Remark, rejected, now)
}

func (c *clientErrors) count(key recorder.ErrorKey, text string, rejected int, now time.Time) {
	k := errorKind{c.Add(key, text, int64(rejected), now), c.protocol}
	if _, judged := byRequest(k.ErrorCount); judged && k.Since.Equal(k.Last) { // the start of a series
		c.log.Warn("client request failed", "request", k.Op, "code", k.Code, "error", k.Text)
	}
	if k.persists() && k.isPermanent() {
		c.blockOnce.Do(func() { c.blocked = k.failure().Err(); close(c.persistent) })
	}
}

// byRequest groups errors for the verdict. Of the failed sends it keeps those that say why a connection failed, because
// the result shows the others elsewhere.
func byRequest(c recorder.ErrorCount) (_ recorder.ErrorKey, judged bool) {
	disconnected := (c.Outcome == driver.Broken || c.Outcome == driver.Unsent) && c.Text != ""
	return recorder.ErrorKey{Op: c.Op, Code: c.Code}, !c.Closing && (c.Op != opSend || disconnected)
}

// watchClientErrors has the driver report the errors that its clients retry or skip.
func (e *engine) watchClientErrors() {
	if reporter, ok := e.cfg.Driver.(driver.ErrorReporter); ok {
		failures, clock := e.clientErrors, e.clock // the driver may outlive the run, and must not retain the engine
		reporter.ReportErrors(func(err driver.ClientError) { failures.add(err, clock.Now()) })
	}
}

// kindsSince returns the kinds whose last error is not before t. A nil c has none.
func (c *clientErrors) kindsSince(t time.Time) (kinds []errorKind) {
	if c == nil {
		return nil
	}
	for _, n := range recorder.GroupErrors(c.Totals(), byRequest) {
		if !n.Last.Before(t) {
			kinds = append(kinds, errorKind{n, c.protocol})
		}
	}
	return kinds
}

// isPermanent reports whether a broker has rejected the requests for a reason that is not transient.
func (k *errorKind) isPermanent() bool { return k.Code != 0 && !k.protocol.IsTransient(k.Code) }

// persists reports whether a request that consumers depend on keeps failing. Rebalancing is exempt: it normally
// fails until the broker knows the group.
func (k *errorKind) persists() bool {
	other := []driver.Op{driver.OpMembership, driver.OpReply, driver.OpEndTransaction, opSend, opRetriedSend, opQueryLag, opDeadLetters}
	return !slices.Contains(other, k.Op) && k.Last.Sub(k.Since) >= persistentAfter
}

// reason returns the error as the broker or the client gave it.
func (k *errorKind) reason() i18n.Message {
	if k.Code == 0 {
		return describeError("", k.Text)
	}
	return describeError(recorder.CodeName(k.protocol, k.Code), k.Text)
}

func (k *errorKind) failure() i18n.Message {
	return i18n.Coded("client.failing", "the consumers' requests (%s) keep failing: %s", k.Op, k.reason())
}

func (k *errorKind) note() i18n.Message {
	return i18n.Coded("client.errors", "failed client requests (%s): %d; the error was: %s", k.Op, k.Count, k.reason())
}

// requestFailed records the error of one of the engine's own requests.
func (e *engine) requestFailed(op driver.Op, err error) {
	e.clientErrors.add(driver.ClientError{Op: op, Text: err.Error()}, e.clock.Now())
}

// judgeClientErrors returns why the run is incomplete, if it is, and notes on other errors. A run is incomplete
// if consumers were rejected until its end and missed messages, or if they received nothing, whatever the
// error. Other errors may only be signs of overload.
func (e *engine) judgeClientErrors(run *results.Run) (incomplete i18n.Message, notes []i18n.Message) {
	behind := run.Ledger.Lost > 0 || slices.Contains(e.end.consumedAll, false)
	faults, end := len(e.plan.Faults()) > 0, e.start.Add(e.end.drainEnd)
	for _, k := range e.clientErrors.kindsSince(e.start) {
		explains := behind && end.Sub(k.Last) <= recorder.ErrorGap
		byFault := faults && k.Since.Sub(e.start) > persistentAfter
		switch {
		case explains && k.persists() && (k.isPermanent() || run.Ledger.Received == 0) && !byFault && incomplete.IsZero():
			incomplete = k.failure()
		case k.Op == driver.OpMembership && !explains:
		case k.Op == opRetriedSend, explains && k.Op != opSend, !byFault && (k.isPermanent() || k.Op == opSend):
			notes = append(notes, k.note())
		}
	}
	return incomplete, notes
}
