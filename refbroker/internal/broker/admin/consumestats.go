package admin

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// topicStats handles GET_TOPIC_STATS_INFO.
func (p *Processor) topicStats(r *remoting.Request, h *protocol.TopicRequestHeader) {
	t := p.topicOrError(r, h.Topic)
	if t == nil {
		return
	}

	table := protocol.TopicStatsTable{
		TopicPutTPS: new(t.Stats.PutTPS()),
		OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{},
	}
	for id := range max(t.ReadQueueNums, t.WriteQueueNums) {
		o := protocol.TopicOffset{
			MinOffset: max(0, p.Store.MinOffset(t.TopicName, id)), MaxOffset: max(0, p.Store.MaxOffset(t.TopicName, id)),
		}
		if o.MaxOffset > 0 {
			o.LastUpdateTimestamp = p.Store.StoreTimeAt(t.TopicName, id, o.MaxOffset-1)
		}
		table.OffsetTable[p.messageQueue(t, id)] = o
	}

	r.ReplyJSON(&table)
}

// topicOrError returns a topic. If there is none, it responds with an error and returns nil.
func (p *Processor) topicOrError(r *remoting.Request, name string) *meta.Topic {
	t := p.Topics.Get(name)
	if t == nil {
		r.Error(protocol.RespTopicNotExist, "topic["+name+"] not exist")
	}
	return t
}

func (p *Processor) messageQueue(t *meta.Topic, id int32) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: t.TopicName, BrokerName: p.Config.Get().BrokerName, QueueID: id}
}

// consumeStats handles GET_CONSUME_STATS: the progress of a group on one topic, on a list
// of topics, or on all topics for which it has offsets.
func (p *Processor) consumeStats(r *remoting.Request, h *protocol.GetConsumeStatsRequestHeader) {
	stats := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
	for _, name := range p.statsTopics(h.ConsumerGroup, h.Topic, h.TopicList) {
		if t := p.Topics.Get(name); t != nil {
			p.addConsumeStats(&stats, h.ConsumerGroup, t, t.ReadQueueNums)
		}
	}
	r.ReplyJSON(&stats)
}

// statsTopics returns the topics for GET_CONSUME_STATS. Topics from a list are always included, other topics only if the group
// may be consuming them.
func (p *Processor) statsTopics(group, one, list string) []string {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ';' })
	if len(names) > 0 {
		return names
	}

	names = []string{one}
	if one == "" {
		names = slices.Collect(maps.Keys(p.Offsets.OfGroup(group)))
	}

	return slices.DeleteFunc(names,
		func(name string) bool { return !p.Clients.MayConsume(protocol.TopicGroup{Topic: name, Group: group}) })
}

// addConsumeStats adds the queues of one topic.
func (p *Processor) addConsumeStats(stats *protocol.ConsumeStats, group string, t *meta.Topic, queues int32) {
	k := protocol.TopicGroup{Topic: t.TopicName, Group: group}
	for id := range queues {
		o := protocol.OffsetWrapper{BrokerOffset: max(0, p.Store.MaxOffset(k.Topic, id)), ConsumerOffset: p.Offsets.Query(k, id)}
		if t.Mapping == nil { // for a static topic, -1 means that the group has committed in another part
			o.ConsumerOffset = max(0, o.ConsumerOffset)
		}

		o.PullOffset = max(o.ConsumerOffset, p.Offsets.PullOffset(k, id))
		if o.ConsumerOffset > 0 {
			o.LastTimestamp = max(0, p.Store.StoreTimeAt(k.Topic, id, o.ConsumerOffset-1))
		}

		stats.OffsetTable[p.messageQueue(t, id)] = o
	}

	stats.ConsumeTPS += p.Stats.ConsumeTPS(k)
}

// brokerConsumeStats handles GET_BROKER_CONSUME_STATS: every group on every topic.
func (p *Processor) brokerConsumeStats(r *remoting.Request, h *protocol.GetConsumeStatsInBrokerHeader) {
	list := protocol.ConsumeStatsList{BrokerAddr: p.Role.Addr(), ConsumeStatsList: []map[string][]protocol.ConsumeStats{}}
	for _, group := range slices.Sorted(slices.Values(p.Groups.Names())) {
		all := []protocol.ConsumeStats{}
		for _, name := range p.statsTopics(group, "", "") {
			t := p.Topics.Get(name)
			if t == nil || (h.IsOrder && !t.Order) {
				continue
			}

			stats := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
			p.addConsumeStats(&stats, group, t, t.WriteQueueNums)

			for _, o := range stats.OffsetTable {
				list.TotalDiff += o.BrokerOffset - o.ConsumerOffset
				list.TotalInflightDiff += o.PullOffset - o.ConsumerOffset
			}

			all = append(all, stats)
		}

		list.ConsumeStatsList = append(list.ConsumeStatsList, map[string][]protocol.ConsumeStats{group: all})
	}

	r.ReplyJSON(&list)
}

// consumeTimeSpan handles QUERY_CONSUME_TIME_SPAN.
func (p *Processor) consumeTimeSpan(r *remoting.Request, h *protocol.QueryConsumeTimeSpanRequestHeader) {
	t := p.topicOrError(r, h.Topic)
	if t == nil {
		return
	}

	k := protocol.TopicGroup{Topic: t.TopicName, Group: h.Group}
	body := protocol.ConsumeTimeSpanBody{ConsumeTimeSpanSet: []protocol.QueueTimeSpan{}}
	for id := range t.WriteQueueNums {
		q := p.messageQueue(t, id)
		end := p.Store.MaxOffset(k.Topic, id)
		span := protocol.QueueTimeSpan{
			MessageQueue: &q,
			MinTimeStamp: p.Store.EarliestTime(k.Topic, id),
			MaxTimeStamp: p.Store.StoreTimeAt(k.Topic, id, end-1),
		}

		at := p.Offsets.Query(k, id)
		span.ConsumeTimeStamp = span.MinTimeStamp
		if at > 0 {
			span.ConsumeTimeStamp = p.Store.StoreTimeAt(k.Topic, id, at-1)
		}
		if at < end {
			span.DelayTime = time.Now().UnixMilli() - p.Store.StoreTimeAt(k.Topic, id, max(at, 0))
		}

		body.ConsumeTimeSpanSet = append(body.ConsumeTimeSpanSet, span)
	}

	r.ReplyJSON(&body)
}

// groupsOfTopic handles QUERY_TOPIC_CONSUME_BY_WHO: groups that are online or have offsets.
func (p *Processor) groupsOfTopic(r *remoting.Request, h *protocol.TopicRequestHeader) {
	groups := append(p.Clients.GroupsOf(h.Topic), p.Offsets.GroupsOf(h.Topic)...)
	slices.Sort(groups)
	r.ReplyJSON(&protocol.GroupList{GroupList: slices.Compact(groups)})
}

// topicsOfGroup handles QUERY_TOPICS_BY_CONSUMER.
func (p *Processor) topicsOfGroup(r *remoting.Request, h *protocol.QueryTopicsByConsumerRequestHeader) {
	topics := slices.Sorted(maps.Keys(p.Offsets.OfGroup(h.Group)))
	r.ReplyJSON(&protocol.TopicList{TopicList: topics, BrokerAddr: p.Role.Addr()})
}

// subscriptionOfGroup handles QUERY_SUBSCRIPTION_BY_CONSUMER.
func (p *Processor) subscriptionOfGroup(r *remoting.Request, h *protocol.QuerySubscriptionByConsumerRequestHeader) {
	body := protocol.SubscriptionBody{Group: h.Group, Topic: h.Topic}
	if s, _, _ := p.Clients.Subscription(body.Group, body.Topic); s != nil {
		body.SubscriptionData = &s.SubscriptionData
	}
	r.ReplyJSON(&body)
}

// correctionOffsets handles QUERY_CORRECTION_OFFSET. For each queue it returns the smallest offset among the
// groups that the request does not exclude. As in Java, the result is MaxInt64 if compareGroup is already
// behind that offset.
func (p *Processor) correctionOffsets(r *remoting.Request, h *protocol.QueryCorrectionOffsetHeader) {
	topic := h.Topic
	compare := h.CompareGroup

	excluded := strings.Split(h.FilterGroups, ",")
	lowest := map[int32]int64{}
	for _, group := range p.Offsets.GroupsOf(topic) {
		if slices.Contains(excluded, group) {
			continue
		}
		for queue, at := range p.Offsets.Committed(protocol.TopicGroup{Topic: topic, Group: group}) {
			if old, ok := lowest[queue]; at >= p.Store.MinOffset(topic, queue) && (!ok || at < old) {
				lowest[queue] = at
			}
		}
	}

	for queue, at := range p.Offsets.Committed(protocol.TopicGroup{Topic: topic, Group: compare}) {
		if own, ok := lowest[queue]; ok && own > at {
			lowest[queue] = math.MaxInt64
		}
	}

	r.ReplyJSON(&protocol.CorrectionOffsets{CorrectionOffsets: lowest})
}

// maxUnits limits the response to QUERY_CONSUME_QUEUE.
const maxUnits = 10_000

// consumeQueue handles QUERY_CONSUME_QUEUE. A queue exists from its first message on.
func (p *Processor) consumeQueue(r *remoting.Request, h *protocol.QueryConsumeQueueRequestHeader) {
	topic, queue := h.Topic, h.QueueID
	end := p.Store.MaxOffset(topic, queue)
	if end == 0 {
		r.Error(protocol.RespSystemError, fmt.Sprintf("%d@%s is not exist!", queue, topic))
		return
	}

	body := protocol.ConsumeQueueBody{
		MaxQueueIndex: end,
		MinQueueIndex: p.Store.MinOffset(topic, queue),
		QueueData:     []protocol.ConsumeQueueData{},
	}

	var filter store.Filter
	if group := h.ConsumerGroup; group != "" {
		if s, _, _ := p.Clients.Subscription(group, topic); s != nil {
			data := p.Filters.Get(topic, group)
			filter = p.Filters.StoreFilter(s, data)
			body.SubscriptionData, body.FilterData = &s.SubscriptionData, data.Describe()
		} else {
			body.FilterData = group + "@" + topic + " is not online!"
		}
	}

	stop := h.Index + int64(min(h.Count, maxUnits))
	err := p.Store.EachUnit(topic, queue, h.Index, func(u *store.Unit) bool {
		if u.Offset >= stop {
			return false
		}
		d := describeUnit(u)
		d.Eval = u.Ext != nil && filter != nil && filter.MatchUnit(u.Ext.Tags, u.Ext)
		body.QueueData = append(body.QueueData, d)
		return true
	})
	if r.FailOn(err) {
		return
	}

	r.ReplyJSON(&body)
}

func describeUnit(u *store.Unit) protocol.ConsumeQueueData {
	d := protocol.ConsumeQueueData{PhysicOffset: u.Phys, PhysicSize: u.Size, TagsCode: u.Tags}
	if u.ExtLost() {
		d.Msg = fmt.Sprint("Cq extend not exist!addr: ", u.Tags)
	}
	if u.Ext == nil {
		return d
	}

	d.ExtendDataJSON = string(protocol.Marshal(&extendData{
		FilterBitMap: u.Ext.BitMap,
		MsgStoreTime: u.Ext.StoreTime,
		Size:         store.ExtHeaderSize + len(u.Ext.BitMap),
		TagsCode:     u.Ext.Tags,
	}))

	d.BitMap = bitString(u.Ext.BitMap)
	return d
}

// extendData is a consume queue extension entry in Java's JSON form.
type extendData struct {
	FilterBitMap []byte `json:"filterBitMap,omitempty"`
	MsgStoreTime int64  `json:"msgStoreTime"`
	Size         int    `json:"size"`
	TagsCode     int64  `json:"tagsCode"`
}

// bitString writes bits as Java's BitsArray does: from the last to the first, with eight bytes in each line.
func bitString(bits []byte) string {
	var b strings.Builder
	for i := len(bits) - 1; i >= 0; i-- {
		fmt.Fprintf(&b, "%08b", bits[i])
		if i%8 == 0 {
			b.WriteByte('\n')
		}
	}
	return b.String()
}
