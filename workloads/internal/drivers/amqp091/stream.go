package amqp091

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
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

func (m *member) joinStream(s *session) (err error) {
	if !m.cfg.Broadcast {
		s.deliveries, err = consume(s.Channel, lockName(m.cfg.Group, m.cfg.Topic), 1, nil)
	} else if m.cfg.FromLast {
		_, m.next, err = s.tail(m.cfg.Topic)
		m.cfg.FromLast = err != nil // after a reconnect it continues where it was
	}
	return err
}

func (m *member) consumeStream(ctx context.Context, s *session) (err error) {
	defer s.abort()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, s.abort) })()

	var entries <-chan amqp.Delivery // nil for a broadcast member
	if !m.cfg.Broadcast {
		if _, err := s.receive(ctx); err != nil {
			return err
		}

		offsets := offsetsName(m.cfg.Group, m.cfg.Topic)
		last, end, err := s.tail(offsets)
		if err != nil || end == 0 { // it has an entry from the start
			return cmp.Or(err, i18n.Errorf("the server did not send the last entry of %s", offsets))
		}

		m.next = header[int64](&last, offsetHeader)
		if entries, err = consume(s.Channel, offsets, m.prefetch, amqp.Table{streamOffset: end}); err != nil {
			return err
		}
	}

	for err == nil {
		err = m.readUntilReset(ctx, s, entries)
	}

	if ctx.Err() == nil {
		return err
	}
	return cmp.Or(m.commit(s), s.close())
}

// readUntilReset reads the stream from m.next on. It commits and returns only after all messages before m.next are handled.
func (m *member) readUntilReset(ctx context.Context, s *session, entries <-chan amqp.Delivery) error {
	ch, deliveries, err := s.openStream(m.cfg.Topic, m.next, m.prefetch)
	if err != nil {
		return err
	}
	defer ch.Close() //nolint:errcheck // it only drops the prefetched messages

	var pending sync.WaitGroup
	var unfinished sync.Map // offsets; it has some only after ctx has ended
	handlers := othersystem.StartHandlers(context.WithoutCancel(ctx), &m.cfg, m.prefetch, func(d *amqp.Delivery) {
		defer pending.Done()
		if r := toReceived(d); m.selects(d) && !othersystem.HandleInPlace(ctx, &m.cfg, r) {
			unfinished.Store(r.Offset, nil)
		}
		_ = d.Ack(false) // only grants credit
	})

	settle := func() {
		pending.Wait()
		unfinished.Range(func(offset, _ any) bool {
			m.next = min(m.next, offset.(int64))
			return true
		})
	}
	defer handlers.Stop()
	defer settle()

	for commits := time.Tick(commitInterval); err == nil; {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return s.subscriptionError()
			}
			m.next = header[int64](&d, streamOffset) + 1
			pending.Add(1)
			handlers.Add(queueID(&d), &d)
		case entry, ok := <-entries:
			if !ok {
				return s.subscriptionError()
			} else {
				err = entry.Ack(false)
				if entry.Type == typeReset {
					m.next = header[int64](&entry, offsetHeader)
					return err
				}
			}
		case <-commits:
			settle()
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
		DeliveryMode: amqp.Persistent,
		Type:         kind,
		Headers:      amqp.Table{offsetHeader: offset},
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

	return last, toReceived(&last).Offset + 1, ch.Close()
}

// streamAdmin is the Admin for streams. It takes a stream to begin at offset 0, because those that it creates have no retention.
type streamAdmin struct{ *admin }

var (
	onlyQueue      = driver.Queue{Broker: othersystem.Broker}
	errNoStoreTime = i18n.Errorf("the messages have no store time: " +
		"set message_interceptors.incoming.set_header_timestamp.overwrite = true on the server")
)

func (a streamAdmin) Positions(ctx context.Context, group, topic string) (positions map[driver.Queue]driver.Position, err error) {
	err = a.withSession(ctx, func(s *session) (err error) {
		var entry amqp.Delivery
		if !a.broadcasts(group) {
			if entry, _, err = s.tail(offsetsName(group, topic)); err != nil {
				return err
			}
		}

		_, end, err := s.tail(topic)
		positions = map[driver.Queue]driver.Position{onlyQueue: {Max: end, Committed: header[int64](&entry, offsetHeader)}}
		return err
	})
	return positions, err
}

func (a streamAdmin) Lag(ctx context.Context, group string, topics ...string) (int64, error) {
	positions, err := a.Positions(ctx, group, topics[0])
	return positions[onlyQueue].Lag(), err
}

// scan calls f for the messages of a stream from a place on, until f returns false. It returns the offset at which it
// stopped, which is at most the end that the stream had at the call.
func (a streamAdmin) scan(ctx context.Context, stream string, from any, f func(*driver.Received) bool) (at int64, err error) {
	err = a.withSession(ctx, func(s *session) error {
		last, end, err := s.tail(stream)
		at = end

		offset, _ := from.(int64)
		since, byTime := from.(time.Time)
		switch stored := toReceived(&last).Stored; {
		case err != nil || offset >= end: // nothing would arrive from beyond the end
			return err
		case byTime && stored.IsZero():
			return errNoStoreTime
		case since.After(stored):
			return nil
		}

		ch, deliveries, err := s.openStream(stream, from, defaultPrefetch)
		if err != nil {
			return err
		}

		for d := range deliveries {
			if r := toReceived(&d); !f(r) {
				at = r.Offset
				return ch.Close()
			} else if r.Offset+1 >= end {
				return ch.Close()
			}
			_ = d.Ack(false) // only grants credit
		}

		return s.subscriptionError()
	})
	return at, err
}

func (a streamAdmin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	_, err := a.scan(ctx, topic, int64(0), func(r *driver.Received) bool {
		f(r)
		return true
	})
	return err
}

func (a streamAdmin) Stored(
	ctx context.Context, topic string, _ driver.Queue, offset int64,
) (at time.Time, found bool, err error) {
	_, err = a.scan(ctx, topic, offset, func(r *driver.Received) bool {
		at, found = r.Stored, true
		return false
	})
	if found && at.IsZero() {
		err = errNoStoreTime
	}
	return at, found, err
}

// Rewind finds a time in two steps, because the server finds only the chunk for a whole second.
func (a streamAdmin) Rewind(ctx context.Context, group, topic string, to driver.Place, _ bool) (map[driver.Queue]int64, error) {
	from := any(to.Offset)
	at := to.At.Truncate(time.Millisecond)
	if !at.IsZero() {
		from = at
	} else if to.Offset < 0 {
		from = int64(math.MaxInt64)
	}

	offset, err := a.scan(ctx, topic, from, func(r *driver.Received) bool { return r.Stored.Before(at) })
	if err == nil {
		err = a.withSession(ctx, func(s *session) error { return s.appendEntry(offsetsName(group, topic), typeReset, offset) })
	}
	if err != nil {
		return nil, err
	}

	return map[driver.Queue]int64{onlyQueue: offset}, nil
}
