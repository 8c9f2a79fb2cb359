package judge

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// Window has the messages of a threshold that completed in one of its windows.
type Window struct {
	*Sum
	Length, End time.Duration // End counts from the start of the load
	// Log returns another histogram of these messages, such as results.LogLateness. It is nil without samples.
	Log func(name string) *hdrhistogram.Histogram
}

// serviceLogs has the log of the service time, for the operations that have one.
var serviceLogs = map[string]string{results.OpSend: results.LogSendService, results.OpReply: results.LogReplyService}

// windowResults sums up the windows of a threshold.
type windowResults struct {
	workloads.Threshold

	hasSamples bool // in any window
	worst      float64
	worstText  i18n.Message
	unproven   int // windows with too few samples for the percentile, of which one was beyond the limit

	limit        time.Duration // of the generator's lateness
	targetMissed bool          // the target missed the threshold in some window
	generatorLag i18n.Message  // set while only the generator's lateness has caused misses
}

func (w *windowResults) evaluate(s *Window) {
	v, ok := s.Value(w.Metric)
	if !ok {
		if slowest, _ := s.Value("max"); !w.Holds(slowest) {
			w.unproven++
		}
		return
	}

	if !w.Holds(v) && !w.targetMissed {
		w.generatorLag = w.explainGeneratorLag(s)
		w.targetMissed = w.generatorLag.IsZero()
	}
	if !w.hasSamples || w.IsWorse(v, w.worst) {
		w.hasSamples = true
		w.worst = v
		w.worstText = InWindow(s.Format(w.Threshold, v), s.Length, i18n.Tenths(s.End))
	}
}

// failureSoFar returns the value with which the target misses the threshold, or the zero message. open may be nil.
func (w *windowResults) failureSoFar(open *Window) i18n.Message {
	if w.targetMissed {
		return w.result().Actual
	}

	if open != nil {
		if v, ok := open.Value(w.Metric); ok && !w.Holds(v) && w.explainGeneratorLag(open).IsZero() {
			return open.Format(w.Threshold, v)
		}
	}

	return i18n.Message{}
}

// soFar returns the threshold with its worst window so far, or else with the window that is open, which may be nil.
func (w *windowResults) soFar(open *Window) results.Threshold {
	if w.hasSamples {
		return evaluated(w.Threshold, w.worst, w.worstText).Threshold
	}

	if open != nil {
		if v, ok := open.Value(w.Metric); ok {
			out := evaluated(w.Threshold, v, open.Format(w.Threshold, v)).Threshold
			if w.Metric == "count" && w.Holds(math.Inf(1)) { // more messages are still to come
				out.Open = !out.Passed
			}
			return out
		}
	}

	return unknown(w.Threshold, i18n.Coded("actual.noneYet", "no value yet"), i18n.None).Threshold
}

// explainGeneratorLag returns a reason if a window misses a latency limit that its service times
// meet, because the generator was late.
func (w *windowResults) explainGeneratorLag(s *Window) i18n.Message {
	service, hasServiceTime := serviceLogs[w.Op]
	if !hasServiceTime || w.limit <= 0 {
		return i18n.Message{}
	}

	lateness := results.LatencyOfDue(s.Log(results.LogLateness), 0, w.Metric)
	micros, _ := lateness.Value(w.Metric) // 0 for a metric that is no latency
	late := time.Duration(micros) * time.Microsecond
	v, _ := (&Sum{Times: s.Log(service), Failed: s.Failed}).Value(w.Metric)
	if late <= w.limit || !w.Holds(v) {
		return i18n.Message{}
	}
	return i18n.Coded("threshold.generatorLate",
		"threshold %s failed only because the generator was late, by %s (limit %s); the service time would have met it",
		w.Text, formatTime(late), formatTime(w.limit)).
		Advise("advice.generator", "lower the rate, or give the generator more CPU")
}

// result returns the result of the worst window.
func (w *windowResults) result() evaluation {
	advice := i18n.Coded("advice.longerWindows", "use longer windows, or a lower percentile")
	switch {
	case !w.hasSamples:
		return unknown(w.Threshold, i18n.Coded("actual.noSamples", "no samples"), advice)
	case w.unproven > 0 && w.Holds(w.worst):
		return unknown(w.Threshold, i18n.Coded("actual.sparseWindows", "%s; windows with slower messages, but too few samples: %d",
			w.worstText, w.unproven), advice)
	}

	e := evaluated(w.Threshold, w.worst, w.worstText)
	e.generatorLag = w.generatorLag
	return e
}

// canUseWindows reports whether the windows of a threshold decide it. They do not if the run could not measure the metric,
// or if the threshold fails because of messages that were never received, which are in no window.
func (c *Case) canUseWindows(t workloads.Threshold) bool {
	if _, ok := c.findObstacle(t); ok {
		return false
	}

	v, _ := c.Sum(t).Value(t.Metric)
	return !isOfDeliveries(t) || !math.IsInf(v, 1)
}

// asWindow returns all phases of a threshold as one window.
func (c *Case) asWindow(t workloads.Threshold) *Window {
	return &Window{Sum: c.Sum(t), Log: func(name string) *hdrhistogram.Histogram {
		broker := t.Broker
		if name == results.LogLateness { // the generator is late for all brokers
			broker = ""
		}
		return c.Samples(name, t.Group, broker, func(phase string) bool { return c.appliesTo(phase, t.Phase) })
	}}
}
