package controller

import (
	"testing"
	"time"

	"rmqbench/refbroker/internal/exporter/exportertest"
	"rmqbench/refbroker/protocol"
)

func TestMetrics(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, func(c *Config) {
		c.Metrics.Type = "PROM"
		c.Metrics.Port = 0
	})

	g.broker(1, 0)
	g.broker(2, 0)
	if _, code := g.elect(1); code != protocol.RespSuccess {
		t.Fatalf("no master: code %d", code)
	}

	g.elect(2)
	got := exportertest.Fetch(t, g.nodes[0].exporter.Addr())
	got.SameAsJava(t, "testdata/metrics-5.3.3.txt")

	for _, c := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"role", []string{"peer_id=n0", "group=group1"}, 3},
		{"active_broker_num", []string{"broker_set=b"}, 2},
		{"election_total", []string{"broker_set=b", "election_result=new_master_elected"}, 1},
		{"election_total", []string{"election_result=keep_current_master"}, 1},
		{"request_total", []string{"request_type=CONTROLLER_APPLY_BROKER_ID", "request_handle_status=success"}, 2},
	} {
		if have := got.Value(c.name, c.labels...); have != c.want {
			t.Errorf("%s%v is %v, want %v", c.name, c.labels, have, c.want)
		}
	}
}

// TestMetricsOfAnyName: a heartbeat may come from anybody, and name its broker with any bytes. The
// controller still has metrics.
func TestMetricsOfAnyName(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, func(c *Config) {
		c.Metrics.Type = "PROM"
		c.Metrics.Port = 0
	})

	h := protocol.BrokerHeartbeatRequestHeader{
		ClusterName: "c", BrokerName: "\xff", BrokerAddr: "127.0.0.1:1", BrokerID: 1, TimeoutMillis: time.Hour.Milliseconds(),
	}
	if code := g.invoke(protocol.CodeBrokerHeartbeat, &h, nil, nil, nil); code != protocol.RespSuccess {
		t.Fatalf("heartbeat: code %d", code)
	}
	if n := exportertest.Fetch(t, g.nodes[0].exporter.Addr()).Value("active_broker_num", "broker_set=\uFFFD"); n != 1 {
		t.Errorf("%v replicas live, want 1", n)
	}
}
