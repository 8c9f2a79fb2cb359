package timer

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// request is a message of the timer topic that is to be delivered.
type request struct {
	m         protocol.Message // as the topic has it
	deliverAt int64            // time of its last slot, ms
	realTopic string
	realQueue int32
	uniqKey   string
	deleteKey string // topic and unique key of the message that it deletes
	rollCount int    // how often it was put back into the timer topic

	slot      int64 // time of the slot it comes from, ms
	roll      bool  // it is put back once more
	enqueueMs int64
}

// errNotTimerMessage says that a message of the timer topic lacks the properties that tell
// when and where to deliver it.
var errNotTimerMessage = errors.New("no timer message")

// parse reads the properties.
func (c *request) parse() error {
	var out, queue string
	protocol.EachProperty(c.m.Properties, func(name, value string) bool {
		switch name {
		case protocol.PropTimerOutMs:
			out = value
		case protocol.PropRealTopic:
			c.realTopic = value
		case protocol.PropRealQueueID:
			queue = value
		case protocol.PropUniqKey:
			c.uniqKey = value
		case protocol.PropTimerDelUniqKey:
			c.deleteKey = value
		case protocol.PropTimerRollTimes:
			c.rollCount, _ = strconv.Atoi(value) // what is no number is none
		}
		return true
	})
	ms, err := strconv.ParseInt(out, 10, 64)
	if err != nil || ms < 0 {
		return fmt.Errorf("%w: %s is %q", errNotTimerMessage, protocol.PropTimerOutMs, out)
	}
	id, err := strconv.ParseInt(queue, 10, 32)
	if err != nil || id < 0 || c.realTopic == "" || c.realTopic == Topic {
		return fmt.Errorf("%w: it goes to %q, queue %q", errNotTimerMessage, c.realTopic, queue)
	}
	c.deliverAt, c.slot, c.realQueue = ms, ms, int32(id)
	if c.deleteKey != "" && !strings.HasPrefix(c.deleteKey, deleteKey(c.realTopic, "")) { // its sender is authorized on that topic only
		c.deleteKey = deleteKey(c.realTopic, c.deleteKey)
	}
	return nil
}

// deleteKey names a message as TIMER_DEL_UNIQKEY does. Up to RocketMQ 5.3.1, and by default in later versions than
// 5.3.3, that has only the unique key. Here it then means a message of the same topic.
func deleteKey(topic, uniqKey string) string { return topic + "+" + uniqKey }

// isDeliveredCopy reports whether m is what delivering c makes, or what comes of that. The unique key alone
// does not tell: the message that recalls another one has the same, and some clients give theirs twice.
func (c *request) isDeliveredCopy(m *protocol.Message) bool {
	if m.BornTimestamp != c.m.BornTimestamp || m.BodyCRC != c.m.BodyCRC {
		return false
	}
	uniq, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
	out, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
	_, dequeued := protocol.Property(m.Properties, protocol.PropTimerDequeueMs)
	rolls, _ := protocol.Property(m.Properties, protocol.PropTimerRollTimes)
	n, _ := strconv.Atoi(rolls)
	return dequeued && uniq == c.uniqKey && out == strconv.FormatInt(c.deliverAt, 10) && (!c.roll || n > c.rollCount)
}

// buildMessage makes what is stored: the message with what became of it noted, under
// its own topic, or once more under that of the timer. As in Java the other
// properties stay.
func (c *request) buildMessage(now int64) *protocol.Message {
	m := c.m
	set := func(name string, value int64) {
		m.Properties = protocol.SetProperty(m.Properties, name, strconv.FormatInt(value, 10))
	}
	set(protocol.PropTimerEnqueueMs, c.enqueueMs)
	if c.roll {
		set(protocol.PropTimerRollTimes, int64(c.rollCount+1))
	} else {
		m.Topic, m.QueueID = c.realTopic, c.realQueue
	}
	set(protocol.PropTimerDequeueMs, now)
	m.PreparedTransactionOffset = 0
	return &m
}

// deliver stores a message that has no slot.
func (t *Timer) deliver(c *request, last *pendingAck) error {
	if t.deliveredBefore(c) {
		return nil
	}
	d := delivery{request: *c}
	t.beginDelivery(&d)
	t.opt.Store.FinishAppend(&d.res)
	return t.finishDelivery(&d, last)
}

// delivery is a message on its way into the log.
type delivery struct {
	request
	topic string // that it goes to
	now   int64
	res   store.PutResult
}

// beginDelivery gives a message its place in the log. The store has to settle it.
func (t *Timer) beginDelivery(d *delivery) {
	d.now = t.now()
	m := d.buildMessage(d.now)
	d.topic, d.res = m.Topic, t.opt.Store.BeginAppend(m)
}

// Java tries three times, and gives the message up unless
// timerEnableRetryUntilSuccess is set. Here a message never is given up: the key
// only says how long it takes until the slot is left alone for a while.
const (
	maxAttempts = 3
	retryStep   = 500 // ms, at a precision of a second
)

// finishDelivery deals with a message that was settled: if it could not be stored, it is
// stored again. An error says that it has to be tried later.
func (t *Timer) finishDelivery(d *delivery, last *pendingAck) error {
	for try := 1; ; try++ {
		switch t.classifyStatus(d.res.Status) {
		case outcomeDrop:
			t.log.Error("timer message is passed over, it can never be stored", "topic", d.realTopic,
				"physical", d.m.PhysicalOffset, "status", d.res.Status)
			t.countDequeued(d)
			return nil
		case outcomeStored:
			last.add(&d.res)
			t.dequeued.add(d.now)
			if t.opt.OnDelivered != nil {
				t.opt.OnDelivered(d.topic, &d.res)
			}
			t.countDequeued(d)
			return nil
		}
		if try >= maxAttempts && !t.opt.Settings().TimerEnableRetryUntilSuccess {
			return fmt.Errorf("store a message of %s: %s", d.realTopic, d.res.Status)
		}
		if !task.Sleep(t.stop, time.Duration(retryStep*t.precision/1000)*time.Millisecond) {
			return errStopped
		}
		t.beginDelivery(d)
		t.opt.Store.FinishAppend(&d.res)
	}
}

// countDequeued counts a message as one that does not wait any more.
func (t *Timer) countDequeued(d *delivery) {
	if t.opt.OnDequeued != nil {
		t.opt.OnDequeued(d.realTopic)
	}
	if d.enqueueMs != neverEnqueued {
		t.addCount(&d.request, d.deleteKey != "", -1)
	}
}

type appendOutcome int

const (
	outcomeStored appendOutcome = iota
	outcomeRetry
	outcomeDrop
)

// classifyStatus tells what an append came to.
func (t *Timer) classifyStatus(status store.Status) appendOutcome {
	switch status {
	case store.PutOK, store.FlushDiskTimeout, store.FlushSlaveTimeout, store.SlaveNotAvailable:
		return outcomeStored // stored, if not as safely as asked for
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return outcomeDrop
	case store.UnknownError:
		if t.opt.Settings().TimerSkipUnknownError {
			return outcomeDrop
		}
	}
	return outcomeRetry
}
