package wire

import (
	"context"
	"errors"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// A tail is given up beyond these limits. They bound the load that a watch puts on a broker whose other
// applications write much, and keep such a tail from delaying the offsets.
const (
	maxTailLag    = 20_000   // records
	maxTailBytes  = 16 << 20 // in one round
	maxSlowRounds = 3        // in a row, each of which ran out of time although the broker had answered minSlowPulls
	minSlowPulls  = 10
)

var errTailTooLarge = i18n.Errorf("the topic grows too fast to be read")

// tail reads the new records of a topic at one broker, as `mqadmin printMsg` does. It commits no offset.
type tail struct {
	admin         *Admin
	topic, broker string
	tags          string // the subscription, such as "*"
	onRecord      func(m *protocol.Message, at slot) error

	next, ends map[int32]int64 // by queue; nil before the first fetchEnds
	exists     bool
	usesRoute  bool  // the broker has refused the statistics of the topic
	isRefused  bool  // it has refused the offsets too, so nothing is known
	skipped    int64 // records that were counted, and could not be read

	pulls, bytes int // of the current round
	slowRounds   int
}

// isComplete reports whether every new record has been read.
func (t *tail) isComplete() bool { return !t.isRefused && t.skipped == 0 }

// isRefusal reports whether a request would fail again, because of the account or the kind of server.
func isRefusal(err error) bool {
	return driver.IsSetupError(err) ||
		protocol.IsResponseError(err, protocol.RespNoPermission, protocol.RespRequestCodeNotSupported)
}

func (t *tail) queue(id int32) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: t.topic, BrokerName: t.broker, QueueID: id}
}

// fetchEnds finds out how far the topic goes. The tail begins at the first ends that it sees.
func (t *tail) fetchEnds(ctx context.Context, addr string) error {
	if t.isRefused {
		return nil
	}

	ends, err := t.queryEnds(ctx, addr)
	switch {
	case errors.Is(err, driver.ErrNoTopic): // a broker creates retry topics and dead letter queues on demand
	case isRefusal(err):
		t.isRefused = true
	case err != nil:
		return i18n.Errorf("%s: %w", t.topic, err)
	}

	t.ends = ends
	t.exists = len(ends) > 0
	if t.next == nil {
		t.next = map[int32]int64{}
		t.skipToEnds()
	}
	return nil
}

func (t *tail) queryEnds(ctx context.Context, addr string) (map[int32]int64, error) {
	ends := map[int32]int64{}
	if !t.usesRoute {
		stats, err := t.admin.Node(addr).TopicStats(ctx, t.topic)
		for q, extent := range stats.OffsetTable {
			ends[q.QueueID] = extent.MaxOffset
		}
		if errors.Is(err, driver.ErrNoTopic) || !isRefusal(err) {
			return ends, err
		}
		t.usesRoute = true
	}

	// A route needs no permission, and proves that a group has no dead letter queue. A proxy has routes too.
	r, err := t.admin.nameServers.fetchRoute(ctx, t.topic)
	if err != nil {
		return nil, err
	}
	for _, q := range r.writable { // before 4.9, a dead letter queue is not readable
		if q.BrokerName != t.broker {
			continue
		}
		if ends[q.QueueID], err = t.admin.Node(addr).MaxOffset(ctx, q.header()); err != nil {
			return nil, err
		}
	}
	return ends, nil
}

// countNew returns the number of records before the ends that have not been read.
func (t *tail) countNew() (n int64) {
	for id, end := range t.ends {
		n += max(0, end-t.next[id])
	}
	return n
}

func (t *tail) skipToEnds() {
	for id, end := range t.ends {
		t.next[id] = end
	}
}

// rewind lets the tail begin at a time, or as early as it can without coming near maxTailLag.
func (t *tail) rewind(ctx context.Context, addr string, to time.Time) error {
	for id, end := range t.ends {
		offset, err := t.admin.resolveOffset(ctx, routedQueue{t.queue(id), addr}, driver.Place{At: to})
		if err != nil && !isRefusal(err) {
			return err
		}
		t.next[id] = max(offset, end-maxTailLag/int64(4*len(t.ends)))
	}
	return nil
}

// readNew passes the records before the ends to onRecord. After an error, the next call resumes.
func (t *tail) readNew(ctx context.Context, addr string) error {
	if t.skipped == 0 && t.countNew() <= maxTailLag && t.slowRounds < maxSlowRounds {
		t.pulls = 0
		t.bytes = 0
		err := t.pullNew(ctx, addr)

		t.slowRounds++
		if err == nil || t.pulls < minSlowPulls {
			t.slowRounds = 0
		}
		if !isRefusal(err) && !errors.Is(err, errTailTooLarge) {
			return err
		}
	}

	t.skipped += t.countNew()
	t.skipToEnds()
	return nil
}

func (t *tail) pullNew(ctx context.Context, addr string) error {
	for id, end := range t.ends {
		q := routedQueue{t.queue(id), addr}
		t.next[id] = min(t.next[id], end) // a new master may have a shorter log

		for t.next[id] < end {
			header, resp, err := t.admin.pullTagged(ctx, protocol.ToolsGroup, q, t.next[id], defaultPullBatch, t.tags)
			if err != nil {
				return i18n.Errorf("%s: %w", t.topic, err)
			}
			if header.NextBeginOffset <= t.next[id] {
				break // the record is not readable yet
			}

			t.pulls++
			t.bytes += len(resp.Body)
			if t.bytes > maxTailBytes {
				return errTailTooLarge
			}

			t.next[id] = min(end, header.NextBeginOffset)
			if err := t.passRecords(resp.Body, q.MessageQueue, end); err != nil {
				return i18n.Errorf("%s: %w", t.topic, err)
			}
		}
	}
	return nil
}

func (t *tail) passRecords(body []byte, q protocol.MessageQueue, end int64) error {
	return protocol.DecodeMessages(body, func(m *protocol.Message) error {
		if m.QueueOffset >= end {
			return nil
		}
		return t.onRecord(m, slot{q, m.QueueOffset})
	})
}
