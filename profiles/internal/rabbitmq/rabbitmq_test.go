package rabbitmq

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/profiles/target"
)

func TestPromiseAfterTune(t *testing.T) {
	for _, c := range []struct {
		nodes            int
		queueType, tuned string
		requested, given target.Durability
	}{
		{1, "quorum", "classic", target.Memory, target.Memory},
		{1, "stream", "stream", target.Memory, target.Memory},
		{1, "stream", "quorum", target.Fsync, target.Fsync}, // streams never sync
		{3, "classic", "quorum", target.Fsync, target.Replicated},
		{3, "stream", "stream", target.Replicated, target.Replicated},
		{3, "stream", "classic", target.Memory, target.Memory},
	} {
		spec := &target.Spec{Nodes: make([]target.NodeSpec, c.nodes), Client: map[string]string{queueTypeKey: c.queueType}}
		a := New(spec, target.Options{})
		tuning, err := a.Tune(c.requested)
		spec.Client = tuning.Client
		if given := a.Promise(nil).Level; err != nil || spec.Client[queueTypeKey] != c.tuned || given != c.given {
			t.Errorf("%+v: got %v, which gives %s, and error %v", c, tuning, given, err)
		}
	}
}

func TestPasswordIsInNoFile(t *testing.T) {
	spec := &target.Spec{Nodes: make([]target.NodeSpec, 1), Access: target.Access{AccessKey: "bench", SecretKey: "hush"}}
	launch := New(spec, target.Options{}).(*adapter).Configure(0, []target.Placement{{ConfigFile: "a.conf"}})
	for name, content := range launch.Files {
		if strings.Contains(string(content), "hush") {
			t.Errorf("%s has the password", name)
		}
	}
}

func TestFindServer(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("PATH", filepath.Join(root, "sbin"))
	if _, err := findServer(); err == nil || !strings.Contains(err.Error(), "apt-get install rabbitmq-server") {
		t.Errorf("without a server: %v", err)
	}

	// Debian's wrapper, and the script that it runs as another user.
	for _, name := range []string{"sbin/rabbitmq-server", "lib/rabbitmq/bin/rabbitmq-server"} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
		if got, err := findServer(); got != path || err != nil {
			t.Errorf("got %s, %v; want %s", got, err, path)
		}
	}
}

func TestMasterLeadsTheLoad(t *testing.T) {
	var queues []queue
	var nodes []target.Node
	var names []string
	for range 3 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(queues)
		}))
		defer server.Close()
		port := portOf(server.Listener.Addr().String()) - managementOffset
		nodes = append(nodes, target.Node{Address: target.Placement{Port: port}.Address(), PID: 1})
		names = append(names, nodeName(port))
	}

	queues = []queue{{"orders", "quorum", names[0]}, {"probe", "quorum", names[0]}, {"shop@orders", "quorum", names[1]}}
	inspector := New(&target.Spec{}, target.Options{}).Inspector(target.Endpoints{Nodes: func() []target.Node { return nodes }})
	for _, canElect := range []bool{true, false} {
		roles, err := inspector.Roles(t.Context())
		if g := roles.Groups[0]; err != nil || g.Master != nodes[1].Address || g.Replicas[0].InSync != canElect {
			t.Errorf("with a majority left %t: got %+v, %v", canElect, g, err)
		}
		nodes[2].PID = 0
	}
}
