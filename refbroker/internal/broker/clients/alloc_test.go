//go:build !race

package clients

import (
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestHeartbeatAllocates checks that no member list is built if nobody has to be notified.
func TestHeartbeatAllocates(t *testing.T) {
	conn := &remoting.Conn{}
	c := newRegistry(time.Now, func(string, []*remoting.Conn) {})
	c.lastHeartbeat[conn] = time.Time{}

	beat := func() {
		c.register(Member{ID: "c", Conn: conn}, &protocol.ConsumerData{GroupName: "G"}, 0, true, true)
	}

	beat()
	if n := testing.AllocsPerRun(100, beat); n > 1 {
		t.Errorf("%v allocations, want that of the member", n)
	}
}
