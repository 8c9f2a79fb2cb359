package broker

import (
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

// sendProps holds the properties of a message that the broker needs.
type sendProps struct {
	source     string
	uniqKey    string
	keys       string
	tran       string
	delay      int  // level
	badDelay   bool // the level is not a number
	timer      bool // it has a property of the timer
	when       timerCall
	alone      bool // it waits for neither disk nor replicas
	sharded    bool // it has a sharding key, for messages in order
	dirty      bool // some properties must be changed or removed before they are stored
	deadLetter bool
	capped     bool // delay was reduced to the highest level
	shared     bool // they are for all messages of a batch
}

func (p *sendProps) read(properties string) {
	*p = sendProps{source: properties}
	protocol.EachProperty(properties, func(name, value string) bool {
		switch name {
		case protocol.PropUniqKey:
			p.uniqKey = value
		case protocol.PropKeys:
			p.keys = value
		case protocol.PropWait:
			p.alone = !strings.EqualFold(value, "true") // .NET writes True and False
		case protocol.PropTransactionPrepared:
			p.tran = value
		case protocol.PropDelay:
			level, err := strconv.ParseInt(value, 10, 32)
			p.delay, p.badDelay = int(level), err != nil
		case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
			p.timer = true
			p.when.read(name, value)
		case protocol.PropTimerOutMs, protocol.PropTimerDelUniqKey:
			p.when.read(name, value)
		case protocol.PropShardingKey:
			p.sharded = true
		case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
			p.dirty = true
		}
		return true
	})
}

// capDelay limits the delay to the highest level.
func (p *sendProps) capDelay(limit int) {
	if p.delay > limit {
		p.delay, p.capped = limit, true
	}
}

// kind returns the value of the label message_type.
func (p *sendProps) kind() string {
	switch {
	case p.transaction():
		return transactionMessage
	case p.sharded:
		return fifoMessage
	case p.delay != 0 || p.timer:
		return delayMessage
	}
	return normalMessage
}

func (p *sendProps) transaction() bool { return strings.EqualFold(p.tran, "true") }

// stored reports whether a property from the client is stored.
func (p *sendProps) stored(name string) bool {
	switch name {
	case protocol.PropPopCK, protocol.PropMsgRegion, protocol.PropTraceOn, protocol.PropCluster, protocol.PropPreparedQueueOffset:
		return false
	case protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs:
		return p.delay <= 0
	case protocol.PropDelay:
		return !p.deadLetter && !p.capped
	case protocol.PropUniqKey: // each message of a batch has its own
		return !p.shared
	}
	return true
}

// appendStored appends the properties of a single message in the form in which they are
// stored. If the client gave no UNIQ_KEY, a new one comes last.
func (p *sendProps) appendStored(dst []byte, cfg *Config) []byte {
	dst = p.appendCommon(dst, cfg)
	if p.deadLetter || p.capped {
		dst = protocol.AppendProperty(dst, protocol.PropDelay, strconv.Itoa(p.delay))
	}
	if p.uniqKey == "" {
		dst = append(dst, protocol.PropUniqKey...)
		dst = append(dst, 1)
		dst = protocol.AppendUniqKey(dst)
		dst = append(dst, 2)
	}
	return dst
}

// appendCommon appends the client's properties, and those that all messages get.
func (p *sendProps) appendCommon(dst []byte, cfg *Config) []byte {
	if p.dirty || p.shared || p.deadLetter || p.capped || p.timer && p.delay > 0 {
		protocol.EachProperty(p.source, func(name, value string) bool {
			if p.stored(name) {
				dst = protocol.AppendProperty(dst, name, value)
			}
			return true
		})
	} else {
		dst = append(dst, p.source...)
	}
	dst = protocol.AppendProperty(dst, protocol.PropMsgRegion, cfg.RegionID)
	dst = protocol.AppendProperty(dst, protocol.PropTraceOn, strconv.FormatBool(cfg.TraceOn))
	return protocol.AppendProperty(dst, protocol.PropCluster, cfg.BrokerClusterName)
}
