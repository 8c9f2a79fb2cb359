package namesrv

import (
	"os"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func withCredentials(c *Config) {
	c.Nodes.InnerClient = `{"accessKey":"node","secretKey":"node-secret"}`
}

// asNode returns a rig whose requests are signed with the name server's credentials.
func (g *rig) asNode() *rig {
	credentials, _ := g.ns.config.Get().Nodes.Credentials()
	client := remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, Credentials: credentials})
	g.t.Cleanup(client.Close)
	return &rig{g.t, g.ns, client}
}

func TestChangesNeedCredentials(t *testing.T) {
	t.Parallel()

	stranger := start(t, withCredentials)
	node := stranger.asNode()

	java := start(t, func(c *Config) {
		withCredentials(c)
		c.Nodes.AllowUnauthenticatedNodes = true
	})

	for _, code := range []protocol.RequestCode{
		protocol.CodePutKVConfig, protocol.CodeDeleteKVConfig, protocol.CodeRegisterBroker, protocol.CodeUnregisterBroker,
		protocol.CodeQueryDataVersion, protocol.CodeBrokerHeartbeat, protocol.CodeWipeWritePermOfBroker,
		protocol.CodeAddWritePermOfBroker, protocol.CodeRegisterTopicInNamesrv, protocol.CodeUpdateNamesrvConfig,
	} {
		for g, want := range map[*rig]bool{stranger: true, node: false, java: false} {
			if resp := g.call(code, ""); (resp.Status == protocol.RespNoPermission) != want {
				t.Errorf("%v: %v, want a rejection: %t", code, resp.Err(), want)
			}
		}
	}
}

// The credentials cannot be read or changed by a request, and other users cannot read the file with them.
func TestCredentialsStaySecret(t *testing.T) {
	t.Parallel()

	stranger := start(t, withCredentials)
	node := stranger.asNode()
	if resp := stranger.call(protocol.CodeGetNamesrvConfig, ""); resp.Err() != nil ||
		strings.Contains(string(resp.Body), "node-secret") {
		t.Errorf("settings: %v %s", resp.Err(), resp.Body)
	}

	for _, key := range auth.NodeKeys() {
		if resp := node.call(protocol.CodeUpdateNamesrvConfig, key+"=true"); resp.Status != protocol.RespNoPermission {
			t.Errorf("changing %s: %v", key, resp.Err())
		}
	}

	node.call(protocol.CodeUpdateNamesrvConfig, "orderMessageEnable=true")
	if info, err := os.Stat(node.ns.config.Get().ConfigStorePath); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the saved settings: %v, %v", info, err)
	}
}
