package put

import (
	"fmt"
	"log/slog"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Writer uses.
type Deps struct {
	Config  *conf.Live[config.Config]
	Log     *slog.Logger
	Store   *store.Store
	Topics  *meta.Topics
	Stats   *stats.Stats
	Metrics *stats.Metrics // nil without an exporter
	Role    *role.State
	Client  peers.Client
	Routes  *peers.Routes
}

// Writer holds the steps that all writers of messages share: flow control, waiting for the disk and
// the replicas, counting, and mapping the store's status to a response code. It has no state.
type Writer struct{ Deps }

// New returns a Writer.
func New(d Deps) *Writer { return &Writer{d} }

// Bridge returns the view of the store for the broker's own services.
func (w *Writer) Bridge() EscapeBridge { return EscapeBridge{w.Store, w} }

// Rejection returns the code and the remark for a status that means that the message was not written.
func (w *Writer) Rejection(s store.Status) (protocol.ResponseCode, string) {
	switch s {
	case store.ServiceNotAvailable:
		return protocol.RespServiceNotAvailable, "service not available now. It may be caused by one of the following reasons: " +
			"the broker's disk is full [" + w.diskUsage() + "], messages are put to the slave, message store has been shut down, etc."
	case store.CreateMappedFileFailed:
		return protocol.RespSystemError, "create mapped file failed, server is busy or broken."
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return protocol.RespMessageIllegal, IllegalMessageRemark(w.Config.Get())
	case store.PageCacheBusy:
		return protocol.RespSystemBusy, "[PC_SYNCHRONIZED]broker busy, start flow control for a while"
	case store.InSyncReplicasNotEnough:
		return protocol.RespSystemError, "in-sync replicas not enough"
	}

	return timerRejection(w.Config.Get(), s)
}

// timerRejection returns the code and the remark for a message that the timer does not accept.
func timerRejection(cfg *config.Config, s store.Status) (protocol.ResponseCode, string) {
	switch s {
	case store.WheelTimerMsgIllegal:
		return protocol.RespMessageIllegal, fmt.Sprintf("timer message illegal, "+
			"the delay time should not be bigger than the max delay %dms; "+
			"or if set del msg, the delay time should be bigger than the current time", cfg.TimerMaxDelaySec*1000)
	case store.WheelTimerFlowControl:
		n := cfg.TimerCongestNumEachSlot
		return protocol.RespSystemError, fmt.Sprintf("timer message is under flow control, max num limit is %d "+
			"or the current value is greater than %d and less than %d, trigger random flow control", 2*n, n, 2*n)
	case store.WheelTimerNotEnable:
		return protocol.RespSystemError, fmt.Sprintf("accurate timer message is not enabled, timerWheelEnable is %t",
			cfg.TimerWheelEnable)
	}

	return protocol.RespSystemError, s.String()
}

// IllegalMessageRemark returns Java's remark for a body or properties that are too long.
func IllegalMessageRemark(cfg *config.Config) string {
	return fmt.Sprintf("the message is illegal, maybe msg body or properties length not matched. "+
		"msg body length limit %dB, msg properties length limit 32KB.", cfg.MaxMessageSize)
}

func (w *Writer) diskUsage() string {
	u := w.Store.DiskUsage()
	return fmt.Sprintf("CL: %5.2f CQ: %5.2f INDEX: %5.2f", u.CommitLog, u.ConsumeQueue, u.Index)
}

// StoredCode returns the response code for a status. ok is false if the message is not in the log.
func StoredCode(s store.Status) (protocol.ResponseCode, bool) {
	switch s {
	case store.PutOK:
		return protocol.RespSuccess, true
	case store.FlushDiskTimeout:
		return protocol.RespFlushDiskTimeout, true
	case store.FlushSlaveTimeout:
		return protocol.RespFlushSlaveTimeout, true
	case store.SlaveNotAvailable:
		return protocol.RespSlaveNotAvailable, true
	}

	return 0, false
}

// AwaitDurable waits until a message is on disk and on the required replicas, or until the wait has failed. It returns the status
// of the replicas.
func (w *Writer) AwaitDurable(res *store.PutResult) store.Status {
	done := make(StatusChan, 1)
	w.WhenDurable(res, done)
	return <-done
}

// WhenDurable is AwaitDurable without blocking: it calls waiter with the status.
func (w *Writer) WhenDurable(res *store.PutResult, waiter store.Waiter) {
	d := &replicaWaiter{w, res.End, waiter}
	if res.Pending {
		w.Store.AwaitFlush(res.End, d)
		return
	}
	d.Stored(store.PutOK)
}

// replicaWaiter waits for the replicas after the message is on disk.
type replicaWaiter struct {
	writer *Writer
	end    int64
	next   store.Waiter
}

func (d *replicaWaiter) Stored(store.Status) {
	acks, _ := d.writer.Role.RequiredAcks()
	d.writer.Role.AwaitAcks(d.end, d.writer.Role.EffectiveAcks(acks), d.next)
}

// StatusChan is a store.Waiter on which one goroutine can wait.
type StatusChan chan store.Status

// Stored implements store.Waiter. The channel needs a capacity of 1.
func (c StatusChan) Stored(s store.Status) { c <- s }

// CountPut counts messages that the broker itself has stored. kind is a value of message_type.
func (w *Writer) CountPut(topic, kind string, res *store.PutResult) {
	w.Metrics.CountPut(topic, kind, res)
	w.CountStored(topic, res)
}

// CountStored adds stored messages to the statistics but not to the metrics. As in Java, that is how retries
// are counted.
func (w *Writer) CountStored(topic string, res *store.PutResult) {
	if t := w.Topics.Get(topic); t != nil {
		w.Stats.CountPut(t.TopicName, t.Stats, int64(res.Count), int64(res.Size))
	}
}

// CountDelivered counts delayed messages that the broker has delivered.
func (w *Writer) CountDelivered(topic string, res *store.PutResult) {
	w.CountPut(topic, stats.TypeDelay, res)
}

// Java's remarks when it is too busy to store a message. The code is 2, SYSTEM_BUSY.
const (
	remarkReject  = "[REJECTREQUEST]system busy, start flow control for a while"
	remarkTimeout = "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: %dms, size of queue: %d"
	remarkBusy    = "[PCBUSY_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: %dms, size of queue: %d"
)

// sweepInterval is how often Java's BrokerFastFailure runs.
const sweepInterval = 10 * time.Millisecond

// FlowControl returns the remark with which to reject a request that stores a message, or "" to accept it.
//
// Java rejects some requests on arrival (SendMessageProcessor.rejectRequest). The other requests queue for a thread, and
// BrokerFastFailure removes them from that queue: all of them while the page cache is busy, otherwise the requests that are older
// than waitTimeMillsInSendQueue. This broker has no such queue, but requests that were read together wait for each other if the
// store blocks. FlowControl therefore applies both checks just before a request is handled.
func (w *Writer) FlowControl(r *remoting.Request) string {
	cfg := w.Config.Get()
	waited := time.Since(r.Arrived)
	switch {
	case !w.Role.IsMaster(), w.Store.FreeBuffers() == 0:
		return remarkReject
	case w.Store.IsPageCacheBusy():
		if cfg.BrokerFastFailureEnable && waited >= sweepInterval {
			return fmt.Sprintf(remarkBusy, waited.Milliseconds(), r.Conn.Unanswered())
		}
		return remarkReject
	case cfg.BrokerFastFailureEnable && waited >= protocol.Millis(cfg.WaitTimeMillsInSendQueue):
		if w.Store.CreatedQueueSince(r.Arrived) {
			return "" // Java's sends do not wait for the files of new queues, so a warm-up must not fail on that
		}
		return fmt.Sprintf(remarkTimeout, waited.Milliseconds(), r.Conn.Unanswered())
	}

	return ""
}
