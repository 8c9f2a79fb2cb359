package controller

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func withCredentials(c *Config) {
	c.Nodes.InnerClient = `{"accessKey":"node","secretKey":"node-secret"}`
}

// Heartbeats and changes need the nodes' credentials. Queries do not, and reveal no secret.
func TestRequestsNeedCredentials(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, withCredentials)
	credentials, _ := g.cfgs[0].Nodes.Credentials()
	node := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout, Credentials: credentials})
	defer node.Close()

	invoke := func(client *remoting.Client, code protocol.RequestCode, body string) *protocol.Command {
		resp, err := client.Invoke(t.Context(), g.addr(g.leader()), &protocol.Command{Code: code, Body: []byte(body)})
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	for _, code := range []protocol.RequestCode{
		protocol.CodeBrokerHeartbeat, protocol.CodeControllerAlterSyncStateSet, protocol.CodeControllerElectMaster,
		protocol.CodeControllerRegisterBroker, protocol.CodeControllerApplyBrokerID, protocol.CodeCleanBrokerData,
		protocol.CodeUpdateControllerConfig,
	} {
		if resp := invoke(g.client, code, ""); resp.Status != protocol.RespNoPermission {
			t.Errorf("%v of a stranger: %v", code, resp.Err())
		}
		if resp := invoke(node, code, ""); resp.Status == protocol.RespNoPermission {
			t.Errorf("%v of a node: %v", code, resp.Err())
		}
	}

	for _, key := range auth.NodeKeys() {
		if resp := invoke(node, protocol.CodeUpdateControllerConfig, key+"=true"); resp.Status != protocol.RespNoPermission {
			t.Errorf("changing %s: %v", key, resp.Err())
		}
	}

	if resp := invoke(g.client, protocol.CodeGetControllerConfig, ""); resp.Err() != nil ||
		strings.Contains(string(resp.Body), "node-secret") {
		t.Errorf("settings: %v %s", resp.Err(), resp.Body)
	}
}

// Controllers with credentials elect a leader, and reject a caller that knows everything about them but the secret.
// Both ends log what to set.
func TestStrangerOnRaftPort(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 3, func(c *Config) {
		withCredentials(c)
		c.Nodes.AllowUnauthenticatedNodes = true
	})

	g.leader()
	names := func(log *events, msg string) bool {
		lines := log.find(msg)
		return len(lines) == 1 && strings.Contains(lines[0]["reason"], "innerClientAuthenticationCredentials")
	}

	for credentials, logged := range map[string]string{
		"": "controller settings do not match", `{"accessKey":"node","secretKey":"guess"}`: "request rejected",
	} {
		log := &events{}
		gate, _ := auth.NewNodeGate(auth.NodeSettings{InnerClient: credentials}, slog.New(log))
		stranger := newRaftStream(vnet.OrTCP(nil), g.nodes[1].group(), gate, "token", slog.New(log), nil)
		for range 2 {
			if _, err := stranger.Dial(raft.ServerAddress("n0"), testTimeout); err == nil {
				t.Errorf("a caller with the credentials %q is accepted", credentials)
			}
		}

		if !names(log, "controller settings do not match") || !names(g.log, logged) {
			t.Errorf("credentials %q: the caller logs %v", credentials, log.all)
		}

		_ = stranger.Close()
	}
}
