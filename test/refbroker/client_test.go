//go:build e2e || java || soak

package refbroker_test

import (
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// message is what a test sends.
type message struct {
	topic         string
	queue         int32
	body          string
	props         map[string]string
	sysFlag, flag int32
}

func (m *message) header() *protocol.SendMessageRequestHeader {
	var props []byte
	for k, v := range m.props {
		props = protocol.AppendProperty(props, k, v)
	}
	return &protocol.SendMessageRequestHeader{ProducerGroup: "P", Topic: m.topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
		QueueID: m.queue, BornTimestamp: time.Now().UnixMilli(), Properties: string(props), SysFlag: m.sysFlag, Flag: m.flag}
}

// send sends a message to addr and returns the response header.
func (n *node) send(addr string, m message) protocol.SendMessageResponseHeader {
	n.t.Helper()
	here := *n
	here.addr = addr
	resp := here.mustCall(&protocol.Command{Code: protocol.CodeSendMessageV2, Header: m.header(), Body: []byte(m.body)})
	var h protocol.SendMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		n.t.Fatalf("%s broker, response to a send: %v", n, err)
	}

	return h
}

// record is a stored message with its consume queue entry.
type record struct {
	protocol.Message
	Bytes uint32 // checksum of all bytes of the record
	Tags  int64  // tags code of the entry
	Ext   string // the entry's extension, with the filter bit map
}

func (r *record) String() string {
	return fmt.Sprintf("%s/%d@%d (log %d)", r.Topic, r.QueueID, r.QueueOffset, r.PhysicalOffset)
}

// queueName is the key of contents.Queues.
func queueName(topic string, queue int32) string { return fmt.Sprintf("%s/%d", topic, queue) }

// awaitQueues returns when everything is dispatched.
func (n *node) awaitQueues() {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		behind := query[map[string]map[string]string](n, protocol.CodeGetBrokerRuntimeInfo)["table"]["dispatchBehindBytes"]
		return harness.Expect(behind == "0", "%s broker does not dispatch: %s bytes behind", n, behind)
	})
}

// readQueue pulls all messages of a queue.
func (n *node) readQueue(topic string, queue int32, extent protocol.TopicOffset) (all []record) {
	n.t.Helper()
	n.pull(topic, queue, extent, "*", func(m *protocol.Message, b []byte) {
		if crc := protocol.VerifyMessageCRC(b); crc != protocol.CRCValid && (n.allFeatures || crc != protocol.CRCAbsent) {
			n.t.Errorf("%s broker: %s/%d@%d: the property checksum is in state %d", n, topic, queue, m.QueueOffset, crc)
		}
		all = append(all, record{Message: *m, Bytes: crc32.ChecksumIEEE(b)})
	})

	n.readUnits(all, topic, queue, extent)
	return all
}

// pull pulls the messages of a queue that have one of the tags, and calls f
// with each and its record.
func (n *node) pull(topic string, queue int32, extent protocol.TopicOffset, tags string, f func(*protocol.Message, []byte)) {
	n.t.Helper()

	for at := extent.MinOffset; at < extent.MaxOffset; {
		resp, err := n.call(&protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup: "TOOLS_CONSUMER", Topic: topic, QueueID: queue, QueueOffset: at, MaxMsgNums: 32,
			SysFlag: protocol.PullSubscription, Subscription: tags, ExpressionType: protocol.ExpressionTag,
		}})
		if err != nil {
			n.t.Fatal(err)
		}

		var h protocol.PullMessageResponseHeader
		if err := h.Decode(resp.Fields); err != nil ||
			(resp.Status != protocol.RespSuccess && resp.Status != protocol.RespPullRetryImmediately) {
			n.t.Fatalf("%s broker, pull of %s/%d from %d: code %d, %s %v", n, topic, queue, at, resp.Status, resp.Remark, err)
		}

		for b := resp.Body; len(b) > 0; {
			var m protocol.Message
			size, err := protocol.DecodeMessage(b, &m)
			if err != nil {
				n.t.Fatalf("%s broker, pull of %s/%d from %d: %v", n, topic, queue, at, err)
			}
			f(&m, b[:size])
			b = b[size:]
		}

		if h.NextBeginOffset <= at {
			n.t.Fatalf("%s broker, pull of %s/%d from %d: next is %d", n, topic, queue, at, h.NextBeginOffset)
		}

		at = h.NextBeginOffset
	}
}

// readUnits adds to each record its consume queue entry.
func (n *node) readUnits(all []record, topic string, queue int32, extent protocol.TopicOffset) {
	n.t.Helper()
	units := map[int64]protocol.ConsumeQueueData{}

	// An entry of a batch consume queue covers several offsets, so query them one at a time.
	if slices.ContainsFunc(all, func(r record) bool { return r.SysFlag&protocol.SysFlagInnerBatch != 0 }) {
		for i := range all {
			n.unitsFrom(units, topic, queue, all[i].QueueOffset, 1)
		}
	} else {
		for at := extent.MinOffset; at < extent.MaxOffset; {
			step := n.unitsFrom(units, topic, queue, at, 16)
			if step == 0 {
				n.t.Errorf("%s broker: no units of %s/%d from %d on", n, topic, queue, at)
				return
			}
			at += step
		}
	}

	for i := range all {
		u, ok := units[all[i].PhysicalOffset]
		if !ok || u.PhysicSize != all[i].StoreSize {
			n.t.Errorf("%s broker: unit of %v is %+v", n, &all[i], u)
		}
		all[i].Tags = u.TagsCode
		all[i].Ext = u.ExtendDataJSON + u.BitMap + u.Msg
	}
}

// unitsFrom reads consume queue entries and returns their number.
func (n *node) unitsFrom(units map[int64]protocol.ConsumeQueueData, topic string, queue int32, at, count int64) int64 {
	n.t.Helper()
	data := query[protocol.ConsumeQueueBody](n, protocol.CodeQueryConsumeQueue, "topic", topic,
		"queueId", fmt.Sprint(queue), "index", fmt.Sprint(at), "count", fmt.Sprint(count)).QueueData
	for _, u := range data {
		units[u.PhysicOffset] = u
	}
	return int64(len(data))
}
