package exporter

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"rmqbench/refbroker/internal/exporter/exportertest"
)

// serveLabelled serves metrics for Prometheus, with the labels of a setting.
func serveLabelled(t *testing.T, setting string, log *slog.Logger, source prometheus.Collector) exportertest.Scrape {
	t.Helper()

	s := DefaultSettings()
	s.Type = "PROM"
	s.Port = 0
	s.Label = setting
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}

	e, err := Start(&s, "127.0.0.1", prometheus.Labels{"node_id": "broker-a"}, log, source)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close() //nolint:errcheck // nothing is under way

	return exportertest.Fetch(t, e.Addr())
}

// TestLabelsOfSettings: they may have any name, as in Java, also one that a metric or the node has.
func TestLabelsOfSettings(t *testing.T) {
	t.Parallel()

	got := serveLabelled(t, "service..name:shop, room:b12,9th:x,topic:none,node_id:none", slog.New(slog.DiscardHandler),
		newExample())
	for name, labels := range map[string][]string{
		"rocketmq_messages_in_total": {"service_name=shop", "_room=b12", "_th=x", "topic=orders", "node_id=broker-a"},
		"rocketmq_message_size":      {"service_name=shop", "topic=none", "node_id=broker-a"},
	} {
		if n := got.Value(name, labels...); n != 4 {
			t.Errorf("%s%v is %v, want 4: %v", name, labels, n, got[name])
		}
	}
}

// TestCollectorGetsAnyName: OpenTelemetry allows more than Prometheus.
func TestCollectorGetsAnyName(t *testing.T) {
	t.Parallel()

	var said bytes.Buffer
	s := DefaultSettings()
	s.Type = "LOG"
	s.Label = "service.name:shop"
	e, err := Start(&s, "", nil, slog.New(slog.NewTextHandler(&said, nil)), newExample())
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(said.String(), `service.name`) {
		t.Errorf("no service.name in %s", &said)
	}
}

// odd collects metrics whose labels come from requests.
type odd struct{ seen *prometheus.CounterVec }

func (odd) Describe(chan<- *prometheus.Desc) {}

func (o odd) Collect(ch chan<- prometheus.Metric) {
	o.seen.Collect(ch)
	for _, group := range []string{"\xff", "\xfe", "G"} {
		ch <- Value(prometheus.GaugeValue, "lag", "Messages.", 1, "group", group)
	}
}

// Requests can name groups with any bytes. That breaks neither the node nor its metrics, even if two names look
// the same.
func TestInvalidUTF8Labels(t *testing.T) {
	t.Parallel()

	var said bytes.Buffer
	o := odd{Counter("seen_total", "Requests.", "group")}
	o.seen.WithLabelValues("a\xffb").Inc()
	times := Histogram("took", "Seconds.", []float64{1}, "group")
	times.WithLabelValues("\xff").Observe(1)
	got := serveLabelled(t, "", slog.New(slog.NewTextHandler(&said, nil)), o)
	if got.Value("seen_total", "group=a\uFFFDb") != 1 || got.Value("lag", "group=G") != 1 || got.Value("lag", "group=\uFFFD") != 1 {
		t.Errorf("got %v", got)
	}
	if !strings.Contains(said.String(), "some metrics are not exported") {
		t.Errorf("nothing about the group that is missing in %s", &said)
	}
}
