package controller

import (
	"io/fs"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// metrics has the names and labels of Java's ControllerMetricsManager. It is a prometheus.Collector.
type metrics struct {
	c               *Controller
	requests        *prometheus.CounterVec
	latency         *prometheus.HistogramVec
	proposals       *prometheus.CounterVec
	proposalLatency *prometheus.HistogramVec
	elections       *prometheus.CounterVec
}

// latencyBuckets are microseconds.
var latencyBuckets = []float64{
	1, 3, 5, 10, 30, 50, 100, 300, 500, 1e3, 3e3, 5e3, 10e3, 30e3, 50e3, 100e3, 300e3, 500e3, 1e6, 3e6, 5e6, 10e6,
}

func newMetrics(c *Controller) *metrics {
	histogram := func(name, help string, labels ...string) *prometheus.HistogramVec {
		return exporter.Histogram(name, help, latencyBuckets, labels...)
	}

	return &metrics{
		c:        c,
		requests: exporter.Counter("request_total", "Requests handled.", "request_type", "request_handle_status"),
		latency:  histogram("request_latency_microseconds", "Time from a request to its response.", "request_type"),
		proposals: exporter.Counter("dledger_op_total", "Events proposed to the Raft log.", "dledger_operation",
			"dLedger_operation_status"),
		proposalLatency: histogram("dledger_op_latency_microseconds", "Time until an event was committed.",
			"dledger_operation", "dLedger_operation_status"),
		elections: exporter.Counter("election_total", "Elections of a master.", "cluster", "broker_set", "election_result"),
	}
}

// startExporter starts the exporter, if the settings enable one.
func (c *Controller) startExporter() (err error) {
	g := c.group()
	c.exporter, err = exporter.Start(&c.config.Get().Metrics, c.config.Get().BindAddress, prometheus.Labels{
		"otel_scope_name": "controller", "address": g.self.addr, "group": g.name, "peer_id": g.self.id,
	}, c.log, c.metrics)
	return err
}

func (m *metrics) recordResponse(r *remoting.Request, code protocol.ResponseCode) {
	name := r.Code.Name()
	status := "success"
	if r.Code == protocol.CodeBrokerHeartbeat {
		name = "CONTROLLER_" + name
	}
	if code != protocol.RespSuccess {
		status = "failed"
	}

	m.requests.WithLabelValues(name, status).Inc()
	m.latency.WithLabelValues(name).Observe(float64(time.Since(r.Arrived)) / 1e3)
}

// recordProposal counts an event and its result. m may be nil.
func (m *metrics) recordProposal(e *event, o *applyResult, took time.Duration, err error) {
	if m == nil {
		return
	}

	status := "success"
	if err != nil {
		status = "failed"
	} else if e.Elect != nil {
		m.recordElection(e.Broker, o)
	}

	m.proposals.WithLabelValues("append", status).Inc()
	m.proposalLatency.WithLabelValues("append", status).Observe(float64(took.Nanoseconds()) / 1e3)
}

func (m *metrics) recordElection(name string, o *applyResult) {
	cluster := ""
	result := "no_master_elected"
	if o.after != nil {
		cluster = o.after.Cluster
	}

	switch o.Code {
	case protocol.RespSuccess:
		result = "new_master_elected"
	case protocol.RespControllerMasterStillExist:
		result = "keep_current_master"
	}

	m.elections.WithLabelValues(cluster, name, result).Inc()
}

// Describe describes no metrics, because they depend on the brokers.
func (m *metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range []prometheus.Collector{m.requests, m.latency, m.proposals, m.proposalLatency, m.elections} {
		c.Collect(ch)
	}

	gauge := func(name, help string, value float64, labels ...string) {
		ch <- exporter.Value(prometheus.GaugeValue, name, help, value, labels...)
	}

	for set, n := range m.c.live.countByName() {
		gauge("active_broker_num", "Live replicas.", float64(n), "cluster", set.cluster, "broker_set", set.name)
	}

	gauge("role", "1 candidate, 2 follower, 3 leader.", m.c.role())
	gauge("dledger_disk_usage_bytes", "Size of the controller's directory.", float64(dirSize(m.c.config.Get().storePath())))
}

// role returns this controller's role in Raft, as Java's number.
func (c *Controller) role() float64 {
	cons := c.consensus.Load()
	if cons == nil {
		return 0
	}
	return map[raft.RaftState]float64{raft.Candidate: 1, raft.Follower: 2, raft.Leader: 3}[cons.raft.State()]
}

// dirSize returns the size of all files in a directory. It ignores files that disappear meanwhile.
func dirSize(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if info, err := d.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}
