package put

import (
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/protocol"
)

// Properties are the properties of a sent message that the broker acts on.
type Properties struct {
	Raw          string
	UniqKey      string
	Keys         string
	prepared     string
	DelayLevel   int  // 0: none
	InvalidDelay bool // the level is not a number
	HasTimer     bool // a timer property is set
	Timer        TimerRequest
	NoWait       bool // WAIT=false: wait for neither disk nor replicas
	sharded      bool // it has a sharding key
	dirty        bool // some properties must be changed or removed before they are stored
	DeadLetter   bool
	Capped       bool // CapDelay has lowered DelayLevel
	ForBatch     bool // they apply to all messages of a batch
}

// Parse resets p from encoded properties, which it keeps referring to. It does not allocate.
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
			p.DelayLevel, p.InvalidDelay = int(level), err != nil
		case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
			p.HasTimer = true
			p.Timer.parse(name, value)
		case protocol.PropTimerOutMs, protocol.PropTimerDelUniqKey:
			p.Timer.parse(name, value)
		case protocol.PropShardingKey:
			p.sharded = true
		case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
			p.dirty = true
		}
		return true
	})
}

// CapDelay limits the delay to the highest level.
func (p *Properties) CapDelay(limit int) {
	if p.DelayLevel > limit {
		p.DelayLevel, p.Capped = limit, true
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
	}
	return stats.TypeNormal
}

// IsTransactional reports whether the message is a half message.
func (p *Properties) IsTransactional() bool { return strings.EqualFold(p.prepared, "true") }

// isStored reports whether a property from the client is stored.
func (p *Properties) isStored(name string) bool {
	switch name {
	case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
		return false
	case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
		return p.DelayLevel <= 0
	case protocol.PropDelay:
		return !p.DeadLetter && !p.Capped
	case protocol.PropUniqKey: // each message of a batch has its own
		return !p.ForBatch
	}
	return true
}

// AppendStored appends the properties of a single message in the form in which they are
// stored. If the client gave no UNIQ_KEY, a new one comes last.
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

// AppendCommon appends the client's properties, and those that all messages get.
func (p *Properties) AppendCommon(dst []byte, cfg *config.Config) []byte {
	if p.dirty || p.ForBatch || p.DeadLetter || p.Capped || p.HasTimer && p.DelayLevel > 0 {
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
