//go:build java

package refbroker_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rmqbench/refbroker/protocol"
)

// contents is everything that a broker serves, for comparing two brokers on one store.
type contents struct {
	Topics    map[string]protocol.TopicConfig
	Groups    map[string]protocol.SubscriptionGroupConfig
	Forbidden map[string]map[string]int32
	Modes     map[string]map[string]protocol.MessageRequestMode
	Offsets   map[string]map[int32]int64 // consumers', by topic@group
	Light     map[string]int64           // of light message queues
	Delayed   map[int32]int64            // offsets of the delay levels
	Queues    map[string][]record        // by topic/queue

	// Inconsistencies lists messages that a pull returns but that a lookup by key, id or time does not, or
	// returns differently.
	Inconsistencies []string
}

// read asks the broker for everything that it has.
func (n *node) read() *contents {
	n.t.Helper()
	topics := query[protocol.TopicConfigTable](n, protocol.CodeGetAllTopicConfig)
	groups := query[protocol.SubscriptionGroupTable](n, protocol.CodeGetAllSubscriptionGroupConfig)
	offsets := query[protocol.ConsumerOffsetTable](n, protocol.CodeGetAllConsumerOffset)
	c := &contents{
		Topics: topics.TopicConfigTable, Groups: groups.SubscriptionGroupTable, Forbidden: groups.ForbiddenTable,
		Modes:   query[protocol.MessageRequestModeTable](n, protocol.CodeGetAllMessageRequestMode).MessageRequestModeMap,
		Offsets: offsets.OffsetTable, Light: offsets.LmqOffsetTable,
		Delayed: query[protocol.DelayOffsetTable](n, protocol.CodeGetAllDelayOffset).OffsetTable,
		Queues:  map[string][]record{},
	}

	c.Delayed = withoutZeros(c.Delayed)

	for _, name := range append(slices.Collect(maps.Keys(c.Topics)), n.lightQueues...) {
		if name == crossTopic { // changes at any moment
			continue
		}
		for q, at := range query[protocol.TopicStatsTable](n, protocol.CodeGetTopicStatsInfo, "topic", name).OffsetTable {
			if at.MaxOffset > at.MinOffset {
				c.Queues[queueName(name, q.QueueID)] = n.readQueue(name, q.QueueID, at)
			}
		}
	}

	n.crossCheck(c)
	return c
}

// checkTags pulls a queue by tags, which compares the stored tags codes with those that the broker computes.
func (n *node) checkTags(queue []record, report func(string, ...any)) {
	n.t.Helper()
	wanted := []string{"TagA", "标签", "TagR"}
	var want, got []int64
	for i := range queue {
		if tag, _ := protocol.Property(queue[i].Properties, protocol.PropTags); slices.Contains(wanted, tag) {
			want = append(want, queue[i].QueueOffset)
		}
	}

	first := &queue[0]
	last := &queue[len(queue)-1]
	extent := protocol.TopicOffset{MinOffset: first.QueueOffset, MaxOffset: last.QueueOffset + 1}
	n.pull(first.Topic, first.QueueID, extent, strings.Join(wanted, " || "), func(m *protocol.Message, _ []byte) {
		got = append(got, m.QueueOffset)
	})

	if !slices.Equal(got, want) {
		report("%s/%d by tags %v: messages at %v, want %v", first.Topic, first.QueueID, wanted, got, want)
	}
}

// crossCheck looks every message up by its keys, its id and its time.
func (n *node) crossCheck(c *contents) {
	var mu sync.Mutex
	report := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		c.Inconsistencies = append(c.Inconsistencies, fmt.Sprintf(format, args...))
	}

	var wg sync.WaitGroup
	for name, all := range c.Queues {
		if topic, _, _ := strings.Cut(name, "/"); topic == plainTopic {
			n.checkTags(all, report)
		}
		wg.Go(func() {
			for i := range all {
				n.checkRecord(&all[i], all, report)
			}
		})
	}

	wg.Wait()
	slices.Sort(c.Inconsistencies)
}

func (n *node) checkRecord(r *record, queue []record, report func(string, ...any)) {
	if !r.VerifyBody() {
		report("%v: checksum of the body", r)
	}

	id := protocol.Command{Code: protocol.CodeViewMessageByID, Fields: fieldsOf("offset", strconv.FormatInt(r.PhysicalOffset, 10))}
	if resp, err := n.call(&id); err != nil || resp.Status != protocol.RespSuccess || crc32.ChecksumIEEE(resp.Body) != r.Bytes {
		report("%v: by id: %v %v", r, err, resp)
	}

	n.checkTime(r, queue, report)
	uniq, _ := protocol.Property(r.Properties, protocol.PropUniqKey)
	keys, _ := protocol.Property(r.Properties, protocol.PropKeys)
	for i, key := range append([]string{uniq}, strings.Split(keys, " ")...) {
		if key != "" {
			n.checkKey(r, key, i == 0, report)
		}
	}
}

func (n *node) checkKey(r *record, key string, unique bool, report func(string, ...any)) {
	f := fieldsOf("topic", r.Topic, "key", key, "maxNum", "64", "beginTimestamp", "0", "endTimestamp", strconv.FormatInt(1<<62, 10))
	if unique {
		f = append(f, fieldsOf(protocol.FieldUniqueKeyQuery, "true")...)
	}

	resp, err := n.call(&protocol.Command{Code: protocol.CodeQueryMessage, Fields: f})
	if err != nil || resp.Status != protocol.RespSuccess {
		report("%v: by key %s: %v %v", r, key, err, resp)
		return
	}

	found := 0
	for b := resp.Body; len(b) > 0; {
		size, err := protocol.RecordSize(b)
		if err != nil {
			report("%v: by key %s: %v", r, key, err)
			return
		}
		if crc32.ChecksumIEEE(b[:size]) == r.Bytes {
			found++
		}

		b = b[size:]
	}

	// After a crash Java indexes a message again whose keys were at the border of
	// two index files: it finds it twice by one of them.
	if found == 0 || (found > 1 && !n.java) {
		report("%v: by key %s: found %d times", r, key, found)
	}
}

// checkTime searches the first message that is not older than r.
func (n *node) checkTime(r *record, queue []record, report func(string, ...any)) {
	first := slices.IndexFunc(queue, func(o record) bool { return o.StoreTimestamp >= r.StoreTimestamp })
	if last := len(queue) - 1; r.SysFlag&protocol.SysFlagInnerBatch != 0 && r.StoreTimestamp == queue[last].StoreTimestamp {
		first = last // the behaviour of a batch consume queue
	}

	resp, err := n.call(&protocol.Command{Code: protocol.CodeSearchOffsetByTimestamp, Fields: fieldsOf(
		"topic", r.Topic, "queueId", fmt.Sprint(r.QueueID), "timestamp", fmt.Sprint(r.StoreTimestamp))})
	if err != nil || resp.Status != protocol.RespSuccess {
		report("%v: by time: %v %v", r, err, resp)
		return
	}
	if got, _ := resp.Fields.Get("offset"); got != fmt.Sprint(queue[first].QueueOffset) {
		report("%v: by time %d: offset %s, want %d", r, r.StoreTimestamp, got, queue[first].QueueOffset)
	}
}

// extended counts the messages of a queue whose entry has a filter bit map.
func (c *contents) extended(name string) (n int) {
	for i := range c.Queues[name] {
		if strings.Contains(c.Queues[name][i].Ext, "filterBitMap") {
			n++
		}
	}
	return n
}

// count returns the number of messages.
func (c *contents) count() (n int) {
	for _, all := range c.Queues {
		n += len(all)
	}
	return n
}

// files returns in how many files of the log messages are.
func (c *contents) files(size int64) int {
	starts := map[int64]bool{}
	for _, all := range c.Queues {
		for i := range all {
			starts[all[i].PhysicalOffset/size] = true
		}
	}
	return len(starts)
}

// bodies returns the bodies of a queue.
func (c *contents) bodies(name string) (all []string) {
	for i := range c.Queues[name] {
		all = append(all, string(bytes.Clone(c.Queues[name][i].Body)))
	}
	return all
}

// withoutZeros removes the delay levels at offset 0, which a broker may omit, and crossLevel, which advances at
// any moment.
func withoutZeros(m map[int32]int64) map[int32]int64 {
	maps.DeleteFunc(m, func(level int32, at int64) bool { return at == 0 || level == crossLevel })
	return m
}
