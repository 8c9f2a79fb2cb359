package meta

import (
	"strings"

	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

const (
	// TopicTimer is the topic in which timer messages wait.
	TopicTimer = timer.Topic
)

// DefaultGroups exist on every broker.
var DefaultGroups = []string{
	protocol.ToolsGroup, "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY",
	"CID_ONSAPI_PULL", "CID_ONSAPI_PERMISSION", "CID_ONSAPI_OWNER", "CID_RMQ_SYS_TRANS",
}

// SeeFAQ is the reference to the documentation that Java appends to some errors.
const SeeFAQ = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."

// NoTopicRemark returns Java's remark for an unknown topic.
func NoTopicRemark(name string) string {
	return "topic[" + name + "] not exist, apply first please! " + SeeFAQ
}

// NoGroupRemark returns Java's remark for an unknown group.
func NoGroupRemark(name string) string {
	return "subscription group [" + name + "] does not exist, " + SeeFAQ
}

// TopicNameRemark returns why clients may not use a topic name, or "".
func TopicNameRemark(topic string) string {
	switch {
	case protocol.IsBlank(topic):
		return "The specified topic is blank."
	case protocol.HasIllegalRune(topic):
		return "The specified topic contains illegal characters, allowing only ^[%|a-zA-Z0-9_-]+$"
	case len(topic) > protocol.MaxTopicName:
		return "The specified topic is longer than topic max length."
	}

	return ""
}

// IsSendForbidden reports whether clients may not send to a topic.
func IsSendForbidden(topic string) bool {
	switch topic {
	case protocol.TopicSchedule, protocol.TopicHalf, protocol.TopicOpHalf, protocol.TopicMaxChecks,
		protocol.TopicSelfTest, protocol.TopicOffsetMoved:
		return true
	}
	return false
}

// IsRetryTopic reports whether a topic holds a group's retries, by send-back or by POP.
func IsRetryTopic(topic string) bool { return strings.HasPrefix(topic, protocol.PrefixRetry) }

// IsRetryOrDLQTopic reports whether a topic is a group's retry or dead letter topic.
func IsRetryOrDLQTopic(topic string) bool {
	return IsRetryTopic(topic) || strings.HasPrefix(topic, protocol.PrefixDLQ)
}

// RetryTopic returns the topic for the messages that a group sends back.
func RetryTopic(group string) string { return protocol.PrefixRetry + group }

// DLQTopic returns a group's dead letter topic.
func DLQTopic(group string) string { return protocol.PrefixDLQ + group }

// IsSystemGroup reports whether a group is the broker's own.
func IsSystemGroup(group string) bool { return strings.HasPrefix(group, protocol.PrefixSystemGroup) }

// OriginalTopic returns the topic that a group's POP retry topic belongs to. It returns other topics unchanged.
func OriginalTopic(topic, group string) string {
	if !IsRetryTopic(topic) {
		return topic
	}
	own := strings.TrimPrefix(topic, protocol.PrefixRetry+group)
	if own == "" { // the group pops from its send-back retry topic
		return topic
	}
	return own[1:]
}

// GroupOfRetryTopic returns the group of a retry topic. The topic's name is %RETRY%group or, for popped
// messages, %RETRY%group+topic.
func GroupOfRetryTopic(topic string) string {
	popped, own, _ := strings.Cut(topic, "+")
	own = strings.TrimRight(own, "+")
	if own != "" && !strings.Contains(own, "+") {
		topic = popped
	}
	return strings.TrimPrefix(topic, protocol.PrefixRetry)
}
