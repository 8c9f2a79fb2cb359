package activemq

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"rmqbench/profiles/target"
)

// What Tune sets for a level gives that promise, or the one that the topology cannot avoid.
func TestTuneKeepsItsPromise(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		newAdapter  func(*target.Spec, target.Options) target.Adapter
		kind        target.Kind
		nodes       int
		level, want target.Durability
	}{
		{NewClassic, target.Java, 1, target.Memory, target.Memory},
		{NewClassic, target.Java, 1, target.Fsync, target.Fsync},
		{NewArtemis, target.Java, 1, target.Memory, target.Memory},
		{NewArtemis, target.Java, 1, target.Fsync, target.Fsync},
		{NewArtemis, target.Java, 2, target.Replicated, target.Replicated},
		{NewArtemis, target.Java, 2, target.Memory, target.Replicated},
	} {
		a := tt.newAdapter(&target.Spec{Kind: tt.kind, Nodes: make([]target.NodeSpec, tt.nodes)}, target.Options{})
		tuning, err := a.Tune(tt.level)
		if got := a.Promise(tuning.Broker); err != nil || got.Level != tt.want {
			t.Errorf("%T with %d %s nodes, tuned for %s: %+v, %v", a, tt.nodes, tt.kind, tt.level, got, err)
		}
	}

	external := NewArtemis(&target.Spec{Kind: target.External, Nodes: make([]target.NodeSpec, 2)}, target.Options{})
	if _, err := external.TuneClients(target.Fsync); err != nil || external.ObservedPromise(nil).Level != "" {
		t.Errorf("external Artemis promises %+v, %v", external.ObservedPromise(nil), err)
	}

	if _, err := NewClassic(new(target.Spec), target.Options{}).Tune(target.Replicated); err == nil {
		t.Error("ActiveMQ Classic promises to replicate")
	}
}

// The server that listens is the master. The other is in sync only if its present process has said so.
func TestRolesOfPair(t *testing.T) {
	t.Parallel()

	active, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer active.Close()

	for _, tt := range []struct {
		log    string
		pid    int
		inSync bool
	}{
		{"AMQ221000 AMQ221109", 1, false},
		{"AMQ221000 AMQ221109 AMQ221031", 1, true},
		{"AMQ221000 AMQ221109 AMQ221031", 0, false}, // it was killed
		{"AMQ221000 AMQ221109 AMQ221031 AMQ221007", 1, false},
		{"AMQ221000 AMQ221109 AMQ221031 AMQ221000", 1, false},
	} {
		nodes := []target.Node{
			{Address: "127.0.0.1:1", PID: tt.pid, Log: filepath.Join(t.TempDir(), "log")}, {Address: active.Addr().String()},
		}
		if err := os.WriteFile(nodes[0].Log, []byte(tt.log), 0o600); err != nil {
			t.Fatal(err)
		}

		roles, err := new(artemis).Inspector(target.Endpoints{Nodes: func() []target.Node { return nodes }}).Roles(t.Context())
		if g := roles.Groups[0]; err != nil || g.Master != nodes[1].Address || g.Replicas[0].InSync != tt.inSync {
			t.Errorf("after %s, with PID %d: %+v, %v", tt.log, tt.pid, g, err)
		}
	}
}
