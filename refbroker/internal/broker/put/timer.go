package put

import (
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

// TimerRequest holds the timer properties of a message.
type TimerRequest struct {
	sec, ms, at string // the properties with the time; the first one that is set counts
	out         string // TIMER_OUT_MS: the timer has already delivered the message
	recall      bool   // the message recalls another one
}

func (c *TimerRequest) parse(name, value string) {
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
		c.recall = value != ""
	}
}

// isTimed reports whether the message is for the timer, provided that it has no delay level.
func (c *TimerRequest) isTimed() bool {
	return c.out == "" && (c.sec != "" || c.ms != "" || c.at != "")
}

// deliveryTime returns when the message is to be delivered, ms.
func (c *TimerRequest) deliveryTime(now int64) (int64, error) {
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

// Divert redirects a message with a delivery time to the timer's topic, and appends properties with the time
// and the original topic and queue (Java: HookUtils). It leaves a message whose time has passed unchanged. t is
// nil if the timer is disabled. out is TIMER_OUT_MS, the time rounded down to the timer's precision, or 0 if
// the message was not diverted.
func (c *TimerRequest) Divert(t *timer.Timer, cfg *config.Config, m *protocol.Message, properties []byte) (text []byte, out int64, status store.Status) {
	if m.Topic == meta.TopicTimer || !c.isTimed() {
		return properties, 0, store.PutOK
	}
	if t == nil || !cfg.TimerWheelEnable {
		return properties, 0, store.WheelTimerNotEnable
	}
	if t.FatalError() != nil {
		return properties, 0, store.ServiceNotAvailable
	}
	now := time.Now().UnixMilli()
	at, err := c.deliveryTime(now)
	switch {
	case err != nil, at <= now && c.recall, at > now && at-now > protocol.SecondsToMillis(cfg.TimerMaxDelaySec):
		return properties, 0, store.WheelTimerMsgIllegal
	case at <= now:
		return properties, 0, store.PutOK
	}
	if out = t.SlotBefore(at); t.IsCongested(out) {
		return properties, 0, store.WheelTimerFlowControl
	}
	var digits [20]byte
	properties = protocol.AppendProperty(properties, protocol.PropTimerOutMs, protocol.UnsafeString(strconv.AppendInt(digits[:0], out, 10)))
	properties = protocol.AppendProperty(properties, protocol.PropRealTopic, m.Topic)
	properties = protocol.AppendProperty(properties, protocol.PropRealQueueID, strconv.FormatInt(int64(m.QueueID), 10))
	m.Topic, m.QueueID = meta.TopicTimer, 0
	return properties, out, store.PutOK
}

// TimerAt returns the request to deliver a message at a time, given in decimal milliseconds since
// the epoch. recall marks a message that cancels another one.
func TimerAt(ms string, recall bool) TimerRequest { return TimerRequest{at: ms, recall: recall} }
