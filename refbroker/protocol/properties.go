package protocol

import (
	"strings"
)

// The properties of a message are one string: name 0x01 value 0x02, repeated, in any
// order. The last 0x02 may be missing. A pair without a name or a value is ignored. If a
// name appears twice, the last pair counts.
const (
	nameEnd = '\x01'
	pairEnd = '\x02'
)

// Names of properties (RocketMQ's MessageConst).
const (
	PropKeys                = "KEYS" // separated by single spaces
	PropTags                = "TAGS"
	PropUniqKey             = "UNIQ_KEY"
	PropWait                = "WAIT" // anything but "true": do not wait for disk and replicas
	PropDelay               = "DELAY"
	PropTimerDelaySec       = "TIMER_DELAY_SEC"
	PropTimerDelayMs        = "TIMER_DELAY_MS"
	PropTimerDeliverMs      = "TIMER_DELIVER_MS"
	PropTimerOutMs          = "TIMER_OUT_MS"
	PropTimerEnqueueMs      = "TIMER_ENQUEUE_MS"
	PropTimerDequeueMs      = "TIMER_DEQUEUE_MS"
	PropTimerRollTimes      = "TIMER_ROLL_TIMES"
	PropTimerDelUniqKey     = "TIMER_DEL_UNIQKEY"
	PropTimerDelayLevel     = "TIMER_DELAY_LEVEL"
	PropRealTopic           = "REAL_TOPIC"
	PropRealQueueID         = "REAL_QID"
	PropRetryTopic          = "RETRY_TOPIC"
	PropOriginMessageID     = "ORIGIN_MESSAGE_ID"
	PropReconsumeTime       = "RECONSUME_TIME"
	PropMaxReconsumeTimes   = "MAX_RECONSUME_TIMES"
	PropDLQOriginTopic      = "DLQ_ORIGIN_TOPIC"
	PropDLQOriginMessageID  = "DLQ_ORIGIN_MESSAGE_ID"
	PropTransactionPrepared = "TRAN_MSG"
	PropProducerGroup       = "PGROUP"
	PropCheckImmunityTime   = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	PropTransactionID       = "__transactionId__"
	PropTransactionChecks   = "TRANSACTION_CHECK_TIMES"
	PropPreparedQueueOffset = "TRAN_PREPARED_QUEUE_OFFSET"
	PropMsgRegion           = "MSG_REGION"
	PropTraceOn             = "TRACE_ON"
	PropCluster             = "CLUSTER"
	PropMessageType         = "MSG_TYPE"
	PropCorrelationID       = "CORRELATION_ID"
	PropReplyToClient       = "REPLY_TO_CLIENT"
	PropTTL                 = "TTL"
	PropArriveTime          = "ARRIVE_TIME"
	PropPushReplyTime       = "PUSH_REPLY_TIME"
	PropPopCK               = "POP_CK"
	PropPopCKOffset         = "POP_CK_OFFSET"
	PropOriginGroup         = "ORIGIN_GROUP" // in a POP retry topic: the group that the message is for
	PropFirstPopTime        = "1ST_POP_TIME"
	PropInnerNum            = "INNER_NUM"
	PropInnerBase           = "INNER_BASE"
	PropInnerMultiDispatch  = "INNER_MULTI_DISPATCH"
	PropInnerMultiQueueOff  = "INNER_MULTI_QUEUE_OFFSET"
	PropMinOffset           = "MIN_OFFSET"
	PropMaxOffset           = "MAX_OFFSET"
	PropConsumeStartTime    = "CONSUME_START_TIME"
	PropShardingKey         = "__SHARDINGKEY"
	PropLiteTopic           = "__LITE_TOPIC"
	PropPriority            = "_SYS_MSG_PRIORITY_"
	PropBornTimestamp       = "BORN_TIMESTAMP"
	PropTraceContext        = "TRACE_CONTEXT"
	PropBornHost            = "__BORNHOST"
	PropInstanceID          = "INSTANCE_ID"
	PropDupInfo             = "DUP_INFO"
	PropCRC32               = "__CRC32#"
	FieldUniqueKeyQuery     = "_UNIQUE_KEY_QUERY" // field of QUERY_MESSAGE, not a property
	ReplyMessageType        = "reply"             // value of PropMessageType
)

// cutAt is strings.Cut for a separator of one byte, without the two calls that a general search adds.
func cutAt(s string, separator byte) (before, after string) {
	if at := strings.IndexByte(s, separator); at >= 0 {
		return s[:at], s[at+1:]
	}
	return s, ""
}

// Property returns the value of a property, and whether it is present.
func Property(properties, name string) (value string, ok bool) {
	for from := 0; name != ""; from++ { // a search for the name is faster than splitting all pairs
		at := strings.Index(properties[from:], name)
		if at < 0 {
			break
		}

		from += at
		if from == 0 || properties[from-1] == pairEnd {
			pair, _ := cutAt(properties[from:], pairEnd)
			if n, v := cutAt(pair, nameEnd); n == name && v != "" {
				value, ok = v, true
			}
		}
	}

	return value, ok
}

// EachProperty calls f for each pair in the order of the string, until f returns false.
// It calls f twice for a name that appears twice.
func EachProperty(properties string, f func(name, value string) bool) {
	for properties != "" {
		var pair string
		pair, properties = cutAt(properties, pairEnd)
		if n, v := cutAt(pair, nameEnd); n != "" && v != "" && !f(n, v) {
			return
		}
	}
}

// AppendProperty appends a property to properties, after a separator if there is none
// yet. An earlier property of that name stays in the string, but the new one counts.
func AppendProperty(properties []byte, name, value string) []byte {
	if n := len(properties); n > 0 && properties[n-1] != pairEnd {
		properties = append(properties, pairEnd)
	}
	properties = append(properties, name...)
	properties = append(properties, nameEnd)
	properties = append(properties, value...)
	return append(properties, pairEnd)
}

// RemoveProperty returns properties without the one called name. If there is none, it
// returns the string itself.
func RemoveProperty(properties, name string) string {
	if !hasPair(properties, name) {
		return properties
	}

	kept := make([]byte, 0, len(properties))
	for properties != "" {
		var pair string
		pair, properties = cutAt(properties, pairEnd)
		if n, _ := cutAt(pair, nameEnd); n == name || pair == "" {
			continue
		}
		kept = append(append(kept, pair...), pairEnd)
	}

	return UnsafeString(kept)
}

// hasPair reports whether any pair has the name, even one with an empty value.
func hasPair(properties, name string) bool {
	for properties != "" {
		var pair string
		pair, properties = cutAt(properties, pairEnd)
		if n, _ := cutAt(pair, nameEnd); n == name {
			return true
		}
	}
	return false
}

// SetProperty returns properties with name set to value, as the last and only pair of
// that name.
func SetProperty(properties, name, value string) string {
	properties = RemoveProperty(properties, name)
	dst := make([]byte, 0, len(properties)+len(name)+len(value)+3)
	return UnsafeString(AppendProperty(append(dst, properties...), name, value))
}
