package readback

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/payload"
)

// heldTimeout is enough for the most records that a driver.HeldReader reads.
const heldTimeout = 5 * time.Minute

// CanReadHeld reports whether the run has the means for ReadHeld.
func (r *Reader) CanReadHeld() bool { return r.cfg.Held != nil }

// ReadHeld returns the messages of the run that the brokers still hold for their topics, and for the
// consumer groups with the given indices. since is when the load began, and limit is as for Read.
func (r *Reader) ReadHeld(ctx context.Context, groups []int, since time.Time, limit rate.Limit) (*ledger.Held, error) {
	l := r.cfg.Layout
	ctx, cancel := context.WithTimeout(ctx, l.ScaleTimeout(heldTimeout))
	defer cancel()

	producers := l.Producers() * l.Generators
	held := &ledger.Held{ForTopic: make([]ledger.SequenceSet, producers), ForGroup: map[int][]ledger.SequenceSet{}}
	query := driver.HeldQuery{Since: since, Topics: slices.Sorted(maps.Keys(r.sentTopics()))}
	byName := map[string][]ledger.SequenceSet{"": held.ForTopic}

	for _, i := range groups {
		spec := &l.Plan.Consumers[i]
		group := driver.HeldGroup{Name: l.GroupName(spec.Name), Topics: l.Topics[spec.Topic].Names, Pops: l.Pops(spec)}
		query.Groups = append(query.Groups, group)
		held.ForGroup[i] = make([]ledger.SequenceSet, producers)
		byName[group.Name] = held.ForGroup[i]
	}

	limiter := rate.NewLimiter(limit, minRate)
	err := r.cfg.Held.HeldMessages(ctx, query, func(group string, m *driver.Received) {
		// The wait fails only if ctx has ended, which also ends the read.
		_ = limiter.WaitN(ctx, min(len(m.Body)+messageOverhead, limiter.Burst()))

		if id, isOwn := payload.SentBy(l.Run, m); isOwn && id.Producer < len(byName[group]) {
			byName[group][id.Producer].Add(id.Sequence)
		}
	})
	if err != nil {
		return nil, err
	}
	return held, nil
}
