package amqp091

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// NewProducer implements driver.Driver.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	dial := func(ctx context.Context, address string) (othersystem.Sender, error) {
		s, err := d.dial(ctx, address)
		if err != nil {
			return nil, err
		}

		returns := s.NotifyReturn(make(chan amqp.Return, max(1, cfg.MaxInFlight)))
		closed := s.NotifyClose(make(chan *amqp.Error, 1))
		return &publisher{
			session:     s,
			returns:     returns,
			returned:    map[string]driver.Result{},
			headers:     amqp.Table{},
			closeReason: sync.OnceValue(func() error { return cmp.Or(<-closed, amqp.ErrClosed) }),
		}, nil
	}
	return othersystem.NewProducer(ctx, cfg, d.addressesFrom(cfg.Stagger), dial, d.reportLink)
}

// publisher implements othersystem.Sender.
type publisher struct {
	*session
	published   uint64
	headers     amqp.Table   // reused by Write
	closeReason func() error // waits until the channel is closed; the client's own errors omit the server's reason

	// The server returns a message that no queue takes, and then confirms it all the same.
	mu       sync.Mutex
	returns  chan amqp.Return
	returned map[string]driver.Result // by message ID
}

func (p *publisher) Write(ctx context.Context, m *driver.Message) func() driver.Result {
	p.published++
	id := strconv.FormatUint(p.published, 36)
	clear(p.headers)

	for _, property := range m.Properties {
		p.headers[property.Name] = property.Value
	}

	if m.Key != "" {
		p.headers[othersystem.KeyProperty] = m.Key
	}
	if m.Queue >= 0 {
		p.headers[othersystem.QueueProperty] = m.Queue
	}
	defer context.AfterFunc(ctx, p.abort)() // the server has stopped reading, and a part of the message may have left

	confirm, err := p.PublishWithDeferredConfirm(m.Topic, m.Tag, true, false, amqp.Publishing{
		MessageId:    id,
		DeliveryMode: amqp.Persistent,
		Priority:     m.Priority,
		Headers:      p.headers,
		Body:         m.Body,
	})
	if err != nil {
		if p.IsClosed() {
			err = p.closeReason()
		}
		return func() driver.Result { return othersystem.Failure(ctx, err) }
	}

	return func() driver.Result { return p.awaitConfirm(ctx, confirm, id) }
}

func (p *publisher) awaitConfirm(ctx context.Context, confirm *amqp.DeferredConfirmation, id string) driver.Result {
	switch acked, err := confirm.WaitContext(ctx); {
	case err != nil:
		return othersystem.Failure(ctx, err)
	case !acked && p.IsClosed():
		return othersystem.Failure(ctx, p.closeReason())
	case !acked: // the outcome is unknown, because some of the queues may have the message
		return driver.Result{
			Outcome: driver.Broken,
			Remark:  "basic.nack: a queue is down or full",
			Broker:  othersystem.Broker,
			Offset:  -1,
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	for len(p.returns) > 0 {
		r := <-p.returns
		p.returned[r.MessageId] = driver.Result{
			Outcome: driver.Rejected,
			Code:    int32(r.ReplyCode),
			Remark:  r.ReplyText,
			Broker:  othersystem.Broker,
			Offset:  -1,
		}
	}

	if result, ok := p.returned[id]; ok {
		delete(p.returned, id)
		return result
	}
	return driver.Result{Outcome: driver.Acked, Broker: othersystem.Broker, Queue: -1, Offset: -1}
}

func (p *publisher) Serve(ctx context.Context) error {
	defer p.abort()
	select {
	case err := <-p.closed:
		return cmp.Or(err, amqp.ErrClosed)
	case <-ctx.Done():
		_ = p.conn.CloseDeadline(time.Now().Add(goodbyeTimeout))
		return ctx.Err()
	}
}
