package exporter

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/task"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	collector "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	resource "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
)

// pusher gathers a node's metrics at intervals and sends them as OTLP
// (opentelemetry/proto/metrics/v1/metrics.proto in https://github.com/open-telemetry/opentelemetry-proto).
type pusher struct {
	source  prometheus.Gatherer
	meter   string
	log     *slog.Logger
	send    func(context.Context, *otlp.ResourceMetrics) error
	timeout time.Duration // of one export
	delta   bool          // reset the counts after each successful export

	since  time.Time              // when the counts began
	sent   map[string]*dto.Metric // with delta: the counts of the last successful export
	failed bool                   // the last export failed
}

// push starts a pusher for the exporter that the settings select.
func (s *Settings) push(meter string, source prometheus.Gatherer, log *slog.Logger) (*Exporter, error) {
	p := &pusher{source: source, meter: meter, log: log, delta: s.Delta, since: time.Now()}
	p.send = p.toLog
	every := time.Duration(s.LogEvery) * time.Millisecond
	if s.kind() == otlpGRPC {
		var err error
		if p.send, err = s.toCollector(); err != nil {
			return nil, err
		}
		every = time.Duration(s.Interval) * time.Millisecond
	}

	p.timeout = cmp.Or(time.Duration(s.Timeout)*time.Millisecond, every)
	log.Info("pushing metrics", "metricsExporterType", s.Type, "every", every)
	return p.start(every), nil
}

// start exports at intervals until the Exporter is closed, and then once more.
func (p *pusher) start(every time.Duration) *Exporter {
	ctx, cancel := context.WithCancel(context.Background())
	closing := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		task.Every(closing, every, func() { p.export(ctx) })
		if !p.failed { // do not delay the shutdown for a collector that is down
			p.export(ctx)
		}
	}()

	return &Exporter{shutdown: func() error {
		defer cancel()
		defer time.AfterFunc(closeTimeout, cancel).Stop()
		close(closing)
		<-done
		return nil
	}}
}

// export sends the metrics once. Of several failures in a row only the first is logged.
func (p *pusher) export(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()

	err := p.exportOnce(ctx)
	if err != nil && !p.failed {
		p.log.Warn("metrics export failed; further failures are not logged until it succeeds", "err", err)
	} else if err == nil && p.failed {
		p.log.Info("metrics export recovered")
	}

	p.failed = err != nil
}

func (p *pusher) exportOnce(ctx context.Context) error {
	all, err := p.source.Gather()
	if err != nil {
		return err
	}

	now := time.Now()
	if err := p.send(ctx, p.message(all, now)); err != nil {
		return err
	}
	if p.delta {
		p.since = now
		p.sent = countersByKey(all)
	}

	return nil
}

// toLog writes metrics into the log, as JSON.
func (p *pusher) toLog(_ context.Context, all *otlp.ResourceMetrics) error {
	text, err := protojson.MarshalOptions{UseEnumNumbers: true}.Marshal(all) // as OTLP's JSON encoding requires
	if err == nil {
		p.log.Info("metrics", "otlp", json.RawMessage(text))
	}
	return err
}

// toCollector returns a function that sends metrics to the configured collector. It uses a new connection each
// time, because a failed gRPC connection backs off before it retries.
func (s *Settings) toCollector() (func(context.Context, *otlp.ResourceMetrics) error, error) {
	to, err := s.endpoint()
	if err != nil {
		return nil, err
	}

	headers, err := s.headers()
	if err != nil {
		return nil, err
	}

	security := credentials.NewTLS(nil)
	if to.Scheme == "http" {
		security = insecure.NewCredentials()
	}

	target := "dns:///" + to.Host
	options := []grpc.DialOption{grpc.WithTransportCredentials(security), grpc.WithDisableServiceConfig()}
	if s.Network != nil { // only then: gRPC's own dialer honors HTTPS_PROXY
		target = "passthrough:///" + to.Host
		options = append(options, grpc.WithContextDialer(s.Network.Dial))
	}

	return func(ctx context.Context, all *otlp.ResourceMetrics) error {
		conn, err := grpc.NewClient(target, options...)
		if err != nil {
			return err
		}
		defer conn.Close() //nolint:errcheck // nothing is under way

		ctx = metadata.NewOutgoingContext(ctx, metadata.New(headers))
		request := &collector.ExportMetricsServiceRequest{ResourceMetrics: []*otlp.ResourceMetrics{all}}
		if _, err = collector.NewMetricsServiceClient(conn).Export(ctx, request); err != nil {
			return fmt.Errorf("%s: %w", to, err)
		}

		return nil
	}, nil
}

// endpoint returns the URL of the collector, with a port.
func (s *Settings) endpoint() (*url.URL, error) {
	text := s.Target
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}

	defaultPorts := map[string]string{"http": "80", "https": "443"} // of the supported schemes
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || defaultPorts[u.Scheme] == "" {
		return nil, fmt.Errorf("metricsGrpcExporterTarget is %q, want http://host:port, or https://host:port for TLS", s.Target)
	}

	u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]))
	return u, nil
}

// message converts the changed series to OTLP.
func (p *pusher) message(all []*dto.MetricFamily, now time.Time) *otlp.ResourceMetrics {
	m := &otlp.ScopeMetrics{Scope: &common.InstrumentationScope{Name: p.meter}}
	for _, f := range all {
		if changed := p.changedSeries(f, now); len(changed) > 0 {
			m.Metrics = append(m.Metrics, p.metric(f, changed))
		}
	}
	return &otlp.ResourceMetrics{Resource: &resource.Resource{}, ScopeMetrics: []*otlp.ScopeMetrics{m}}
}

// series is one time series, with the counts that have already been exported.
type series struct {
	now, sent *dto.Metric // sent is nil if nothing was exported
	from, to  uint64      // the period of the counts, ns since 1970
}

// changedSeries returns the series of a metric that have changed since the last export. Without delta, that is all.
func (p *pusher) changedSeries(f *dto.MetricFamily, now time.Time) (all []series) {
	for _, m := range f.Metric {
		sent := p.sent[seriesKey(f, m)]
		if sent != nil && sampleCount(m) == sampleCount(sent) {
			continue
		}
		if sampleCount(m) < sampleCount(sent) { // a reset, as when a topic was deleted and created again
			sent = nil
		}
		all = append(all, series{m, sent, uint64(p.since.UnixNano()), uint64(now.UnixNano())})
	}

	return all
}

// countersByKey returns all series but gauges, by seriesKey.
func countersByKey(all []*dto.MetricFamily) map[string]*dto.Metric {
	found := map[string]*dto.Metric{}
	for _, f := range all {
		for _, m := range f.Metric {
			if m.Gauge == nil {
				found[seriesKey(f, m)] = m
			}
		}
	}

	return found
}

// seriesKey identifies a series by its metric and its sorted labels. \xff does not occur in UTF-8.
func seriesKey(f *dto.MetricFamily, m *dto.Metric) string {
	var b strings.Builder
	b.WriteString(f.GetName())
	for _, l := range m.Label {
		b.WriteString("\xff" + l.GetName() + "\xff" + l.GetValue())
	}
	return b.String()
}

func sampleCount(m *dto.Metric) float64 {
	return m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
}

func (p *pusher) metric(f *dto.MetricFamily, changed []series) *otlp.Metric {
	name, unit := otlpNameAndUnit(f.GetName())
	m := &otlp.Metric{Name: name, Description: f.GetHelp(), Unit: unit}
	counted := otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_CUMULATIVE
	if p.delta {
		counted = otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA
	}

	switch f.GetType() {
	case dto.MetricType_COUNTER:
		m.Data = &otlp.Metric_Sum{Sum: &otlp.Sum{
			DataPoints:             points(changed, series.number),
			AggregationTemporality: counted,
			IsMonotonic:            true,
		}}
	case dto.MetricType_HISTOGRAM:
		m.Data = &otlp.Metric_Histogram{Histogram: &otlp.Histogram{
			DataPoints:             points(changed, series.histogram),
			AggregationTemporality: counted,
		}}
	default:
		m.Data = &otlp.Metric_Gauge{Gauge: &otlp.Gauge{DataPoints: points(changed, series.number)}}
	}

	return m
}

func points[T any](changed []series, point func(series) T) (all []T) {
	for _, s := range changed {
		all = append(all, point(s))
	}
	return all
}

// otlpNameAndUnit returns the name and unit that Java's nodes use in OTLP. The Prometheus name ends in the unit.
func otlpNameAndUnit(metric string) (string, string) {
	for end, unit := range map[string]string{
		"_milliseconds": "milliseconds", "_microseconds": "us", "_seconds": "seconds", "_bytes": "bytes",
	} {
		name, ok := strings.CutSuffix(metric, end)
		switch {
		case ok && strings.HasSuffix(name, "_behind"): // the unit is part of Java's name too
			return metric, unit
		case ok && name == "rocketmq_finish_message_latency":
			return name, "ms"
		case ok:
			return name, unit
		}
	}

	return metric, ""
}

// number returns the value of a gauge or the increase of a counter, as an integer like all of Java's.
func (s series) number() *otlp.NumberDataPoint {
	value := s.now.GetGauge().GetValue() + s.now.GetCounter().GetValue() - s.sent.GetCounter().GetValue()
	return &otlp.NumberDataPoint{
		Attributes:        attributes(s.now),
		StartTimeUnixNano: s.from,
		TimeUnixNano:      s.to,
		Value:             &otlp.NumberDataPoint_AsInt{AsInt: int64(value)},
	}
}

// histogram returns the increase of a histogram. Prometheus's buckets are cumulative; OTLP's are not.
func (s series) histogram() *otlp.HistogramDataPoint {
	now := s.now.GetHistogram()
	sent := s.sent.GetHistogram()
	sum := now.GetSampleSum() - sent.GetSampleSum()
	h := &otlp.HistogramDataPoint{
		Attributes:        attributes(s.now),
		StartTimeUnixNano: s.from,
		TimeUnixNano:      s.to,
		Count:             now.GetSampleCount() - sent.GetSampleCount(),
		Sum:               &sum,
	}

	var lower uint64
	for i, b := range now.Bucket {
		below := b.GetCumulativeCount()
		if sent != nil {
			below -= sent.Bucket[i].GetCumulativeCount()
		}
		h.ExplicitBounds = append(h.ExplicitBounds, b.GetUpperBound())
		h.BucketCounts = append(h.BucketCounts, below-lower)
		lower = below
	}

	h.BucketCounts = append(h.BucketCounts, h.Count-lower)
	return h
}

// attributes returns the labels of a series, with the types that they have in Java.
func attributes(m *dto.Metric) (all []*common.KeyValue) {
	for _, l := range m.Label {
		a := &common.KeyValue{Key: l.GetName(), Value: &common.AnyValue{}}
		switch l.GetName() {
		case scopeLabel:
			continue
		case "is_system", "is_retry", "is_long_polling":
			a.Value.Value = &common.AnyValue_BoolValue{BoolValue: l.GetValue() == "true"}
		case "queue_id":
			id, _ := strconv.ParseInt(l.GetValue(), 10, 64)
			a.Value.Value = &common.AnyValue_IntValue{IntValue: id}
		default:
			a.Value.Value = &common.AnyValue_StringValue{StringValue: l.GetValue()}
		}

		all = append(all, a)
	}

	return all
}
