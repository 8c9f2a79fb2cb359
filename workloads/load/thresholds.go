package load

import (
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/load/internal/recorder"
)

// thresholds evaluates all thresholds of the plan.
func (e *engine) thresholds(run *results.Run) []results.Threshold {
	out, whole := []results.Threshold{}, e.judgeCase(run)
	for i, t := range e.plan.Thresholds {
		switch w := e.collector.windows[i]; {
		case t.Default && t.Metric == "errorRate":
			out = append(out, e.collector.sends.result(t))
		case w != nil && t.Window > 0 && !failsOnMissing(whole, t) && whole.HasBroker(t):
			out = append(out, w.result())
		default:
			out = append(out, whole.Threshold(t))
		}
		if t.Default && t.Metric == results.KindLost && out[i].Open {
			out[i] = e.failIfUndelivered(out[i], t.Group, &run.Ledger)
		}
		out[i].Default = t.Default
	}
	if failed := e.end.abortedBy; failed != nil { // it comes first, with the value that stopped the run
		out = slices.DeleteFunc(out, func(t results.Threshold) bool { return t.Expression == failed.Expression })
		out = slices.Insert(out, 0, *failed)
	}
	return out
}

// failsOnMissing reports whether a threshold fails because of messages that were never received. Those are in
// none of its windows.
func failsOnMissing(whole *judge.Case, t workloads.Threshold) bool {
	if t.Op != results.OpReceive && t.Op != results.OpDelivery {
		return false
	}
	v, _ := whole.Sum(t).Value(t.Metric)
	return math.IsInf(v, 1)
}

func (e *engine) judgeCase(run *results.Run) *judge.Case {
	return &judge.Case{Plan: e.plan, Run: run, Points: e.collector.timeline.Points, Samples: e.samples}
}

// samples returns the latencies of a log in the phases that keep accepts, like results.Record.Samples.
func (e *engine) samples(log, group, broker string, keep func(phase string) bool) *hdrhistogram.Histogram {
	op := results.Timings[slices.IndexFunc(results.Timings, func(m results.Timing) bool { return m.Log == log })].Operation
	streams, all := e.streamsOf(op, group), new(recorder.Tally)
	e.at(broker).totals.Each(func(i, stream int, t *recorder.Tally) {
		if streams[stream] && keep(e.phases[i].Name) {
			all.Add(t)
		}
	})
	if log != op {
		return all.Hist[serviceTimes[op]].Export()
	}
	return sumOf(op, all).Times
}

// serviceTimes has the measure of the service time, for the operations that have one.
var serviceTimes = map[string]recorder.Measure{results.OpSend: recorder.SendService, results.OpReply: recorder.ReplyService}

// sumOf returns what was measured of an operation.
func sumOf(op string, t *recorder.Tally) *judge.Sum {
	switch op {
	case results.OpSend:
		return &judge.Sum{
			Times: t.Hist[recorder.SendLatency].Export(), Count: t.Outcomes[driver.Acked], Completed: t.Completed.Acked,
			Failed: t.Errors(), Bytes: t.Completed.Bytes,
		}
	case results.OpReply:
		return &judge.Sum{
			Times: t.Hist[recorder.ReplyLatency].Export(), Count: t.Hist[recorder.ReplyLatency].Count(),
			Completed: t.Completed.Acked, Failed: t.Errors(),
		}
	case results.OpReceive:
		return &judge.Sum{
			Times: t.Hist[recorder.ReceiveLatency].Export(), Count: t.Received, Completed: t.Completed.Received,
			Bytes: t.Completed.ReceivedBytes,
		}
	}
	n := t.Hist[recorder.DeliveryError].Count() + t.Negative[recorder.DeliveryError] // early messages are counted there, without a time
	return &judge.Sum{Times: t.Hist[recorder.DeliveryError].Export(), Count: n, Completed: t.Completed.Delayed}
}

// window evaluates a threshold in consecutive windows of a fixed length. A window has the messages that
// completed in it, even if they were due earlier. The first one begins with the threshold's phase, or else
// after the warm-up. The last one also takes all results after the phase's end, which alone would be a window
// of only slow and failed messages. Counts and rates include messages of earlier phases, and are evaluated only
// in windows that end within the phase. A threshold without `per` has a single window that never ends.
type window struct {
	workloads.Threshold
	streams     []bool
	phases      []bool
	first, last int            // of the phases; last is exclusive
	from, to    time.Duration  // when those begin and end
	began       time.Duration  // start of the current window
	next        time.Duration  // its end
	tally       recorder.Tally // of the current window

	hasSamples bool // in any window
	worst      float64
	worstText  i18n.Message
	worstEnd   time.Duration // end of the worst window
	unproven   int           // windows with too few samples for the percentile, of which one was beyond the limit

	limit        time.Duration // of the generator's lateness
	targetMissed bool          // the target missed the threshold in some window
	generatorLag i18n.Message  // set while only the generator's lateness has caused misses
}

// minWindow bounds how often the stripes are emptied.
const minWindow = 10 * time.Millisecond

// newWindows makes the windows of the plan's thresholds; nil for those that are judged only at the end, or by the ledger.
func (e *engine) newWindows() []*window {
	var out []*window
	for _, t := range e.plan.Thresholds {
		var w *window
		if (t.Window > 0 || t.AbortOnFail) && t.Op != "" {
			w = e.newWindow(t)
		}
		out = append(out, w)
	}
	return out
}

func (e *engine) newWindow(t workloads.Threshold) *window {
	if t.Window > 0 {
		t.Window = max(t.Window, minWindow)
	}
	w := &window{
		Threshold: t, streams: e.streamsOf(t.Op, t.Group), phases: make([]bool, len(e.phases)), first: -1,
		limit: e.limits.LatenessP99,
	}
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
		if w.first < 0 {
			w.first = i
		}
		if t.Phase != "" || !p.Drain {
			w.last = i + 1
		}
	}
	w.align(e)
	return w
}

// align moves the windows to where their phases are, which changes when an open-ended phase ends.
func (w *window) align(e *engine) {
	if from := e.from(max(0, w.first)); from != w.from || w.next == 0 {
		w.from, w.began, w.next = from, from, from+w.Window
	}
	w.to = e.from(w.last)
}

func (w *window) add(phase, stream int, broker string, t *recorder.Tally) {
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

// end evaluates the current window if it is over at that time of the run, or if it is the last.
func (w *window) end(at time.Duration, last bool) {
	if w.Window == 0 || at < w.next && !last {
		return
	}
	counted := w.isCounted()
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

func (w *window) isCounted() bool { return w.Def().Has(results.Volume) }

// sum returns the totals of the current window until a time of the run.
func (w *window) sum(at time.Duration) *judge.Sum {
	s := sumOf(w.Op, &w.tally)
	s.Planned, s.Span = countOutcomes(&w.tally), min(at, w.to)-w.began
	if w.Metric == "count" && w.Window > 0 {
		s.Count = s.Completed
	}
	return s
}

func (w *window) evaluate(at time.Duration) {
	s := w.sum(at)
	v, ok := s.Value(w.Metric)
	if !ok {
		if slowest, ok := s.Value("max"); ok && !w.Holds(slowest) {
			w.unproven++
		}
	}
	if ok && !w.Holds(v) && !w.targetMissed {
		w.generatorLag = w.explainGeneratorLag()
		w.targetMissed = w.generatorLag.IsZero()
	}
	if ok && (!w.hasSamples || w.IsWorse(v, w.worst)) {
		w.hasSamples, w.worst, w.worstText, w.worstEnd = true, v, s.Format(w.Threshold, v), min(at, w.began+w.Window)
	}
}

// explainGeneratorLag returns a reason if the current window misses a latency limit that its service times
// meet, because the generator was late.
func (w *window) explainGeneratorLag() i18n.Message {
	service, there := serviceTimes[w.Op]
	if !there || w.Unit != "us" || w.limit <= 0 {
		return i18n.Message{}
	}
	micros, _ := (&judge.Sum{Times: w.tally.Hist[recorder.Lateness].Export()}).Value(w.Metric)
	late := time.Duration(micros) * time.Microsecond
	v, ok := (&judge.Sum{Times: w.tally.Hist[service].Export(), Failed: w.tally.Errors()}).Value(w.Metric)
	if late <= w.limit || !ok || !w.Holds(v) {
		return i18n.Message{}
	}
	return i18n.Coded("threshold.generatorLate",
		"threshold %s failed only because the generator was late, by %s (limit %s); the service time would have met it",
		w.Text, formatTime(late), formatTime(w.limit)).
		Advise("advice.generator", "lower the rate, give the generator more CPU, or for RocketMQ use --driver wire (or grpc)")
}

// missedByGeneratorLag lists the thresholds that failed only because of the generator. There are none if the
// target missed one as well, which the verdict must not hide.
func (e *engine) missedByGeneratorLag(run *results.Run) (out []i18n.Message) {
	if e.end.abortedBy != nil {
		return nil
	}
	for i, t := range run.Thresholds {
		if t.Passed || t.IsSkipped() {
			continue
		}
		w := e.collector.windows[i]
		if w == nil || w.Window == 0 { // treat all of its phases as one window
			w = e.newWindow(e.plan.Thresholds[i])
			for _, broker := range e.brokerNames()[1:] {
				e.at(broker).totals.Each(func(phase, stream int, t *recorder.Tally) { w.add(phase, stream, broker, t) })
			}
			w.generatorLag = w.explainGeneratorLag()
		}
		switch {
		case !w.generatorLag.IsZero():
			out = append(out, w.generatorLag)
		case !t.IsLedgerCount(): // a failed count is reported in any case
			return nil
		}
	}
	return out
}

// countOutcomes returns how many sends and requests ended, successfully or not.
func countOutcomes(t *recorder.Tally) (n int64) {
	for _, o := range t.Outcomes {
		n += o
	}
	return n
}

// result returns the result of the worst window.
func (w *window) result() results.Threshold {
	if !w.hasSamples {
		return judge.NoSamples(w.Text)
	}
	actual := judge.InWindow(w.worstText, w.Window, roundDuration(w.worstEnd))
	if w.unproven > 0 && w.Holds(w.worst) {
		return judge.Unproven(w.Text, i18n.Coded("actual.sparseWindows", "%s; windows with slower messages, but too few samples: %d",
			actual, w.unproven))
	}
	return results.Threshold{Expression: w.Text, Passed: w.Holds(w.worst)}.WithActual(actual)
}
