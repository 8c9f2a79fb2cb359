//go:build !race

package pop

import (
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// TestReviveNoteAllocates nothing for an acknowledgement.
func TestReviveNoteAllocates(t *testing.T) {
	p := startPeer(t)
	ack := &protocol.PopAck{BrokerName: p.b.Name(), Group: "G", Topic: "T", AckOffset: 7}
	due := time.Now().Add(time.Hour).UnixMilli()
	var note reviveRecord // written so often that what the broker does meanwhile is rounded away
	if n := testing.AllocsPerRun(3000, func() { note.build(p.b.pop, 0, due, protocol.TagPopAck, ack) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
