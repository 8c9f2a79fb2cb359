package put

import (
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

// Properties are the properties of a sent message that the broker acts on.
type Properties struct {
	Raw          string
	UniqKey      string
	Keys         string
	prepared     string
	priority     string
	DelayLevel   int  // 0: none
	InvalidDelay bool // the level is not a number
	HasTimer     bool // a timer property is set
	Timer        TimerRequest
	NoWait       bool // WAIT=false: wait for neither disk nor replicas
	Lite         bool // the message is for a lite topic
	sharded      bool // the message has a sharding key
	dirty        bool // some properties must be changed or removed before they are stored
	DeadLetter   bool
	Capped       bool // CapDelay has lowered DelayLevel
	ForBatch     bool // the properties apply to all messages of a batch
}

// Parse resets p from encoded properties. The strings in p alias properties, so Parse does not allocate.
func (p *Properties) Parse(properties string) {
	*p = Properties{Raw: properties}
	protocol.EachProperty(properties, func(name, value string) bool {
		switch name {
		case protocol.PropUniqKey:
			p.UniqKey = value
		case protocol.PropKeys:
			p.Keys = value
		case protocol.PropWait:
			p.NoWait = !strings.EqualFold(value, "true") // .NET writes True and False
		case protocol.PropTransactionPrepared:
			p.prepared = value
		case protocol.PropDelay:
			level, err := strconv.ParseInt(value, 10, 32)
			p.DelayLevel = int(level)
			p.InvalidDelay = err != nil
		case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
			p.HasTimer = true
			p.Timer.parse(name, value)
		case protocol.PropTimerOutMs, protocol.PropTimerDelUniqKey:
			p.Timer.parse(name, value)
		case protocol.PropShardingKey:
			p.sharded = true
		case protocol.PropLiteTopic:
			p.Lite = value != ""
		case protocol.PropPriority:
			p.priority = value
		case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
			p.dirty = true
		}

		return true
	})
}

// CapDelay limits the delay to the highest level.
func (p *Properties) CapDelay(limit int) {
	if p.DelayLevel > limit {
		p.DelayLevel = limit
		p.Capped = true
	}
}

// MessageType returns the value of the label message_type.
func (p *Properties) MessageType() string {
	switch {
	case p.IsTransactional():
		return stats.TypeTransaction
	case p.sharded:
		return stats.TypeFIFO
	case p.DelayLevel != 0 || p.HasTimer:
		return stats.TypeDelay
	case p.priority != "":
		return stats.TypePriority
	}

	return stats.TypeNormal
}

// TakePriority returns the priority of a single message, or -1 if the message has no valid priority. A message of another type
// loses its priority, and is stored without it.
func (p *Properties) TakePriority() int32 {
	if p.priority == "" {
		return -1
	}

	n, err := strconv.ParseInt(p.priority, 10, 32)
	if err != nil || n < 0 {
		return -1
	}

	if p.MessageType() != stats.TypePriority {
		p.priority = ""
		p.dirty = true
		return -1
	}

	return int32(n)
}

// IsTransactional reports whether the message is a half message.
func (p *Properties) IsTransactional() bool { return strings.EqualFold(p.prepared, "true") }

// IsDelayed reports whether the message has a delay level, or a delivery time for which it has not waited yet.
func (p *Properties) IsDelayed() bool { return p.DelayLevel > 0 || p.Timer.isTimed() }

// isStored reports whether a property from the client is stored.
func (p *Properties) isStored(name string) bool {
	switch name {
	case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
		return false
	case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
		return p.DelayLevel <= 0
	case protocol.PropDelay:
		return !p.DeadLetter && !p.Capped
	case protocol.PropPriority:
		return p.priority != ""
	case protocol.PropUniqKey: // each message of a batch has its own
		return !p.ForBatch
	}

	return true
}

// AppendStored appends the properties of a single message in the form in which they are stored. If the client gave no UNIQ_KEY, a
// generated UNIQ_KEY is appended last.
func (p *Properties) AppendStored(dst []byte, cfg *config.Config) []byte {
	dst = p.AppendCommon(dst, cfg)
	if p.DeadLetter || p.Capped {
		dst = protocol.AppendProperty(dst, protocol.PropDelay, strconv.Itoa(p.DelayLevel))
	}

	if p.UniqKey == "" {
		dst = append(dst, protocol.PropUniqKey...)
		dst = append(dst, 1)
		dst = protocol.AppendUniqKey(dst)
		dst = append(dst, 2)
	}

	return dst
}

// AppendCommon appends the client's properties, and the properties that the broker adds to every message.
func (p *Properties) AppendCommon(dst []byte, cfg *config.Config) []byte {
	hasTwoDelays := p.HasTimer && p.DelayLevel > 0
	mayDropProperty := p.dirty || p.ForBatch || p.DeadLetter || p.Capped || hasTwoDelays
	if mayDropProperty {
		protocol.EachProperty(p.Raw, func(name, value string) bool {
			if p.isStored(name) {
				dst = protocol.AppendProperty(dst, name, value)
			}
			return true
		})
	} else {
		dst = append(dst, p.Raw...)
	}

	dst = protocol.AppendProperty(dst, protocol.PropMsgRegion, cfg.RegionID)
	dst = protocol.AppendProperty(dst, protocol.PropTraceOn, strconv.FormatBool(cfg.TraceOn))
	return protocol.AppendProperty(dst, protocol.PropCluster, cfg.BrokerClusterName)
}

// TimerRequest holds the timer properties of a message.
type TimerRequest struct {
	sec, ms, at string // the properties with the time; the first one that is set counts
	out         string // TIMER_OUT_MS: the timer has already delivered the message
	recall      bool   // the message recalls another message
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
	requestsTime := c.sec != "" || c.ms != "" || c.at != ""
	return requestsTime && c.out == ""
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
func (c *TimerRequest) Divert(
	t *timer.Timer, cfg *config.Config, m *protocol.Message, properties []byte,
) (text []byte, out int64, status store.Status) {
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

	out = t.SlotBefore(at)
	if t.IsCongested(out) {
		return properties, 0, store.WheelTimerFlowControl
	}

	var digits [20]byte
	properties = protocol.AppendProperty(properties, protocol.PropTimerOutMs,
		protocol.UnsafeString(strconv.AppendInt(digits[:0], out, 10)))
	properties = protocol.AppendProperty(properties, protocol.PropRealTopic, m.Topic)
	properties = protocol.AppendProperty(properties, protocol.PropRealQueueID, strconv.FormatInt(int64(m.QueueID), 10))
	m.Topic = meta.TopicTimer
	m.QueueID = 0
	return properties, out, store.PutOK
}

// TimerAt returns the request to deliver a message at a time, given in decimal milliseconds since the epoch. recall marks a
// message that cancels another message.
func TimerAt(ms string, recall bool) TimerRequest { return TimerRequest{at: ms, recall: recall} }
