package controller

import (
	"strconv"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
)

func TestBrokerLimits(t *testing.T) {
	t.Parallel()
	g := newTestGroup(t, 1, nil)
	c := g.nodes[g.leader()]
	const invalid = protocol.RespControllerInvalidRequest
	apply := func(name string, want protocol.ResponseCode) {
		t.Helper()
		q := protocol.ApplyBrokerIDRequestHeader{ClusterName: "c", BrokerName: name, BrokerID: firstID, CheckCode: "a:1;1"}
		if code := g.invoke(protocol.CodeControllerApplyBrokerID, &q, nil, nil, nil); code != want {
			t.Errorf("id for %.10s: code %d, want %d", name, code, want)
		}
	}
	beat := func(name string, want protocol.ResponseCode) {
		t.Helper()
		h := protocol.BrokerHeartbeatRequestHeader{
			ClusterName: "c", BrokerName: name, BrokerID: firstID, BrokerAddr: "a:1", TimeoutMillis: long.Milliseconds(),
		}
		if code := g.invoke(protocol.CodeBrokerHeartbeat, &h, nil, nil, nil); code != want {
			t.Errorf("heartbeat of %.10s: code %d, want %d", name, code, want)
		}
	}
	apply(strings.Repeat("x", maxNameBytes+1), invalid)
	beat(strings.Repeat("x", maxNameBytes+1), invalid)
	apply("b", 0)

	full := &syncStateInfo{Cluster: "c", Replicas: map[int64]replica{}}
	c.live.mu.Lock()
	for i := range maxBrokers {
		full.Replicas[int64(i)] = replica{}
		c.live.lost[identity{name: strconv.Itoa(i)}] = brokerLoss{}
	}
	c.live.mu.Unlock()
	tables := c.consensus.Load().fsm
	tables.mu.Lock()
	tables.sets["full"] = full
	tables.mu.Unlock()

	apply("new", invalid)
	apply("b", 0)
	beat("new", invalid)
	beat("b", 0)
	beat("new", 0) // the registered broker has made room
}
