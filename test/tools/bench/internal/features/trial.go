package features

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

const (
	// stepTimeout bounds each step. RocketMQ's first retry takes 10 s, and a Java slave copies topics once a minute.
	stepTimeout  = 90 * time.Second
	sendTimeout  = 15 * time.Second
	pollInterval = 50 * time.Millisecond
	settleTime   = 300 * time.Millisecond // for unwanted messages to arrive after the wanted ones
)

// trial is one experiment on one target. After the first error its steps do nothing, so an experiment reads as a
// straight sequence. The body of each message is its number.
type trial struct {
	*target
	name    string            // of its topic, and the prefix of all other names
	feature workloads.Feature // the one that is offered, of those that the experiment can use

	ctx        context.Context
	err        error
	recovering bool // a node was killed, so failed steps are tried again
	producer   driver.Producer
	outcomes   chan driver.Result
	consumers  []driver.Consumer
	acked      int64
	delivered  atomic.Int64
}

// step calls f with a timeout, unless the trial has failed.
func (t *trial) step(f func(context.Context) error) { t.poll(t.recovering, f) }

// poll is step, and with repeat it calls f until that succeeds or the time is over.
func (t *trial) poll(repeat bool, f func(context.Context) error) {
	if t.err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(t.ctx, stepTimeout)
	defer cancel()

	for t.err = f(ctx); t.err != nil && repeat; t.err = f(ctx) {
		time.Sleep(pollInterval)
		if ctx.Err() != nil {
			t.err = fmt.Errorf("after %s: %w", stepTimeout, t.err)
			return
		}
	}
}

// check fails the trial unless ok.
func (t *trial) check(ok bool, failure string) {
	if t.err == nil && !ok {
		t.err = errors.New(failure)
	}
}

func (t *trial) createTopic(topic string, queues int, accepts driver.MessageType) {
	if !t.proxied && accepts != driver.TypePriority {
		accepts = ""
	}

	t.step(func(ctx context.Context) error {
		_, err := t.admin.CreateTopics(ctx, []string{topic}, queues, accepts)
		return err
	})
}

// setUp creates the trial's topic and a group for c. It returns c, completed.
func (t *trial) setUp(queues int, accepts driver.MessageType, c driver.ConsumerConfig) driver.ConsumerConfig {
	c.Topic = t.name
	c.Group = t.name + "-group"
	c.Threads = max(1, c.Threads)
	c.MaxReconsume = 3
	if c.SQL == "" {
		c.Tags = cmp.Or(c.Tags, "*")
	}

	t.createTopic(c.Topic, queues, accepts)
	t.step(func(ctx context.Context) error {
		_, err := t.admin.CreateGroup(ctx, driver.GroupConfig{
			Name:      c.Group,
			RetryMax:  c.MaxReconsume,
			Broadcast: c.Broadcast,
			Orderly:   c.Mode == driver.Orderly,
			Topics:    c.Topics(),
			Tags:      c.Tags,
			SQL:       c.SQL,
		})
		return err
	})
	return c
}

func (t *trial) startProducer(d driver.Driver, c driver.ProducerConfig) {
	t.outcomes = make(chan driver.Result, 1)
	c.Group = t.name + "-producer"
	c.Instance = t.name + "-producer"
	c.MaxInFlight = 1
	c.Timeout = sendTimeout
	c.DelayLevels = []time.Duration{0, time.Second, delay}
	c.Done = func(_ *driver.Message, r driver.Result) { t.outcomes <- r }

	t.step(func(ctx context.Context) error {
		p, err := d.NewProducer(ctx, c)
		if err == nil {
			t.producer = p
		}
		return err
	})
}

// send sends the messages with these numbers, each after the acknowledgement of the one before. They go to the first
// queue, unless edit, which may be nil, changes that.
func (t *trial) send(numbers []int, edit func(n int, m *driver.Message)) {
	if t.producer == nil {
		t.startProducer(t.driver, driver.ProducerConfig{Topic: t.name})
	}

	for _, n := range numbers {
		t.step(func(context.Context) error {
			m := &driver.Message{Topic: t.name, Body: body(n), Called: time.Now()}
			if edit != nil {
				edit(n, m)
			}

			t.producer.Send(m)
			if r := <-t.outcomes; r.Outcome != driver.Acked {
				return fmt.Errorf("message %d was not acknowledged: %s %s", n, r.Outcome.String(), r.Remark)
			}

			t.acked += int64(m.Messages())
			return t.ctx.Err()
		})
	}
}

func body(n int) []byte { return strconv.AppendInt(nil, int64(n), 10) }

// sequence returns the numbers from first to before end.
func sequence(first, end int) (numbers []int) {
	for n := first; n < end; n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// inbox has what one member has handled successfully.
type inbox struct {
	mu      sync.Mutex
	numbers []int // in the order of completion; -1 for a body that is no number
	first   time.Time
	queue   driver.Queue // of the first message
}

// consume starts a member. c.Handle may be nil.
func (t *trial) consume(c driver.ConsumerConfig) *inbox {
	in := &inbox{}
	handle := c.Handle
	c.Instance = fmt.Sprintf("%s-member-%d", t.name, len(t.consumers))

	c.Handle = func(r *driver.Received) error {
		t.delivered.Add(1)

		if handle != nil {
			if err := handle(r); err != nil {
				return err
			}
		}

		n, err := strconv.Atoi(string(r.Body))
		if err != nil {
			n = -1
		}

		in.mu.Lock()
		defer in.mu.Unlock()

		in.numbers = append(in.numbers, n)
		if len(in.numbers) == 1 {
			in.first = time.Now()
			in.queue = driver.Queue{Broker: r.Broker, ID: r.Queue}
		}
		return nil
	}

	t.step(func(ctx context.Context) error {
		member, err := t.driver.NewConsumer(ctx, c)
		if err != nil {
			return err
		}

		t.consumers = append(t.consumers, member)

		select {
		case <-member.Ready():
			return nil
		case <-ctx.Done():
			return fmt.Errorf("the consumer got no queues within %s", stepTimeout)
		}
	})
	return in
}

// expect waits for the messages with these numbers, and fails the trial if others arrive too. Duplicates are allowed. It
// returns the numbers in the order in which they were first handled.
func (t *trial) expect(in *inbox, want []int) (got []int) {
	read := func() (unwanted int) {
		in.mu.Lock()
		defer in.mu.Unlock()

		got = nil
		for _, n := range in.numbers {
			if !slices.Contains(want, n) {
				unwanted++
			} else if !slices.Contains(got, n) {
				got = append(got, n)
			}
		}

		return unwanted
	}

	t.poll(true, func(context.Context) error {
		read()
		if len(got) < len(want) {
			return fmt.Errorf("%d of %d expected messages arrived", len(got), len(want))
		}
		time.Sleep(settleTime)
		return nil
	})

	unwanted := read()
	t.check(unwanted == 0, fmt.Sprintf("%d messages arrived that should not have", unwanted))
	return got
}

// closeConsumers makes the members commit and leave.
func (t *trial) closeConsumers(ctx context.Context) (err error) {
	for _, c := range t.consumers {
		err = errors.Join(err, c.Close(ctx))
	}
	t.consumers = nil
	return err
}

// closeClients closes the trial's clients. Its topic and its group stay, because the whole cluster is discarded.
func (t *trial) closeClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()

	_ = t.closeConsumers(ctx) // nobody needs their offsets
	if t.producer != nil {
		_ = t.producer.Close(ctx) // nothing is in flight
	}
}
