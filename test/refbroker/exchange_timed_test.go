//go:build e2e || java || soak

package refbroker_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

const (
	timerTestTopic = "Later" // gets its messages from the timer
	timerCount     = 24
	txnTopic       = "Ended" // gets its messages from transactions
	txnCount       = 6
)

// sendTimerMessages sends messages that are due within ten seconds, out of order, some in the same second. It
// returns how many went to the timer. Java's broker is slow after its start, so its messages are due later.
func (n *node) sendTimerMessages() (waiting int) {
	n.t.Helper()
	base := time.Now().Add(2 * time.Second)
	if n.java {
		base = time.Now().Add(8 * time.Second)
	}

	for i := range timerCount {
		at := base.Add(time.Duration(i*7%timerCount) * 400 * time.Millisecond).UnixMilli()
		h := n.send(n.addr, message{topic: timerTestTopic, body: fmt.Sprint("later ", i), props: map[string]string{
			protocol.PropTimerDeliverMs: strconv.FormatInt(at, 10), protocol.PropUniqKey: protocol.NewUniqKey(), protocol.PropTags: "A"}})
		if h.RecallHandle != "" { // else its time had passed already
			waiting++
		}
	}

	return waiting
}

// sendHalfMessages sends half messages, and leaves their transactions open.
func (n *node) sendHalfMessages() {
	n.t.Helper()
	for i := range txnCount {
		n.send(n.addr, message{topic: txnTopic, body: fmt.Sprint("half ", i), props: map[string]string{
			protocol.PropTransactionPrepared: "true", protocol.PropProducerGroup: "Asked", protocol.PropUniqKey: protocol.NewUniqKey()}})
	}
}

// awaitTimer waits until the timer's checkpoint covers count messages. A kill may duplicate those after the
// checkpoint.
func (n *node) awaitTimer(count uint64) {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		b, err := os.ReadFile(filepath.Join(n.dir, "config", "timercheck"))
		enqueued := len(b) >= 32 && binary.BigEndian.Uint64(b[24:]) >= count
		return harness.Expect(enqueued, "%s broker does not enqueue its timer messages (%v)\n%s", n, err, n.process.Output)
	})
}

// timerRecords returns the raw entries of the timer log.
func (f *storeDir) timerRecords() (units [][]byte) {
	names, _ := filepath.Glob(filepath.Join(f.dir, "timerlog", "*"))
	for _, name := range names {
		b, _ := os.ReadFile(name) // an unreadable file has no entries
		for ; len(b) >= 52 && binary.BigEndian.Uint32(b) == 52; b = b[52:] {
			units = append(units, b[:52])
		}
	}
	return units
}

// handleChecks makes the node's client a producer that commits every second transaction when it is checked.
func (n *node) handleChecks() {
	n.t.Helper()
	n.client.Handle(protocol.CodeCheckTransactionState, func(r *remoting.Request) {
		var m protocol.Message
		if _, err := protocol.DecodeMessage(r.Body, &m); err != nil {
			n.t.Errorf("%s broker asks about no message: %v", n, err)
			return
		}

		field := func(key string) string {
			v, _ := r.Fields.Get(key)
			return v
		}

		fields := fieldsOf("topic", txnTopic, "producerGroup", "Asked", "tranStateTableOffset", field("tranStateTableOffset"),
			"commitLogOffset", field("commitLogOffset"), "commitOrRollback", strconv.Itoa(int(resolutionOf(string(m.Body)))),
			"fromTransactionCheck", "true", "msgId", field("msgId"), "transactionId", field("transactionId"))
		end := &protocol.Command{
			Code: protocol.CodeEndTransaction, Language: protocol.LanguageGo, Version: protocol.Version, Fields: fields,
		}
		go n.client.Oneway(n.addr, end) //nolint:errcheck // it is asked again
	})

	n.mustCall(&protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&protocol.HeartbeatData{
		ClientID: "asked", ProducerDataSet: []protocol.ProducerData{{GroupName: "Asked"}}})})
}

func resolutionOf(body string) int32 {
	if i, _ := strconv.Atoi(strings.TrimPrefix(body, "half ")); i%2 == 0 {
		return protocol.SysFlagCommit
	}
	return protocol.SysFlagRollback
}

// awaitQueue waits until a queue has n messages and returns them.
func (n *node) awaitQueue(topic string, count int64) []record {
	n.t.Helper()
	var first protocol.TopicOffset
	eventually.NoError(n.t, func() error {
		for q, at := range query[protocol.TopicStatsTable](n, protocol.CodeGetTopicStatsInfo, "topic", topic).OffsetTable {
			if q.QueueID == 0 {
				first = at
			}
		}
		return harness.Expect(first.MaxOffset >= count, "%s broker has %d messages of %s, want %d\n%s", n, first.MaxOffset,
			topic, count, n.process.Output)
	})
	return n.readQueue(topic, 0, first)
}

// checkTimerDeliveries checks that each message was delivered once, not early, and soon after its due time or a
// broker's start.
func (n *node) checkTimerDeliveries() {
	n.t.Helper()
	all := n.awaitQueue(timerTestTopic, timerCount)
	seen := map[string]int{}
	for i := range all {
		m := &all[i]
		seen[string(m.Body)]++
		value, _ := protocol.Property(m.Properties, protocol.PropTimerDeliverMs)
		ms, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			n.t.Errorf("%s: %v", m.Body, err)
		}

		due := time.UnixMilli(ms)
		came := time.UnixMilli(m.StoreTimestamp)
		if came.Before(due) {
			n.t.Errorf("%s broker: %s came %v early", n, m.Body, due.Sub(came))
		}
		if !n.isOnTime(due, came) {
			n.t.Errorf("%s broker: %s came %v after its time, the brokers served from %v on", n, m.Body, came.Sub(due), n.startTimes)
		}
	}

	for i := range timerCount {
		if k := seen[fmt.Sprint("later ", i)]; k != 1 {
			n.t.Errorf("%s broker delivered message %d %d times", n, i, k)
		}
	}
}

// isOnTime reports whether a message was delivered soon after its due time or after a broker's start.
func (f *storeDir) isOnTime(due, came time.Time) bool {
	const late = 30 * time.Second // of a busy machine
	return slices.ContainsFunc(append([]time.Time{due}, f.startTimes...), func(at time.Time) bool {
		return came.Sub(at).Abs() <= time.Second+late
	})
}

// checkTransactions checks that each committed message is stored once. Java's broker may store it more often:
// it repeats a check that has had no response for a second, or that a kill interrupted.
func (n *node) checkTransactions() {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		return harness.Expect(!n.hasUncheckedHalfMessages(), "%s broker has unchecked half messages", n)
	})

	seen := map[string]int{}
	for _, m := range n.awaitQueue(txnTopic, txnCount/2) {
		seen[string(m.Body)]++
	}

	for i := range txnCount {
		got := seen[fmt.Sprint("half ", i)]
		want := 1 - i%2
		if got != want && !(n.java && want == 1 && got > 1) {
			n.t.Errorf("%s broker: half %d was committed %d times, want %d", n, i, got, want)
		}
	}
}

// hasUncheckedHalfMessages reports whether the transaction check has yet to pass some half messages.
func (n *node) hasUncheckedHalfMessages() bool {
	offsets := query[protocol.ConsumerOffsetTable](n, protocol.CodeGetAllConsumerOffset).OffsetTable
	stats := query[protocol.TopicStatsTable](n, protocol.CodeGetTopicStatsInfo, "topic", "RMQ_SYS_TRANS_HALF_TOPIC").OffsetTable
	for q, at := range stats {
		if offsets["RMQ_SYS_TRANS_HALF_TOPIC@CID_RMQ_SYS_TRANS"][q.QueueID] < at.MaxOffset {
			return true
		}
	}
	return false
}
