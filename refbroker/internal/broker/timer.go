package broker

import (
	"strconv"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// openTimer opens the timer of the store, unless it is off.
func (b *Broker) openTimer() (err error) {
	if !b.config().TimerWheelEnable {
		return nil
	}
	b.timer, err = timer.Open(timer.Options{
		FS: b.fs, Log: b.log, Root: b.config().StorePathRootDir, Store: outlet{b.store, b},
		Settings:    func() *timer.Settings { return &b.config().Settings },
		OnDelivered: b.countDue,
		OnEnqueued:  b.metrics.timed,
		OnDequeued:  b.metrics.due,
		Slave:       true, // until the first term begins
		Retention:   func() int64 { return int64(b.config().FileReservedTime) * 3600_000 },
	})
	return err
}

// timerCall is a message that may have a time of delivery.
type timerCall struct {
	sec, ms, at string // the properties with the time; the first one that is set counts
	out         string // TIMER_OUT_MS: the timer has already delivered the message
	deletes     bool   // the message recalls another one
}

func (c *timerCall) read(name, value string) {
	switch name {
	case protocol.PropTimerDelaySec:
		c.sec = value
	case protocol.PropTimerDelayMs:
		c.ms = value
	case protocol.PropTimerDeliverMs:
		c.at = value
	case protocol.PropTimerOutMs:
		c.out = value
	case protocol.PropTimerDelUniqKey:
		c.deletes = value != ""
	}
}

// timed reports whether the message is for the timer, provided that it has no delay level.
func (c *timerCall) timed() bool { return c.out == "" && (c.sec != "" || c.ms != "" || c.at != "") }

// time returns when the message is to be delivered, ms.
func (c *timerCall) time(now int64) (int64, error) {
	switch {
	case c.sec != "":
		n, err := strconv.ParseInt(c.sec, 10, 64)
		return now + protocol.SecondsToMillis(n), err
	case c.ms != "":
		n, err := strconv.ParseInt(c.ms, 10, 64)
		return now + protocol.ClampMillis(n), err
	}
	return strconv.ParseInt(c.at, 10, 64)
}

// divertTimer is for messages with a time of delivery (Java's HookUtils). It changes the
// topic to the timer's, and appends properties with the time and the original topic and
// queue. If the time has passed, the message is not changed. out is TIMER_OUT_MS: the time
// rounded down to the timer's precision, or 0 if the message does not go to the timer.
func (c *core) divertTimer(call *timerCall, m *protocol.Message, properties []byte) (text []byte, out int64, status store.Status) {
	if m.Topic == topicTimer || !call.timed() {
		return properties, 0, store.PutOK
	}
	if c.timer == nil || !c.config().TimerWheelEnable {
		return properties, 0, store.WheelTimerNotEnable
	}
	if c.timer.FatalError() != nil {
		return properties, 0, store.ServiceNotAvailable
	}
	now := c.now().UnixMilli()
	at, err := call.time(now)
	switch {
	case err != nil, at <= now && call.deletes, at > now && at-now > protocol.SecondsToMillis(c.config().TimerMaxDelaySec):
		return properties, 0, store.WheelTimerMsgIllegal
	case at <= now:
		return properties, 0, store.PutOK
	}
	if out = c.timer.SlotBefore(at); c.timer.IsCongested(out) {
		return properties, 0, store.WheelTimerFlowControl
	}
	var digits [20]byte
	properties = protocol.AppendProperty(properties, protocol.PropTimerOutMs, alias(strconv.AppendInt(digits[:0], out, 10)))
	properties = protocol.AppendProperty(properties, protocol.PropRealTopic, m.Topic)
	properties = protocol.AppendProperty(properties, protocol.PropRealQueueID, strconv.FormatInt(int64(m.QueueID), 10))
	m.Topic, m.QueueID = topicTimer, 0
	return properties, out, store.PutOK
}

// timerCheckPoint handles GET_TIMER_CHECK_POINT, which slaves send.
func (b *Broker) timerCheckPoint(r *remoting.Request) {
	if b.timer == nil {
		r.Error(protocol.RespSystemError, "The checkpoint is null")
		return
	}
	c := b.timer.Checkpoint()
	if b.isSlave() { // the request comes from a master that is back: the messages delivered in its place are on other brokers
		c = b.timer.Progress()
	}
	resp := r.Response()
	resp.Body = c.Append(nil)
	r.Reply(resp)
}

// timerMetrics handles GET_TIMER_METRICS.
func (b *Broker) timerMetrics(r *remoting.Request) {
	if b.timer == nil {
		r.Error(protocol.RespSystemError, "The timer message store is null")
		return
	}
	resp := r.Response()
	resp.Body = b.timer.Metrics().JSON()
	r.Reply(resp)
}

// expired is called when files of the commit log were removed.
func (b *Broker) expired(minPhysical int64) {
	if b.timer != nil {
		b.timer.DeleteExpired(minPhysical)
	}
}
