package amqp091

import (
	"context"
	"math"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/peer"
)

// streamAdmin is the Admin for streams. It takes a stream to begin at offset 0, because those that it creates have no retention.
type streamAdmin struct{ *admin }

var (
	onlyQueue      = driver.Queue{Broker: peer.Broker}
	errNoStoreTime = i18n.Errorf("the messages have no store time: " +
		"set message_interceptors.incoming.set_header_timestamp.overwrite = true on the server")
)

func (a streamAdmin) Positions(ctx context.Context, group, topic string) (positions map[driver.Queue]driver.Position, err error) {
	err = a.do(ctx, func(s *session) (err error) {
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

func (a streamAdmin) Lag(ctx context.Context, group string, topics ...string) (lag int64, err error) {
	for _, topic := range topics {
		positions, err := a.Positions(ctx, group, topic)
		if err != nil {
			return 0, err
		}
		lag += positions[onlyQueue].Lag()
	}
	return lag, nil
}

// scan calls f for the messages of a stream from a place on, until f returns false. It returns the offset at which it
// stopped, which is at most the end that the stream had at the call.
func (a streamAdmin) scan(ctx context.Context, stream string, from any, f func(*driver.Received) bool) (at int64, err error) {
	err = a.do(ctx, func(s *session) error {
		last, end, err := s.tail(stream)
		at = end
		offset, _ := from.(int64)
		since, byTime := from.(time.Time)
		switch stored := received(&last).Stored; {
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
			if r := received(&d); !f(r) {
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
	_, err := a.scan(ctx, topic, int64(0), func(r *driver.Received) bool { f(r); return true })
	return err
}

func (a streamAdmin) Stored(ctx context.Context, topic string, _ driver.Queue, offset int64) (at time.Time, found bool, err error) {
	_, err = a.scan(ctx, topic, offset, func(r *driver.Received) bool { at, found = r.Stored, true; return false })
	if found && at.IsZero() {
		err = errNoStoreTime
	}
	return at, found, err
}

// Rewind finds a time in two steps, because the server finds only the chunk for a whole second.
func (a streamAdmin) Rewind(ctx context.Context, group, topic string, to driver.Place, _ bool) (map[driver.Queue]int64, error) {
	var from any = to.Offset
	at := to.At.Truncate(time.Millisecond)
	if !at.IsZero() {
		from = at
	} else if to.Offset < 0 {
		from = int64(math.MaxInt64)
	}
	offset, err := a.scan(ctx, topic, from, func(r *driver.Received) bool { return r.Stored.Before(at) })
	if err == nil {
		err = a.do(ctx, func(s *session) error { return s.appendEntry(offsetsName(group, topic), typeReset, offset) })
	}
	if err != nil {
		return nil, err
	}
	return map[driver.Queue]int64{onlyQueue: offset}, nil
}
