package features

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// experiments has those that kill nodes last, so that they cannot disturb the others. Each returns its evidence, which
// counts unless the trial has failed.
var experiments = []struct {
	name  string
	needs []workloads.Feature // any one of them
	run   func(*trial) string
}{
	{"order", []workloads.Feature{workloads.OrderlyMode}, (*trial).order},
	{"delayed delivery", []workloads.Feature{workloads.Timers, workloads.DelayLevels}, (*trial).delay},
	{"batch send", []workloads.Feature{workloads.Batches}, (*trial).batch},
	{"broadcast", []workloads.Feature{workloads.Broadcasts}, (*trial).broadcast},
	{"server-side filter", []workloads.Feature{workloads.SQLFilters, workloads.TagFilters}, (*trial).filter},
	{"redelivery", []workloads.Feature{workloads.Redelivery}, (*trial).redelivery},
	{"rewind by offset", []workloads.Feature{workloads.Rewinds}, func(t *trial) string { return t.rewind(false) }},
	{"rewind by time", []workloads.Feature{workloads.Rewinds}, func(t *trial) string { return t.rewind(true) }},
	{"priority", []workloads.Feature{workloads.Priorities}, (*trial).priority},
	{"message trace", nil, (*trial).trace},
	{"failover", nil, (*trial).failover},
	{"persistence across kill -9", nil, (*trial).persistence},
}

const (
	count = 20              // of the messages in most experiments
	delay = 5 * time.Second // RocketMQ's delay level 2
	// maxEarly allows for timers with a precision of one second, such as RocketMQ's, and for clock skew.
	maxEarly = 2 * time.Second
)

// The numbers of the messages.
var (
	all        = sequence(0, count)
	firstHalf  = sequence(0, count/2)
	secondHalf = sequence(count/2, count)
)

func (t *trial) untestable(why string) string {
	t.err = errUntestable
	return why
}

// order uses a backlog and handlers of uneven speed, with which concurrent delivery would reorder messages.
func (t *trial) order() string {
	const keys, threads, total = 4, 8, 100
	var handled atomic.Int64
	c := t.setUp(keys, driver.TypeFIFO, driver.ConsumerConfig{
		Mode:    driver.Orderly,
		Threads: threads,
		Handle: func(*driver.Received) error {
			time.Sleep(time.Duration(handled.Add(1)%3) * 5 * time.Millisecond)
			return nil
		},
	})

	t.send(sequence(0, total), func(n int, m *driver.Message) {
		m.Key = strconv.Itoa(n % keys)
		m.Queue = int32(n % keys)
		m.FIFO = true
	})

	var latest [keys]int
	for _, n := range t.expect(t.consume(c), sequence(0, total)) {
		t.check(n >= latest[n%keys], fmt.Sprintf("message %d was handled after message %d of the same key", n, latest[n%keys]))
		latest[n%keys] = n
	}

	return fmt.Sprintf("each of %d keys was handled in order, by a consumer with %d threads", keys, threads)
}

func (t *trial) delay() string {
	in := t.consume(t.setUp(1, driver.TypeDelay, driver.ConsumerConfig{}))
	var began time.Time
	t.send(firstHalf, func(_ int, m *driver.Message) {
		began = cmp.Or(began, m.Called)
		if t.feature == workloads.Timers {
			m.DeliverAt = m.Called.Add(delay)
		} else {
			m.DelayLevel = 2
		}
	})

	t.expect(in, firstHalf)
	if t.err != nil {
		return ""
	}

	waited := in.first.Sub(began).Round(100 * time.Millisecond)
	evidence := fmt.Sprintf("with a delay of %s, the first message arrived after %s", delay, waited)
	t.check(waited >= delay-maxEarly, evidence)
	return evidence
}

func (t *trial) batch() string {
	c := t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{})
	t.send(all[:1], func(_ int, m *driver.Message) {
		for _, n := range all {
			m.Batch = append(m.Batch, driver.Item{Body: body(n)})
		}
	})
	t.expect(t.consume(c), all)
	return fmt.Sprintf("one send carried %d messages, which arrived one by one", count)
}

func (t *trial) broadcast() string {
	c := t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{Broadcast: true})
	members := []*inbox{t.consume(c), t.consume(c), t.consume(c)}
	t.send(all, nil)
	for _, in := range members {
		t.expect(in, all)
	}
	return fmt.Sprintf("each of %d members got all messages", len(members))
}

// filter sends the unwanted messages first, so that they would have arrived when the others have.
func (t *trial) filter() string {
	c := driver.ConsumerConfig{Tags: "red"}
	if t.feature == workloads.SQLFilters {
		c = driver.ConsumerConfig{SQL: "color = 'red'"}
	}

	in := t.consume(t.setUp(1, driver.TypeNormal, c))
	t.send(all, func(n int, m *driver.Message) {
		m.Tag = []string{"blue", "red"}[2*n/count]
		m.Properties = []driver.Property{{Name: "color", Value: m.Tag}}
	})

	t.expect(in, secondHalf)
	return fmt.Sprintf("%s: only the messages that match `%s` arrived", t.feature, c.Tags+c.SQL)
}

func (t *trial) redelivery() string {
	var failed atomic.Bool
	in := t.consume(t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{Handle: func(*driver.Received) error {
		if failed.Swap(true) {
			return nil
		}
		return errors.New("the handler fails on purpose")
	}}))

	t.send(all[:1], nil)
	t.expect(in, all[:1])
	return "a message came again after its handler had failed"
}

func (t *trial) rewind(byTime bool) string {
	admin := t.admin.(driver.Rewinder) // see driver.AdminCapabilities
	c := t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{})
	t.send(firstHalf, nil)
	time.Sleep(settleTime) // separates the store times of the halves
	t.send(secondHalf, nil)
	in := t.consume(c)
	t.expect(in, all)
	t.step(t.closeConsumers)

	t.step(func(ctx context.Context) (err error) {
		to := driver.Place{Offset: count / 2}
		if byTime { // by the broker's clock. Without such a message, At is zero and the rewind is to the start.
			at, _, err := admin.Stored(ctx, c.Topic, in.queue, to.Offset)
			if err != nil {
				return err
			}
			to = driver.Place{At: at}
		}

		_, err = admin.Rewind(ctx, c.Group, c.Topic, to, false)
		return err
	})

	t.expect(t.consume(c), secondHalf)
	return fmt.Sprintf("after all were consumed, a rewind to the middle replayed exactly the last %d messages", count/2)
}

func (t *trial) priority() string {
	sent := []int{1, 5, 0, 7, 3, 9, 2, 8}
	c := driver.ConsumerConfig{}
	if t.explainLack(workloads.PopMode) == "" { // pulling would bypass the priorities
		c.Mode = driver.Pop
	}

	c = t.setUp(workloads.MaxPriority+1, driver.TypePriority, c)
	t.send(sent, func(n int, m *driver.Message) {
		m.HasPriority = true
		m.Priority = uint8(n)
		m.Queue = -1
	})

	time.Sleep(settleTime) // a message may become readable after its acknowledgement
	got := t.expect(t.consume(c), sent)
	evidence := fmt.Sprintf("priorities were sent as %v and arrived as %v", sent, got)
	t.check(slices.IsSortedFunc(got, func(a, b int) int { return b - a }), evidence)
	return evidence
}

// trace consumes the records that a producer of another topic writes to the trial's topic.
func (t *trial) trace() string {
	if t.tracer == nil {
		return t.untestable("rmqbench has no client that records a trace on this target")
	}

	traced := t.name + "-traced"
	key := t.name + "-key"
	var found atomic.Bool
	t.consume(t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{Handle: func(r *driver.Received) error {
		found.CompareAndSwap(false, bytes.Contains(r.Body, []byte(key)))
		return nil
	}}))

	t.createTopic(traced, 1, driver.TypeNormal)
	t.startProducer(t.tracer, driver.ProducerConfig{Topic: traced, TraceTopic: t.name})

	t.send(all[:1], func(_ int, m *driver.Message) {
		m.Topic = traced
		m.Key = key
	})

	t.poll(true, func(context.Context) error {
		if !found.Load() {
			return errors.New("no trace record has the key of the message")
		}
		return nil
	})
	return "the official client recorded a send in a trace topic, where it was found by its key"
}

// kill kills nodes. The function that it returns restarts them, even if the trial has failed meanwhile.
func (t *trial) kill(nodes ...string) func() {
	var restart func() error
	if t.err == nil {
		restart, t.err = t.killNodes(t.ctx, nodes...)
	}

	t.recovering = true
	return func() {
		if restart != nil {
			t.err = cmp.Or(t.err, restart())
		}
	}
}

func (t *trial) failover() string {
	if !t.elects {
		return t.untestable("no replica takes over from a master in this profile")
	}

	c := t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{})
	t.awaitReplicas()
	t.send(firstHalf, nil)
	defer t.kill("any master")()

	killed := time.Now()
	t.send(secondHalf[:1], nil)
	gap := time.Since(killed).Round(10 * time.Millisecond)
	t.send(secondHalf[1:], nil)
	t.expect(t.consume(c), all)
	return fmt.Sprintf("with the master down, a send was acknowledged %s after the kill, and no message was lost", gap)
}

// awaitReplicas waits for replicas that copy topics and groups late. One that has the newest topic has them all.
func (t *trial) awaitReplicas() {
	admin, ok := t.admin.(interface {
		HasTopic(ctx context.Context, addr, topic string) (bool, error)
	})
	if !ok {
		return
	}

	t.createTopic(t.name+"-newest", 1, driver.TypeNormal)

	for name, address := range t.brokers {
		t.poll(true, func(ctx context.Context) error {
			if has, err := admin.HasTopic(ctx, address, t.name+"-newest"); has || err != nil {
				return err
			}
			return fmt.Errorf("%s has not copied the topics", name)
		})
	}
}

func (t *trial) persistence() string {
	c := t.setUp(1, driver.TypeNormal, driver.ConsumerConfig{})
	time.Sleep(2 * time.Second) // this tests messages, not new topics: RabbitMQ records a quorum queue's files with a delay
	t.send(all, nil)
	restart := t.kill(slices.Sorted(maps.Keys(t.brokers))...)
	restart()
	t.expect(t.consume(c), all)
	return "all messages arrived after every broker was killed and restarted; the page cache survives that"
}
