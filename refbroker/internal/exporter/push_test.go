package exporter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protojson"

	"rmqbench/refbroker/internal/exporter/exportertest"
)

// example has a metric of each kind.
type example struct {
	*prometheus.Registry
	in    *prometheus.CounterVec
	sizes prometheus.Histogram
}

func newExample() *example {
	e := &example{
		prometheus.NewRegistry(),
		prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rocketmq_messages_in_total", Help: "Sent."},
			[]string{"topic", "is_system"}),
		prometheus.NewHistogram(prometheus.HistogramOpts{Name: "rocketmq_message_size", Help: "Bytes.", Buckets: []float64{2, 5}}),
	}

	late := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "rocketmq_pop_revive_latency_milliseconds", Help: "Overdue."},
		[]string{"queue_id"})
	late.WithLabelValues("3").Set(70)
	behind := prometheus.NewGauge(prometheus.GaugeOpts{Name: "rocketmq_storage_flush_behind_bytes", Help: "Not on disk."})
	e.MustRegister(e.in, e.sizes, late, behind)
	e.count()
	return e
}

func (e *example) count() {
	for _, size := range []float64{1, 4, 5, 9} {
		e.in.WithLabelValues("orders", "false").Inc()
		e.sizes.Observe(size)
	}
}

// asJSON is the example in the JSON of OpenTelemetry, without times. NODE are the labels of all metrics.
const asJSON = `{"resource":{},"scopeMetrics":[{"scope":{"name":"broker-meter"},"metrics":[
{"name":"rocketmq_message_size","description":"Bytes.","histogram":{"dataPoints":[{"attributes":[NODE],
"count":"4","sum":19,"bucketCounts":["1","2","1"],"explicitBounds":[2,5]}],"aggregationTemporality":2}},
{"name":"rocketmq_messages_in_total","description":"Sent.","sum":{"dataPoints":[
{"attributes":[{"key":"is_system","value":{"boolValue":false}},NODE,
{"key":"topic","value":{"stringValue":"orders"}}],"asInt":"4"}],
"aggregationTemporality":2,"isMonotonic":true}},
{"name":"rocketmq_pop_revive_latency","description":"Overdue.","unit":"milliseconds","gauge":{"dataPoints":[
{"attributes":[NODE,{"key":"queue_id","value":{"intValue":"3"}}],"asInt":"70"}]}},
{"name":"rocketmq_storage_flush_behind_bytes","description":"Not on disk.","unit":"bytes","gauge":{"dataPoints":[
{"attributes":[NODE],"asInt":"0"}]}}]}]}`

var (
	node  = `{"key":"node_id","value":{"stringValue":"broker-a"}},{"key":"node_room","value":{"stringValue":"b12"}}`
	times = regexp.MustCompile(`"(startT|t)imeUnixNano":"[0-9]{19}",`)
)

// start exports the example.
func start(t *testing.T, s Settings, log *slog.Logger) *Exporter {
	t.Helper()
	s.Label = "node_room:b12,node_id:x"
	e, err := Start(&s, "", prometheus.Labels{scopeLabel: "broker-meter", "node_id": "broker-a"}, log, newExample())
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// compare compares an export with the example.
func compare(t *testing.T, exported []byte) {
	t.Helper()

	var text bytes.Buffer
	if err := json.Compact(&text, exported); err != nil {
		t.Fatal(err)
	}

	want := strings.NewReplacer("NODE", node, "\n", "").Replace(asJSON)
	got := times.ReplaceAllString(text.String(), "")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestCollectorGetsMetrics(t *testing.T) {
	t.Parallel()

	c := exportertest.NewCollector(t)
	s := DefaultSettings()
	s.Type = "OTLP_GRPC"
	s.Target = c.URL
	s.Interval = 20
	s.Header = "Authorization:Basic YTpi,tenant:shop"
	e := start(t, s, slog.New(slog.DiscardHandler))
	got := c.Next()
	if err := e.Close(); err != nil {
		t.Error(err)
	}
	if h := fmt.Sprint(got.Header["authorization"], got.Header["tenant"]); h != "[Basic YTpi] [shop]" {
		t.Errorf("headers %s", h)
	}

	text, err := protojson.MarshalOptions{UseEnumNumbers: true}.Marshal(got.Metrics)
	if err != nil {
		t.Fatal(err)
	}

	compare(t, text)
}

// TestLogGetsMetrics: at the latest when the node stops.
func TestLogGetsMetrics(t *testing.T) {
	t.Parallel()

	var said bytes.Buffer
	s := DefaultSettings()
	s.Type = "LOG"
	if err := start(t, s, slog.New(slog.NewTextHandler(&said, nil))).Close(); err != nil {
		t.Error(err)
	}

	_, quoted, _ := strings.Cut(said.String(), "msg=metrics otlp=")
	text, err := strconv.Unquote(strings.TrimSpace(quoted))
	if err != nil {
		t.Fatalf("%v in %s", err, &said)
	}

	compare(t, []byte(text))
}

// TestDelta: each export has what was counted since the last one that arrived.
func TestDelta(t *testing.T) {
	t.Parallel()

	var said bytes.Buffer
	var got *otlp.ResourceMetrics
	var lost error
	e := newExample()
	p := &pusher{source: e, delta: true, since: time.Unix(1, 0), timeout: time.Hour,
		log: slog.New(slog.NewTextHandler(&said, nil)), send: func(_ context.Context, m *otlp.ResourceMetrics) error {
			got = m
			return lost
		}}

	from := p.since
	for i, step := range []struct {
		change func()
		lost   error
		want   string
	}{
		{func() {}, nil, "[1 2 1] 4 "},
		{func() {}, nil, ""},
		{e.count, errors.New("gone"), "[1 2 1] 4 "},
		{e.count, errors.New("gone"), "[2 4 2] 8 "},
		{e.count, nil, "[3 6 3] 12 "},
		{func() {
			e.in.Reset()
			e.count()
		}, nil, "[1 2 1] 4 "},
	} {
		step.change()
		lost = step.lost
		p.export(t.Context())
		counted, began, ended := countsOf(got)
		if counted != step.want || began != uint64(from.UnixNano()) {
			t.Errorf("step %d: %q from %d, want %q from %d", i, counted, began, step.want, from.UnixNano())
		}
		if lost == nil {
			from = time.Unix(0, int64(ended))
		}
	}

	if lines := strings.Count(said.String(), "\n"); lines != 2 {
		t.Errorf("want a line for the failures and one for their end: %s", &said)
	}
}

// countsOf returns the counts in an export, and its times.
func countsOf(all *otlp.ResourceMetrics) (counted string, from, to uint64) {
	for _, m := range all.ScopeMetrics[0].Metrics {
		for _, d := range m.GetHistogram().GetDataPoints() {
			counted += fmt.Sprint(d.BucketCounts, " ")
		}

		for _, d := range m.GetSum().GetDataPoints() {
			counted += fmt.Sprint(d.GetAsInt(), " ")
		}

		for _, d := range m.GetGauge().GetDataPoints() {
			from = d.StartTimeUnixNano
			to = d.TimeUnixNano
		}
	}

	return counted, from, to
}

// A collector that does not respond blocks nothing, and is logged once.
func TestUnresponsiveCollector(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		exports := 0
		p := &pusher{source: newExample(), timeout: 3 * time.Second, log: slog.New(slog.NewTextHandler(&said, nil)),
			send: func(ctx context.Context, _ *otlp.ResourceMetrics) error {
				exports++
				<-ctx.Done()
				return ctx.Err()
			}}

		e := p.start(time.Minute)
		time.Sleep(time.Hour + time.Second) // of the test's own clock; the last export runs
		began := time.Now()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
		if took, lines := time.Since(began), strings.Count(said.String(), "\n"); exports != 60 || took != closeTimeout || lines != 1 {
			t.Errorf("asked %d times, closed after %s, log: %s", exports, took, &said)
		}
	})
}

// Without http:// the connection uses TLS, and the collector's certificate is verified.
func TestCollectorCertificateIsVerified(t *testing.T) {
	t.Parallel()

	other := httptest.NewUnstartedServer(nil)
	other.EnableHTTP2 = true
	other.Config.ErrorLog = log.New(io.Discard, "", 0)
	other.StartTLS()
	defer other.Close()

	s := Settings{Target: other.Listener.Addr().String()}
	send, err := s.toCollector()
	if err != nil {
		t.Fatal(err)
	}
	if err := send(t.Context(), &otlp.ResourceMetrics{}); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v", err)
	}
}

// TestOTLPNameAndUnit: names and units are those of Java's nodes.
func TestOTLPNameAndUnit(t *testing.T) {
	t.Parallel()

	for metric, want := range map[string][2]string{
		"rocketmq_rpc_latency_milliseconds":            {"rocketmq_rpc_latency", "milliseconds"},
		"rocketmq_finish_message_latency_milliseconds": {"rocketmq_finish_message_latency", "ms"},
		"rocketmq_delay_message_latency_seconds":       {"rocketmq_delay_message_latency", "seconds"},
	} {
		if name, unit := otlpNameAndUnit(metric); name != want[0] || unit != want[1] {
			t.Errorf("%s is %s in %s, want %v", metric, name, unit, want)
		}
	}
}

func TestEndpoint(t *testing.T) {
	t.Parallel()

	for target, want := range map[string]string{
		"collector:4317": "https://collector:4317", "http://collector": "http://collector:80", "https://[::1]": "https://[::1]:443",
		"ftp://collector:4317": "", ":4317": "", "http://:4317": "", "http://collector:port": "",
	} {
		s := Settings{Target: target}
		if u, err := s.endpoint(); (err != nil) != (want == "") || (err == nil && u.String() != want) {
			t.Errorf("%s: %v, %v, want %q", target, u, err, want)
		}
	}
}
