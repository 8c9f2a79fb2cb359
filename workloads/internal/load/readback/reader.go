// Package readback reads the topics of a run from their current masters after the load, and finds out which messages of
// the run they hold. It decides neither whether that is needed, nor what the absence of a message means.
//
// A run reads the topics that it has created from their beginning, and others from where they ended before the load. A
// client-only run reads with the rights of a consumer, and its read is never complete: it cannot prove that a delivered
// message is gone.
//
// A Reader is not safe for concurrent use. All of its goroutines have ended when a method returns.
package readback

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
)

const (
	stallTimeout        = time.Minute
	maxConcurrentTopics = 32
	// maxReadAttempts keeps one slow response from leaving a run without proof.
	maxReadAttempts = 3
	// minRate is the rate in bytes per second at which a limited read may proceed, if the load was slower.
	minRate = 16 << 20
	// messageOverhead is added to the size of each message, so that the rate in bytes also bounds the rate of messages.
	messageOverhead = 1 << 10
)

var (
	// ErrUnsupported says that the run has no means to read its topics.
	ErrUnsupported = i18n.Errorf("the admin client cannot read topics")
	// ErrExpired says that a queue no longer begins at or before the run's first message.
	ErrExpired = i18n.Errorf("retention has deleted messages of this run")

	errUnrouted = i18n.Errorf("a broker has not returned to the route")
)

// IsFailure reports whether an error of Read means that the target did not serve the read.
func IsFailure(err error) bool {
	isOwnLimit := errors.Is(err, ErrUnsupported) || IsDenied(err)
	return err != nil && !isOwnLimit && !errors.Is(err, ErrExpired)
}

// IsDenied reports whether an error of Read means that the run has no right to read. A topic that no longer exists is
// the target's failure instead.
func IsDenied(err error) bool {
	return errors.Is(err, driver.ErrForbidden) || errors.Is(err, driver.ErrUnauthenticated)
}

// Config holds what a Reader needs. An interface is nil if the admin client lacks it.
type Config struct {
	Layout *layout.Layout
	Log    *slog.Logger

	Topics    driver.TopicReader
	Held      driver.HeldReader
	Groups    driver.GroupClient // nil unless the run is client-only
	Positions driver.PositionReader
	Routes    driver.RouteReader
}

// Reader reads the topics that a run sends to.
type Reader struct {
	cfg  Config
	from topicOffsets // where the read of shared topics begins; nil unless FindTopicEnds has succeeded
}

// topicOffsets has an offset for each queue, by topic.
type topicOffsets map[string]map[driver.Queue]int64

// New returns the reader of a run.
func New(cfg Config) *Reader { return &Reader{cfg: cfg} }

// CanRead reports whether the run has the means to read its topics.
func (r *Reader) CanRead() bool {
	if r.sendsToSharedTopic() && r.from == nil {
		return false // reading all that an application has ever stored would burden its cluster
	}
	return r.cfg.Topics != nil || r.ReadsAsClient()
}

func (r *Reader) sendsToSharedTopic() bool {
	l := r.cfg.Layout
	return slices.ContainsFunc(l.Plan.Producers, func(p workloads.Producer) bool { return !l.Topics[p.Topic].Own })
}

// ReadsAsClient reports whether Read uses the rights of a consumer.
func (r *Reader) ReadsAsClient() bool { return r.cfg.Groups != nil && r.from != nil }

// MayExpire reports whether retention explains a queue that begins later than before. After a corrupt fault, the
// corruption may have destroyed the beginning of the queue.
func MayExpire(plan *workloads.Plan) bool { return !plan.HasFault(faults.Corrupt) }

// RateOfLoad returns the limit, in bytes per second, under which a read is no faster than a load that has written a number
// of messages and bytes in a time.
func RateOfLoad(messages, bytes int64, took time.Duration) rate.Limit {
	return rate.Limit(max(minRate, results.PerSecond(bytes+messages*messageOverhead, took)))
}

// FindTopicEnds records where the run's messages will begin in topics that it shares with others, so that the
// read-back does not read what the topics held before. A run that may not read goes on without a read-back.
func (r *Reader) FindTopicEnds(ctx context.Context) {
	if !r.sendsToSharedTopic() || r.cfg.Positions == nil {
		return
	}

	var mu sync.Mutex
	ends := topicOffsets{}
	err := r.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
		positions, err := r.cfg.Positions.Positions(ctx, reader, topic)

		mu.Lock()
		defer mu.Unlock()

		ends[topic] = map[driver.Queue]int64{}
		for q, p := range positions {
			ends[topic][q] = p.Max
		}
		return err
	})
	if err != nil {
		r.cfg.Log.Info("the run cannot read its messages back", "error", err)
		return
	}

	r.from = ends
}

// Read returns the messages of the run that are in its topics. After an error, it returns those that it has found. limit
// is in bytes per second, and absentBrokers had left the route when the load ended.
func (r *Reader) Read(ctx context.Context, limit rate.Limit, absentBrokers []string) (*ledger.ReadBack, error) {
	if !r.CanRead() {
		return nil, ErrUnsupported
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := newScan(r.cfg.Layout, limit, cancel)
	defer s.stalled.Stop()

	var err error
	if r.ReadsAsClient() {
		err = r.readAsClient(ctx, s)
	} else {
		err = r.readAsAdmin(ctx, s)
	}

	// These checks come afterwards, because a broker may leave the route, and retention may run, during the read.
	if err == nil && len(absentBrokers) > 0 {
		err = r.checkRouted(ctx, absentBrokers)
	}
	if err == nil && MayExpire(r.cfg.Layout.Plan) {
		err = r.checkRetention(ctx)
	}
	if err != nil {
		s.read.Dispatched = nil
	}
	s.read.Complete = err == nil && !r.ReadsAsClient()
	return &s.read, err
}

func (r *Reader) readAsAdmin(ctx context.Context, s *scan) error {
	return r.forEachSentTopic(ctx, func(ctx context.Context, topic, _ string) error {
		add := func(m *driver.Received) { s.addMessage(ctx, topic, m) }
		if tail, ok := r.cfg.Topics.(driver.TailReader); ok && r.from != nil {
			return tail.MessagesFrom(ctx, topic, r.from[topic], add)
		}
		return r.cfg.Topics.Messages(ctx, topic, add)
	})
}

// readAsClient reads what was sent since FindTopicEnds, with the rights of a consumer. A consumer cannot ask whether a broker
// has made all its messages readable, so a first pass finds out how far it has come. A second pass reads what has become
// readable meanwhile.
func (r *Reader) readAsClient(ctx context.Context, s *scan) error {
	if err := r.readFurther(ctx, s); err != nil {
		return err
	}

	s.markDispatched()
	return r.readFurther(ctx, s)
}

// checkRouted returns errUnrouted unless the brokers are back in the route. The messages of an absent broker would seem to
// be gone.
func (r *Reader) checkRouted(ctx context.Context, brokers []string) error {
	l := r.cfg.Layout
	masters, err := r.cfg.Routes.Masters(ctx, l.Topics[l.Plan.Producers[0].Topic].Names[0])
	if err == nil && slices.ContainsFunc(brokers, func(broker string) bool { return masters[broker] == "" }) {
		return errUnrouted
	}
	return err
}

// checkRetention returns ErrExpired if a queue no longer begins at or before the run's first message.
func (r *Reader) checkRetention(ctx context.Context) error {
	return r.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
		positions, err := r.cfg.Positions.Positions(ctx, reader, topic)
		for q, p := range positions {
			if p.Min > r.from[topic][q] {
				return ErrExpired
			}
		}
		return err
	})
}

// forEachSentTopic calls f concurrently for sentTopics, until one topic has failed. f may be called again for a topic.
func (r *Reader) forEachSentTopic(ctx context.Context, f func(ctx context.Context, topic, reader string) error) error {
	readers := r.sentTopics()
	topics := slices.Sorted(maps.Keys(readers))

	return driver.ForEach(ctx, len(topics), maxConcurrentTopics, func(ctx context.Context, i int) error {
		for attempt := 1; ; attempt++ {
			err := f(ctx, topics[i], readers[topics[i]])
			if !IsFailure(err) || attempt == maxReadAttempts || ctx.Err() != nil {
				return err
			}
		}
	})
}

// sentTopics returns the names on the target of the topics that the run sends to, each with a consumer group that may read
// it, or "".
func (r *Reader) sentTopics() (readers map[string]string) {
	l := r.cfg.Layout
	readers = map[string]string{}
	for _, p := range l.Plan.Producers {
		reader := ""
		if i := slices.IndexFunc(l.Plan.Consumers, func(c workloads.Consumer) bool { return c.Topic == p.Topic }); i >= 0 {
			reader = l.GroupName(l.Plan.Consumers[i].Name)
		}

		for _, topic := range l.Topics[p.Topic].Names {
			readers[topic] = reader
		}
	}

	return readers
}
