package amqp

import (
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/Azure/go-amqp"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// The response codes of sends are the descriptors of AMQP's outcomes.
const (
	codeRejected = 0x25
	codeReleased = 0x26 // also for "modified"
)

// NewProducer connects, and attaches a link to the topic.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	connect := func(ctx context.Context, address string) (othersystem.Sender, error) {
		return d.dialSender(ctx, address, &cfg)
	}
	report := func(err error) { d.Report(driver.OpConnect, err) }
	return othersystem.NewProducer(ctx, cfg, d.options.Addresses, connect, report)
}

func (d *Driver) dialSender(ctx context.Context, address string, cfg *driver.ProducerConfig) (s *sender, err error) {
	s = &sender{delayLevels: cfg.DelayLevels, properties: map[string]any{}}
	s.failed, s.fail = context.WithCancelCause(context.Background())

	s.conn, err = dial(ctx, &d.options, address, "", func(c *conn) (err error) {
		s.link, err = c.NewSender(ctx, topicAddress(&d.options, cfg.Topic), &client.SenderOptions{
			TargetCapabilities: isTopic,
			SettlementMode:     client.SenderSettleModeUnsettled.Ptr(),
		})
		return err
	})
	return s, err
}

// sender implements othersystem.Sender.
type sender struct {
	conn        *conn
	link        *client.Sender
	delayLevels []time.Duration
	failed      context.Context // ends when the server has detached the link
	fail        context.CancelCauseFunc
	properties  map[string]any // reused by encode
}

func (s *sender) Serve(ctx context.Context) error {
	defer s.conn.abort()

	select {
	case <-ctx.Done():
		return s.conn.close()
	case <-s.conn.client.Done():
		return s.conn.client.Err()
	case <-s.failed.Done():
		return context.Cause(s.failed)
	}
}

// Write gives up the connection if the message cannot be written in time, because a part of it may have left. The
// sends before it have timed out by then.
func (s *sender) Write(ctx context.Context, m *driver.Message) func() driver.Result {
	defer context.AfterFunc(ctx, s.conn.abort)()

	receipt, err := s.link.SendWithReceipt(context.Background(), s.encode(m), nil)
	return func() driver.Result {
		var state client.DeliveryState
		if err == nil {
			state, err = receipt.Wait(ctx)
		} else if tooLarge, ok := errors.AsType[*client.Error](err); ok && tooLarge.Condition == client.ErrCondMessageSizeExceeded {
			return resultOf(&client.StateRejected{Error: tooLarge})
		}

		if err == nil {
			return resultOf(state)
		}
		if ctx.Err() == nil {
			s.fail(err)
		}
		return othersystem.Failure(ctx, err)
	}
}

func (s *sender) encode(m *driver.Message) *client.Message {
	clear(s.properties)

	for _, p := range m.Properties {
		s.properties[p.Name] = p.Value
	}

	if m.Tag != "" {
		s.properties[othersystem.TagProperty] = m.Tag
	}
	if m.Key != "" {
		s.properties[othersystem.KeyProperty] = m.Key
	}

	out := &client.Message{Header: &client.MessageHeader{Durable: true, Priority: m.Priority}, Data: [][]byte{m.Body}}
	if len(s.properties) > 0 { // the server would decode an empty section
		out.ApplicationProperties = s.properties
	}
	if m.Queue >= 0 {
		out.Properties = &client.MessageProperties{GroupID: &m.Key}
	}
	if m.IsDelayed() {
		out.Annotations = client.Annotations{"x-opt-delivery-time": m.DeliveryTime(s.delayLevels).UnixMilli()}
	}

	return out
}

func resultOf(state client.DeliveryState) driver.Result {
	r := driver.Result{Outcome: driver.Rejected, Broker: othersystem.Broker, Queue: -1, Offset: -1}
	switch state := state.(type) {
	case *client.StateAccepted:
		r.Outcome = driver.Acked
	case *client.StateRejected:
		r.Code = codeRejected
		if state.Error != nil {
			r.Remark = string(state.Error.Condition) + ": " + state.Error.Description
		}
	default:
		r.Code = codeReleased
		r.Remark = fmt.Sprint(state)
	}

	return r
}
