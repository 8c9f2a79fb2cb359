package driver

// Op is a kind of request that a client sends on its own, so that no caller gets its error.
type Op string

// The kinds of request. Their names appear in results.
const (
	OpSubscribe      Op = "subscribe"
	OpMembership     Op = "heartbeat or rebalance"
	OpLock           Op = "lock"
	OpQueryOffset    Op = "query offset"
	OpPull           Op = "pull"
	OpPop            Op = "pop"
	OpAck            Op = "ack"
	OpCommit         Op = "commit offset"
	OpSendBack       Op = "send back"
	OpReply          Op = "reply"
	OpEndTransaction Op = "end transaction"
)

// ClientError is a request of a client that failed. The client retries it or goes on without it.
type ClientError struct {
	Op   Op
	Code int32  // the broker's response code; 0 if there was no response
	Text string // the broker's remark, or else the error
}

// Refused reports whether a broker rejected the request for a reason that does not pass by itself.
// Flow control passes, and so does a subscription that the next heartbeat brings.
func (e ClientError) Refused() bool {
	const busy, noSubscription, oldSubscription, noFilterData, oldFilterData, pollingFull, flowControl = 2, 24, 25, 27, 28, 209, 215
	switch e.Code {
	case 0, busy, noSubscription, oldSubscription, noFilterData, oldFilterData, pollingFull, flowControl:
		return false
	}
	return true
}

// ErrorReporter is a Driver that reports the errors of its clients' own requests.
type ErrorReporter interface {
	// ReportErrors makes the driver call report for each error, from any goroutine, instead of
	// the function of an earlier call. report must not block.
	ReportErrors(report func(ClientError))
}
