package wire

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// A broker keeps each message that it has yet to deliver in some queue, and records how far it has
// come in that queue:
//
//	what waits                 in the topic               the progress is
//	a delay level, a retry     SCHEDULE_TOPIC_XXXX        the delay offset of the level
//	a timer, a POP checkpoint  rmq_sys_wheel_timer        the offset and read time of the checkpoint
//	a half message             RMQ_SYS_TRANS_HALF_TOPIC   the offset of CID_RMQ_SYS_TRANS
//	a due POP checkpoint       rmq_sys_REVIVE_LOG_…       the offset of CID_RMQ_SYS_REVIVE_GROUP
//	a group's next messages    its topic and retry topics the group's offsets
//
// A broker stores a message in the next of these queues before its progress passes the message.
// HeldMessages reads all progress first, and only then the queues, from that progress to their ends.
// A message that is in any of them between the two steps is therefore found, wherever it moves.
// Progress that is stale, as after a restart or a failover, only makes more messages seem held.

const (
	transactionCheckGroup = protocol.PrefixSystemGroup + "TRANS"
	reviveGroup           = protocol.PrefixSystemGroup + "REVIVE_GROUP"

	// asyncDeliveryTime is allowed for the deliveries that a Java broker has begun and already counts
	// as progress, as it does in the revive topic and with enableScheduleAsyncDeliver.
	asyncDeliveryTime = time.Second
	// timerSlot is the largest timerPrecisionMs. A timer may be rounded to the next slot.
	timerSlot = time.Second
	// clockStepMargin allows for a broker's clock that was set while the messages were sent.
	clockStepMargin = time.Minute
	// maxHeldRecords bounds the work on a cluster whose system topics are filled by others.
	maxHeldRecords = 2_000_000
	// viewBatch is how many records viewRecords has in memory. Each may have 4 MiB.
	viewBatch = 64
)

// HeldMessages implements driver.HeldReader.
func (a *Admin) HeldMessages(ctx context.Context, query driver.HeldQuery, f func(group string, m *driver.Received)) error {
	masters, err := a.mastersOf(ctx, query.Topics)
	if err != nil {
		return err
	}

	r := &heldReader{admin: a, query: query, masters: masters, found: f, popped: map[poppedQueue][]int64{}}
	for name, addr := range masters {
		if err := r.readProgress(ctx, name, addr); err != nil {
			return i18n.Errorf("broker %s: %w", name, err)
		}
	}

	if !driver.Sleep(ctx, asyncDeliveryTime) {
		return ctx.Err()
	}
	for name, addr := range masters {
		if err := a.awaitDispatch(ctx, addr); err != nil {
			return i18n.Errorf("broker %s: %w", name, err)
		}
	}

	for _, q := range r.queues {
		if err := r.readToEnd(ctx, q); err != nil {
			return i18n.Errorf("messages of topic %s: %w", q.Topic, err)
		}
	}
	for q, offsets := range r.popped {
		if err := r.readPopped(ctx, q, offsets); err != nil {
			return i18n.Errorf("messages of topic %s: %w", q.Topic, err)
		}
	}
	return nil
}

// mastersOf returns the addresses of all masters by name, or an error if a broker of the topics has none.
// The other brokers count too, because clients and acting masters may pass a message on to any broker.
func (a *Admin) mastersOf(ctx context.Context, topics []string) (map[string]string, error) {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return nil, err
	}

	for _, topic := range topics {
		r, err := a.completeRoute(ctx, topic)
		if err != nil {
			return nil, err
		}
		for _, q := range r.readable {
			masters[q.BrokerName] = q.Addr
		}
	}
	return masters, nil
}

// heldReader is one call of HeldMessages.
type heldReader struct {
	admin   *Admin
	query   driver.HeldQuery
	masters map[string]string
	found   func(group string, m *driver.Received)

	queues   []heldQueue
	popped   map[poppedQueue][]int64 // the offsets in the checkpoints that are not revived yet
	records  int64
	received driver.Received
}

// heldQueue is a queue whose records from an offset on are passed to add.
type heldQueue struct {
	routedQueue
	from int64
	add  func(m *protocol.Message, broker string) error
}

type poppedQueue struct {
	protocol.MessageQueue
	group string
}

// heldTopic is a topic of one broker, with the broker's progress in it.
type heldTopic struct {
	name      string
	minQueues int             // in use, whatever the topic's config says
	progress  map[int32]int64 // the first offset of each queue that is not passed; 0 if missing
	add       func(m *protocol.Message, broker string) error
}

// readProgress adds the queues of one broker to r.queues.
func (r *heldReader) readProgress(ctx context.Context, name, addr string) error {
	broker := r.admin.Node(addr)
	config, err := broker.Config(ctx, admin.Broker)
	if err != nil {
		return err
	}
	if err := r.checkVisible(config); err != nil {
		return err
	}

	offsets, err := broker.ConsumerOffsets(ctx)
	if err != nil {
		return err
	}
	delays, err := broker.DelayOffsets(ctx)
	if err != nil {
		return err
	}
	timer, err := r.readTimerProgress(ctx, broker, config)
	if err != nil {
		return err
	}

	schedule := heldTopic{name: protocol.TopicSchedule, progress: map[int32]int64{}, add: r.addDiverted}
	schedule.minQueues = len(strings.Fields(config["messageDelayLevel"]))
	for level, offset := range delays.OffsetTable {
		schedule.progress[level-1] = offset
	}

	half := heldTopic{name: protocol.TopicHalf, add: r.addDiverted}
	half.progress = offsets.OffsetTable[half.name+"@"+transactionCheckGroup]

	// A broker parks a half message here after transactionCheckMax checks without an answer. It has
	// then done what its settings say, and an operator can resume the checks.
	parked := heldTopic{name: protocol.TopicMaxChecks, add: r.addDiverted}

	// The revive offset is that of the last finished checkpoint, and not of the next record.
	revive := heldTopic{name: protocol.PrefixReviveLog + config["brokerClusterName"], add: r.addCheckpoint}
	revive.progress = map[int32]int64{}
	revive.minQueues, _ = strconv.Atoi(config["reviveQueueNum"]) // brokers before 5.0 have none
	for queue, offset := range offsets.OffsetTable[revive.name+"@"+reviveGroup] {
		revive.progress[queue] = offset + 1
	}

	topics := []heldTopic{schedule, half, parked, timer}
	if r.hasPopGroup() {
		topics = append(topics, revive)
	}
	for _, group := range r.query.Groups {
		topics = append(topics, r.topicsOfGroup(group, offsets)...)
	}

	for _, topic := range topics {
		if err := r.addQueues(ctx, topic, name, addr); err != nil {
			return i18n.Errorf("messages of topic %s: %w", topic.name, err)
		}
	}
	return nil
}

func (r *heldReader) hasPopGroup() bool {
	return slices.ContainsFunc(r.query.Groups, func(g driver.HeldGroup) bool { return g.Pops })
}

// checkVisible returns an error if a broker keeps its progress where no request shows it.
func (r *heldReader) checkVisible(config map[string]string) error {
	hiding := []string{"timerRocksDBEnable", "transRocksDBEnable"}
	if r.hasPopGroup() {
		hiding = append(hiding, "popConsumerKVServiceEnable")
	}

	for _, key := range hiding {
		if config[key] == "true" {
			return i18n.Errorf("with %s=true, it does not show which messages it holds back", key)
		}
	}
	return nil
}

// topicsOfGroup returns the topics from which a group is still to get messages. Its dead letters are
// included, because a message may become one after the caller has read them.
func (r *heldReader) topicsOfGroup(group driver.HeldGroup, offsets protocol.ConsumerOffsetTable) []heldTopic {
	add := r.addFor(group.Name)
	names := append(slices.Clone(group.Topics), protocol.PrefixRetry+group.Name)
	for _, topic := range group.Topics {
		if group.Pops {
			names = append(names, protocol.PopTopic(protocol.PopRetryV1, topic, group.Name))
			names = append(names, protocol.PopTopic(protocol.PopRetryV2, topic, group.Name))
		}
	}

	topics := []heldTopic{{name: protocol.PrefixDLQ + group.Name, add: add}}
	for _, name := range names {
		topics = append(topics, heldTopic{name: name, progress: offsets.OffsetTable[name+"@"+group.Name], add: add})
	}
	return topics
}

// readTimerProgress returns the timer's topic. The timer has passed a record if it has put the record
// into its wheel, and has delivered the record's slot. Without a timer, as after a rollback to 4.9,
// the broker has passed none.
func (r *heldReader) readTimerProgress(ctx context.Context, broker admin.Client, config map[string]string) (heldTopic, error) {
	topic := heldTopic{name: protocol.TopicTimer, add: r.addDiverted}
	if config["timerWheelEnable"] != "true" {
		return topic, nil
	}

	readTime, enqueued, err := broker.TimerProgress(ctx)
	if err != nil {
		return topic, err
	}

	// The read time is at most the broker's present time, so this needs no comparison of clocks.
	first, err := broker.SearchOffset(ctx, &protocol.SearchOffsetRequestHeader{
		Topic:     protocol.TopicTimer,
		Timestamp: storeTime(readTime.Add(-time.Since(r.query.Since) - clockStepMargin)),
	})

	topic.progress = map[int32]int64{0: min(first, enqueued)}
	topic.add = func(m *protocol.Message, broker string) error {
		text, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
		due, err := strconv.ParseInt(text, 10, 64)
		if err == nil && m.QueueOffset < enqueued && time.UnixMilli(due).Add(timerSlot).Before(readTime) {
			return nil
		}
		return r.addDiverted(m, broker)
	}
	return topic, err
}

// addQueues adds the queues of a topic. A topic without a config may have records all the same; see
// viewRecords.
func (r *heldReader) addQueues(ctx context.Context, topic heldTopic, brokerName, addr string) error {
	stats, err := r.admin.Node(addr).TopicStats(ctx, topic.name)
	if err != nil && !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return err
	}

	for id := range int32(max(1, topic.minQueues, len(stats.OffsetTable))) {
		q := protocol.MessageQueue{Topic: topic.name, BrokerName: brokerName, QueueID: id}
		from := max(topic.progress[id], stats.OffsetTable[q].MinOffset)
		r.queues = append(r.queues, heldQueue{routedQueue: routedQueue{q, addr}, from: from, add: topic.add})
	}
	return nil
}

func (r *heldReader) readToEnd(ctx context.Context, q heldQueue) error {
	end, err := r.admin.Node(q.Addr).MaxOffset(ctx, q.header())
	if err != nil {
		return err
	}
	return r.readRange(ctx, q, end)
}

func (r *heldReader) readRange(ctx context.Context, q heldQueue, end int64) error {
	r.records += max(0, end-q.from)
	if r.records > maxHeldRecords {
		return i18n.Errorf("more than %s records would have to be read", i18n.Count(maxHeldRecords))
	}

	extent := protocol.TopicOffset{MinOffset: q.from, MaxOffset: end}
	add := func(m *protocol.Message) error { return q.add(m, q.BrokerName) }

	err := r.admin.readRecords(ctx, protocol.ToolsGroup, q.routedQueue, extent, add)
	if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return r.admin.viewRecords(ctx, q.routedQueue, extent, add)
	}
	return err
}

// viewRecords is readRecords for a topic that has no config, and so cannot be pulled. That is so for the timer's topic before
// 5.3.1, and may be so for any system topic on a new master. It needs a request for each record.
func (a *Admin) viewRecords(
	ctx context.Context, q routedQueue, extent protocol.TopicOffset, f func(*protocol.Message) error,
) error {
	broker := a.Node(q.Addr)
	for at := extent.MinOffset; at < extent.MaxOffset; {
		entries, err := broker.ConsumeQueue(ctx, &protocol.QueryConsumeQueueRequestHeader{
			Topic:   q.Topic,
			QueueID: q.QueueID,
			Index:   at,
			Count:   int32(min(viewBatch, extent.MaxOffset-at)),
		})
		if err != nil {
			return err
		}
		if len(entries.QueueData) == 0 {
			return i18n.Errorf("queue %d: no message at offset %d of %d (%s)", q.QueueID, at, extent.MaxOffset, "QUERY_CONSUME_QUEUE")
		}

		records := make([][]byte, len(entries.QueueData))
		err = driver.ForEach(ctx, len(records), maxConcurrent, func(ctx context.Context, i int) error {
			header := &protocol.ViewMessageRequestHeader{Topic: q.Topic, Offset: entries.QueueData[i].PhysicOffset}
			resp, err := broker.Do(ctx, protocol.NewRequest(protocol.CodeViewMessageByID, header))
			if err == nil {
				records[i] = resp.Body
			}
			return err
		})
		if err != nil {
			return err
		}

		if err := protocol.DecodeMessages(slices.Concat(records...), f); err != nil {
			return i18n.Errorf("queue %d: %w", q.QueueID, err)
		}
		at += int64(len(records))
	}

	return nil
}

// addDiverted takes a record that a broker will store again in the topic that its REAL_TOPIC names.
func (r *heldReader) addDiverted(m *protocol.Message, broker string) error {
	topic, _ := protocol.Property(m.Properties, protocol.PropRealTopic)
	if strings.HasPrefix(topic, protocol.PrefixReviveLog) {
		return r.addCheckpoint(m, broker)
	}

	group := ""
	for _, prefix := range [...]string{protocol.PrefixRetry, protocol.PrefixDLQ} {
		if name, isOfGroup := strings.CutPrefix(topic, prefix); isOfGroup {
			group = name
		}
	}
	r.report(group, m, broker)
	return nil
}

// addCheckpoint takes a record of the revive topic. Acknowledgements are ignored, because a broker may
// ignore them too: a popped message is held until its checkpoint is passed.
func (r *heldReader) addCheckpoint(m *protocol.Message, broker string) error {
	if tag, _ := protocol.Property(m.Properties, protocol.PropTags); tag != protocol.TagPopCheckpoint {
		return nil
	}

	var checkpoint protocol.PopCheckpoint
	if err := checkpoint.Decode(m.Body); err != nil {
		return err
	}
	if !slices.ContainsFunc(r.query.Groups, func(g driver.HeldGroup) bool { return g.Name == checkpoint.Group }) {
		return nil
	}

	q := poppedQueue{group: strings.Clone(checkpoint.Group)}
	q.Topic = strings.Clone(checkpoint.Topic)
	q.BrokerName = strings.Clone(cmp.Or(checkpoint.BrokerName, broker))
	q.QueueID = checkpoint.QueueID
	for i := range int(checkpoint.Num) {
		r.popped[q] = append(r.popped[q], checkpoint.Offset(i))
	}
	return nil
}

// readPopped reports the messages of a queue to which checkpoints refer.
func (r *heldReader) readPopped(ctx context.Context, q poppedQueue, offsets []int64) error {
	queue := heldQueue{routedQueue: routedQueue{q.MessageQueue, r.masters[q.BrokerName]}, add: r.addFor(q.group)}

	// After a crash, a checkpoint may refer to offsets that the queue no longer has.
	end, err := r.admin.Node(queue.Addr).MaxOffset(ctx, queue.header())

	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	for err == nil && len(offsets) > 0 {
		consecutive := 1
		for consecutive < len(offsets) && offsets[consecutive] == offsets[consecutive-1]+1 {
			consecutive++
		}

		queue.from = offsets[0]
		err = r.readRange(ctx, queue, min(end, queue.from+int64(consecutive)))
		offsets = offsets[consecutive:]
	}
	return err
}

// addFor returns a function that takes the records which a group is still to get.
func (r *heldReader) addFor(group string) func(*protocol.Message, string) error {
	return func(m *protocol.Message, broker string) error {
		r.report(group, m, broker)
		return nil
	}
}

func (r *heldReader) report(group string, m *protocol.Message, broker string) {
	fillReceived(&r.received, m, broker)
	r.found(group, &r.received)
}
