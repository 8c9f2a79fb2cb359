package amqp091

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/peer"
)

// Over AMQP 0-9-1 a stream has no groups, stored offsets or exact filters; applications have to add them, and so does
// this driver. A group has a lock, which is a queue with one message: the member that holds this message unacknowledged
// reads the stream, and the others stand by. It also has a stream of offsets, whose last entry is its position. The
// reading member appends commits to that, and follows the resets that a rewind appends.

const (
	streamOffset = "x-stream-offset"
	storeTime    = "timestamp_in_ms" // set by the server's interceptor set_header_timestamp
	offsetHeader = "offset"          // of an entry in a stream of offsets, whose type is commit or reset
	typeCommit   = "commit"
	typeReset    = "reset"

	commitInterval = time.Second
	// emptyAfter is the silence after which a stream counts as empty. AMQP cannot ask for the length of a stream.
	emptyAfter = time.Second
)

func (m *member) joinStream(s *subscription) (err error) {
	if !m.cfg.Broadcast {
		s.deliveries = make([]<-chan amqp.Delivery, 1)
		s.deliveries[0], err = consume(s.Channel, lockName(m.cfg.Group, m.cfg.Topic), 1, nil)
	} else if m.cfg.FromLast {
		_, m.next, err = s.tail(m.cfg.Topic)
		m.cfg.FromLast = err != nil // after a reconnect it continues where it was
	}
	return err
}

func (m *member) consumeStream(ctx context.Context, s *subscription) (err error) {
	defer s.abort()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, s.abort) })()
	var entries <-chan amqp.Delivery // nil for a broadcast member
	if !m.cfg.Broadcast {
		if _, err := s.receive(ctx, s.deliveries[0]); err != nil {
			return err
		}
		offsets := offsetsName(m.cfg.Group, m.cfg.Topic)
		last, end, err := s.tail(offsets)
		if err != nil {
			return err
		}
		m.next = header[int64](&last, offsetHeader)
		if entries, err = consume(s.Channel, offsets, m.prefetch, amqp.Table{streamOffset: end}); err != nil {
			return err
		}
	}
	for err == nil {
		err = m.readUntilReset(ctx, s.session, entries)
	}
	if ctx.Err() == nil {
		return err
	}
	return cmp.Or(m.commit(s.session), s.close())
}

// readUntilReset reads the stream from m.next on. It commits and returns only after all messages before m.next are handled.
func (m *member) readUntilReset(ctx context.Context, s *session, entries <-chan amqp.Delivery) error {
	ch, deliveries, err := s.openStream(m.cfg.Topic, m.next, m.prefetch)
	if err != nil {
		return err
	}
	defer ch.Close() //nolint:errcheck // it only drops the prefetched messages
	var pending sync.WaitGroup
	tags, unlimited := peer.Tags(m.cfg.Tags), context.WithoutCancel(ctx)
	handlers := peer.StartHandlers(unlimited, &m.cfg, m.prefetch, func(d *amqp.Delivery) {
		defer pending.Done()
		if tags == nil || slices.Contains(tags, d.RoutingKey) {
			m.handleInPlace(unlimited, received(d))
		}
		_ = d.Ack(false) // only grants credit
	})
	defer handlers.Stop()
	defer pending.Wait()
	for commits := time.Tick(commitInterval); err == nil; {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return s.subscriptionError()
			}
			m.next = header[int64](&d, streamOffset) + 1
			pending.Add(1)
			handlers.Add(max(0, header[int32](&d, peer.QueueProperty)), &d)
		case entry, ok := <-entries:
			if !ok {
				return s.subscriptionError()
			} else if err = entry.Ack(false); entry.Type == typeReset {
				m.next = header[int64](&entry, offsetHeader)
				return err
			}
		case <-commits:
			pending.Wait()
			err = m.commit(s)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (m *member) commit(s *session) error {
	if m.cfg.Broadcast {
		return nil
	}
	return s.appendEntry(offsetsName(m.cfg.Group, m.cfg.Topic), typeCommit, m.next)
}

// appendEntry sends an offset to a queue, and waits for the confirm.
func (s *session) appendEntry(queue, kind string, offset int64) error {
	confirm, err := s.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{
		DeliveryMode: amqp.Persistent, Type: kind, Headers: amqp.Table{offsetHeader: offset},
	})
	if err == nil && !confirm.Wait() {
		return i18n.Errorf("the server did not confirm a message for %s", queue)
	}
	return err
}

// openStream reads a stream on a new channel, from an offset, a time, "first" or "last".
func (s *session) openStream(stream string, from any, prefetch int) (*amqp.Channel, <-chan amqp.Delivery, error) {
	ch, err := s.conn.Channel()
	if err != nil {
		return nil, nil, err
	}
	deliveries, err := consume(ch, stream, prefetch, amqp.Table{streamOffset: from})
	return ch, deliveries, err
}

// tail returns the last message of a stream and the offset after it, which is 0 if the stream is empty. The server sends
// the last chunk as a whole, so all of it arrives before the response to a cancellation that follows its first message.
func (s *session) tail(stream string) (last amqp.Delivery, end int64, err error) {
	ch, deliveries, err := s.openStream(stream, "last", math.MaxUint16)
	if err != nil {
		return last, 0, err
	}
	select {
	case last = <-deliveries:
	case <-time.After(emptyAfter):
	}
	if err := ch.Cancel(stream, false); err != nil {
		return last, 0, err
	}
	for d := range deliveries {
		last = d
	}
	return last, received(&last).Offset + 1, ch.Close()
}
