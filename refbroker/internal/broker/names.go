package broker

import (
	"strings"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

const (
	topicTimer      = timer.Topic
	prefixReviveLog = "rmq_sys_REVIVE_LOG_"
)

// defaultGroups exist on every broker.
var defaultGroups = []string{
	"TOOLS_CONSUMER", "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY",
	"CID_ONSAPI_PULL", "CID_ONSAPI_PERMISSION", "CID_ONSAPI_OWNER", "CID_RMQ_SYS_TRANS",
}

// seeFAQ is the reference to the documentation that Java appends to some errors.
const seeFAQ = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."

func noTopic(name string) string {
	return "topic[" + name + "] not exist, apply first please! " + seeFAQ
}

func noGroup(name string) string {
	return "subscription group [" + name + "] does not exist, " + seeFAQ
}

// badTopicName returns why clients may not use a topic name, or "".
func badTopicName(topic string) string {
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

// nodeName reports whether a name is allowed for a broker or a cluster. A topic with the
// same name exists, so it must be possible as the name of a folder. It must not contain
// blanks, which separate the parts of message handles.
func nodeName(name string) bool {
	return store.IsValidDirName(name) && len(name) <= protocol.MaxTopicName && !strings.Contains(name, " ")
}

// sendForbidden reports whether clients may not send to a topic.
func sendForbidden(topic string) bool {
	switch topic {
	case protocol.TopicSchedule, protocol.TopicHalf, protocol.TopicOpHalf, protocol.TopicMaxChecks, protocol.TopicSelfTest, protocol.TopicOffsetMoved:
		return true
	}
	return false
}

func isRetryTopic(topic string) bool { return strings.HasPrefix(topic, protocol.PrefixRetry) }

// ofGroup reports whether a topic belongs to a group: its messages were sent to another one before.
func ofGroup(topic string) bool {
	return isRetryTopic(topic) || strings.HasPrefix(topic, protocol.PrefixDLQ)
}

func retryTopic(group string) string { return protocol.PrefixRetry + group }

func dlqTopic(group string) string { return protocol.PrefixDLQ + group }

// isSystemGroup reports whether a group is the broker's own.
func isSystemGroup(group string) bool { return strings.HasPrefix(group, protocol.PrefixSystemGroup) }
