package wire

import (
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// brokerLog writes the records of one message, the first of topic T, as a broker does for the group G.
type brokerLog struct {
	*attemptTable
	now time.Time
}

const popRetryTopic = "%RETRY%G_T"

func slotIn(topic string, offset int64) slot {
	return slot{protocol.MessageQueue{Topic: topic, BrokerName: "b"}, offset}
}

func (b *brokerLog) pop(topic string, atMillis, invisibleMillis int64) {
	b.addCheckpoint("b",
		&protocol.PopCheckpoint{Group: "G", Topic: topic, Num: 1, PopTime: atMillis, InvisibleTime: invisibleMillis}, b.now)
}

func (b *brokerLog) ack(topic string, popMillis int64) {
	b.addAck("b", &protocol.PopAck{Group: "G", Topic: topic, PopTime: popMillis})
}

func (b *brokerLog) changeInvisibleTime(popMillis, atMillis int64) {
	b.pop("T", atMillis, 10_000)
	b.ack("T", popMillis)
}

func (b *brokerLog) revive(popMillis int64) {
	b.addRetry(failedCopy{id: "m", topic: "T", attempt: 1, at: slotIn(popRetryTopic, 0), firstPopTime: popMillis}, false)
}

func (b *brokerLog) sendBack(attempt int32) {
	b.addRetry(failedCopy{id: "m", topic: "T", attempt: attempt}, true)
}

func (b *brokerLog) release(attempt int32) {
	b.addRetry(failedCopy{id: "m", topic: "T", attempt: attempt, at: slotIn("%RETRY%G", int64(attempt-1))}, false)
}

func (b *brokerLog) commit(topic string, offset int64) {
	for range 2 {
		b.endRound(map[protocol.MessageQueue]int64{slotIn(topic, 0).MessageQueue: offset}, b.now)
	}
}

func TestAttemptTable(t *testing.T) {
	t.Parallel()

	type counts struct{ inFlight, failed, retries, retrying, discarded int64 }
	for name, c := range map[string]struct {
		want  counts
		write func(*brokerLog)
	}{
		"fetched": {counts{inFlight: 1}, func(b *brokerLog) { b.pop("T", 1, 60_000) }},
		"acknowledged": {counts{}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.ack("T", 1)
		}},
		"prolonged by a proxy": {counts{inFlight: 1}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.changeInvisibleTime(1, 51_000)
		}},
		"prolonged by the application": {counts{}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.changeInvisibleTime(1, 5)
			b.ack("T", 5)
		}},
		"rejected in the millisecond of its pop": {counts{failed: 1, retries: 1, retrying: 1}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.changeInvisibleTime(1, 1)
		}},
		"rejected, and fetched again": {counts{failed: 1, retries: 1, retrying: 1}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.changeInvisibleTime(1, 200)
			b.revive(200)
			b.pop(popRetryTopic, 12_000, 60_000)
			b.commit(popRetryTopic, 1)
		}},
		"timed out, and then processed": {counts{failed: 1, retries: 1}, func(b *brokerLog) {
			b.pop("T", 1, 60_000)
			b.revive(1)
			b.pop(popRetryTopic, 62_000, 60_000)
			b.ack(popRetryTopic, 62_000)
			b.commit(popRetryTopic, 1)
		}},
		"dropped after its last retry": {counts{failed: 1, retries: 1, discarded: 1}, func(b *brokerLog) {
			b.maxRetries = new(1)
			b.pop("T", 1, 60_000)
			b.revive(1)
			b.addRetry(failedCopy{id: "m", topic: "T", attempt: 2, at: slotIn(popRetryTopic, 1), firstPopTime: 1}, false)
			b.commit(popRetryTopic, 2)
		}},
		"sent back, and then processed": {counts{failed: 1, retries: 1}, func(b *brokerLog) {
			b.sendBack(1)
			b.release(1)
			b.commit("%RETRY%G", 1)
		}},
		"sent back twice, and read out of order": {counts{failed: 1, retries: 2, retrying: 1}, func(b *brokerLog) {
			b.sendBack(1)
			b.sendBack(2)
			b.release(1)
			b.commit("%RETRY%G", 1)
		}},
		"dead": {counts{failed: 1, retries: 1, discarded: 1}, func(b *brokerLog) {
			b.sendBack(1)
			b.release(1)
			b.addDeadLetter(failedCopy{id: "m", topic: "T", attempt: 2})
		}},
		"failed before the run": {counts{}, func(b *brokerLog) {
			b.release(1)
			b.addDeadLetter(failedCopy{id: "m", topic: "T", attempt: 2})
		}},
		"of another topic": {counts{}, func(b *brokerLog) {
			b.pop("U", 1, 60_000)
			b.addRetry(failedCopy{id: "m", topic: "U", attempt: 1}, true)
		}},
	} {
		b := &brokerLog{attemptTable: newAttemptTable("G", []string{"T"}), now: time.UnixMilli(1)}
		b.begin(b.now)
		c.write(b)

		inFlight, retrying, _ := b.countPending()
		got := counts{inFlight[slotIn("T", 0).MessageQueue], b.failed, b.retries, retrying, b.discarded}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestUnreadableTopicsLeaveCountsUnknown(t *testing.T) {
	t.Parallel()

	f := new(Admin).Follow("G", []string{"T"}, nil).(*follower)
	b := f.newBroker("b")
	f.brokers["b"] = b

	b.deadLetters.skipped = 3
	if got := f.summarize(driver.ConsumerStatus{Kind: driver.ConsumerConcurrent}, nil); *got.DeadLetters != 3 || got.OwnDeadLetters != nil {
		t.Errorf("dead letters that could only be counted: %+v", got)
	}

	b.hasPops = true
	if got := f.summarize(driver.ConsumerStatus{Kind: driver.ConsumerPOP}, nil); !got.CountsFetches || got.OwnRetrying != nil {
		t.Errorf("POP without checkpoints: %+v", got)
	}
}
