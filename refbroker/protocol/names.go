package protocol

import (
	"strings"
	"unsafe"
)

// Topics with a special meaning for brokers (RocketMQ's TopicValidator).
const (
	TopicAutoCreate  = "TBW102" // the template of topics that do not exist
	TopicSchedule    = "SCHEDULE_TOPIC_XXXX"
	TopicTimer       = "rmq_sys_wheel_timer"
	TopicBenchmark   = "BenchmarkTest"
	TopicHalf        = "RMQ_SYS_TRANS_HALF_TOPIC"
	TopicOpHalf      = "RMQ_SYS_TRANS_OP_HALF_TOPIC"
	TopicTrace       = "RMQ_SYS_TRACE_TOPIC"
	TopicMaxChecks   = "TRANS_CHECK_MAX_TIME_TOPIC"
	TopicSelfTest    = "SELF_TEST_TOPIC"
	TopicOffsetMoved = "OFFSET_MOVED_EVENT"
	TopicCheckpoint  = "CHECKPOINT_TOPIC"
)

// Prefixes and suffixes of topics and groups with a special meaning for brokers
// (RocketMQ's MixAll).
const (
	PrefixRetry       = "%RETRY%"             // then a group: messages to be delivered to it again
	PrefixDLQ         = "%DLQ%"               // then a group: its dead letters
	PrefixReviveLog   = "rmq_sys_REVIVE_LOG_" // precedes the name of the cluster
	PrefixLMQ         = "%LMQ%"               // light queues, whose records belong to another topic
	PrefixSystemTopic = "rmq_sys_"
	PrefixTraces      = "rmq_sys_TRACE_DATA_"         // then a region: traces of clients in the cloud
	PrefixMembers     = "rmq_sys_SYNC_BROKER_MEMBER_" // then a broker name: the brokers of that name
	PrefixSystemGroup = "CID_RMQ_SYS_"
	SuffixReplyTopic  = "_REPLY_TOPIC" // after the name of a cluster
)

// Lengths of names that clients may use, in bytes.
const (
	MaxTopicName = 127
	MaxGroupName = 255
)

// HasIllegalRune reports whether s has a character that is not allowed in the names of
// topics and groups. Allowed are %, |, a-z, A-Z, 0-9, _ and -.
func HasIllegalRune(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c == '%', c == '|', c == '_', c == '-':
		default:
			return true
		}
	}
	return false
}

// IsSystemTopic reports whether a topic is reserved for the broker's own use.
func IsSystemTopic(topic string) bool {
	switch topic {
	case TopicAutoCreate, TopicSchedule, TopicBenchmark, TopicHalf, TopicOpHalf, TopicTrace, TopicMaxChecks,
		TopicSelfTest, TopicOffsetMoved, TopicCheckpoint:
		return true
	}
	return strings.HasPrefix(topic, PrefixSystemTopic)
}

// MasterID is the broker id of a master in routes.
const MasterID int64 = 0

// TopicGroup is a topic and a consumer group that reads it: the key of offsets and statistics.
type TopicGroup struct{ Topic, Group string }

// String returns "topic@group", the form in files and requests.
func (k TopicGroup) String() string { return k.Topic + "@" + k.Group }

// Clone returns a copy whose strings do not point into a request's memory.
func (k TopicGroup) Clone() TopicGroup {
	return TopicGroup{strings.Clone(k.Topic), strings.Clone(k.Group)}
}

// ParseTopicGroup is the inverse of TopicGroup.String.
func ParseTopicGroup(s string) (TopicGroup, bool) {
	topic, group, ok := CutOffsetKey(s)
	return TopicGroup{topic, group}, ok
}

// UnsafeString views b as a string without a copy. b must not change while the string is in use.
func UnsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// ToolsGroup is the consumer group with which RocketMQ's tools read. Every broker has it (Java: MixAll.TOOLS_CONSUMER_GROUP).
const ToolsGroup = "TOOLS_CONSUMER"
