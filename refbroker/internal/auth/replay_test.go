package auth

import (
	"encoding/base64"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/protocol"
)

// TestReplay: a node's signature expires, and no signature of a remoting request authenticates a gRPC call.
func TestReplay(t *testing.T) {
	t.Parallel()

	u := openUsers(t)
	s := Settings{Authentication: true, NodeSettings: NodeSettings{InnerClient: `{"accessKey":"node","secretKey":"node-secret"}`}}
	must(t, u.CreateInitial(&s, ""))
	gate := gateOf(t, u, s)
	node, _ := s.Credentials()
	synctest.Test(t, func(t *testing.T) {
		cmd := node.Sign(protocol.Command{Code: protocol.CodeGetAllTopicConfig})
		must(t, gate.Check(t.Context(), &cmd, here))
		time.Sleep(maxClockSkew + time.Second)
		if err := gate.Check(t.Context(), &cmd, here); err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("an old request: %v", err)
		}
	})

	signature, _ := signedBy("node", protocol.Command{}).Fields.Get("Signature")
	sum, err := base64.StdEncoding.DecodeString(signature)
	must(t, err)
	if !u.Find("node").secret.Signed("node", sum) {
		t.Fatal("the signed text is not the access key")
	}
	if gate.CheckCall(t.Context(), "", &Signature{User: "node", Text: "node", Sum: sum}, here, nil) == nil {
		t.Error("the gRPC call is accepted")
	}
}
