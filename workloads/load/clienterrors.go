package load

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

const (
	// errorGap is the longest pause within a series of errors: the official client retries after 3 s.
	errorGap = 4 * time.Second
	// persistentAfter is how long a series of rejections must last to count as persistent.
	persistentAfter = 2 * time.Second
	// maxErrorKinds bounds the kinds of error that are kept; a broker chooses the codes.
	maxErrorKinds = 64
)

// Requests of the engine itself whose errors have no other place in the result.
const (
	opSend        driver.Op = "send"
	opRetriedSend driver.Op = "send, retried by the client"
	opQueryLag    driver.Op = "query lag"
	opDeadLetters driver.Op = "read dead letters"
)

// clientErrors collects the errors that clients retry or skip. Without it, a consumer whose every pull is rejected
// would look like a slow one. It is safe for concurrent use, and adding to a known kind does not allocate.
type clientErrors struct {
	log        *slog.Logger
	protocol   driver.Protocol
	persistent chan struct{} // closed at the first persistent rejection of a consumer
	feed       *errorFeed    // nil unless errors are shown

	mu      sync.Mutex
	kinds   []errorKind // in the order of their first occurrence
	blocked error       // the first persistent rejection
	closed  bool        // the clients are shutting down, which causes errors of its own
}

// errorKind counts the errors with one Op and Code. Text is that of the first error in the latest series.
type errorKind struct {
	driver.ClientError
	CodeName    string
	Rejected    bool // by a broker, for a reason that is not transient
	Count       int64
	Since, Last time.Time // of the latest series
}

func newClientErrors(log *slog.Logger, protocol driver.Protocol) *clientErrors {
	return &clientErrors{log: log, protocol: protocol, persistent: make(chan struct{})}
}

func (c *clientErrors) add(err driver.ClientError, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.kinds, func(k errorKind) bool { return k.Op == err.Op && k.Code == err.Code })
	if c.closed && err.Op != opQueryLag && err.Op != opDeadLetters || i < 0 && len(c.kinds) == maxErrorKinds {
		return
	}
	if err.Op != opSend { // handleResult adds all failed sends
		c.feed.add(err, "")
	}
	if i < 0 {
		i, c.kinds = len(c.kinds), append(c.kinds, errorKind{
			CodeName: recorder.CodeName(c.protocol, err.Code), Rejected: err.Code != 0 && !c.protocol.IsTransient(err.Code),
		})
	}
	k := &c.kinds[i]
	if now.Sub(k.Last) > errorGap {
		k.ClientError, k.Since = driver.ClientError{Op: err.Op, Code: err.Code, Text: recorder.CleanRemark(err.Text)}, now
		c.log.Warn("client request failed", "request", k.Op, "code", k.Code, "error", k.Text)
	}
	k.Count++
	k.Last = now
	if k.persists() && k.Rejected && c.blocked == nil {
		c.blocked = k.failure().Err()
		close(c.persistent)
	}
}

// merge adds the errors that a generator has had in the whole run.
func (c *clientErrors) merge(kinds []errorKind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, other := range kinds {
		i := slices.IndexFunc(c.kinds, func(k errorKind) bool { return k.Op == other.Op && k.Code == other.Code })
		if i < 0 {
			c.kinds = append(c.kinds, other)
			continue
		}
		k := &c.kinds[i]
		if other.Last.After(k.Last) {
			*k, other = other, *k
		}
		if k.Count += other.Count; other.Since.Before(k.Since) && k.Since.Sub(other.Last) <= errorGap { // one series
			k.Since = other.Since
		}
	}
}

// watchClientErrors has the driver report the errors that its clients retry or skip.
func (e *engine) watchClientErrors() {
	if reporter, ok := e.cfg.Driver.(driver.ErrorReporter); ok {
		failures, clock := e.clientErrors, e.clock // the driver may outlive the run, and must not retain the engine
		reporter.ReportErrors(func(err driver.ClientError) { failures.add(err, clock.Now()) })
	}
}

func (c *clientErrors) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}

func (c *clientErrors) firstBlocking() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked
}

// matching returns the kinds for which keep is true. A nil c has none.
func (c *clientErrors) matching(keep func(*errorKind) bool) []errorKind {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.kinds), func(k errorKind) bool { return !keep(&k) })
}

// persists reports whether a request that consumers depend on keeps failing. Rebalancing is exempt: it normally
// fails until the broker knows the group.
func (k *errorKind) persists() bool {
	other := []driver.Op{driver.OpMembership, driver.OpReply, driver.OpEndTransaction, opSend, opRetriedSend, opQueryLag, opDeadLetters}
	return !slices.Contains(other, k.Op) && k.Last.Sub(k.Since) >= persistentAfter
}

// reason returns the error as the broker or the client gave it.
func (k *errorKind) reason() results.Message {
	if k.Code == 0 {
		return describeError("", k.Text)
	}
	return describeError(k.CodeName, k.Text)
}

func (k *errorKind) failure() results.Message {
	return results.Msg("client.failing", "the consumers' requests (%s) keep failing: %s", k.Op, k.reason())
}

func (k *errorKind) note() results.Message {
	return results.Msg("client.errors", "failed client requests (%s): %d; the error was: %s", k.Op, k.Count, k.reason())
}

// requestFailed records the error of one of the engine's own requests.
func (e *engine) requestFailed(op driver.Op, err error) {
	e.clientErrors.add(driver.ClientError{Op: op, Text: err.Error()}, e.clock.Now())
}

// judgeClientErrors returns why the run is incomplete, if it is, and notes on other errors. A run is incomplete
// if consumers were rejected until its end and missed messages, or if they received nothing, whatever the
// error. Other errors may only be signs of overload.
func (e *engine) judgeClientErrors(run *results.Run) (incomplete results.Message, notes []results.Message) {
	behind := run.Ledger.Lost > 0 || slices.Contains(e.end.consumedAll, false)
	faults, end := len(e.plan.Faults()) > 0, e.start.Add(e.end.drainEnd)
	for _, k := range e.clientErrors.matching(func(k *errorKind) bool { return !k.Last.Before(e.start) }) {
		explains := behind && end.Sub(k.Last) <= errorGap
		byFault := faults && k.Since.Sub(e.start) > persistentAfter
		switch {
		case explains && k.persists() && (k.Rejected || run.Ledger.Received == 0) && !byFault && incomplete.IsZero():
			incomplete = k.failure()
		case k.Op == driver.OpMembership && !explains:
		case k.Op == opRetriedSend, explains && k.Op != opSend, !byFault && (k.Rejected || k.Op == opSend):
			notes = append(notes, k.note())
		}
	}
	return incomplete, notes
}
