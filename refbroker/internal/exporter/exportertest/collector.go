package exportertest

import (
	"context"
	"net"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Collector is an OTLP collector for tests.
type Collector struct {
	collector.UnimplementedMetricsServiceServer
	URL string
	got chan Export
}

// Export is what a collector got with one request.
type Export struct {
	Header  metadata.MD
	Metrics *otlp.ResourceMetrics
}

// Value returns the sum of the values of a metric. Of histograms it is the number of samples.
func (e Export) Value(name string) (sum int64) {
	for _, m := range e.Metrics.ScopeMetrics[0].Metrics {
		if m.Name != name {
			continue
		}

		for _, p := range append(m.GetSum().GetDataPoints(), m.GetGauge().GetDataPoints()...) {
			sum += p.GetAsInt()
		}

		for _, p := range m.GetHistogram().GetDataPoints() {
			sum += int64(p.Count)
		}
	}

	return sum
}

// NewCollector starts a collector, which stops when the test ends.
func NewCollector(t testing.TB) *Collector {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	c := &Collector{URL: "http://" + l.Addr().String(), got: make(chan Export, 1)}
	server := grpc.NewServer()
	collector.RegisterMetricsServiceServer(server, c)
	go server.Serve(l) //nolint:errcheck // exports would fail
	t.Cleanup(server.Stop)
	return c
}

// Next waits for an export. Those that come while nobody waits may be dropped.
func (c *Collector) Next() Export { return <-c.got }

// Export implements the service of a collector.
func (c *Collector) Export(
	ctx context.Context, r *collector.ExportMetricsServiceRequest,
) (*collector.ExportMetricsServiceResponse, error) {
	header, _ := metadata.FromIncomingContext(ctx)
	for _, m := range r.ResourceMetrics {
		select {
		case c.got <- Export{header, m}:
		default:
		}
	}
	return &collector.ExportMetricsServiceResponse{}, nil
}
