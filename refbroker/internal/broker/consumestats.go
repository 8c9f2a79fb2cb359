package broker

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// topicStats handles GET_TOPIC_STATS_INFO.
func (rp *reports) topicStats(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	t := rp.topicOrError(r, f.String("topic"))
	if t == nil {
		return
	}
	puts := t.stat.puts.tps()
	table := protocol.TopicStatsTable{TopicPutTPS: &puts, OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{}}
	for id := range max(t.ReadQueueNums, t.WriteQueueNums) {
		o := protocol.TopicOffset{
			MinOffset: max(0, rp.store.MinOffset(t.TopicName, id)), MaxOffset: max(0, rp.store.MaxOffset(t.TopicName, id)),
		}
		if o.MaxOffset > 0 {
			o.LastUpdateTimestamp = rp.store.StoreTimeAt(t.TopicName, id, o.MaxOffset-1)
		}
		table.OffsetTable[rp.queue(t, id)] = o
	}
	replyJSON(r, &table)
}

// topicOrError returns a topic. If there is none, it answers with an error and returns nil.
func (rp *reports) topicOrError(r *remoting.Request, name string) *topic {
	t := rp.topics.get(name)
	if t == nil {
		r.Error(protocol.RespTopicNotExist, "topic["+name+"] not exist")
	}
	return t
}

func (rp *reports) queue(t *topic, id int32) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: t.TopicName, BrokerName: rp.Name(), QueueID: id}
}

// consumeStats handles GET_CONSUME_STATS: the progress of a group on one topic, on a list
// of topics, or on all topics for which it has offsets.
func (rp *reports) consumeStats(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	group := f.String("consumerGroup")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	stats := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
	for _, name := range rp.statsTopics(group, f.StringOr("topic", ""), f.StringOr("topicList", "")) {
		if t := rp.topics.get(name); t != nil {
			rp.addConsumeStats(&stats, group, t, t.ReadQueueNums)
		}
	}
	replyJSON(r, &stats)
}

// statsTopics returns the topics for GET_CONSUME_STATS. Topics from a list are always included,
// others only if the group may be consuming them.
func (rp *reports) statsTopics(group, one, list string) []string {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ';' })
	if len(names) > 0 {
		return names
	}
	if names = []string{one}; one == "" {
		names = slices.Collect(maps.Keys(rp.offsets.ofGroup(group)))
	}
	return slices.DeleteFunc(names, func(name string) bool { return !rp.clients.mayConsume(offsetKey{name, group}) })
}

// addConsumeStats adds the queues of one topic.
func (rp *reports) addConsumeStats(stats *protocol.ConsumeStats, group string, t *topic, queues int32) {
	k := offsetKey{t.TopicName, group}
	for id := range queues {
		o := protocol.OffsetWrapper{BrokerOffset: max(0, rp.store.MaxOffset(k.topic, id)), ConsumerOffset: rp.offsets.query(k, id)}
		if t.mapping == nil { // otherwise -1 says that the group has committed in another part
			o.ConsumerOffset = max(0, o.ConsumerOffset)
		}
		o.PullOffset = max(o.ConsumerOffset, rp.offsets.queryPull(k, id))
		if o.ConsumerOffset > 0 {
			o.LastTimestamp = max(0, rp.store.StoreTimeAt(k.topic, id, o.ConsumerOffset-1))
		}
		stats.OffsetTable[rp.queue(t, id)] = o
	}
	stats.ConsumeTPS += rp.stats.tps(k)
}

// brokerConsumeStats handles GET_BROKER_CONSUME_STATS: every group on every topic.
func (rp *reports) brokerConsumeStats(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	ordered := f.Bool("isOrder")
	list := protocol.ConsumeStatsList{BrokerAddr: rp.addr, ConsumeStatsList: []map[string][]protocol.ConsumeStats{}}
	for _, group := range slices.Sorted(slices.Values(rp.groups.names())) {
		all := []protocol.ConsumeStats{}
		for _, name := range rp.statsTopics(group, "", "") {
			t := rp.topics.get(name)
			if t == nil || ordered && !t.Order {
				continue
			}
			stats := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
			rp.addConsumeStats(&stats, group, t, t.WriteQueueNums)
			for _, o := range stats.OffsetTable {
				list.TotalDiff += o.BrokerOffset - o.ConsumerOffset
				list.TotalInflightDiff += o.PullOffset - o.ConsumerOffset
			}
			all = append(all, stats)
		}
		list.ConsumeStatsList = append(list.ConsumeStatsList, map[string][]protocol.ConsumeStats{group: all})
	}
	replyJSON(r, &list)
}

// consumeTimeSpan handles QUERY_CONSUME_TIME_SPAN.
func (rp *reports) consumeTimeSpan(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	group := f.String("group")
	t := rp.topicOrError(r, f.String("topic"))
	if t == nil {
		return
	}
	k := offsetKey{t.TopicName, group}
	body := protocol.ConsumeTimeSpanBody{ConsumeTimeSpanSet: []protocol.QueueTimeSpan{}}
	for id := range t.WriteQueueNums {
		q := rp.queue(t, id)
		end := rp.store.MaxOffset(k.topic, id)
		span := protocol.QueueTimeSpan{
			MessageQueue: &q, MinTimeStamp: rp.store.EarliestTime(k.topic, id), MaxTimeStamp: rp.store.StoreTimeAt(k.topic, id, end-1),
		}
		at := rp.offsets.query(k, id)
		span.ConsumeTimeStamp = span.MinTimeStamp
		if at > 0 {
			span.ConsumeTimeStamp = rp.store.StoreTimeAt(k.topic, id, at-1)
		}
		if at < end {
			span.DelayTime = rp.now().UnixMilli() - rp.store.StoreTimeAt(k.topic, id, max(at, 0))
		}
		body.ConsumeTimeSpanSet = append(body.ConsumeTimeSpanSet, span)
	}
	replyJSON(r, &body)
}

// whoConsumes handles QUERY_TOPIC_CONSUME_BY_WHO: groups that are online or have offsets.
func (rp *reports) whoConsumes(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	topic := f.String("topic")
	groups := append(rp.clients.consuming(topic), rp.offsets.groupsOf(topic)...)
	slices.Sort(groups)
	replyJSON(r, &protocol.GroupList{GroupList: slices.Compact(groups)})
}

// topicsOfGroup handles QUERY_TOPICS_BY_CONSUMER.
func (rp *reports) topicsOfGroup(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	topics := slices.Sorted(maps.Keys(rp.offsets.ofGroup(f.String("group"))))
	replyJSON(r, &protocol.TopicList{TopicList: topics, BrokerAddr: rp.addr})
}

// subscriptionOfGroup handles QUERY_SUBSCRIPTION_BY_CONSUMER.
func (rp *reports) subscriptionOfGroup(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	body := protocol.SubscriptionBody{Group: f.String("group"), Topic: f.String("topic")}
	if s, _, _ := rp.clients.subscriptionOf(body.Group, body.Topic); s != nil {
		body.SubscriptionData = &s.SubscriptionData
	}
	replyJSON(r, &body)
}

// correctionOffsets handles QUERY_CORRECTION_OFFSET. For each queue it returns the smallest
// offset of all groups, without those that the request excludes. As in Java it is the largest
// number if the group to compare with is behind that: there is nothing to correct.
func (rp *reports) correctionOffsets(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	topic, compare := f.String("topic"), f.String("compareGroup")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	without := strings.Split(f.StringOr("filterGroups", ""), ",")
	least := map[int32]int64{}
	for _, group := range rp.offsets.groupsOf(topic) {
		if slices.Contains(without, group) {
			continue
		}
		for queue, at := range rp.offsets.committedOf(offsetKey{topic, group}) {
			if old, ok := least[queue]; at >= rp.store.MinOffset(topic, queue) && (!ok || at < old) {
				least[queue] = at
			}
		}
	}
	for queue, at := range rp.offsets.committedOf(offsetKey{topic, compare}) {
		if own, ok := least[queue]; ok && own > at {
			least[queue] = math.MaxInt64
		}
	}
	replyJSON(r, &protocol.CorrectionOffsets{CorrectionOffsets: least})
}

// maxUnits limits the answer to QUERY_CONSUME_QUEUE.
const maxUnits = 10_000

// consumeQueue handles QUERY_CONSUME_QUEUE. A queue exists from its first message on.
func (rp *reports) consumeQueue(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	topic, queue := f.String("topic"), f.Int32("queueId")
	index, count := f.Int64("index"), f.Int32("count")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	end := rp.store.MaxOffset(topic, queue)
	if end == 0 {
		r.Error(protocol.RespSystemError, fmt.Sprintf("%d@%s is not exist!", queue, topic))
		return
	}
	body := protocol.ConsumeQueueBody{
		MaxQueueIndex: end, MinQueueIndex: rp.store.MinOffset(topic, queue), QueueData: []protocol.ConsumeQueueData{},
	}
	var filter store.Filter
	if group := f.StringOr("consumerGroup", ""); group != "" {
		if s, _, _ := rp.clients.subscriptionOf(group, topic); s != nil {
			data := rp.filters.get(topic, group)
			filter = rp.filters.unitFilter(s, data)
			body.SubscriptionData, body.FilterData = &s.SubscriptionData, data.describe()
		} else {
			body.FilterData = group + "@" + topic + " is not online!"
		}
	}
	stop := index + int64(min(count, maxUnits))
	err := rp.store.EachUnit(topic, queue, index, func(u *store.Unit) bool {
		if u.Offset >= stop {
			return false
		}
		d := describeUnit(u)
		d.Eval = u.Ext != nil && filter != nil && filter.MatchUnit(u.Ext.Tags, u.Ext)
		body.QueueData = append(body.QueueData, d)
		return true
	})
	if err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	replyJSON(r, &body)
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
		FilterBitMap: u.Ext.BitMap, MsgStoreTime: u.Ext.StoreTime,
		Size: store.ExtHeaderSize + len(u.Ext.BitMap), TagsCode: u.Ext.Tags,
	}))
	d.BitMap = bitString(u.Ext.BitMap)
	return d
}

// extendData is the extension of a unit, in the form of Java's answer.
type extendData struct {
	FilterBitMap []byte `json:"filterBitMap,omitempty"`
	MsgStoreTime int64  `json:"msgStoreTime"`
	Size         int    `json:"size"`
	TagsCode     int64  `json:"tagsCode"`
}

// bitString writes bits as Java's BitsArray does: from the last to the first, with eight bytes in
// each line.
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
