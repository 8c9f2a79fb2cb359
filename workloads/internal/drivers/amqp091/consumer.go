package amqp091

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const (
	defaultPrefetch  = 300 // RabbitMQ advises 100 to 300
	defaultPullBatch = 32
	// broadcastExpiry removes the queue of a broadcast member that could not delete it.
	broadcastExpiry = 10 * time.Minute
)

// member implements driver.Consumer.
type member struct {
	othersystem.Link[*session]
	d        *Driver
	cfg      driver.ConsumerConfig
	tags     []string
	selector driver.Selector // nil without SQL
	prefetch int
	next     int64 // offset in a stream
}

// NewConsumer implements driver.Driver. A member is ready at once, because the server assigns no queues.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (_ driver.Consumer, err error) {
	m := &member{
		d:        d,
		cfg:      cfg,
		tags:     workloads.SelectedTags(cfg.Tags),
		prefetch: cmp.Or(cfg.PullBatch, max(defaultPrefetch, cfg.Threads)),
	}

	if cfg.SQL != "" {
		if m.selector, err = d.CompileSQL(cfg.SQL); err != nil {
			return nil, err
		}
	}

	// RabbitMQ advises against polling with basic.get. Pop is the mode for priorities, which cannot overtake what is prefetched.
	if cfg.Mode == driver.Pull || cfg.Mode == driver.Pop {
		m.prefetch = cmp.Or(cfg.PullBatch, max(defaultPullBatch, cfg.Threads))
	}

	subscribe := m.subscribeToQueue
	serve := m.consumeQueue
	if d.usesStreams() {
		subscribe = m.joinStream
		serve = m.consumeStream
	}

	m.Link = othersystem.Link[*session]{
		Addresses: d.addressesFrom(cfg.Stagger),
		Serve:     serve,
		Report:    d.reportLink,
		Dial: func(ctx context.Context, address string) (*session, error) {
			s, err := d.dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return s, s.run(ctx, func() error { return subscribe(s) })
		},
	}
	return m, m.Open(ctx)
}

func (m *member) queue() string {
	if m.cfg.Broadcast {
		return queueName(m.cfg.Group+"."+m.cfg.Instance, m.cfg.Topic)
	}
	return queueName(m.cfg.Group, m.cfg.Topic)
}

func (m *member) subscribeToQueue(s *session) (err error) {
	if m.cfg.Broadcast {
		args := m.d.queueArguments(m.cfg.MaxReconsume)
		args[amqp.QueueTTLArg] = broadcastExpiry.Milliseconds()
		if err := s.declareBound(m.queue(), args, m.cfg.Topic, m.cfg.Tags); err != nil {
			return err
		}
	}

	s.deliveries, err = consume(s.Channel, m.queue(), m.prefetch, nil)
	return err
}

// consume subscribes to a queue, with the queue's name as the consumer tag.
func consume(ch *amqp.Channel, queue string, prefetch int, args amqp.Table) (<-chan amqp.Delivery, error) {
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return nil, err
	}
	return ch.Consume(queue, queue, false, false, false, false, args)
}

// consumeQueue handles messages until the session fails or ctx ends. It does not cancel its subscription: the next
// active consumer of an orderly group would overtake the prefetched messages, which return only when the channel closes.
func (m *member) consumeQueue(ctx context.Context, s *session) error {
	defer s.abort()

	serving, stop := context.WithCancel(ctx)
	finish, stopAcks := m.startAcks(serving, s)
	handlers := othersystem.StartHandlers(serving, &m.cfg, m.prefetch, func(d *amqp.Delivery) {
		switch {
		case !m.selects(d):
		case m.cfg.Mode == driver.Orderly:
			if !othersystem.HandleInPlace(serving, &m.cfg, toReceived(d)) {
				return
			}
		default:
			if err := m.cfg.Handle(toReceived(d)); errors.Is(err, driver.ErrDeclined) {
				return
			} else if err != nil {
				m.d.Report(driver.OpSendBack, d.Reject(true))
				m.d.Report(driver.OpAck, finish(d.DeliveryTag, false))
				return
			}
		}

		m.d.Report(driver.OpAck, finish(d.DeliveryTag, true))
	})

	d, err := s.receive(ctx)
	for ; err == nil; d, err = s.receive(ctx) {
		handlers.Add(queueID(d), d)
	}

	stop()
	handlers.Stop()
	stopAcks()
	if ctx.Err() == nil {
		return err
	}

	if m.cfg.Broadcast {
		defer time.AfterFunc(closeTimeout, s.abort).Stop()
		if _, err := s.QueueDelete(m.queue(), false, false, false); err != nil {
			return err
		}
	}

	return s.close()
}

// startAcks returns a function like ackBatcher.finish for the deliveries of a session. After ctx and the handlers have
// ended, stop acknowledges the remaining deliveries.
func (m *member) startAcks(ctx context.Context, s *session) (finish func(tag uint64, needsAck bool) error, stop func()) {
	if m.d.ackInterval == 0 {
		return func(tag uint64, needsAck bool) error {
			if !needsAck {
				return nil
			}
			return s.Ack(tag, false)
		}, func() {}
	}

	batcher := newAckBatcher(max(1, m.prefetch/2), s.Ack)
	var flushing sync.WaitGroup
	flushing.Go(func() {
		for ticks := time.Tick(m.d.ackInterval); ; {
			select {
			case <-ticks:
				m.d.Report(driver.OpAck, batcher.flush())
			case <-ctx.Done():
				return
			}
		}
	})

	return batcher.finish, func() {
		flushing.Wait()
		m.d.Report(driver.OpAck, batcher.flush())
	}
}

// receive returns the next delivery, or why there will be none.
func (s *session) receive(ctx context.Context) (*amqp.Delivery, error) {
	select {
	case d, ok := <-s.deliveries:
		if !ok {
			return nil, s.subscriptionError()
		}
		return &d, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (s *session) subscriptionError() error {
	if s.IsClosed() {
		return cmp.Or(<-s.closed, amqp.ErrClosed)
	}
	return i18n.Errorf("the server ended the subscription")
}

// selects applies the filters that the server lacks: SQL, and on streams and fanout exchanges also tags.
func (m *member) selects(d *amqp.Delivery) bool {
	if m.selector == nil {
		return m.tags == nil || slices.Contains(m.tags, d.RoutingKey)
	}
	var properties []driver.Property
	for name := range d.Headers {
		properties = append(properties, driver.Property{Name: name, Value: header[string](d, name)})
	}
	return m.selector.Match(d.RoutingKey, properties)
}

// header returns the zero value if the message has no such header.
func header[T any](d *amqp.Delivery, name string) T {
	value, _ := d.Headers[name].(T)
	return value
}

// queueID returns the queue of the workload's topic that the producer chose, or 0.
func queueID(d *amqp.Delivery) int32 { return max(0, header[int32](d, othersystem.QueueProperty)) }

func toReceived(d *amqp.Delivery) *driver.Received {
	r := &driver.Received{
		Topic:      d.Exchange,
		Tag:        d.RoutingKey,
		Broker:     othersystem.Broker,
		Offset:     -1,
		Body:       d.Body,
		Priority:   d.Priority,
		Key:        header[string](d, othersystem.KeyProperty),
		Identity:   header[string](d, driver.IdentityProperty),
		Properties: driver.PropertyMap[any](d.Headers),
	}
	if offset, ok := d.Headers[streamOffset].(int64); ok {
		r.Offset = offset
	}
	if millis := header[int64](d, storeTime); millis != 0 {
		r.Stored = time.UnixMilli(millis)
	}
	if d.Redelivered {
		r.Attempt = max(1, int(header[int64](d, "x-delivery-count"))) // only quorum queues count
	}

	return r
}
