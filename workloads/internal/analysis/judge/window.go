package judge

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// EvaluateWindow returns the result of a threshold in a window. If there are too few samples for a percentile,
// the slowest message stands for it.
func EvaluateWindow(w *history.Window, threshold workloads.Threshold) results.Threshold {
	value, hasValue := w.Value(threshold.Metric)
	if _, isPercentile := results.Percentile(threshold.Metric); isPercentile && !hasValue {
		value, hasValue = w.Value("max")
	}
	if !hasValue {
		return nothingToCheck(threshold).Threshold
	}

	result := newEvaluation(threshold, value, FormatOf(w.Sum, threshold, value)).Threshold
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

// measure returns the values of a window that the threshold depends on.
func (w *windowResults) measure(window *history.Window) *history.WindowValue {
	slowest, _ := window.Value("max")
	measured := &history.WindowValue{Slowest: history.Number(slowest)}
	if value, hasValue := window.Value(w.Metric); hasValue {
		measured.Value = new(history.Number(value))
		measured.Text = InWindow(FormatOf(window.Sum, w.Threshold, value), window.Length, i18n.Tenths(window.End))
	}

	if serviceLog, hasServiceTime := serviceLogs[w.Op]; hasServiceTime {
		// The threshold's own metric is applied to the lateness. It is 0 for a metric that is no latency.
		latenesses := results.LatencyOfDue(window.Log(results.LogLateness), 0, w.Metric)
		latenessMicros, _ := latenesses.Value(w.Metric)
		measured.Lateness = time.Duration(latenessMicros) * time.Microsecond

		serviceTimes := &history.Sum{Times: window.Log(serviceLog), Failed: window.Failed}
		serviceTime, _ := serviceTimes.Value(w.Metric)
		measured.ServiceTime = history.Number(serviceTime)
	}
	return measured
}

// addWindow evaluates a window that has ended.
func (w *windowResults) addWindow(window *history.WindowValue) {
	if window.Value == nil {
		// A window with too few samples for its percentile still passes if even its slowest message is within the limit.
		if !w.Holds(float64(window.Slowest)) {
			w.sparseWindows++
		}
		return
	}

	// One miss that the generator's lateness does not explain settles whose fault the failure is.
	value := float64(*window.Value)
	if !w.Holds(value) && !w.targetMissed {
		w.generatorLag = w.explainGeneratorLag(window)
		w.targetMissed = w.generatorLag.IsZero()
	}

	if !w.hasSamples || w.IsWorse(value, w.worst) {
		w.hasSamples = true
		w.worst = value
		w.worstText = window.Text
	}
}

// valueOfOpen returns the metric of the window that is open, which may be nil.
func (w *windowResults) valueOfOpen(open *history.Window) (value float64, ok bool) {
	if open == nil {
		return 0, false
	}
	return open.Value(w.Metric)
}

// failureSoFar returns the value with which the target misses the threshold, or the zero message. open may be nil.
func (w *windowResults) failureSoFar(open *history.Window) i18n.Message {
	if w.targetMissed {
		return w.evaluateWorst().Actual
	}

	value, hasValue := w.valueOfOpen(open)
	if hasValue && !w.Holds(value) && w.explainGeneratorLag(w.measure(open)).IsZero() {
		return FormatOf(open.Sum, w.Threshold, value)
	}
	return i18n.Message{}
}

// soFar returns the threshold with its worst window so far, or else with the window that is open, which may be nil.
func (w *windowResults) soFar(open *history.Window) results.Threshold {
	if w.hasSamples {
		return newEvaluation(w.Threshold, w.worst, w.worstText).Threshold
	}

	value, hasValue := w.valueOfOpen(open)
	if !hasValue {
		return unknownEvaluation(w.Threshold, i18n.Coded("actual.noneYet", "no value yet"), i18n.None).Threshold
	}

	// A count that is still too low has not failed, because more messages are to come.
	result := newEvaluation(w.Threshold, value, FormatOf(open.Sum, w.Threshold, value)).Threshold
	if w.Metric == "count" && w.Holds(math.Inf(1)) {
		result.Open = !result.Passed
	}
	return result
}

// explainGeneratorLag returns a reason if a window misses a latency limit that its service times
// meet, because the generator was late.
func (w *windowResults) explainGeneratorLag(window *history.WindowValue) i18n.Message {
	lateness := window.Lateness
	if w.latenessLimit <= 0 || lateness <= w.latenessLimit || !w.Holds(float64(window.ServiceTime)) {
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
func (c *Case) asWindow(threshold workloads.Threshold) *history.Window {
	return &history.Window{Sum: c.Sum(threshold), Log: func(name string) *hdrhistogram.Histogram {
		// The generator is late for all brokers alike.
		broker := threshold.Broker
		if name == results.LogLateness {
			broker = ""
		}
		return c.Samples(name, threshold.Group, broker, func(phase string) bool { return c.appliesTo(phase, threshold.Phase) })
	}}
}
