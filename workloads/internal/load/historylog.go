package load

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/analysis/outage"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
)

// maxAckSnapshots bounds how many outages are distinguished when missing messages are attributed.
const maxAckSnapshots = 100

// historyLog is the history of a run in progress. Every entry goes both to the disk and to the
// analysis, which gets nothing else that the verdict depends on. collector.mu guards it.
type historyLog struct {
	*analysis.Stream
	sendTimeout time.Duration

	unsaved    []history.Entry
	events     history.Events
	spans      int // so far
	knownUntil time.Duration

	announcer  outage.Announcer
	recent     []results.Outage
	isStale    bool // recent lacks an entry
	nextReview time.Duration
	// acked has the messages that were acknowledged when an outage for producers had ended, by its start.
	acked map[int64][]ledger.SequenceSet
}

func newHistoryLog(setup *history.Setup) *historyLog {
	return &historyLog{
		Stream:      analysis.NewStream(setup),
		sendTimeout: setup.SendTimeout,
		unsaved:     []history.Entry{{Setup: setup}},
		acked:       map[int64][]ledger.SequenceSet{},
	}
}

func (h *historyLog) record(entry history.Entry) {
	entry.At = h.knownUntil
	h.unsaved = append(h.unsaved, entry)
	h.isStale = true
	h.Add(&entry)
	if entry.Event != nil {
		h.events.Add(*entry.Event)
	}
}

func (h *historyLog) recordSpans(spans []history.Span, knownUntil time.Duration) {
	h.knownUntil = knownUntil
	if len(spans) > 0 && h.spans < history.MaxSpans {
		h.spans += len(spans)
		h.record(history.Entry{Spans: spans, IsCapped: h.spans >= history.MaxSpans})
	}
}

func (h *historyLog) takeUnsaved() []history.Entry {
	entries := h.unsaved
	h.unsaved = nil
	return entries
}

// reviewOutages returns the beginnings and ends of outages that the latest entries show.
func (h *historyLog) reviewOutages(now time.Duration, l *ledger.Ledger) []results.LiveEvent {
	if now < h.nextReview {
		return nil
	}

	began := time.Now()
	if h.isStale {
		h.recent = h.Outages.Recent()
		h.isStale = false
	}
	h.nextReview = now + max(history.Resolution, ledgerSaveFactor*time.Since(began))

	events := h.announcer.Update(h.recent, now)
	for _, event := range events {
		if event.Kind == results.LiveServed && event.Subject == results.Producers && len(h.acked) < maxAckSnapshots {
			h.acked[event.Detail.AtMillis] = l.SnapshotAcked()
		}
	}
	return events
}

// hasOngoingOutage reports whether clients are waiting. A producer that still sends has a result within
// its timeout, and reports it within history.UpdateInterval.
func (h *historyLog) hasOngoingOutage() bool {
	return slices.ContainsFunc(h.recent, func(o results.Outage) bool {
		_, toMillis := o.Extent()
		return o.Open && toMillis >= (h.knownUntil-h.sendTimeout-2*history.UpdateInterval).Milliseconds()
	})
}
