package meta

import (
	"strings"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// The name of a POP retry topic, %RETRY%group_topic, is ambiguous: %RETRY%a_b_c belongs to group a
// (topic b_c), to group a_b (topic c) and, for messages that are sent back, to group a_b_c. Java's
// clients derive the name themselves, so it cannot change. The groups therefore share the topic, each
// with its own offset. A revived message names its group in the property ORIGIN_GROUP, as in RocketMQ
// 5.5, and each group skips the messages of the others.

// RetryFilter selects the messages of one group in a retry topic that groups may share.
type RetryFilter struct {
	subscription store.Filter // nil: all messages
	name         string       // of the topic, without its prefix
	group        string
	skipSentBack bool // messages that were sent back belong to the group that has the topic's whole name
}

// Restrict returns the filter with which group reads topic. That is subscription itself, unless the topic may
// also hold messages of other groups; then it initializes and returns f.
func (f *RetryFilter) Restrict(groups *Groups, subscription store.Filter, topic, group string) store.Filter {
	name, isRetry := strings.CutPrefix(topic, protocol.PrefixRetry)
	if !isRetry || !strings.Contains(name, "_") || !mayOwnRetryTopic(group, name) { // other groups, such as mqadmin's, see everything
		return subscription
	}
	*f = RetryFilter{subscription, name, group, name != group && groups.Get(name) != nil}
	return f
}

// mayOwnRetryTopic reports whether name, a retry topic without its prefix, can be one of the group's.
func mayOwnRetryTopic(group, name string) bool {
	rest, ok := strings.CutPrefix(name, group)
	return ok && group != "" && (rest == "" || rest[0] == '_')
}

// MatchUnit implements store.Filter.
func (f *RetryFilter) MatchUnit(tags int64, ext *store.ExtUnit) bool {
	return f.subscription == nil || f.subscription.MatchUnit(tags, ext)
}

// MatchRecord implements store.Filter.
func (f *RetryFilter) MatchRecord(record []byte) bool {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record, &m); err == nil && f.isForeign(m.Properties) {
		return false
	}
	return f.subscription == nil || f.subscription.MatchRecord(record)
}

// isForeign reports whether a message is known to belong to another group. One that an older broker
// revived names no group, and is delivered.
func (f *RetryFilter) isForeign(properties string) bool {
	if owner, _ := protocol.Property(properties, protocol.PropOriginGroup); mayOwnRetryTopic(owner, f.name) {
		return owner != f.group
	}
	_, sentBack := protocol.Property(properties, protocol.PropRetryTopic)
	_, revived := protocol.Property(properties, protocol.PropFirstPopTime)
	return f.skipSentBack && sentBack && !revived
}
