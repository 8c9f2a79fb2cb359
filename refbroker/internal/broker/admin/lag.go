package admin

import (
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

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
			s.lag(k, true, protocol.PopTopic(protocol.PopRetryV1, k.Topic, k.Group), protocol.PopTopic(protocol.PopRetryV2, k.Topic, k.Group))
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

// add adds the lag in a queue. As in Java, a group without an offset has none, because broadcast consumers keep
// their offsets locally.
func (l *backlog) add(b *Processor, k pop.QueueKey) {
	end, popped := b.Store.MaxOffset(k.Topic, k.Queue), b.Pop.InFlight(k)
	at := b.Offsets.Query(k.TopicGroup, k.Queue)
	next := max(at, b.Offsets.PullOffset(k.TopicGroup, k.Queue))
	if at < 0 {
		at = end
	}
	if next < 0 {
		next = end
	}
	all, ready := b.EstimateMatches(k.TopicGroup, k.Queue, at, end), b.EstimateMatches(k.TopicGroup, k.Queue, next, end)
	l.messages += all + popped
	l.inFlight += max(0, all-ready) + popped
	l.ready += ready
	l.age = max(l.age, b.messageAge(k, at-popped))
	l.readyAge = max(l.readyAge, b.messageAge(k, next))
}

// messageAge returns how long ago a message of a queue was stored, ms, or 0 if there is none.
func (p *Processor) messageAge(k pop.QueueKey, offset int64) int64 {
	stored := p.Store.StoreTimeAt(k.Topic, k.Queue, offset)
	if stored <= 0 {
		return 0
	}
	return max(0, time.Now().UnixMilli()-stored)
}

// EstimateMatches estimates how many messages in the offsets [at, end) of a queue match the group's
// subscription. As in Java, it samples the first ones and extrapolates.
func (p *Processor) EstimateMatches(k protocol.TopicGroup, queue int32, at, end int64) int64 {
	if at >= end {
		return 0
	}
	cfg := p.Config.Get()
	s, _, _ := p.Clients.Subscription(k.Group, k.Topic)
	if !cfg.EstimateAccumulation || s == nil || meta.IsTagType(s.ExpressionType) && s.MatchesAll() {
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
			seen, next = seen+1, u.Offset+int64(u.Count)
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
