package main

import (
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/runner"
)

// A target that rejects the user gives one error, with advice.
func TestUnknownUser(t *testing.T) {
	t.Parallel()
	server := remoting.NewServer(remoting.ServerOptions{})
	server.HandleDefault(func(r *remoting.Request) {
		if r.Code != protocol.CodeGetBrokerClusterInfo { // name servers have no access control
			r.Error(protocol.RespNoPermission, "check signature failed.")
			return
		}
		self := protocol.BrokerData{Cluster: "c", BrokerName: "broker-a", BrokerAddrs: map[int64]string{0: r.Conn.Local().String()}}
		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": self}})})
	})
	addr, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	args := []string{"run", "smoke.yaml", "--driver", "wire", "--profile", "external", "--set", "namesrv=" + addr.String(), "--out"}
	for want, user := range map[string][]string{
		"the target has access control: add --set accessKey=NAME":      nil,
		"access control does not know the user: check accessKey, and ": {"--set", "accessKey=bench"},
	} {
		stdout, stderr, code := executeWith(t, map[string]string{runner.SecretKeyEnv: "hush"}, append(append(args, t.TempDir()), user...)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, want) || strings.Count(stderr, "check signature failed") != 1 {
			t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
		}
	}
}
