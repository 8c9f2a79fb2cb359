package judge

import (
	"slices"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

// persistentAfter is how long a series of rejections must last to count as persistent.
const persistentAfter = 2 * time.Second

// ClientError has the failed requests of one kind with one response code.
type ClientError struct {
	Op        driver.Op
	Count     int64
	Reason    i18n.Message // as the broker or the client gave it
	Permanent bool         // a broker has rejected the requests for a reason that is not transient
	// The latest series of errors lasted from Since to Last. Another error before Until would have continued it.
	Since, Last, Until time.Time
}

// Persists reports whether a request that consumers depend on keeps failing. Rebalancing is exempt: it normally
// fails until the broker knows the group.
func (k *ClientError) Persists() bool {
	other := []driver.Op{
		driver.OpMembership, driver.OpReply, driver.OpEndTransaction,
		driver.OpSend, driver.OpRetriedSend, driver.OpQueryLag, driver.OpDeadLetters,
	}
	return !slices.Contains(other, k.Op) && k.Last.Sub(k.Since) >= persistentAfter
}

// Failure says that the consumers cannot work.
func (k *ClientError) Failure() i18n.Message {
	return i18n.Coded("client.failing", "the consumers' requests (%s) keep failing: %s", k.Op, k.Reason)
}

// Note describes the errors.
func (k *ClientError) Note() i18n.Message {
	return i18n.Coded("client.errors", "failed client requests (%s): %d; the error was: %s", k.Op, k.Count, k.Reason)
}

// judgeClientErrors returns why the run is incomplete, if it is, and notes on other errors. A run is incomplete
// if consumers were rejected until its end and missed messages, or if they received nothing, whatever the
// error. Other errors may only be signs of overload.
func (r *review) judgeClientErrors() (incomplete i18n.Message, notes []i18n.Message) {
	behind := r.Run.Ledger.Lost > 0 || slices.Contains(r.ConsumedAll, false)
	faults, end := len(r.Plan.Faults()) > 0 || r.Plan.Drill && len(r.Run.Outages) > 0, r.Run.Started.Add(r.Stopped)
	for _, k := range r.ClientErrors {
		explains := behind && !end.After(k.Until)
		byFault := faults && k.Since.Sub(r.Run.Started) > persistentAfter
		switch {
		case k.Last.Before(r.Run.Started):
		case explains && k.Persists() && (k.Permanent || r.Run.Ledger.Received == 0) && !byFault && incomplete.IsZero():
			incomplete = k.Failure()
		case k.Op == driver.OpMembership && !explains:
		case k.Op == driver.OpRetriedSend, explains && k.Op != driver.OpSend, !byFault && (k.Permanent || k.Op == driver.OpSend):
			notes = append(notes, k.Note())
		}
	}
	return incomplete, notes
}
