package accounting

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/recorder"
)

// minWindow bounds how often tallies are collected.
const minWindow = 10 * time.Millisecond

// window divides the messages of a threshold into consecutive windows of a fixed length. A window holds the messages that
// completed within it, even if they were due earlier. The first window begins with the threshold's phase, or else after
// the warm-up. The last window also takes all results after the phase's end, because a separate window for these results
// would hold only slow and failed messages. Counts and rates include messages of earlier phases, and are evaluated only
// in windows that end within the phase. A threshold without `per` has a single window that never ends.
type window struct {
	workloads.Threshold
	streams     []bool
	phases      []bool
	first, last int            // of the phases; last is exclusive
	from, to    time.Duration  // when these phases begin and end
	began       time.Duration  // start of the current window
	next        time.Duration  // end of the current window
	tally       recorder.Tally // of the current window
}

// minRateSpan is how long a rate must have been measured before it is compared with a limit.
const minRateSpan = time.Second

// newWindows makes a window for each threshold of the plan. The element is nil for a threshold that is judged only at the
// end, or by the ledger.
func (a *Aggregator) newWindows() []*window {
	var out []*window
	for _, t := range a.plan.Thresholds {
		var w *window
		isJudgedDuringRun := t.Window > 0 || t.AbortOnFail || t.HasRunningValue()
		if isJudgedDuringRun && t.Op != "" {
			w = a.newWindow(t)
		}
		out = append(out, w)
	}

	return out
}

func (a *Aggregator) newWindow(t workloads.Threshold) *window {
	if t.Window > 0 {
		t.Window = max(t.Window, minWindow)
	}

	w := &window{
		Threshold: t,
		streams:   a.streamsOf(t.Op, t.Group),
		phases:    make([]bool, len(a.timeline.Phases)),
		first:     -1,
	}

	for i, p := range a.plan.Producers {
		if t.Op == results.OpSend && t.Unit == "us" && p.Request { // the latency of a request is recorded under reply
			w.streams[i] = false
		}
	}

	for i := range a.timeline.Phases {
		p := &a.timeline.Phases[i]
		w.phases[i] = t.Phase == p.Name || (t.Phase == "" && !p.Warmup)
		if !w.phases[i] {
			continue
		}
		if w.first < 0 {
			w.first = i
		}
		if t.Phase != "" || !p.Drain {
			w.last = i + 1
		}
	}

	w.alignToPhases(a.timeline)
	return w
}

// alignToPhases moves the windows to the current times of their phases. These times change when an open-ended phase ends.
func (w *window) alignToPhases(t *layout.Timeline) {
	if from := t.From(max(0, w.first)); from != w.from || w.next == 0 {
		w.from = from
		w.began = from
		w.next = from + w.Window
	}

	w.to = t.From(w.last)
	if w.isCounted() {
		w.to = min(w.to, t.StoppedAt())
	}
}

// addTally adds a tally to the current window, if the threshold refers to it.
func (w *window) addTally(phase, stream int, broker string, t *recorder.Tally) {
	switch {
	case !w.phases[phase] || !w.streams[stream]:
	case w.Broker == "" || w.Broker == broker:
		w.tally.Add(t)
	case broker == results.Unattributed: // the generator is late for all brokers
		late := recorder.Tally{Used: true}
		late.Hist[recorder.Lateness] = t.Hist[recorder.Lateness]
		w.tally.Add(&late)
	}
}

// endIfOver calls ended with the current window if the window is over at the time at, or if isLast is set.
func (w *window) endIfOver(at time.Duration, isLast bool, ended func(*history.Window)) {
	isOver := at >= w.next
	if w.Window == 0 || (!isOver && !isLast) {
		return
	}

	// The last window of the phases stays open for late results, unless it is counted.
	isCounted := w.isCounted()
	if !isCounted && !isLast && w.next >= w.to {
		w.next = at + w.Window
		return
	}

	// A count or a rate would be too low in a window that the end of the run or of the phases cuts short.
	isPartial := !isOver || w.next > w.to
	isJudged := !isCounted || !isPartial
	if at > w.began && isJudged {
		ended(w.viewUntil(at))
	}

	w.tally.Reset()
	w.began = at
	for w.next <= at {
		w.next += w.Window
	}
}

// isCounted reports whether the threshold is on a count or a rate.
func (w *window) isCounted() bool { return w.Def().Has(results.Volume) }

// viewUntil returns the current window up to a time of the run. The result is valid until the window changes.
func (w *window) viewUntil(at time.Duration) *history.Window {
	out := &history.Window{
		Sum:    sumOf(w.Op, &w.tally),
		Length: w.Window,
		End:    min(at, w.began+w.Window),
		Log:    func(name string) *hdrhistogram.Histogram { return w.tally.Log(name).Export() },
	}

	out.Planned = w.tally.Ended()
	out.Span = min(at, w.to) - w.began
	if w.Metric == "count" && w.Window > 0 {
		out.Count = out.Completed
	}

	return out
}

// NextWindowEnd returns when the next window ends, or latest if latest is earlier.
func (a *Aggregator) NextWindowEnd(latest time.Duration) time.Duration {
	for _, w := range a.windows {
		if w != nil && w.Window > 0 {
			w.alignToPhases(a.timeline)
			latest = min(latest, w.next)
		}
	}
	return latest
}

// OpenWindow returns the current window of a threshold on an operation, or nil if the window cannot be judged yet. The
// last window of a phase stays open for late results, so that window is returned only after the send timeout has passed.
func (a *Aggregator) OpenWindow(threshold int) *history.Window {
	w := a.windows[threshold]
	isLongEnough := w.Window == 0 && a.now >= w.from+minRateSpan
	hasAllResults := !w.isCounted() && a.now >= w.to+a.cfg.Layout.MaxSendTimeout()
	if isLongEnough || hasAllResults {
		return w.viewUntil(a.now)
	}
	return nil
}

// sumOf returns what was measured of an operation.
func sumOf(op string, t *recorder.Tally) *history.Sum {
	times := t.Log(op).Export()
	c := &t.Completed
	switch op {
	case results.OpSend:
		return &history.Sum{
			Times:     times,
			Count:     t.Outcomes[driver.Acked],
			Completed: c.Acked,
			Failed:    t.Errors(),
			Bytes:     c.Bytes,
			Omitted:   t.Negative[recorder.SendLatency],
		}
	case results.OpReply:
		return &history.Sum{
			Times:     times,
			Count:     t.Hist[recorder.ReplyLatency].Count(),
			Completed: c.Acked,
			Failed:    t.Errors(),
			Omitted:   t.Negative[recorder.ReplyLatency],
		}
	case results.OpProcessed:
		return &history.Sum{
			Times:     times,
			Count:     t.CountTimes(recorder.ProcessedLatency),
			Completed: c.Processed,
			Omitted:   t.Negative[recorder.ProcessedLatency],
		}
	case results.OpFlow:
		return &history.Sum{
			Times:     times,
			Count:     t.CountTimes(recorder.FlowLatency),
			Completed: c.Flows,
			Omitted:   t.Negative[recorder.FlowLatency],
		}
	case results.OpReceive:
		return &history.Sum{
			Times:     times,
			Count:     t.Received,
			Completed: c.Received,
			Bytes:     c.ReceivedBytes,
			Omitted:   t.Negative[recorder.ReceiveLatency] + t.Untimed,
		}
	}

	return &history.Sum{Times: times, Count: t.DelayedReceived(), Completed: c.Delayed}
}
