package stats

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// IsSystemGroup reports whether a group is one of RocketMQ's own.
func IsSystemGroup(group string) bool {
	return strings.HasPrefix(strings.ToUpper(group), protocol.PrefixSystemGroup)
}

// Metrics holds the Prometheus counters and histograms, with the names and labels of Java's
// BrokerMetricsManager and DefaultStoreMetricsManager. Package admin adds the gauges. The Count methods do
// nothing on a nil Metrics, which is what a broker without an exporter has.
type Metrics struct {
	isSystem func(topic string) bool

	in          *prometheus.CounterVec // messages
	inBytes     *prometheus.CounterVec
	sizes       *prometheus.HistogramVec
	calls       *prometheus.HistogramVec
	ended       map[int32]*prometheus.CounterVec // transactions, by decision
	commits     *prometheus.HistogramVec         // duration of committed transactions
	deadLetters *prometheus.CounterVec           // messages that went to dead letter queues

	popIn, popOut, popRetries *prometheus.CounterVec // revive records written and read, and redeliveries

	timerIn, timerOut *prometheus.CounterVec   // messages with a time of delivery
	delays            *prometheus.HistogramVec // requested delay of timer messages
}

// ScopeName is the value of the label otel_scope_name, as in Java.
const ScopeName = "broker-meter"

var (
	sizeBuckets   = []float64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} // bytes
	callBuckets   = []float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}                  // ms
	commitBuckets = []float64{5, 60, 600, 3600, 12 * 3600, 24 * 3600}                 // s
	delayBuckets  = []float64{60, 600, 3600, 12 * 3600, 24 * 3600, 3 * 24 * 3600}     // s
)

// Values of the label message_type.
const (
	TypeNormal      = "normal"
	TypeFIFO        = "fifo"
	TypeDelay       = "delay"
	TypeTransaction = "transaction"
	TypePriority    = "priority"
)

// NewMetrics returns empty metrics. isSystem supplies the label is_system of a topic.
func NewMetrics(isSystem func(topic string) bool) *Metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return exporter.Counter("rocketmq_"+name, help, labels...)
	}

	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return exporter.Histogram("rocketmq_"+name, help, buckets, labels...)
	}

	return &Metrics{
		isSystem: isSystem,
		in:       counter("messages_in_total", "Messages that were sent.", "topic", "message_type", "is_system"),
		inBytes:  counter("throughput_in_total", "Bytes of the messages that were sent.", "topic", "message_type", "is_system"),
		sizes: histogram("message_size", "Size of messages that were sent, bytes.", sizeBuckets, "topic", "message_type",
			"is_system"),
		calls: histogram("rpc_latency_milliseconds", "Time from a request to its response.", callBuckets,
			"protocol_type", "request_code", "response_code", "is_long_polling", "result"),
		ended: map[int32]*prometheus.CounterVec{
			protocol.SysFlagCommit:   counter("commit_messages_total", "Transactions committed.", "topic"),
			protocol.SysFlagRollback: counter("rollback_messages_total", "Transactions rolled back.", "topic"),
		},
		commits: histogram("finish_message_latency_milliseconds",
			"Time from a half message to its commit, in seconds despite the name.", commitBuckets, "topic"),
		deadLetters: counter("send_to_dlq_messages_total", "Messages that went to the dead letter queue of a group.",
			"topic", "consumer_group", "is_system"),
		popIn: counter("pop_revive_in_message_total", "Checkpoints and acknowledgements of pops that were stored.",
			"consumer_group", "topic", "revive_message_type", "put_status"),
		popOut: counter("pop_revive_out_message_total", "Checkpoints and acknowledgements of pops that were read.",
			"consumer_group", "topic", "revive_message_type", "queue_id"),
		popRetries: counter("pop_revive_retry_messages_total", "Unacknowledged messages that were redelivered.",
			"consumer_group", "topic", "put_status"),
		timerIn:  counter("timer_enqueue_total", "Messages enqueued in the timer wheel.", "topic", "storage_type", "storage_medium"),
		timerOut: counter("timer_dequeue_total", "Messages that have left the timer.", "topic", "storage_type", "storage_medium"),
		delays: histogram("delay_message_latency_seconds", "Requested delay of timer messages.", delayBuckets,
			"topic", "storage_type", "storage_medium"),
	}
}

// CountPut counts stored messages. kind is the label message_type.
func (m *Metrics) CountPut(topic, kind string, res *store.PutResult) {
	if m == nil || res.Count == 0 {
		return
	}
	labels := []string{topic, kind, strconv.FormatBool(m.isSystem(topic))}
	m.in.WithLabelValues(labels...).Add(float64(res.Count))
	m.inBytes.WithLabelValues(labels...).Add(float64(res.Size))
	m.sizes.WithLabelValues(labels...).Observe(float64(res.Size) / float64(res.Count))
}

// ObserveResponse records the latency of a request. m must not be nil.
func (m *Metrics) ObserveResponse(r *remoting.Request, code protocol.ResponseCode) {
	result := "success"
	if r.IsOneway() {
		result = "oneway"
	}
	took := time.Since(r.Arrived)
	m.calls.WithLabelValues("remoting", strings.ToLower(r.Code.Name()), strings.ToLower(code.Name()),
		strconv.FormatBool(r.Held), result).Observe(float64(took.Milliseconds()))
}

// CountTransactionEnd counts a commit or rollback of a half message that is age ms old.
func (m *Metrics) CountTransactionEnd(topic string, decision int32, age int64) {
	if m == nil || m.ended[decision] == nil {
		return
	}
	topic = strings.Clone(topic)
	m.ended[decision].WithLabelValues(topic).Inc()
	if decision == protocol.SysFlagCommit {
		observeSeconds(m.commits, age, topic)
	}
}

// CountTimerEnqueue counts a message that entered the timer wheel, with a delay of wait ms.
func (m *Metrics) CountTimerEnqueue(topic string, wait int64) {
	if m != nil {
		topic = strings.Clone(topic)
		m.timerIn.WithLabelValues(topic, "local", "disk").Inc()
		observeSeconds(m.delays, wait, topic, "local", "disk")
	}
}

// CountTimerDequeue counts a message that has left the timer.
func (m *Metrics) CountTimerDequeue(topic string) {
	if m != nil {
		m.timerOut.WithLabelValues(strings.Clone(topic), "local", "disk").Inc()
	}
}

// observeSeconds records a duration in whole seconds. As in Java, it drops negative durations, which come from clock skew.
func observeSeconds(h *prometheus.HistogramVec, ms int64, labels ...string) {
	if s := ms / 1000; s >= 0 {
		h.WithLabelValues(labels...).Observe(float64(s))
	}
}

// CountDeadLetter counts a message that went to the dead letter queue of a group.
func (m *Metrics) CountDeadLetter(k protocol.TopicGroup) {
	if m != nil {
		m.deadLetters.WithLabelValues(k.Topic, k.Group, strconv.FormatBool(m.isSystem(k.Topic) || IsSystemGroup(k.Group))).Inc()
	}
}

// CountReviveWrite counts an attempt to store a checkpoint or an acknowledgement, by its tag.
func (m *Metrics) CountReviveWrite(tag, group, topic string, status store.Status) {
	if m != nil {
		m.popIn.WithLabelValues(strings.Clone(group), strings.Clone(topic), reviveMessageType(tag), status.String()).Inc()
	}
}

// CountReviveRead counts a checkpoint or an acknowledgement that was read from the revive topic.
func (m *Metrics) CountReviveRead(tag, group, topic string, queue int32) {
	if m != nil {
		m.popOut.WithLabelValues(group, topic, reviveMessageType(tag), fmt.Sprint(queue)).Inc()
	}
}

// CountRevival counts an attempt to put a message into a retry topic.
func (m *Metrics) CountRevival(group, topic string, status store.Status) {
	if m != nil {
		m.popRetries.WithLabelValues(group, topic, status.String()).Inc()
	}
}

func reviveMessageType(tag string) string {
	if tag == protocol.TagPopCheckpoint {
		return "CK"
	}
	return "ACK"
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range []prometheus.Collector{
		m.in, m.inBytes, m.sizes, m.calls, m.ended[protocol.SysFlagCommit], m.ended[protocol.SysFlagRollback], m.commits, m.deadLetters,
		m.popIn, m.popOut, m.popRetries, m.timerIn, m.timerOut, m.delays,
	} {
		c.Collect(ch)
	}
}
