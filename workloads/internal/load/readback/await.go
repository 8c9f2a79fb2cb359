package readback

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
)

// awaitInterval is the time between two passes of Await. It is the precision of a broker's timers.
const awaitInterval = time.Second

// Await follows the topics until they have the wanted messages, a read fails, or ctx ends. wanted is
// indexed by producer number, and limit is as for Read. CanRead must be true.
//
// Await proves nothing, because a message may be lost afterwards. It only keeps Read from being early.
func (r *Reader) Await(ctx context.Context, wanted []ledger.SequenceSet, limit rate.Limit) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := newScan(r.cfg.Layout, limit, cancel)
	defer s.stalled.Stop()

	for pause := time.Duration(0); !s.hasFound(wanted) && driver.Sleep(ctx, pause); pause = awaitInterval {
		s.stalled.Reset(r.cfg.Layout.ScaleTimeout(stallTimeout))
		if err := r.readFurther(ctx, s); err != nil {
			r.cfg.Log.Info("waiting for delayed and transactional messages", "error", err)
			return
		}
	}
}

// readFurther adds to a scan what has become readable since its previous pass.
func (r *Reader) readFurther(ctx context.Context, s *scan) error {
	return r.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
		from := s.resumeFrom(topic, r.from[topic])
		add := func(m *driver.Received) { s.addMessage(ctx, topic, m) }

		if r.ReadsAsClient() {
			return r.cfg.Groups.Uncommitted(ctx, reader, topic, from, add)
		}
		if tail, ok := r.cfg.Topics.(driver.TailReader); ok {
			return tail.MessagesFrom(ctx, topic, from, add)
		}
		return r.cfg.Topics.Messages(ctx, topic, add)
	})
}
