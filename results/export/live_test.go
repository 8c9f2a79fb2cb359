package export

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/results"
)

func scrape(t *testing.T, m *Endpoint) string {
	t.Helper()

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + m.Address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("status %d, %v: %s", resp.StatusCode, err, body)
	}
	return string(body)
}

func TestMetrics(t *testing.T) {
	t.Parallel()

	m, err := Serve("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if text := scrape(t, m); strings.Contains(text, "rmqbench_") {
		t.Errorf("before any run: %s", text)
	}

	m.Begin(&results.Run{
		ID: "r1", Driver: "wire", Protocol: "gRPC", Workload: results.Workload{Name: "w"}, Profile: results.Profile{Name: "p"},
	})
	s := results.Snapshot{Phase: "rush", PhaseIndex: 2, Elapsed: 3 * time.Second, Duration: time.Minute,
		Outcomes: map[string]int64{"timeout": 6},
		Ledger:   results.Ledger{Sent: 100, Acked: 90, Received: 80, Lost: 10, Duplicated: 1},
		Point: results.Point{SpanMillis: 500, LateMicros: 250, Backlog: 12, Lag: map[string]int64{"g": 7, "unknown": -1},
			Rejections: map[string]int64{"2 [TIMEOUT_CLEAN_QUEUE]": 5}, Nodes: map[string]results.NodePoint{
				"broker-a\xff": {CPU: 1.5, AnonBytes: 1024},
			},
			Ops: map[string]results.OpPoint{
				"send": {Planned: 110, Count: 200, P50: 1500, P99: 9000, P999: 77_777, Max: 80_000}, "receive": {Count: 5, P50: 10, P99: 20},
			}}}

	s.Point.SetOp("broker-a", "send", results.OpPoint{Count: 100, Errors: 3, Bytes: 4000, Mean: 2000, P95: 7000})
	s.Latencies = results.Histograms{"send": results.NewHistogram()}
	if err := errors.Join(s.Latencies["send"].RecordValues(1000, 3), s.Latencies["send"].RecordValue(1500)); err != nil {
		t.Fatal(err)
	}

	m.Update(s)
	m.Update(s)

	text := scrape(t, m)
	for _, want := range []string{
		`rmqbench_run_info{driver="wire",profile="p",protocol="gRPC",run="r1",workload="w"} 1`,
		`rmqbench_phase{phase="rush"} 1`, "rmqbench_phase_index 3", "rmqbench_elapsed_seconds 3", "rmqbench_duration_seconds 60",
		"rmqbench_messages_sent_total 100", "rmqbench_messages_acked_total 90", "rmqbench_messages_received_total 80",
		"rmqbench_messages_outstanding 10",
		`rmqbench_messages_unknown_total{outcome="timeout"} 6`, `rmqbench_messages_wrong_total{kind="duplicated"} 1`,
		`rmqbench_messages_refused_total{code="2",kind="[TIMEOUT_CLEAN_QUEUE]"} 10`, `rmqbench_consumer_lag_messages{group="g"} 7`,
		`rmqbench_rate_per_second{operation="send"} 400`, `rmqbench_planned_rate_per_second{operation="send"} 220`,
		`rmqbench_latency_seconds{operation="send",quantile="0.99"} 0.009`,
		`rmqbench_latency_seconds{operation="receive",quantile="0.5"} 1e-05`,
		`rmqbench_broker_rate_per_second{broker="broker-a",operation="send"} 200`,
		`rmqbench_broker_errors_per_second{broker="broker-a",operation="send"} 6`,
		`rmqbench_broker_bytes_per_second{broker="broker-a",operation="send"} 8000`,
		`rmqbench_broker_latency_mean_seconds{broker="broker-a",operation="send"} 0.002`,
		`rmqbench_broker_latency_seconds{broker="broker-a",operation="send",quantile="0.95"} 0.007`,
		`rmqbench_message_latency_seconds_bucket{operation="send",le="0.001"} 6`,
		`rmqbench_message_latency_seconds_count{operation="send"} 8`,
		"rmqbench_lateness_seconds 0.00025", `rmqbench_process_cpu_cores{process="broker-a�"} 1.5`,
	} {
		if !strings.Contains(text, want+"\n") {
			t.Errorf("no %s", want)
		}
	}

	for _, forbidden := range []string{`quantile="0.999"`, "0.077777", `group="unknown"`, `operation="receive",quantile="0.99"`} {
		if strings.Contains(text, forbidden) {
			t.Errorf("%s is there, and is not known", forbidden)
		}
	}

	if t.Failed() {
		t.Log(text)
	}

	m.Begin(&results.Run{ID: "r2"})
	if text := scrape(t, m); !strings.Contains(text, `run="r2"`) || strings.Contains(text, "refused") {
		t.Errorf("a new run begins with what the last one had: %s", text)
	}

	m.Update(s)
	if text := scrape(t, m); !strings.Contains(text, "rmqbench_backlog_messages 12\n") {
		t.Errorf("the run has no backlog: %s", text)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

func TestMetricsLeaveNothingBehind(t *testing.T) {
	before := goleak.IgnoreCurrent()
	m, err := Serve("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	scrape(t, m)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	goleak.VerifyNone(t, before)
}

// The documentation lists exactly the exported metrics.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()

	text, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}

	source, err := parser.ParseFile(token.NewFileSet(), "live.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	names := map[string]bool{}
	for n := range ast.Preorder(source) {
		if call, ok := n.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "newDescription" {
			if name, err := strconv.Unquote(types.ExprString(call.Args[0])); err == nil {
				names["rmqbench_"+name] = true
			}
		}
	}

	for _, d := range append(totalDescs[:], brokerDescs[:]...) {
		names[d.name] = true
	}

	for _, m := range regexp.MustCompile("(?m)^\\| `(rmqbench_\\w+)`").FindAllStringSubmatch(string(text), -1) {
		if !names[m[1]] {
			t.Errorf("%s is described, and is not there", m[1])
		}
		delete(names, m[1])
	}

	for name := range names {
		t.Errorf("%s is not described", name)
	}
}
