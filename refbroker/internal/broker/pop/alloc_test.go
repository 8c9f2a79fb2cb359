//go:build !race

package pop

import (
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// TestReviveRecordAllocates checks that encoding an ack record does not allocate.
func TestReviveRecordAllocates(t *testing.T) {
	p := startConnected(t)
	ack := &protocol.PopAck{BrokerName: p.b.Name(), Group: "G", Topic: "T", AckOffset: 7}
	due := time.Now().Add(time.Hour).UnixMilli()
	var note reviveRecord // written so often that the broker's other allocations round to zero
	if n := testing.AllocsPerRun(3000, func() { note.build(p.b.pop, 0, due, protocol.TagPopAck, ack) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
