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

// Evaluate returns the result of a threshold in the window. If there are too few samples for a percentile, the slowest message
// stands for it.
func (w *Window) Evaluate(threshold workloads.Threshold) results.Threshold {
	value, hasValue := w.Value(threshold.Metric)
	if _, isPercentile := results.Percentile(threshold.Metric); isPercentile && !hasValue {
		value, hasValue = w.Value("max")
	}
	if !hasValue {
		return nothingToCheck(threshold).Threshold
	}

	result := newEvaluation(threshold, value, w.Format(threshold, value)).Threshold
	result.Operation = threshold.Op
	return result
}

// serviceLogs has the log of the service time, for the operations that have one.
var serviceLogs = map[string]string{results.OpSend: results.LogSendService, results.OpReply: results.LogReplyService}

// windowResults sums up the windows of a threshold.
type windowResults struct {
	workloads.Threshold

	hasSamples    bool // in any window
	worst         float64
	worstText     i18n.Message
	sparseWindows int // windows with too few samples for the percentile, of which one was beyond the limit

	latenessLimit time.Duration // of the generator's lateness
	targetMissed  bool          // the target missed the threshold in some window
	generatorLag  i18n.Message  // set while only the generator's lateness has caused misses
}

// addWindow evaluates a window that has ended.
func (w *windowResults) addWindow(window *Window) {
	value, hasValue := window.Value(w.Metric)
	if !hasValue {
		// A window with too few samples for its percentile still passes if even its slowest message is within the limit.
		if slowest, _ := window.Value("max"); !w.Holds(slowest) {
			w.sparseWindows++
		}
		return
	}

	// One miss that the generator's lateness does not explain settles whose fault the failure is.
	if !w.Holds(value) && !w.targetMissed {
		w.generatorLag = w.explainGeneratorLag(window)
		w.targetMissed = w.generatorLag.IsZero()
	}

	if !w.hasSamples || w.IsWorse(value, w.worst) {
		w.hasSamples = true
		w.worst = value
		w.worstText = InWindow(window.Format(w.Threshold, value), window.Length, i18n.Tenths(window.End))
	}
}

// valueOfOpen returns the metric of the window that is open, which may be nil.
func (w *windowResults) valueOfOpen(open *Window) (value float64, ok bool) {
	if open == nil {
		return 0, false
	}
	return open.Value(w.Metric)
}

// failureSoFar returns the value with which the target misses the threshold, or the zero message. open may be nil.
func (w *windowResults) failureSoFar(open *Window) i18n.Message {
	if w.targetMissed {
		return w.evaluateWorst().Actual
	}

	value, hasValue := w.valueOfOpen(open)
	if hasValue && !w.Holds(value) && w.explainGeneratorLag(open).IsZero() {
		return open.Format(w.Threshold, value)
	}
	return i18n.Message{}
}

// soFar returns the threshold with its worst window so far, or else with the window that is open, which may be nil.
func (w *windowResults) soFar(open *Window) results.Threshold {
	if w.hasSamples {
		return newEvaluation(w.Threshold, w.worst, w.worstText).Threshold
	}

	value, hasValue := w.valueOfOpen(open)
	if !hasValue {
		return unknownEvaluation(w.Threshold, i18n.Coded("actual.noneYet", "no value yet"), i18n.None).Threshold
	}

	// A count that is still too low has not failed, because more messages are to come.
	result := newEvaluation(w.Threshold, value, open.Format(w.Threshold, value)).Threshold
	if w.Metric == "count" && w.Holds(math.Inf(1)) {
		result.Open = !result.Passed
	}
	return result
}

// explainGeneratorLag returns a reason if a window misses a latency limit that its service times
// meet, because the generator was late.
func (w *windowResults) explainGeneratorLag(window *Window) i18n.Message {
	serviceLog, hasServiceTime := serviceLogs[w.Op]
	if !hasServiceTime || w.latenessLimit <= 0 {
		return i18n.Message{}
	}

	// The threshold's own metric is applied to the lateness. It is 0 for a metric that is no latency.
	latenesses := results.LatencyOfDue(window.Log(results.LogLateness), 0, w.Metric)
	latenessMicros, _ := latenesses.Value(w.Metric)
	lateness := time.Duration(latenessMicros) * time.Microsecond

	serviceTimes := &Sum{Times: window.Log(serviceLog), Failed: window.Failed}
	serviceTime, _ := serviceTimes.Value(w.Metric)
	if lateness <= w.latenessLimit || !w.Holds(serviceTime) {
		return i18n.Message{}
	}

	return i18n.Coded("threshold.generatorLate",
		"threshold %s failed only because the generator was late, by %s (limit %s); the service time would have met it",
		w.Text, formatTime(lateness), formatTime(w.latenessLimit)).
		Advise("advice.generator", "lower the rate, or give the generator more CPU")
}

// evaluateWorst returns the result of the worst window.
func (w *windowResults) evaluateWorst() evaluation {
	advice := i18n.Coded("advice.longerWindows", "use longer windows, or a lower percentile")
	switch {
	case !w.hasSamples:
		return unknownEvaluation(w.Threshold, i18n.Coded("actual.noSamples", "no samples"), advice)
	case w.sparseWindows > 0 && w.Holds(w.worst):
		actual := i18n.Coded("actual.sparseWindows", "%s; windows with slower messages, but too few samples: %d",
			w.worstText, w.sparseWindows)
		return unknownEvaluation(w.Threshold, actual, advice)
	}

	result := newEvaluation(w.Threshold, w.worst, w.worstText)
	result.generatorLag = w.generatorLag
	return result
}

// canUseWindows reports whether the windows of a threshold decide it. They do not if the run could not measure the metric,
// or if the threshold fails because of messages that were never received, which are in no window.
func (c *Case) canUseWindows(threshold workloads.Threshold) bool {
	if _, hasObstacle := c.findObstacle(threshold); hasObstacle {
		return false
	}

	value, _ := c.Sum(threshold).Value(threshold.Metric)
	return !isOfDeliveries(threshold) || !math.IsInf(value, 1)
}

// asWindow returns all phases of a threshold as one window.
func (c *Case) asWindow(threshold workloads.Threshold) *Window {
	return &Window{Sum: c.Sum(threshold), Log: func(name string) *hdrhistogram.Histogram {
		// The generator is late for all brokers alike.
		broker := threshold.Broker
		if name == results.LogLateness {
			broker = ""
		}
		return c.Samples(name, threshold.Group, broker, func(phase string) bool { return c.appliesTo(phase, threshold.Phase) })
	}}
}
