package admin

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Describe implements prometheus.Collector. It describes nothing, because the series depend on the topics and groups.
func (p *Processor) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector: it writes the recorded metrics, and the gauges that it
// reads from the broker's parts. Deps.Metrics must not be nil.
func (p *Processor) Collect(ch chan<- prometheus.Metric) {
	p.Metrics.Collect(ch)
	s := scrape{ch, p}
	s.store()
	s.node()
	s.connections()
	s.deliveries()
	s.lags()
	s.transactions()
	s.timer()
	s.revive()
}

// scrape collects the gauges for one Prometheus scrape.
type scrape struct {
	ch chan<- prometheus.Metric
	p  *Processor
}

// write writes one value. labels are names and values alternately.
func (s scrape) write(kind prometheus.ValueType, name, help string, value float64, labels ...string) {
	s.ch <- exporter.Value(kind, "rocketmq_"+name, help, value, labels...)
}

func (s scrape) gauge(name, help string, value int64, labels ...string) {
	s.write(prometheus.GaugeValue, name, help, float64(value), labels...)
}

// disk are the labels of the gauges about the store and the timer.
var disk = []string{"storage_type", "local", "storage_medium", "disk"}

func (s scrape) store() {
	st := s.p.Store.Stats()

	if u, err := s.p.FS.Usage(s.p.Config.Get().StorePathRootDir); err == nil {
		s.gauge("storage_size_bytes", "Bytes used on the store's partition.", u.Used, disk...)
	}
	s.gauge("storage_flush_behind_bytes", "Bytes written but not yet flushed.", st.CommitLogMax-st.Flushed, disk...)
	s.gauge("storage_dispatch_behind_bytes", "Bytes of the commit log not yet dispatched.", st.DispatchBehind, disk...)
	s.gauge("storage_damaged_bytes", "Bytes of the commit log that are known to be damaged, and wait for a replica.",
		st.DamagedBytes, disk...)
	s.gauge("storage_repaired_bytes", "Bytes of the commit log that were replaced with a replica's since the start.",
		st.RepairedBytes, disk...)
	s.gauge("storage_lost_messages", "Messages that were damaged on all replicas, found since the start.", st.LostMessages, disk...)
	if st.EarliestStoreTime > 0 {
		s.gauge("storage_message_reserve_time_milliseconds", "Age of the first message of the log.",
			time.Now().UnixMilli()-st.EarliestStoreTime, disk...)
	}
}

func (s scrape) node() {
	p := s.p.Pools
	s.gauge("broker_permission", "Permission bits: 2 write, 4 read.", int64(s.p.Config.Get().BrokerPermission))
	s.gauge("topic_number", "Topics.", int64(s.p.Topics.Count()))
	s.gauge("consumer_group_number", "Subscription groups.", int64(len(s.p.Groups.Names())))

	for name, pool := range map[string]*remoting.Pool{
		"send": nil, "async_put": nil, "ack": nil, // handled as they are read, so none ever waits
		"pull": p.Pull, "lite_pull": p.LitePull, "query_message": p.Query, "client_manager": p.ClientManage, "heartbeat": p.Heartbeat,
		"consumer_manager": p.ConsumerManage, "admin": p.Admin, "transaction": p.EndTransaction, "reply": p.Reply,
	} {
		waiting := 0
		if pool != nil {
			waiting = pool.Len()
		}
		s.gauge("processor_watermark", "Requests that wait for their processor.", int64(waiting), "processor", name)
	}
}

func (s scrape) connections() {
	for p, n := range s.p.Clients.CountByKind() {
		labels := []string{"language", p.Language, "version", p.Version, "protocol_type", "remoting"}
		if p.Mode == "" {
			s.gauge("producer_connections", "Producers connected.", n, labels...)
			continue
		}
		labels = append(labels, "consumer_group", p.Group, "consume_mode", p.Mode,
			"is_system", strconv.FormatBool(stats.IsSystemGroup(p.Group)))
		s.gauge("consumer_connections", "Consumers connected.", n, labels...)
	}
}

// deliveries writes the totals of consumed messages, from the statistics that mqadmin also shows. As in Java,
// pulls from retry and dead letter topics do not count, and redelivered POP messages count under their original topic.
func (s scrape) deliveries() {
	type series struct {
		protocol.TopicGroup
		retry string // is_retry, which only pops have
	}
	type counts struct{ nums, bytes int64 }
	all := map[series]counts{}
	pops := s.p.Pop.Consumers()
	s.p.Stats.EachConsumed(func(k protocol.TopicGroup, nums, bytes int64) {
		one := series{TopicGroup: k}
		switch {
		case pops[k]:
			one = series{protocol.TopicGroup{Topic: meta.OriginalTopic(k.Topic, k.Group), Group: k.Group},
				strconv.FormatBool(meta.IsRetryTopic(k.Topic))}
		case meta.IsRetryOrDLQTopic(k.Topic):
			return
		}

		sum := all[one] // there may be retry topics of both versions
		all[one] = counts{sum.nums + nums, sum.bytes + bytes}
	})

	for one, sum := range all {
		labels := s.consumerLabels(one.TopicGroup)
		if one.retry != "" {
			labels = append(labels, "is_retry", one.retry)
		}
		s.write(prometheus.CounterValue, "messages_out_total", "Messages delivered to consumers.", float64(sum.nums), labels...)
		s.write(prometheus.CounterValue, "throughput_out_total", "Bytes delivered to consumers.", float64(sum.bytes), labels...)
	}
}

// consumerLabels returns the labels of a group on a topic.
func (s scrape) consumerLabels(k protocol.TopicGroup) []string {
	return []string{
		"topic", k.Topic, "consumer_group", k.Group,
		"is_system", strconv.FormatBool(s.p.Topics.IsSystem(k.Topic) || stats.IsSystemGroup(k.Group)),
	}
}

func (s scrape) transactions() {
	for topic, n := range s.p.Txn.Counts.All() {
		s.gauge("half_messages", "Half messages whose transaction has not ended.", n.Count, "topic", topic)
	}
}

func (s scrape) timer() {
	if s.p.Timer == nil {
		return
	}
	st := s.p.Timer.State()

	s.gauge("timer_enqueue_lag", "Messages not yet enqueued in the timer wheel.", st.QueueBehind, disk...)
	s.gauge("timer_enqueue_latency_milliseconds", "Age of the last message enqueued in the timer wheel.",
		st.EnqueueBehind.Milliseconds(), disk...)
	s.gauge("timer_dequeue_latency_milliseconds", "How far timer delivery is behind, in seconds despite the name.",
		int64(st.ReadBehind/time.Second), disk...)
	for topic, n := range s.p.Timer.Metrics().All() {
		s.gauge("timing_messages", "Messages that wait for their time.", n.Count, append([]string{"topic", topic}, disk...)...)
	}
}

// revive writes the lag of the revive queues, which a slave does not read. The gauges of Java's POP buffer are
// 0, because this broker writes checkpoints immediately.
func (s scrape) revive() {
	s.gauge("pop_offset_buffer_size", "Offsets of pops that wait in memory.", 0)
	s.gauge("pop_checkpoint_buffer_size", "Checkpoints of pops that wait in memory.", 0)
	for _, v := range s.p.Pop.ReviveLags() {
		queue := number(v.Queue)
		s.gauge("pop_revive_lag_milliseconds", "Records of the revive topic that are not read yet.", v.Records, "queue_id", queue)
		s.gauge("pop_revive_latency_milliseconds", "How long the oldest checkpoint is overdue.", v.Millis, "queue_id", queue)
	}
}

// lags writes the consumer lag of the groups that are online or that pop (POP clients may send no heartbeats).
// As in Java, retry topics have no series of their own: redelivered POP messages count under their original
// topic, with is_retry=true.
func (s scrape) lags() {
	groups := map[protocol.TopicGroup]bool{} // true for groups that pop
	for _, k := range s.p.Clients.Subscriptions() {
		groups[k] = false
	}

	for k := range s.p.Pop.Consumers() {
		groups[protocol.TopicGroup{Topic: meta.OriginalTopic(k.Topic, k.Group), Group: k.Group}] = true
	}

	for k, pops := range groups {
		if meta.IsRetryTopic(k.Topic) || s.p.Topics.Get(k.Topic) == nil {
			continue
		}
		s.lag(k, false, k.Topic)
		if pops {
			s.lag(k, true, protocol.PopTopic(protocol.PopRetryV1, k.Topic, k.Group),
				protocol.PopTopic(protocol.PopRetryV2, k.Topic, k.Group))
		}
	}
}

// lag writes a group's lag over topics, which hold messages that were originally sent to k.Topic.
func (s scrape) lag(k protocol.TopicGroup, retry bool, topics ...string) {
	var l backlog
	for _, name := range topics {
		if t := s.p.Topics.Get(name); t != nil {
			for id := range t.ReadQueueNums {
				l.add(s.p, pop.QueueKey{TopicGroup: protocol.TopicGroup{Topic: name, Group: k.Group}, Queue: id})
			}
		}
	}

	labels := append(s.consumerLabels(k), "is_retry", strconv.FormatBool(retry))
	s.gauge("consumer_lag_messages", "Messages that a group has not acknowledged.", l.messages, labels...)
	s.gauge("consumer_lag_latency_milliseconds", "Age of the oldest unacknowledged message.", l.age, labels...)
	s.gauge("consumer_inflight_messages", "Messages delivered to a group and not acknowledged.", l.inFlight, labels...)
	s.gauge("consumer_ready_messages", "Messages not yet delivered to a group.", l.ready, labels...)
	s.gauge("consumer_queueing_latency_milliseconds", "Age of the oldest undelivered message.", l.readyAge, labels...)
}

// backlog is a group's lag, summed over queues.
type backlog struct {
	messages, inFlight, ready int64 // unacknowledged: all, delivered, and not yet delivered
	age, readyAge             int64 // of the oldest unacknowledged and the oldest undelivered message, ms
}

// add adds the lag in a queue. As in Java, a group without an offset has no lag, because broadcast consumers keep their offsets
// locally.
func (l *backlog) add(p *Processor, k pop.QueueKey) {
	end := p.Store.MaxOffset(k.Topic, k.Queue)
	popped := p.Pop.InFlight(k)
	at := p.Offsets.Query(k.TopicGroup, k.Queue)
	next := max(at, p.Offsets.PullOffset(k.TopicGroup, k.Queue))
	if at < 0 {
		at = end
	}
	if next < 0 {
		next = end
	}

	all := p.EstimateMatches(k.TopicGroup, k.Queue, at, end)
	ready := p.EstimateMatches(k.TopicGroup, k.Queue, next, end)
	l.messages += all + popped
	l.inFlight += max(0, all-ready) + popped
	l.ready += ready
	l.age = max(l.age, p.messageAge(k, at-popped))
	l.readyAge = max(l.readyAge, p.messageAge(k, next))
}

// messageAge returns how long ago a message of a queue was stored, ms, or 0 if there is none.
func (p *Processor) messageAge(k pop.QueueKey, offset int64) int64 {
	stored := p.Store.StoreTimeAt(k.Topic, k.Queue, offset)
	if stored <= 0 {
		return 0
	}
	return max(0, time.Now().UnixMilli()-stored)
}

// EstimateMatches estimates how many messages in the offsets [at, end) of a queue match the group's subscription. As in Java, it
// samples the first messages and extrapolates.
func (p *Processor) EstimateMatches(k protocol.TopicGroup, queue int32, at, end int64) int64 {
	if at >= end {
		return 0
	}

	cfg := p.Config.Get()
	s, _, _ := p.Clients.Subscription(k.Group, k.Topic)
	takesAll := s == nil || (meta.IsTagType(s.ExpressionType) && s.MatchesAll())
	if !cfg.EstimateAccumulation || takesAll {
		return end - at
	}

	filter := p.Filters.StoreFilter(s, p.Filters.Get(k.Topic, k.Group))
	var seen, match int64
	next := max(at, p.Store.MinOffset(k.Topic, queue))
	for began := int64(-1); began != next; { // once for each file of the queue
		began = next
		err := p.Store.EachUnit(k.Topic, queue, next, func(u *store.Unit) bool {
			if u.Offset >= end || seen >= cfg.MaxConsumeQueueScan || match > cfg.SampleCountThreshold {
				return false
			}

			seen++
			next = u.Offset + int64(u.Count)
			if filter.MatchUnit(u.Tags, u.Ext) {
				match++
			}

			return true
		})
		if err != nil {
			p.Log.Warn("cannot sample a queue; the consumer lag is approximate", "group", k.Group, "topic", k.Topic, "err", err)
			break
		}
	}

	if seen == 0 {
		return end - at
	}
	return match * (end - at) / seen
}
