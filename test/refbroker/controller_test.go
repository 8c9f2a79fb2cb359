//go:build java

package refbroker_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// Java's mqadmin against a Go controller.
func TestMqadminOnGoController(t *testing.T) {
	t.Parallel()
	conf, addrs := controllerConf(t, 1)
	goNode(t, "controller", conf[0])
	controllerTranscript(t, startAdmin(t), addrs[0])
}

// replica talks to a controller like a broker, but stores nothing.
type replica struct {
	id     int64
	addr   string
	client *remoting.Client
	stop   context.CancelFunc
}

const replicaName = "broker-r"

// newReplica applies for an id, registers and begins to send heartbeats.
func newReplica(t *testing.T, controller string, id int64) *replica {
	t.Helper()

	quiet := slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(context.Background())
	r := &replica{id: id, client: remoting.NewClient(remoting.ClientOptions{Log: quiet}), stop: cancel}
	l := remoting.NewServer(remoting.ServerOptions{Log: quiet})
	at, err := l.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	r.addr = at.String()
	t.Cleanup(func() {
		r.kill()
		l.Close()
	})

	r.invoke(t, controller, protocol.CodeControllerApplyBrokerID, &protocol.ApplyBrokerIDRequestHeader{
		ClusterName: "c", BrokerName: replicaName, BrokerID: id, CheckCode: r.addr + ";1",
	}, nil)
	r.invoke(t, controller, protocol.CodeControllerRegisterBroker, &protocol.RegisterBrokerToControllerRequestHeader{
		ClusterName: "c", BrokerName: replicaName, BrokerID: id, BrokerAddress: r.addr,
	}, nil)

	beat := func() {
		h := protocol.BrokerHeartbeatRequestHeader{
			ClusterName: "c", BrokerName: replicaName, BrokerAddr: r.addr, BrokerID: id, TimeoutMillis: 600_000,
		}
		r.invoke(t, controller, protocol.CodeBrokerHeartbeat, &h, nil)
	}

	beat()
	go func() {
		for ctx.Err() == nil {
			select {
			case <-time.After(time.Second):
				_ = r.client.Oneway(controller,
					&protocol.Command{Code: protocol.CodeBrokerHeartbeat, Fields: protocol.HeaderFields(&protocol.BrokerHeartbeatRequestHeader{
						ClusterName: "c", BrokerName: replicaName, BrokerAddr: r.addr, BrokerID: id, TimeoutMillis: 600_000})})
			case <-ctx.Done():
			}
		}
	}()
	return r
}

func (r *replica) kill() {
	r.stop()
	r.client.Close()
}

// invoke sends a request to the controller, and retries while there is no leader.
func (r *replica) invoke(
	t *testing.T, controller string, code protocol.RequestCode, header protocol.Header, body any,
) (resp *protocol.Command) {
	t.Helper()

	cmd := &protocol.Command{Code: code, Fields: protocol.HeaderFields(header)}
	if body != nil {
		cmd.Body = protocol.Marshal(body)
	}

	eventually.NoError(t, func() (err error) {
		if resp, err = r.client.Invoke(t.Context(), controller, cmd); err != nil {
			return err
		}
		return harness.Expect(resp.Status != protocol.RespControllerNotLeader, "request %d: there is no leader", code)
	})

	if resp.Status != protocol.RespSuccess {
		t.Fatalf("request %d: %+v", code, resp)
	}
	return resp
}

// controllerTranscript has mqadmin see and change what a controller knows.
func controllerTranscript(t *testing.T, a *mqadmin, addr string) {
	t.Helper()
	all := func(words ...string) []string { return words }
	one := newReplica(t, addr, 1)
	two := newReplica(t, addr, 2)
	one.invoke(t, addr, protocol.CodeControllerElectMaster,
		&protocol.ElectMasterRequestHeader{ClusterName: "c", BrokerName: replicaName, BrokerID: 1}, nil)
	one.invoke(t, addr, protocol.CodeControllerAlterSyncStateSet,
		&protocol.AlterSyncStateSetRequestHeader{BrokerName: replicaName, MasterBrokerID: 1, MasterEpoch: 1},
		&protocol.SyncStateSet{SyncStateSet: []int64{1, 2}, SyncStateSetEpoch: 1})

	a.want(all("#ControllerGroup\tgroup1\n", "#ControllerLeaderId\tn0\n", "#ControllerLeaderAddress\t"+addr+"\n",
		"#Peer:\tn0:"+addr+"\n"),
		"getControllerMetaData", "-a", addr)
	a.want(all("update controller config success!"), "updateControllerConfig", "-a", addr, "-k",
		"electMasterMaxRetryCount", "-v", "7")
	a.want(all("controllerDLegerSelfId", "electMasterMaxRetryCount                          =  7\n"),
		"getControllerConfig", "-a", addr)
	a.want(all("#MasterBrokerId\t1\n", "#MasterAddr\t"+one.addr+"\n", "#MasterEpoch\t1\n", "#SyncStateSetEpoch\t2\n",
		"#SyncStateSetNums\t2\n", two.addr),
		"getSyncStateSet", "-a", addr, "-b", replicaName)
	a.want(all("#BrokerMasterAddr\t"+two.addr+"\n", "#MasterEpoch\t2\n", "#SyncStateSetEpoch\t3\n"),
		"electMaster", "-a", addr, "-b", "2", "-bn", replicaName, "-c", "c")
	a.want(all("#MasterBrokerId\t2\n", "#SyncStateSetNums\t1\n", "NotInSyncReplica:"), "getSyncStateSet", "-a", addr, "-b",
		replicaName)
	if out := a.run("cleanBrokerMetadata", "-a", addr, "-bn", replicaName, "-c", "c", "-b", "1"); !strings.Contains(out,
		"still alive") {
		t.Errorf("a living replica was forgotten:\n%s", out)
	}
	one.kill()
	a.await("clear broker "+replicaName+" metadata from controller success!", "cleanBrokerMetadata", "-a", addr, "-bn",
		replicaName, "-c", "c", "-b", "1")
	if out := a.run("getSyncStateSet", "-a", addr, "-b", replicaName); strings.Contains(out, one.addr) ||
		!strings.Contains(out, two.addr) {
		t.Errorf("after one of two was cleaned:\n%s", out)
	}
}
