package protocol

import (
	"strings"
	"unsafe"
)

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
