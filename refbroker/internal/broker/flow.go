package broker

import (
	"fmt"
	"time"

	"rmqbench/refbroker/remoting"
)

// Java's remarks when it is too busy to store a message. The code is 2, SYSTEM_BUSY.
const (
	remarkReject  = "[REJECTREQUEST]system busy, start flow control for a while"
	remarkTimeout = "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: %dms, size of queue: %d"
	remarkBusy    = "[PCBUSY_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: %dms, size of queue: %d"
)

// sweepInterval is how often Java looks for requests that have waited too long.
const sweepInterval = 10 * time.Millisecond

// flowControl returns the remark for refusing a request to store a message, or "" to accept it.
//
// Java refuses some requests when they arrive (SendMessageProcessor.rejectRequest). The
// others wait for a thread in a queue, from which BrokerFastFailure removes requests: all
// of them while the page cache is busy, otherwise those that have waited for
// waitTimeMillsInSendQueue. This broker has no such queue. But requests that were read
// together wait for the ones before them, which takes long only if the store blocks. So
// each is checked when its turn comes, and refused with Java's remarks.
func (b *Broker) flowControl(r *remoting.Request) string {
	cfg := b.config()
	waited := time.Since(r.Arrived)
	switch {
	case b.isSlave(), b.store.FreeBuffers() == 0:
		return remarkReject
	case b.store.IsPageCacheBusy():
		if cfg.BrokerFastFailureEnable && waited >= sweepInterval {
			return fmt.Sprintf(remarkBusy, waited.Milliseconds(), r.Conn.Owed())
		}
		return remarkReject
	case cfg.BrokerFastFailureEnable && waited >= time.Duration(cfg.WaitTimeMillsInSendQueue)*time.Millisecond:
		return fmt.Sprintf(remarkTimeout, waited.Milliseconds(), r.Conn.Owed())
	}
	return ""
}
