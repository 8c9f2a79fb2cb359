package broker

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestGroupNameWithAt: the offset of such a group in its retry topic survives the key topic@group.
func TestGroupNameWithAt(t *testing.T) {
	t.Parallel()
	for _, want := range []protocol.TopicGroup{{Topic: "%RETRY%a@b", Group: "a@b"}, {Topic: "%RETRY%a@b_T", Group: "a@b"}, {Topic: "%DLQ%a@b", Group: "a@b"}, {Topic: "%RETRY%a", Group: "b@c"}, {Topic: "T", Group: "a@b"}} {
		if topic, group, _ := protocol.CutOffsetKey(want.String()); (protocol.TopicGroup{Topic: topic, Group: group}) != want {
			t.Errorf("%s is read as topic %s and group %s", want, topic, group)
		}
	}
}
