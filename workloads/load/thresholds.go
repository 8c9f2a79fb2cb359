package load

import (
	"fmt"
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/load/internal/recorder"
)

// thresholds holds the run to all thresholds of its plan.
func (e *engine) thresholds(run *results.Run) []results.Threshold {
	out, whole := []results.Threshold{}, e.judgeCase(run)
	for i, t := range e.plan.Thresholds {
		if w := e.collector.windows[i]; w != nil && !failsOnMissing(whole, t) {
			out = append(out, w.result())
			continue
		}
		out = append(out, whole.Threshold(t))
	}
	return out
}

// failsOnMissing reports whether consumers got so few messages that a threshold on them fails. Those
// that never came are in none of its windows.
func failsOnMissing(whole *judge.Case, t workloads.Threshold) bool {
	if t.Op != results.OpReceive && t.Op != results.OpDelivery {
		return false
	}
	v, _ := whole.Sum(t).Figure(t.Metric)
	return math.IsInf(v, 1)
}

func (e *engine) judgeCase(run *results.Run) *judge.Case {
	return &judge.Case{Plan: e.plan, Run: run, Samples: e.samples}
}

// samples returns the times of an operation in the phases that keep accepts, as
// results.Record.Samples reads them from the logs.
func (e *engine) samples(op, group string, keep func(phase string) bool) *hdrhistogram.Histogram {
	streams, all := e.streamsOf(op, group), new(recorder.Tally)
	e.totals.Each(func(i, stream int, t *recorder.Tally) {
		if streams[stream] && keep(e.phases[i].Name) {
			all.Add(t)
		}
	})
	return sumOf(op, all).Times
}

// sumOf returns what was measured of an operation.
func sumOf(op string, t *recorder.Tally) *judge.Sum {
	switch op {
	case results.OpSend:
		return &judge.Sum{Times: t.Hist[recorder.SendLatency].Export(), Count: t.Outcomes[driver.Acked], Completed: t.Completed.Acked, Failed: t.Errors()}
	case results.OpReply:
		return &judge.Sum{Times: t.Hist[recorder.ReplyLatency].Export(), Count: t.Hist[recorder.ReplyLatency].Count(), Completed: t.Completed.Acked, Failed: t.Errors()}
	case results.OpReceive:
		return &judge.Sum{Times: t.Hist[recorder.ReceiveLatency].Export(), Count: t.Received, Completed: t.Completed.Received}
	}
	n := t.Hist[recorder.DeliveryError].Count() + t.Negative[recorder.DeliveryError] // early messages are counted there, without a time
	return &judge.Sum{Times: t.Hist[recorder.DeliveryError].Export(), Count: n, Completed: t.Completed.Delayed}
}

// window checks a threshold in each stretch of a given length. A stretch has the
// messages that were completed in it, even if they were due earlier. The first stretch
// begins with the phase or, without one, with the first phase after the warm-up. The
// last stretch, in which the phase ends, also has all results that come after it: alone
// they would be a stretch of nothing but slow and failed messages. Counts and rates include
// the messages of earlier phases, and are checked only in stretches that are over by the end
// of the phase.
type window struct {
	workloads.Threshold
	streams  []bool
	phases   []bool
	from, to time.Duration  // of the phases
	began    time.Duration  // the current stretch
	next     time.Duration  // its end
	tally    recorder.Tally // of the current stretch

	hasSamples bool // there was a stretch with samples
	worst      float64
	worstText  string        // worst, as text
	worstEnd   time.Duration // end of the worst stretch

	limit        time.Duration // of the generator's lateness
	targetMissed bool          // in some stretch the target failed
	generatorLag string        // what blame says, if only the generator failed so far
}

// minWindow is the least length of a window. It bounds how often the stripes are
// emptied.
const minWindow = 10 * time.Millisecond

// newWindows makes the windows of the plan's thresholds; nil for those without windows.
func (e *engine) newWindows() []*window {
	var out []*window
	for _, t := range e.plan.Thresholds {
		var w *window
		if t.Window > 0 && t.Op != "" {
			w = e.newWindow(t)
		}
		out = append(out, w)
	}
	return out
}

func (e *engine) newWindow(t workloads.Threshold) *window {
	t.Window = max(t.Window, minWindow)
	w := &window{Threshold: t, streams: e.streamsOf(t.Op, t.Group), phases: make([]bool, len(e.phases)), from: -1, limit: e.limits.LatenessP99}
	for i, p := range e.plan.Producers {
		if t.Op == results.OpSend && t.Unit == "us" && p.Request { // its times are those of replies
			w.streams[i] = false
		}
	}
	for i := range e.phases {
		p := &e.phases[i]
		if w.phases[i] = t.Phase == p.Name || t.Phase == "" && !p.Warmup; !w.phases[i] {
			continue
		}
		if w.from < 0 {
			w.from = p.From
		}
		if t.Phase != "" || !p.Drain {
			w.to = p.To
		}
	}
	w.began = max(0, w.from)
	w.next = w.began + t.Window
	return w
}

// add takes what was measured since the last time.
func (w *window) add(phase, stream int, t *recorder.Tally) {
	if w.phases[phase] && w.streams[stream] {
		w.tally.Add(t)
	}
}

// end checks the stretch if it is over at that time of the run, or if it is the last.
func (w *window) end(at time.Duration, last bool) {
	if at < w.next && !last {
		return
	}
	counted := w.Metric == "rate" || w.Metric == "count"
	if !counted && !last && w.next >= w.to {
		w.next = at + w.Window
		return
	}
	if at > w.began && !(counted && (last && at < w.next || w.next > w.to)) {
		w.evaluate(at)
	}
	w.tally.Reset()
	w.began = at
	for w.next <= at {
		w.next += w.Window
	}
}

func (w *window) evaluate(at time.Duration) {
	s := sumOf(w.Op, &w.tally)
	s.Planned, s.Span = countOutcomes(&w.tally), min(at, w.to)-w.began
	if w.Metric == "count" {
		s.Count = s.Completed
	}
	v, ok := s.Figure(w.Metric)
	if ok && !w.Holds(v) && !w.targetMissed {
		w.generatorLag = w.explainGeneratorLag()
		w.targetMissed = w.generatorLag == ""
	}
	if ok && (!w.hasSamples || w.IsWorse(v, w.worst)) {
		w.hasSamples, w.worst, w.worstText, w.worstEnd = true, v, s.Shown(w.Threshold, v), min(at, w.began+w.Window)
	}
}

// explainGeneratorLag says that the current stretch misses a limit on times only because the generator was
// late: from the calls, the limit held. Otherwise it returns "".
func (w *window) explainGeneratorLag() string {
	service, there := map[string]recorder.Measure{results.OpSend: recorder.SendService, results.OpReply: recorder.ReplyService}[w.Op]
	if !there || w.Unit != "us" || w.limit <= 0 {
		return ""
	}
	micros, _ := (&judge.Sum{Times: w.tally.Hist[recorder.Lateness].Export()}).Figure(w.Metric)
	late := time.Duration(micros) * time.Microsecond
	v, ok := (&judge.Sum{Times: w.tally.Hist[service].Export(), Failed: w.tally.Errors()}).Figure(w.Metric)
	if late <= w.limit || !ok || !w.Holds(v) {
		return ""
	}
	return fmt.Sprintf("threshold %s failed only because the generator was late, by %s (limit %s), and from the call it would have held: lower the rate, use --driver wire, or leave it more of the machine",
		w.Text, late.Round(100*time.Microsecond), w.limit)
}

// missedByGeneratorLag lists the thresholds that failed only because of the generator. There are none if the
// target missed one as well, which the verdict must not hide.
func (e *engine) missedByGeneratorLag(run *results.Run) (out []string) {
	for i, t := range run.Thresholds {
		if t.Passed {
			continue
		}
		w := e.collector.windows[i]
		if w == nil { // all of its phases are one stretch
			w = e.newWindow(e.plan.Thresholds[i])
			e.totals.Each(w.add)
			w.generatorLag = w.explainGeneratorLag()
		}
		switch {
		case w.generatorLag != "":
			out = append(out, w.generatorLag)
		case !t.IsLedgerCount(): // those count in any case
			return nil
		}
	}
	return out
}

// countOutcomes returns how many sends and requests ended in a stretch, successfully or not.
// Messages that consumers have not received do not count: they may be on their way.
func countOutcomes(t *recorder.Tally) (n int64) {
	for _, o := range t.Outcomes {
		n += o
	}
	return n
}

// result returns the result of the threshold: that of its worst stretch.
func (w *window) result() results.Threshold {
	if !w.hasSamples {
		return results.Threshold{Expression: w.Text, Actual: "no samples"}
	}
	where := fmt.Sprintf(" in the %s until %s", w.Window, roundDuration(w.worstEnd))
	return results.Threshold{Expression: w.Text, Actual: w.worstText + where, Passed: w.Holds(w.worst)}
}
