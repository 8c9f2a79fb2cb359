//go:build !race

package auth

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestCheckAllocates nothing for a request that is allowed.
func TestCheckAllocates(t *testing.T) {
	u := openUsers(t)
	must(t, u.Create(protocol.UserInfo{Username: "alice", Password: "alice-secret"}),
		u.Grant("User:alice", policies("Allow Pub Topic:T", "Allow Sub *")))

	g := gateOf(t, u, Settings{Authentication: true, Authorization: true})
	for _, c := range []protocol.Command{
		{Code: protocol.CodeSendMessageV2, Fields: fields("a", "p", "b", "T"), Body: make([]byte, 1024)},
		{Code: protocol.CodePullMessage, Fields: fields("consumerGroup", "g", "topic", "T")},
	} {
		cmd := signedBy("alice", c)
		var failed error
		if n := testing.AllocsPerRun(200, func() { failed = g.Check(t.Context(), cmd, here) }); n > 0 || failed != nil {
			t.Errorf("%s: %v allocations, %v", c.Code.Name(), n, failed)
		}
	}
}
