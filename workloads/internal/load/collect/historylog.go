package collect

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

// HistoryLog is the history of a run in progress. Every entry goes both to the disk and to the
// analysis, which gets nothing else that the verdict depends on. Collector.mu guards it.
type HistoryLog struct {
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
	// Acked has the messages that were acknowledged when an outage for producers had ended, by its start.
	Acked map[int64][]ledger.SequenceSet
}

func newHistoryLog(setup *history.Setup) *HistoryLog {
	return &HistoryLog{
		Stream:      analysis.NewStream(setup),
		sendTimeout: setup.SendTimeout,
		unsaved:     []history.Entry{{Setup: setup}},
		Acked:       map[int64][]ledger.SequenceSet{},
	}
}

func (h *HistoryLog) record(entry history.Entry) {
	entry.At = h.knownUntil
	h.unsaved = append(h.unsaved, entry)
	h.isStale = true
	h.Add(&entry)
	if entry.Event != nil {
		h.events.Add(*entry.Event)
	}
}

func (h *HistoryLog) recordSpans(spans []history.Span, knownUntil time.Duration) {
	h.knownUntil = knownUntil
	if len(spans) > 0 && h.spans < history.MaxSpans {
		h.spans += len(spans)
		h.record(history.Entry{Spans: spans, IsCapped: h.spans >= history.MaxSpans})
	}
}

func (h *HistoryLog) takeUnsaved() []history.Entry {
	entries := h.unsaved
	h.unsaved = nil
	return entries
}

// reviewOutages returns the beginnings and ends of outages that the latest entries show.
func (h *HistoryLog) reviewOutages(now time.Duration, l *ledger.Ledger) []results.LiveEvent {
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
		if event.Kind == results.LiveServed && event.Subject == results.Producers && len(h.Acked) < maxAckSnapshots {
			h.Acked[event.Detail.AtMillis] = l.SnapshotAcked()
		}
	}
	return events
}

// HasOngoingOutage reports whether some of the clients, results.Producers or results.Consumers, are waiting. A producer that
// still sends has a result within its timeout, and reports it within history.UpdateInterval.
func (h *HistoryLog) HasOngoingOutage(clients ...string) bool {
	return slices.ContainsFunc(h.recent, func(o results.Outage) bool {
		_, toMillis := o.Extent()
		return o.Open && slices.Contains(clients, o.Clients) &&
			toMillis >= (h.knownUntil-h.sendTimeout-2*history.UpdateInterval).Milliseconds()
	})
}
