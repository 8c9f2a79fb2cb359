package accounting

import (
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
)

// spanState has the spans for the history that TakeSpans has not returned.
type spanState struct {
	untaken    []history.Span
	knownUntil time.Duration // see history.Entry.At
	lastRound  time.Duration
	hasEnded   bool
	// dueTimesKnown means that the run knows when delayed messages are due.
	dueTimesKnown bool
}

func newSpanState(cfg Config) spanState {
	return spanState{dueTimesKnown: !cfg.Unknown.DelayLevels && !cfg.Unknown.Clock}
}

// Subscribers returns history.Setup.Subscribers.
func (a *Aggregator) Subscribers() (all []history.Subscriber) {
	for g, c := range a.plan.Consumers {
		holdsBack := func(p workloads.Producer) bool { return p.Topic == c.Topic && layout.HoldsBack(&p) }
		isFollowed := func(p workloads.Producer) bool { // the ledger follows no undecided transaction
			return p.Topic == c.Topic && !p.OneWay && (!p.Transaction.Enabled() || p.Transaction.Commit > 0)
		}
		knowsArrivals := slices.ContainsFunc(a.plan.Producers, isFollowed) || (a.plan.ConsumesOnly() && !a.cfg.Unknown.Backlog)

		for _, index := range a.Ledger.Subscribers(g) {
			all = append(all, history.Subscriber{
				Group:         c.Name,
				SeesWork:      knowsArrivals && a.Ledger.KnowsSelection(index),
				ReadsHeldBack: slices.ContainsFunc(a.plan.Producers, holdsBack),
			})
		}
	}
	return all
}

// recordWaits records which groups were away in the latest round, and which queues were waiting. The
// first round after the run has stopped is the last, because the members are then being closed.
func (a *Aggregator) recordWaits() {
	state := &a.spans
	if state.hasEnded {
		return
	}

	now := min(a.now, a.timeline.StoppedAt())
	state.hasEnded = a.now >= a.timeline.StoppedAt()
	state.knownUntil = max(0, min(now, time.Duration(a.Ledger.Watermark()-a.start.UnixNano())))

	for g := range a.groups {
		a.recordAway(g, now)
	}

	round := ledger.WaitRound{Start: a.start, Now: now, DueTimesKnown: state.dueTimesKnown, IsLast: state.hasEnded}
	state.untaken = a.Ledger.TakeWaits(state.untaken, round)
	state.lastRound = now
}

func (a *Aggregator) recordAway(group int, now time.Duration) {
	g := &a.groups[group]
	isShared := a.cfg.IsShared != nil && a.cfg.IsShared(group)
	isAway := isShared || g.isStarting || a.ConsumingSince(group, now) > now
	if wasAway := g.away.To == history.Never; isAway == wasAway {
		return
	}

	g.away.To = now
	if isAway {
		g.away = history.Span{State: history.Away, From: a.spans.lastRound, To: history.Never}
	}
	if isShared { // the other members may have been there long before they were noticed
		g.away.From = 0
	}

	for _, subscriber := range a.Ledger.Subscribers(group) {
		g.away.Path = history.Path{Consumes: true, Client: subscriber}
		a.spans.untaken = append(a.spans.untaken, g.away)
	}
}

// TakeSpans returns the spans that have changed since the last call, and history.Entry.At.
func (a *Aggregator) TakeSpans() (spans []history.Span, knownUntil time.Duration) {
	spans = a.spans.untaken
	a.spans.untaken = nil
	return spans, a.spans.knownUntil
}
