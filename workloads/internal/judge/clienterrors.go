package judge

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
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

// consumerFailure returns a kind of request that consumers depend on, and that kept failing until the end of the run, or nil.
func (r *review) consumerFailure() *ClientError {
	i := slices.IndexFunc(r.ClientErrors, func(k ClientError) bool { return k.Persists() && r.lastsUntilEnd(&k) })
	if i < 0 {
		return nil
	}
	return &r.ClientErrors[i]
}

func (r *review) lastsUntilEnd(k *ClientError) bool {
	return !r.Run.Started.Add(r.Stopped).After(k.Until)
}

// clientErrorNotes describes the errors that a user would want to know of. Other errors are signs of overload, or the
// expected effects of a fault.
func (r *review) clientErrorNotes() (notes []i18n.Message) {
	hasFaults := r.hadFaults()
	for _, k := range r.ClientErrors {
		isByFault := hasFaults && k.Since.Sub(r.Run.Started) > persistentAfter
		mayExplainEnd := r.lastsUntilEnd(&k) && (r.Run.Ledger.Unaccounted("") > 0 || len(r.Run.Unrecovered) > 0)

		switch {
		case k.Last.Before(r.Run.Started):
		case mayExplainEnd, k.Op == driver.OpRetriedSend:
			notes = append(notes, k.Note())
		case isByFault, k.Op == driver.OpMembership:
		case k.Permanent, k.Op == driver.OpSend:
			notes = append(notes, k.Note())
		}
	}

	return notes
}
