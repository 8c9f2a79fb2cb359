package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Endpoint serves the latest snapshot of a run to Prometheus. Counters restart from zero with each run of a
// series. It is safe for concurrent use.
type Endpoint struct {
	mu         sync.Mutex
	run        []string // the values of the labels of descInfo
	last       *results.Snapshot
	rejections map[string]int64        // cumulative; a snapshot has only those of its interval
	events     map[[3]string]time.Time // the latest, by the labels of descEvent
	outages    map[string]int64        // the latest in milliseconds, by subject
	nodes      []results.NodeState
	latencies  map[string]buckets // cumulative, by operation

	server  *http.Server
	Address string // host:port that it listens on
	served  chan error
}

// Serve listens on address and serves /metrics until Close is called.
func Serve(address string) (*Endpoint, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}

	m := &Endpoint{Address: l.Addr().String(), served: make(chan error, 1)}
	registry := prometheus.NewRegistry()
	registry.MustRegister(m)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "rmqbench: see /metrics") })
	m.server = &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	go func() { m.served <- m.server.Serve(l) }()
	return m, nil
}

// Close stops the endpoint, and waits a while for scrapes in progress.
func (m *Endpoint) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	err := m.server.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) { // a stalled scraper must not fail the run
		err = m.server.Close()
	}
	if served := <-m.served; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	if err != nil {
		return i18n.Errorf("stopping the metrics endpoint: %w", err)
	}

	return nil
}

// Begin resets the endpoint for a new run. It must be called before Update.
func (m *Endpoint) Begin(run *results.Run) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.last = nil
	m.rejections = map[string]int64{}
	m.latencies = map[string]buckets{}
	m.events = map[[3]string]time.Time{}
	m.outages = map[string]int64{}
	m.nodes = nil
	m.run = []string{run.ID, run.Workload.Name, run.Profile.Name, run.Driver, run.Protocol}
}

// Update replaces the snapshot.
func (m *Endpoint) Update(s results.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.last = &s

	for key, n := range s.Point.Rejections {
		m.rejections[key] += n
	}

	for _, op := range operations {
		if h := s.Latencies[op]; h != nil {
			m.latencies[op] = *m.latencies[op].plus(h)
		}
	}

	for _, e := range s.Point.Events {
		m.events[[3]string{e.Kind, e.Action,
			e.Subject}] = time.Now().Add(time.Duration(e.AtMillis-s.Point.EndMillis) * time.Millisecond)
		if e.Kind == results.LiveServed {
			m.outages[e.Subject] = e.Outage
		}
	}

	if s.Point.Cluster != nil {
		m.nodes = s.Point.Cluster
	}
}

// The live metrics. Other programs rely on their names and labels; docs/reference/metrics.md lists them.
var (
	descInfo     = newDescription("run_info", "Identity of the run; always 1.", "run", "workload", "profile", "driver", "protocol")
	descPhase    = newDescription("phase", "The current phase; always 1.", "phase")
	descPhases   = newDescription("phase_index", "Number of the phase, from 1.")
	descElapsed  = newDescription("elapsed_seconds", "Time since the load began.")
	descDuration = newDescription("duration_seconds", "Planned time of the load, the drain phase included.")
	descPlanned  = newDescription("messages_planned_total", "Arrivals of the schedule that came due.")
	descSent     = newDescription("messages_sent_total", "Messages given to the driver.")
	descAcked    = newDescription("messages_acked_total", "Messages acknowledged as stored.")
	descFailed   = newDescription("messages_failed_total",
		"Messages that got an error response or could not be sent, by outcome.", "outcome")
	descUnknown = newDescription("messages_unknown_total",
		"Messages without a response, which may have been stored, by outcome.", "outcome")
	descDropped  = newDescription("messages_dropped_total", "Messages that were never given to the driver.", "outcome")
	descRejected = newDescription("messages_refused_total",
		"Sends that brokers rejected, by response code and kind of remark.", "code", "kind")
	descReceived  = newDescription("messages_received_total", "First deliveries, over all consumer groups.")
	descAnomalies = newDescription("messages_wrong_total",
		"Messages duplicated, out of order, corrupt, misrouted or foreign.", "kind")
	descOutstanding = newDescription("messages_outstanding", "Acknowledged and not yet received: on their way, or lost.")
	descLag         = newDescription("consumer_lag_messages",
		"Messages that a consumer group is behind; absent while unknown.", "group")
	descBacklog     = newDescription("backlog_messages", "Acknowledged, due and not yet received at the end of the interval.")
	descPlannedRate = newDescription("planned_rate_per_second", "Planned in the interval.", "operation")
	descHistogram   = newDescription("message_latency_seconds", "Latencies of successful messages, from the intended time.",
		"operation")
	totalDescs, brokerDescs = operationDescs("", "operation"), operationDescs("broker_", "operation", "broker")
	descLate                = newDescription("lateness_seconds", "Greatest lateness of the generator in the interval.")
	descCPU                 = newDescription("process_cpu_cores", "Cores that a process used in the interval.", "process")
	descMemory              = newDescription("process_memory_bytes", "Anonymous memory of a process.", "process")

	descEvent = newDescription("event_timestamp_seconds",
		"Unix time of the latest fault, step of a recovery or other event.", "kind",
		"action", "subject")
	descOutage = newDescription("outage_seconds", "Length of the latest outage that has ended.", "clients")
	descNodeUp = newDescription("node_up", "1 if a node is up, 0 if it is down; absent while unknown.", "node", "role")
)

// The metrics of an operation in an interval, as indexes of operationDescs.
const (
	opRate = iota
	opErrors
	opBytes
	opMean
	opLatency
)

func operationDescs(prefix string, labels ...string) [5]*description {
	return [...]*description{
		opRate:   newDescription(prefix+"rate_per_second", "Completed in the interval.", labels...),
		opErrors: newDescription(prefix+"errors_per_second", "Failed in the interval.", labels...),
		opBytes:  newDescription(prefix+"bytes_per_second", "Bodies that were completed in the interval.", labels...),
		opMean:   newDescription(prefix+"latency_mean_seconds", "Mean of the interval, from the intended time.", labels...),
		opLatency: newDescription(prefix+"latency_seconds",
			"Percentile of the interval, from the intended time; absent when its sample is too small.",
			append(labels, "quantile")...),
	}
}

// description describes a metric of both the live endpoint and the exported timeline.
type description struct {
	name, help string
	labels     []string
}

func newDescription(name, help string, labels ...string) *description {
	return &description{"rmqbench_" + name, help, labels}
}

// Describe implements prometheus.Collector. It sends nothing, because the metrics depend on the run.
func (m *Endpoint) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *Endpoint) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := sink(ch)
	if m.run != nil {
		out.emitGauge(descInfo, 1, m.run...)
	}
	if m.last == nil {
		return
	}

	out.emitProgress(m.last)
	if !m.last.ObservesOnly() {
		out.emitMessages(m.last)
	}
	intervalGauges(&m.last.Point, m.last.HasConsumers(), out.emitGauge)

	for key, n := range m.rejections {
		code, kind, _ := strings.Cut(key, " ")
		out.emitCounter(descRejected, n, code, kind)
	}

	for op, b := range m.latencies {
		h := b.toCumulative()
		below := map[float64]uint64{}
		for _, bucket := range h.Bucket {
			below[*bucket.UpperBound] = *bucket.CumulativeCount
		}
		d := prometheus.NewDesc(descHistogram.name, descHistogram.help, descHistogram.labels, nil)
		ch <- prometheus.MustNewConstHistogram(d, *h.SampleCount, b.seconds, below, op) // the labels are constants
	}

	for labels, at := range m.events {
		out.emitGauge(descEvent, float64(at.UnixMilli())/1000, labels[:]...)
	}

	for clients, ms := range m.outages {
		out.emitGauge(descOutage, float64(ms)/1000, clients)
	}

	for _, n := range m.nodes {
		if n.Up != nil {
			out.emitGauge(descNodeUp, map[bool]float64{true: 1}[*n.Up], n.Name, cmp.Or(n.Role, n.Type))
		}
	}
}

// sink is where the metrics of a scrape go.
type sink chan<- prometheus.Metric

func (c sink) emitGauge(d *description, v float64, labels ...string) {
	c <- newMetric(d, prometheus.GaugeValue, v, labels)
}

func (c sink) emitCounter(d *description, n int64, labels ...string) {
	c <- newMetric(d, prometheus.CounterValue, float64(n), labels)
}

// newMetric makes the labels valid UTF-8, because a broker's remark may hold any bytes.
func newMetric(d *description, kind prometheus.ValueType, v float64, labels []string) prometheus.Metric {
	for i, l := range labels {
		labels[i] = strings.ToValidUTF8(l, "�")
	}

	desc := prometheus.NewDesc(d.name, d.help, d.labels, nil)
	m, err := prometheus.NewConstMetric(desc, kind, v, labels...)
	if err != nil {
		return prometheus.NewInvalidMetric(desc, err)
	}

	return m
}

func (c sink) emitProgress(s *results.Snapshot) {
	c.emitGauge(descPhase, 1, s.Phase)
	c.emitGauge(descPhases, float64(s.PhaseIndex+1))
	c.emitGauge(descElapsed, s.Elapsed.Seconds())
	c.emitGauge(descDuration, s.Duration.Seconds())
}

func (c sink) emitMessages(s *results.Snapshot) {
	c.emitCounter(descPlanned, s.Total.Planned)
	c.emitCounter(descSent, s.Ledger.Sent)
	c.emitCounter(descAcked, s.Ledger.Acked)

	byOutcome := map[results.ErrorClass]*description{results.ErrorUnknown: descUnknown, results.ErrorDropped: descDropped}
	for kind, n := range s.Outcomes {
		c.emitCounter(cmp.Or(byOutcome[results.OutcomeOf(kind)], descFailed), n, kind)
	}

	if s.HasConsumers() {
		c.emitCounter(descReceived, s.Ledger.Received)
		c.emitGauge(descOutstanding, float64(s.Ledger.Lost))
	}

	for kind, n := range s.Anomalies() {
		c.emitCounter(descAnomalies, n, strings.Replace(kind, "outOfOrder", "out of order", 1))
	}
}

// emitGauge receives the value of a gauge, with the values of its labels.
type emitGauge func(d *description, v float64, labels ...string)

// intervalGauges calls gauge for each known value of an interval, in a fixed order.
func intervalGauges(p *results.Point, knowsBacklog bool, gauge emitGauge) {
	span := float64(max(1, p.SpanMillis)) / 1000
	p.EachOp(func(broker, name string, op results.OpPoint) { operationGauges(broker, name, op, span, gauge) })

	for _, group := range sortedKeys(p.Lag) {
		if n := p.Lag[group]; n >= 0 {
			gauge(descLag, float64(n), group)
		}
	}

	for _, name := range sortedKeys(p.Nodes) {
		gauge(descCPU, p.Nodes[name].CPU, name)
		gauge(descMemory, float64(p.Nodes[name].AnonBytes), name)
	}

	if knowsBacklog {
		gauge(descBacklog, float64(p.Backlog))
	}
	if p.HasLateness() {
		gauge(descLate, float64(p.LateMicros)/1e6)
	}
}

// operationGauges is intervalGauges for one operation, at one broker or at all (""). span is in seconds.
func operationGauges(broker, name string, op results.OpPoint, span float64, gauge emitGauge) {
	descs := brokerDescs
	labels := []string{name, broker}
	op = op.Significant()
	if broker == "" {
		descs, labels = totalDescs, labels[:1]
		gauge(descPlannedRate, float64(op.Planned)/span, name)
	}

	gauge(descs[opRate], float64(op.Count)/span, labels...)
	if name == results.OpSend || name == results.OpReply {
		gauge(descs[opErrors], float64(op.Errors)/span, labels...)
	}
	if hasBytes(name, op) {
		gauge(descs[opBytes], float64(op.Bytes)/span, labels...)
	}
	if op.Mean > 0 {
		gauge(descs[opMean], float64(op.Mean)/1e6, labels...)
	}

	quantiles := map[string]int64{"0.5": op.P50, "0.95": op.P95, "0.99": op.P99, "0.999": op.P999, "1": op.Max}
	for _, q := range sortedKeys(quantiles) {
		if us := quantiles[q]; us > 0 {
			gauge(descs[opLatency], float64(us)/1e6, append(labels, q)...)
		}
	}
}
