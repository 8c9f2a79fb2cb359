package broker

import (
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// metrics are the broker's metrics in the form of Prometheus, with the names and labels of Java's
// BrokerMetricsManager and DefaultStoreMetricsManager. Sent messages and answered requests
// are counted while there is an exporter. All other values are looked up when somebody asks.
type metrics struct {
	b       *Broker
	in      *prometheus.CounterVec // messages
	inBytes *prometheus.CounterVec
	sizes   *prometheus.HistogramVec
	calls   *prometheus.HistogramVec
	ended   map[int32]*prometheus.CounterVec // transactions, by verdict
	commits *prometheus.HistogramVec         // how long transactions were open that were committed
	dead    *prometheus.CounterVec           // messages that went to dead letter queues

	popIn, popOut, popAgain *prometheus.CounterVec // records of the revive topic, and messages that came again

	timerIn, timerOut *prometheus.CounterVec   // messages with a time of delivery
	delays            *prometheus.HistogramVec // how long they have to wait
}

const meterName = "broker-meter" // Java's name, in a label of every metric

var (
	sizeBuckets   = []float64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} // bytes
	callBuckets   = []float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}                  // ms
	commitBuckets = []float64{5, 60, 600, 3600, 12 * 3600, 24 * 3600}                 // s
	delayBuckets  = []float64{60, 600, 3600, 12 * 3600, 24 * 3600, 3 * 24 * 3600}     // s
)

// Values of the label message_type.
const (
	normalMessage      = "normal"
	fifoMessage        = "fifo"
	delayMessage       = "delay"
	transactionMessage = "transaction"
)

func newMetrics(b *Broker) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return exporter.Counter("rocketmq_"+name, help, labels...)
	}
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return exporter.Histogram("rocketmq_"+name, help, buckets, labels...)
	}
	return &metrics{
		b:       b,
		in:      counter("messages_in_total", "Messages that were sent.", "topic", "message_type", "is_system"),
		inBytes: counter("throughput_in_total", "Bytes of the messages that were sent.", "topic", "message_type", "is_system"),
		sizes:   histogram("message_size", "Size of messages that were sent, bytes.", sizeBuckets, "topic", "message_type", "is_system"),
		calls: histogram("rpc_latency_milliseconds", "Time from a request to its answer.", callBuckets,
			"protocol_type", "request_code", "response_code", "is_long_polling", "result"),
		ended: map[int32]*prometheus.CounterVec{
			protocol.SysFlagCommit:   counter("commit_messages_total", "Transactions committed.", "topic"),
			protocol.SysFlagRollback: counter("rollback_messages_total", "Transactions rolled back.", "topic"),
		},
		commits: histogram("finish_message_latency_milliseconds", "Seconds, in spite of the name, from a half message to its commit.", commitBuckets, "topic"),
		dead:    counter("send_to_dlq_messages_total", "Messages that went to the dead letter queue of a group.", "topic", "consumer_group", "is_system"),
		popIn: counter("pop_revive_in_message_total", "Checkpoints and acknowledgements of pops that were stored.",
			"consumer_group", "topic", "revive_message_type", "put_status"),
		popOut: counter("pop_revive_out_message_total", "Checkpoints and acknowledgements of pops that were read.",
			"consumer_group", "topic", "revive_message_type", "queue_id"),
		popAgain: counter("pop_revive_retry_messages_total", "Messages that come again, as nobody acknowledged them.",
			"consumer_group", "topic", "put_status"),
		timerIn:  counter("timer_enqueue_total", "Messages that the timer has noted.", "topic", "storage_type", "storage_medium"),
		timerOut: counter("timer_dequeue_total", "Messages that have left the timer.", "topic", "storage_type", "storage_medium"),
		delays: histogram("delay_message_latency_seconds", "Time from a message to the delivery that it asks for.", delayBuckets,
			"topic", "storage_type", "storage_medium"),
	}
}

// startExporter exports the metrics, if the settings ask for it.
func (b *Broker) startExporter(cfg *Config) (err error) {
	b.exporter, err = exporter.Start(&cfg.Metrics, bare(cfg.BrokerIP1), prometheus.Labels{
		"otel_scope_name": meterName, "cluster": cfg.BrokerClusterName, "node_type": "broker", "node_id": cfg.BrokerName,
	}, b.log, b.metrics)
	return err
}

// put counts messages that were stored. It does nothing without an exporter.
func (m *metrics) put(topic, kind string, res *store.PutResult) {
	if m == nil || res.Count == 0 {
		return
	}
	labels := []string{topic, kind, strconv.FormatBool(m.b.topics.isSystem(topic))}
	m.in.WithLabelValues(labels...).Add(float64(res.Count))
	m.inBytes.WithLabelValues(labels...).Add(float64(res.Size))
	m.sizes.WithLabelValues(labels...).Observe(float64(res.Size) / float64(res.Count))
}

// answered counts an answered request.
func (m *metrics) answered(r *remoting.Request, code protocol.ResponseCode) {
	result := "success"
	if r.IsOneway() {
		result = "oneway"
	}
	took := time.Since(r.Arrived)
	m.calls.WithLabelValues("remoting", strings.ToLower(r.Code.Name()), strings.ToLower(code.Name()),
		strconv.FormatBool(held(r)), result).Observe(float64(took.Milliseconds()))
}

// held reports whether a request has waited for messages.
func held(r *remoting.Request) bool {
	s, ok := r.Scratch.(*scratch)
	switch {
	case !ok:
	case r.Code == protocol.CodePopMessage:
		return s.pop != nil && s.pop.runs > 1
	case r.Code == protocol.CodePullMessage || r.Code == protocol.CodeLitePullMessage:
		return s.pull != nil && s.pull.r == r && s.pull.woken
	}
	return false
}

// transactionEnded counts a half message that was committed or rolled back at an age, ms.
func (m *metrics) transactionEnded(topic string, verdict int32, age int64) {
	if m == nil || m.ended[verdict] == nil {
		return
	}
	topic = strings.Clone(topic)
	m.ended[verdict].WithLabelValues(topic).Inc()
	if verdict == protocol.SysFlagCommit {
		observeSeconds(m.commits, age, topic)
	}
}

// timed counts a message that the timer has noted. wait is from its birth to its delivery, ms.
func (m *metrics) timed(topic string, wait int64) {
	if m != nil {
		topic = strings.Clone(topic)
		m.timerIn.WithLabelValues(topic, "local", "disk").Inc()
		observeSeconds(m.delays, wait, topic, "local", "disk")
	}
}

// due counts a message that has left the timer.
func (m *metrics) due(topic string) {
	if m != nil {
		m.timerOut.WithLabelValues(strings.Clone(topic), "local", "disk").Inc()
	}
}

// observeSeconds adds a time to a histogram of whole seconds. As in Java, it leaves out times
// below zero, which come of clocks that differ.
func observeSeconds(h *prometheus.HistogramVec, ms int64, labels ...string) {
	if s := ms / 1000; s >= 0 {
		h.WithLabelValues(labels...).Observe(float64(s))
	}
}

// deadLetter counts a message that went to the dead letter queue of a group.
func (m *metrics) deadLetter(k offsetKey) {
	if m != nil {
		m.dead.WithLabelValues(k.topic, k.group, strconv.FormatBool(m.b.topics.isSystem(k.topic) || systemGroup(k.group))).Inc()
	}
}

// revived counts an attempt to store a checkpoint or an acknowledgement, by its tag.
func (m *metrics) revived(tag, group, topic string, status store.Status) {
	if m != nil {
		m.popIn.WithLabelValues(strings.Clone(group), strings.Clone(topic), reviveKind(tag), status.String()).Inc()
	}
}

// read counts a checkpoint or an acknowledgement that was read from the revive topic.
func (m *metrics) read(tag, group, topic string, queue int32) {
	if m != nil {
		m.popOut.WithLabelValues(group, topic, reviveKind(tag), number(queue)).Inc()
	}
}

// cameAgain counts an attempt to put a message into a retry topic.
func (m *metrics) cameAgain(group, topic string, status store.Status) {
	if m != nil {
		m.popAgain.WithLabelValues(group, topic, status.String()).Inc()
	}
}

func reviveKind(tag string) string {
	if tag == protocol.TagPopCheckpoint {
		return "CK"
	}
	return "ACK"
}

// Describe describes no metrics, because they depend on topics and groups.
func (m *metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range []prometheus.Collector{
		m.in, m.inBytes, m.sizes, m.calls, m.ended[protocol.SysFlagCommit], m.ended[protocol.SysFlagRollback], m.commits, m.dead,
		m.popIn, m.popOut, m.popAgain, m.timerIn, m.timerOut, m.delays,
	} {
		c.Collect(ch)
	}
	s := scrape{ch, m.b}
	s.store()
	s.node()
	s.connections()
	s.deliveries()
	s.lags()
	s.transactions()
	s.timer()
	s.revive()
}

// scrape writes one answer to Prometheus.
type scrape struct {
	ch chan<- prometheus.Metric
	b  *Broker
}

// write writes one value. labels are names and values alternately.
func (s scrape) write(kind prometheus.ValueType, name, help string, value float64, labels ...string) {
	s.ch <- exporter.Value(kind, "rocketmq_"+name, help, value, labels...)
}

func (s scrape) gauge(name, help string, value int64, labels ...string) {
	s.write(prometheus.GaugeValue, name, help, float64(value), labels...)
}

func (s scrape) store() {
	st := s.b.store.Stats()
	disk := []string{"storage_type", "local", "storage_medium", "disk"}
	if u, err := s.b.fs.Usage(s.b.config().StorePathRootDir); err == nil {
		s.gauge("storage_size_bytes", "Used of the partition of the store.", u.Used, disk...)
	}
	s.gauge("storage_flush_behind_bytes", "Written and not yet on disk.", st.CommitLogMax-st.Flushed, disk...)
	s.gauge("storage_dispatch_behind_bytes", "In the log and not yet in the queues.", st.DispatchBehind, disk...)
	if st.EarliestStoreTime > 0 {
		s.gauge("storage_message_reserve_time_milliseconds", "Age of the first message of the log.", s.b.now().UnixMilli()-st.EarliestStoreTime, disk...)
	}
}

func (s scrape) node() {
	p := &s.b.pools
	s.gauge("broker_permission", "What clients may do: 2 write, 4 read.", int64(s.b.config().BrokerPermission))
	topics, _ := s.b.topics.snapshot()
	s.gauge("topic_number", "Topics.", int64(len(topics)))
	s.gauge("consumer_group_number", "Subscription groups.", int64(len(s.b.groups.names())))
	for name, pool := range map[string]*remoting.Pool{
		"send": nil, "async_put": nil, "ack": nil, // handled as they are read, so none ever waits
		"pull": p.pull, "lite_pull": p.litePull, "query_message": p.query, "client_manager": p.clients, "heartbeat": p.heartbeat,
		"consumer_manager": p.consumers, "admin": p.admin, "transaction": p.transactions, "reply": p.replies,
	} {
		waiting := 0
		if pool != nil {
			waiting = pool.Len()
		}
		s.gauge("processor_watermark", "Requests that wait for their processor.", int64(waiting), "processor", name)
	}
}

func (s scrape) connections() {
	t := s.b.clients
	t.mu.RLock()
	defer t.mu.RUnlock()
	type program struct{ group, mode, language, version string }
	count := map[program]int64{}
	of := func(group, mode string, c *client) program {
		return program{group, mode, strings.ToLower(c.language.String()), strings.ToLower(protocol.VersionName(c.version))}
	}
	for _, members := range t.producers {
		for _, c := range members {
			count[of("", "", c)]++
		}
	}
	for name, g := range t.consumers {
		mode := "pull"
		if g.consumeType == consumePassively {
			mode = "push"
		}
		for _, c := range g.clients {
			count[of(name, mode, c)]++
		}
	}
	for p, n := range count {
		labels := []string{"language", p.language, "version", p.version, "protocol_type", "remoting"}
		if p.mode == "" {
			s.gauge("producer_connections", "Producers connected.", n, labels...)
			continue
		}
		labels = append(labels, "consumer_group", p.group, "consume_mode", p.mode, "is_system", strconv.FormatBool(systemGroup(p.group)))
		s.gauge("consumer_connections", "Consumers connected.", n, labels...)
	}
}

// deliveries writes how many messages groups got, from the statistics that mqadmin shows too. As in
// Java, what is pulled from retry topics and dead letter queues does not count, and messages that a
// group pops again count under the topic that they were sent to.
func (s scrape) deliveries() {
	type series struct {
		offsetKey
		retry string // is_retry, which only pops have
	}
	type counts struct{ nums, bytes int64 }
	all := map[series]counts{}
	pops, st := s.b.popping.pops.groups(), s.b.stats
	st.mu.RLock()
	for k, g := range st.gets {
		one := series{offsetKey: k}
		switch {
		case pops[k]:
			one = series{offsetKey{normalTopic(k.topic, k.group), k.group}, strconv.FormatBool(isRetryTopic(k.topic))}
		case ofGroup(k.topic):
			continue
		}
		sum := all[one] // there may be retry topics of both versions
		all[one] = counts{sum.nums + g.nums.sum.Load(), sum.bytes + g.bytes.sum.Load()}
	}
	st.mu.RUnlock()
	for one, sum := range all {
		labels := s.consumes(one.offsetKey)
		if one.retry != "" {
			labels = append(labels, "is_retry", one.retry)
		}
		s.write(prometheus.CounterValue, "messages_out_total", "Messages that consumers got.", float64(sum.nums), labels...)
		s.write(prometheus.CounterValue, "throughput_out_total", "Bytes that consumers got.", float64(sum.bytes), labels...)
	}
}

// consumes are the labels of a group on a topic.
func (s scrape) consumes(k offsetKey) []string {
	return []string{
		"topic", k.topic, "consumer_group", k.group,
		"is_system", strconv.FormatBool(s.b.topics.isSystem(k.topic) || systemGroup(k.group)),
	}
}

// systemGroup reports whether a group is one of RocketMQ's own.
func systemGroup(group string) bool {
	return strings.HasPrefix(strings.ToUpper(group), protocol.PrefixSystemGroup)
}

func (s scrape) transactions() {
	for topic, n := range s.b.transactions.metrics.All() {
		s.gauge("half_messages", "Half messages whose transaction has not ended.", n.Count, "topic", topic)
	}
}

func (s scrape) timer() {
	if s.b.timer == nil {
		return
	}
	st := s.b.timer.State()
	disk := []string{"storage_type", "local", "storage_medium", "disk"}
	s.gauge("timer_enqueue_lag", "Messages that the timer has not noted yet.", st.QueueBehind, disk...)
	s.gauge("timer_enqueue_latency_milliseconds", "Age of the message that it noted last.", st.EnqueueBehind.Milliseconds(), disk...)
	s.gauge("timer_dequeue_latency_milliseconds", "Seconds, in spite of the name: age of the messages that it delivers now.", int64(st.ReadBehind/time.Second), disk...)
	for topic, n := range s.b.timer.Metrics().All() {
		s.gauge("timing_messages", "Messages that wait for their time.", n.Count, append(disk, "topic", topic)...)
	}
}

// revive writes how far the readers of the revive topic are behind. A slave has none.
// Metrics about records that Java's broker keeps in memory for a while are 0, because this
// broker writes them at once.
func (s scrape) revive() {
	s.gauge("pop_offset_buffer_size", "Offsets of pops that wait in memory.", 0)
	s.gauge("pop_checkpoint_buffer_size", "Checkpoints of pops that wait in memory.", 0)
	all := s.b.popping.revivers.Load()
	if all == nil {
		return
	}
	topic := s.b.popping.pops.revive
	for _, v := range *all {
		queue := number(v.queue)
		s.gauge("pop_revive_lag_milliseconds", "Records of the revive topic that are not read yet.", max(0, s.b.store.MaxOffset(topic, v.queue)-v.read.Load()), "queue_id", queue)
		s.gauge("pop_revive_latency_milliseconds", "How long the first messages that have to come again are overdue.", v.behind.Load(), "queue_id", queue)
	}
}
