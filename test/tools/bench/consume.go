package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	popMessages     = 102_400 // of one measurement; a multiple of 100 in each queue, for the filters
	receiveMessages = 51_200
	consumers       = 8

	// invisibleTime outlasts a stage. When it ends, a broker reads the checkpoints and acknowledgements once more, which
	// would fall into the measurements of other rows. So no row includes that work.
	invisibleTime = 6 * time.Hour
	// stallTimeout is how long consumers may receive nothing before the remaining messages count as lost.
	stallTimeout = time.Minute
)

// receipts checks that each numbered message arrives exactly once, and records when. It is safe for concurrent use.
type receipts struct {
	over context.Context // done when all messages have arrived, or at the first error
	end  context.CancelFunc

	mu      sync.Mutex
	seen    []bool      // by number
	arrived []time.Time // in the order of arrival
	err     error       // the first one
}

func newReceipts(messages int) *receipts {
	over, end := context.WithCancel(context.Background())
	return &receipts{over: over, end: end, seen: make([]bool, messages), arrived: make([]time.Time, 0, messages)}
}

// add records the arrival of a message.
func (r *receipts) add(body []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch number := numberOf(body); {
	case number < 0 || number >= len(r.seen):
		r.endLocked(errors.New("a message was delivered that had not been sent"))
	case r.seen[number]:
		r.endLocked(fmt.Errorf("message %d was delivered twice", number))
	default:
		r.seen[number] = true
		r.arrived = append(r.arrived, time.Now())
		if len(r.arrived) == len(r.seen) {
			r.endLocked(nil)
		}
	}
}

// fail records an error, also one after the last message. It ignores nil.
func (r *receipts) fail(err error) {
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.endLocked(err)
	}
}

func (r *receipts) endLocked(err error) {
	r.err = cmp.Or(r.err, err)
	r.end()
}

func (r *receipts) isOver() bool { return r.over.Err() != nil }

// status returns how many messages have arrived, and the first error.
func (r *receipts) status() (messages int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(len(r.arrived)), r.err
}

// wait returns when all messages have arrived, or status has an error.
func (r *receipts) wait(ctx context.Context) {
	for !r.isOver() {
		before, _ := r.status()
		select {
		case <-r.over.Done():
		case <-ctx.Done():
			r.fail(ctx.Err())
		case <-time.After(stallTimeout):
			if now, _ := r.status(); now == before {
				r.fail(fmt.Errorf("only %d of %d messages were delivered", now, len(r.seen)))
			}
		}
	}
}

// rate returns the messages per second from the first arrival to the last.
func (r *receipts) rate() float64 {
	return float64(len(r.arrived)) / r.arrived[len(r.arrived)-1].Sub(r.arrived[0]).Seconds()
}

// newGroup creates a consumer group that begins at an offset of each queue of a topic, or with -1 at the end.
func (t *target) newGroup(ctx context.Context, topic string, offset int64) (string, error) {
	group := fmt.Sprint(topic, "-", rand.Uint32())
	if t.name == limitName {
		return group, nil
	}
	if _, err := t.admin.CreateGroup(ctx, driver.GroupConfig{Name: group}); err != nil {
		return "", err
	}

	_, err := t.admin.Rewind(ctx, group, topic, driver.Place{Offset: offset}, false)
	return group, err
}

// consume runs the members of a group on the target's driver until r is over, and returns its status after they have left.
func (t *target) consume(ctx context.Context, cfg driver.ConsumerConfig, members int, r *receipts) (int64, error) {
	t.driver.(driver.ErrorReporter).ReportErrors(func(e driver.ClientError) {
		if e.Op == driver.OpAck { // other requests are repeated
			r.fail(fmt.Errorf("an acknowledgement failed (code %d %s)", e.Code, e.Text))
		}
	})

	cfg.Handle = func(m *driver.Received) error {
		r.add(m.Body)
		return nil
	}

	var running errgroup.Group
	for i := range members {
		cfg := cfg
		cfg.Instance = fmt.Sprint(cfg.Group, "-", i)

		running.Go(func() error {
			c, err := t.driver.NewConsumer(ctx, cfg)
			r.fail(err)
			if err != nil {
				return nil //nolint:nilerr // r has it
			}
			r.wait(ctx)
			return c.Close(ctx)
		})
	}

	r.fail(running.Wait())
	return r.status()
}

// measureOrders measures how fast a new group consumes all orders. consume returns the status of the receipts.
func (t *target) measureOrders(
	ctx context.Context, messages int, consume func(group string, r *receipts) (int64, error),
) (sample, error) {
	group, err := t.newGroup(ctx, ordersTopic, 0)
	if err != nil {
		return sample{}, err
	}

	r := newReceipts(messages)
	cpu, err := t.measureCPU(ctx, func() (int64, error) { return consume(group, r) })
	if err != nil {
		return sample{}, err
	}

	return sample{Value: r.rate(), CPU: cpu}, nil
}

// measureReceive consumes with simple consumers over gRPC, which acknowledge in batches.
func measureReceive(ctx context.Context, t *target, _ int) (sample, error) {
	return t.measureOrders(ctx, receiveMessages, func(group string, r *receipts) (int64, error) {
		cfg := driver.ConsumerConfig{Group: group, Topic: ordersTopic, Mode: driver.Pop, Invisible: invisibleTime}
		return t.consume(ctx, cfg, consumers, r)
	})
}

// measurePop does not use the wire driver, which never waits for its acknowledgements: a broker that falls behind with
// them would seem faster.
func measurePop(ctx context.Context, t *target, _ int) (sample, error) {
	return t.measureOrders(ctx, popMessages, func(group string, r *receipts) (int64, error) {
		var running sync.WaitGroup
		for range consumers {
			running.Go(func() { t.popUntilOver(group, r) })
		}
		r.wait(ctx)
		running.Wait()
		return r.status()
	})
}

// popUntilOver is one consumer. It pops up to 32 messages from any queue, acknowledges each with a request of its own, as
// Java's client does, and pops again when all of these have succeeded.
func (t *target) popUntilOver(group string, r *receipts) {
	client := remoting.NewClient(remoting.ClientOptions{Encoding: protocol.JSON}) // the codes do not fit in a binary header
	defer client.Close()

	var pending sync.WaitGroup
	request := func(cmd *protocol.Command, handle func(*protocol.Command) error) {
		done := func(resp *protocol.Command, err error) {
			if err == nil {
				err = handle(resp)
			}
			r.fail(err)
			pending.Done()
		}

		pending.Add(1)
		if err := client.GoTimeout(t.broker.Address, cmd, time.Minute, done); err != nil {
			done(nil, err)
		}
	}

	acknowledge := func(resp *protocol.Command) error {
		if resp.Status == protocol.RespPollingTimeout || resp.Status == protocol.RespPullNotFound {
			return nil // the queues are empty, or other pops have locked them
		}

		var header protocol.PopMessageResponseHeader
		if err := errors.Join(checkSuccess(resp), header.Decode(resp.Fields)); err != nil {
			return err
		}

		return protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			info, err := header.Info(m, t.broker.Name)
			if err == nil {
				r.add(m.Body)
				request(protocol.NewRequest(protocol.CodeAckMessage, info.AckHeader(ordersTopic, group)), checkSuccess)
			}
			return err
		})
	}
	for ; !r.isOver(); pending.Wait() {
		request(protocol.NewRequest(protocol.CodePopMessage, &protocol.PopMessageRequestHeader{
			ConsumerGroup:  group,
			Topic:          ordersTopic,
			QueueID:        -1,
			MaxMsgNums:     32,
			InvisibleTime:  invisibleTime.Milliseconds(),
			InitMode:       protocol.PopFromMin,
			ExpressionType: protocol.ExpressionTag,
			Expression:     "*",
			BrokerName:     t.broker.Name,
		}), acknowledge)
	}
}

// checkSuccess is resp.Err, but its error does not refer to the memory of the response.
func checkSuccess(resp *protocol.Command) error {
	if resp.Status != protocol.RespSuccess {
		return fmt.Errorf("the broker responded with %s %s", resp.Status, resp.Remark)
	}
	return nil
}

// measureFilter pulls the orders over and over with the filter of cfg, and counts the messages that the broker scans.
// Java's enableCalcFilterBitMap stays off: it moves the evaluation to the send path, where this row would not see it.
func measureFilter(cfg driver.ConsumerConfig) measureFunc {
	cfg.Topic = ordersTopic
	cfg.Instance = cfg.Group
	cfg.FromLast = true
	cfg.Handle = func(*driver.Received) error { return nil }

	return func(ctx context.Context, t *target, _ int) (sample, error) {
		// An idle member registers the filter. If each pull brought it along, Java's broker would compile it each time.
		member, err := t.driver.NewConsumer(ctx, cfg)
		if err != nil {
			return sample{}, err
		}
		s, err := t.measureLoops(ctx, benchQueues, func(queue int32) requestLoop { return filterLoop(&cfg, queue) }, t.bench.duration)
		return s, errors.Join(err, member.Close(ctx))
	}
}

// filterLoop scans a queue of orders repeatedly, and checks that each pass yields exactly the rare ones.
func filterLoop(cfg *driver.ConsumerConfig, queue int32) requestLoop {
	const length = popMessages / benchQueues
	header := protocol.PullMessageRequestHeader{
		ConsumerGroup:  cfg.Group,
		Topic:          ordersTopic,
		QueueID:        queue,
		MaxMsgNums:     32,
		ExpressionType: protocol.ExpressionTag,
	}
	if cfg.SQL != "" {
		header.ExpressionType = protocol.ExpressionSQL92
	}

	cmd := protocol.Command{Code: protocol.CodePullMessage, Header: &header}
	var response protocol.PullMessageResponseHeader
	var matched []int // the numbers of this pass
	addMatch := func(m *protocol.Message) error {
		number := numberOf(m.Body)
		if !isRare(number) || slices.Contains(matched, number) {
			return fmt.Errorf("message %d does not match the filter, or was delivered twice", number)
		}
		matched = append(matched, number)
		return nil
	}

	count := func(resp *protocol.Command) (int64, error) {
		if response.Decode(resp.Fields) != nil || response.NextBeginOffset <= header.QueueOffset {
			return 0, fmt.Errorf("pull of queue %d from %d: the broker responded with %s %s", queue, header.QueueOffset,
				resp.Status, resp.Remark)
		}
		if err := protocol.DecodeMessages(resp.Body, addMatch); err != nil {
			return 0, err
		}

		scanned := response.NextBeginOffset - header.QueueOffset
		header.QueueOffset += scanned
		if header.QueueOffset >= length {
			if len(matched) != length/100 {
				return 0, fmt.Errorf("the filter matched %d messages of queue %d, not %d", len(matched), queue, length/100)
			}
			header.QueueOffset = 0
			matched = matched[:0]
		}

		return scanned, nil
	}
	return requestLoop{next: func() *protocol.Command { return &cmd }, count: count}
}
