package judge

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/history"
)

// persistentAfter is how long a series of rejections must last to count as persistent.
const persistentAfter = 2 * time.Second

// Persists reports whether a request that consumers depend on keeps failing. Rebalancing is exempt: it normally
// fails until the broker knows the group.
func Persists(e *history.ClientError) bool {
	exempt := []history.Op{
		history.OpMembership, history.OpReply, history.OpEndTransaction,
		history.OpSend, history.OpRetriedSend, history.OpQueryLag, history.OpDeadLetters,
	}
	return !slices.Contains(exempt, e.Op) && e.Last.Sub(e.Since) >= persistentAfter
}

// DescribeFailure says that the consumers cannot work.
func DescribeFailure(e *history.ClientError) i18n.Message {
	return i18n.Coded("client.failing", "the consumers' requests (%s) keep failing: %s", e.Op, e.Reason)
}

// DescribeErrors describes the errors.
func DescribeErrors(e *history.ClientError) i18n.Message {
	return i18n.Coded("client.errors", "failed client requests (%s): %d; the error was: %s", e.Op, e.Count, e.Reason)
}

// consumerFailure returns a kind of request that consumers depend on, and that kept failing until the end of the run, or nil.
func (r *review) consumerFailure() *history.ClientError {
	i := slices.IndexFunc(r.ClientErrors, func(e history.ClientError) bool { return Persists(&e) && r.lastsUntilEnd(&e) })
	if i < 0 {
		return nil
	}
	return &r.ClientErrors[i]
}

// lastsUntilEnd reports whether a series of errors had not ended when the run stopped.
func (r *review) lastsUntilEnd(clientErr *history.ClientError) bool {
	return !r.Run.Started.Add(r.Stopped).After(clientErr.Until)
}

// clientErrorNotes describes the errors that a user would want to know of. Other errors are signs of overload, or the
// expected effects of a fault.
func (r *review) clientErrorNotes() (notes []i18n.Message) {
	hasFaults := r.hadFaults()
	for _, clientErr := range r.ClientErrors {
		isByFault := hasFaults && clientErr.Since.Sub(r.Run.Started) > persistentAfter
		mayExplainEnd := r.lastsUntilEnd(&clientErr) && (r.Run.Ledger.Unaccounted("") > 0 || len(r.Run.Unrecovered) > 0)

		switch {
		case clientErr.Last.Before(r.Run.Started):
			// The errors had ended before the load began.
		case mayExplainEnd, clientErr.Op == history.OpRetriedSend:
			notes = append(notes, DescribeErrors(&clientErr))
		case isByFault, clientErr.Op == history.OpMembership:
			// Such errors are to be expected.
		case clientErr.Permanent, clientErr.Op == history.OpSend:
			notes = append(notes, DescribeErrors(&clientErr))
		}
	}

	return notes
}
