package proxy

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

func checkTopic(topic *v2.Resource) error {
	name := topic.GetName()
	if why := badName(name, protocol.MaxTopicName); why != "" {
		return refuse(v2.Code_ILLEGAL_TOPIC, "the topic %q %s", name, why)
	}
	if protocol.IsSystemTopic(name) {
		return refuse(v2.Code_ILLEGAL_TOPIC, "the topic %s is the system's", name)
	}
	return nil
}

func checkGroup(group *v2.Resource) error {
	name := group.GetName()
	if why := badName(name, protocol.MaxGroupName); why != "" {
		return refuse(v2.Code_ILLEGAL_CONSUMER_GROUP, "the consumer group %q %s", name, why)
	}
	if strings.HasPrefix(name, protocol.PrefixSystemGroup) {
		return refuse(v2.Code_ILLEGAL_CONSUMER_GROUP, "the consumer group %s is the system's", name)
	}
	return nil
}

func checkTopicAndGroup(topic, group *v2.Resource) error {
	return cmp.Or(checkTopic(topic), checkGroup(group))
}

// badName returns what is wrong with the name of a topic or group, or "".
func badName(name string, longest int) string {
	switch {
	case protocol.IsBlank(name):
		return "is blank"
	case len(name) > longest:
		return "is too long"
	case protocol.HasIllegalRune(name):
		return "has characters other than ^[%|a-zA-Z0-9_-]+$"
	}
	return ""
}

// hasControl reports whether s has a control character, or is not valid text. Control
// characters separate the properties of a message.
func hasControl(s string) bool {
	return !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r >= 0x7F && r <= 0x9F })
}

// resource splits a name of the form namespace%name. The prefix of a retry or dead letter
// topic stays with the name.
func resource(name string) *v2.Resource {
	for _, prefix := range []string{protocol.PrefixRetry, protocol.PrefixDLQ, ""} {
		rest, has := strings.CutPrefix(name, prefix)
		if !has {
			continue
		}
		if space, own, cut := strings.Cut(rest, "%"); cut && space != "" && !protocol.IsSystemTopic(name) {
			return &v2.Resource{ResourceNamespace: space, Name: prefix + own}
		}
		break
	}
	return &v2.Resource{Name: name}
}
