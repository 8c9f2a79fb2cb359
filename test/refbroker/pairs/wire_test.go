//go:build e2e || java || soak

package pairs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

func TestWire(t *testing.T) {
	// On a busy machine, all clusters at once would delay TLS handshakes beyond the nodes' own timeouts.
	runTable(t, &wireClient{}, 2*time.Second, 16)
}

// wireClient is rmqbench's own client. Each producer and consumer has a driver of its own, as
// separate applications would.
type wireClient struct{ instances atomic.Int64 }

func (*wireClient) returnsReplyBody() bool { return false }

func (w *wireClient) newDriver(e endpoint) (d *wire.Driver, instance string, err error) {
	d, err = wire.New(wire.Options{
		NameServers: []string{e.NameServer}, Log: slog.New(slog.DiscardHandler), DialTimeout: timeout,
		Access: wire.Access{Credentials: e.credentials(), TLS: e.tlsConfig()},
	})
	return d, fmt.Sprint("wire-", w.instances.Add(1)), err
}

type wireProducer struct {
	driver   *wire.Driver
	producer driver.Producer
	topic    string
}

func (w *wireClient) newProducer(ctx context.Context, e endpoint, o producerOptions) (producer, error) {
	d, instance, err := w.newDriver(e)
	if err != nil {
		return nil, err
	}

	p, err := d.NewProducer(ctx, driver.ProducerConfig{
		Group: o.Group, Instance: instance, Topic: o.Topic, Timeout: timeout, Transaction: true, Request: true,
		Done: func(m *driver.Message, r driver.Result) { m.Token.(chan driver.Result) <- r },
	})
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return &wireProducer{d, p, o.Topic}, nil
}

func (p *wireProducer) send(ctx context.Context, m message) (sendResult, error) {
	done := make(chan driver.Result, 1)
	out := &driver.Message{
		Topic: p.topic, Queue: m.Queue, Called: time.Now(), Token: done,
		Body: []byte(m.Bodies[0]), DelayLevel: m.DelayLevel, Request: m.Request,
	}
	if len(m.Bodies) > 1 {
		for _, body := range m.Bodies {
			out.Batch = append(out.Batch, driver.Item{Body: []byte(body)})
		}
	}

	if m.DeliverAtMs != 0 {
		out.DeliverAt = time.UnixMilli(m.DeliverAtMs)
	}

	switch m.Check {
	case commit:
		out.Transaction = driver.TxUnknown
		out.Check = driver.TxCommit
	case rollback:
		out.Transaction = driver.TxUnknown
		out.Check = driver.TxRollback
	}

	p.producer.Send(out)

	select {
	case <-ctx.Done():
		return sendResult{}, ctx.Err()
	case r := <-done:
		switch {
		case r.Outcome == driver.Acked:
			return sendResult{Offset: r.Offset}, nil
		case r.Code != 0:
			return sendResult{}, &protocol.ResponseError{Code: protocol.ResponseCode(r.Code), Remark: r.Remark}
		}
		return sendResult{}, fmt.Errorf("%v: %s", r.Outcome, r.Remark)
	}
}

func (p *wireProducer) stop() {
	_ = p.producer.Close(canceled())
	_ = p.driver.Close()
}

func (w *wireClient) newConsumer(ctx context.Context, e endpoint, o consumerOptions, handle func(delivery) bool) (func(), error) {
	d, instance, err := w.newDriver(e)
	if err != nil {
		return nil, err
	}

	cfg := driver.ConsumerConfig{Group: o.Group, Instance: instance, Topic: o.Topic, Threads: 4}
	cfg.Handle = func(r *driver.Received) error {
		if !handle(delivery{Body: string(r.Body), Attempt: r.Attempt, Queue: r.Queue, Offset: r.Offset}) {
			return errors.New("failed on purpose")
		}
		return nil
	}

	switch {
	case o.Orderly:
		cfg.Mode = driver.Orderly
	case o.InvisibleMs > 0:
		cfg.Mode = driver.Pop
		cfg.Invisible = time.Duration(o.InvisibleMs) * time.Millisecond
	case o.Reply:
		cfg.Reply = func(r *driver.Received) []byte { return append([]byte(replyPrefix), r.Body...) }
	}

	c, err := d.NewConsumer(ctx, cfg)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}

	return func() {
		_ = c.Close(canceled())
		_ = d.Close()
	}, nil
}

// canceled returns a context that makes Close return without waiting for what is in flight.
func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
