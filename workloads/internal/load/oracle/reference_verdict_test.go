package oracle

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// holds takes a value in the threshold's unit. NaN, which stands for no value, never holds.
func (t threshold) holds(v float64) bool {
	return (v == t.limit && t.cmp != ">") || (v < t.limit && t.cmp == "<=") || (v > t.limit && t.cmp[0] == '>')
}

func (t threshold) isVolume() bool { return t.metric == "rate" || t.metric == "count" }

// allThresholds returns the workload's thresholds, and the default checks that the run has, except that on errors. A default
// check must be there if the run has measured its count.
func (r *reference) allThresholds() []threshold {
	all := slices.Clone(r.thresholds)
	add := func(t threshold, isRequired bool) {
		t.isDefault = true
		isOwn := some(r.thresholds, func(own threshold) bool { return own.String() == t.String() })
		if !isOwn && (isRequired || r.run.element("thresholds", t).exists()) {
			all = append(all, t)
		}
	}

	if some(r.producers, func(g *producerGroup) bool { return g.kind != "one-way" }) {
		add(threshold{op: "send", metric: "count", cmp: ">"}, true)
	} else if len(r.consumers) > 0 {
		add(threshold{op: "receive", metric: "count", cmp: ">"}, true)
	}

	if r.service != nil {
		add(threshold{group: r.reader().name, op: "flow", metric: "count", cmp: ">"}, true)
	}

	ledger := r.run.child("ledger")
	for _, metric := range append([]string{"lost", "corrupt", "misrouted", "visible", "early", "overRetried"}, consistencyChecks...) {
		mayBeLost := metric == "lost" && unaccounted(ledger) > 0 && !r.isBlind() && some(r.sent, r.isAcked)
		mayBeVisible := metric == "visible" && ledger.flag("rollbacksPending")
		add(threshold{metric: metric, cmp: "=="}, r.isMeasured(ledger, metric) || mayBeLost || mayBeVisible)
	}
	return all
}

func (r *reference) checkThresholds() {
	for _, t := range r.allThresholds() {
		n := r.run.element("thresholds", t)
		n.require("expression", n.exists(), t)
		n.equal("default", t.isDefault)
		if t.aborts {
			r.checkAbort(n, t)
		}

		r.checkBlame(n, t)

		switch {
		case n.flag("aborted"):
		case t.op == "delivery" && t.unit == "us" && !r.knowsDueTimes():
			n.expectResult(t, math.NaN(), t.broker == "" || r.operation(t.op, "", t.broker) != nil)
		case t.broker != "" && r.operation(t.op, t.group, t.broker) == nil: // only the end of the run shows that it has no samples
			n.expectResult(t, math.NaN(), false)
		case t.per > 0:
			worst, unproven := r.worstWindow(t, never)
			if math.IsInf(r.overall(t, never), 1) && !t.isOfSends() { // messages that never came are in no window
				worst = math.Inf(1)
			}
			n.expectResult(t, worst, unproven && t.holds(worst))
		case t.op != "":
			n.expectResult(t, r.overall(t, never), false)
		case t.isOfResults():
			r.checkResultThreshold(n, t)
		case t.isOfOutages():
			n.expectResult(t, r.outageValue(t.metric), false)
		case t.phase != "":
			n.expectResult(t, r.catchUpValue(t), false)
		default:
			r.checkLedgerThreshold(n, t)
		}
	}

	r.checkDefaultErrorRate()
	r.checkServing()
}

func isRefuted(threshold node) bool { return !threshold.flag("passed") && !threshold.flag("open") }

// checkBlame checks that a threshold is charged to the generator only if that was really late.
func (r *reference) checkBlame(n node, t threshold) {
	n.require("byGenerator", !n.flag("byGenerator") || (isRefuted(n) && r.mayBlameGenerator(t)), false)

	if isRefuted(n) && !n.flag("aborted") && t.op != "" {
		n.equal("operation", t.op)
		n.require("phase", n.text("phase") == t.phase, t.phase)
	}

	needsAdvice := n.flag("open") && n.isValid
	n.require("advice", (n.values["advice"] != nil) == needsAdvice, needsAdvice)
}

// checkServing checks that a broker which is reported as not serving has had trouble. The properties check the converse.
func (r *reference) checkServing() {
	names, isKnown := r.run.values["unrecovered"].([]any)
	r.run.require("unrecovered", len(names) == 0 || r.hadTroubleInTheEnd(), "no broker")
	r.run.require("unrecovered", isKnown || r.cutShort || !r.mayProbe() || len(r.producers) == 0, "a list")

	t := threshold{metric: "outage.unrecovered", cmp: "=="}
	n := r.run.element("thresholds", t)
	n.expectResult(t, float64(len(names)), !isKnown)
	n.equal("default", true)
	r.checkBlame(n, t)

	t.metric = "events.failed"
	if n := r.run.element("thresholds", t); n.exists() {
		n.expectResult(t, 0, false)
		n.equal("default", true)
	}
}

// hadTroubleInTheEnd reports whether a broker was failing when the load stopped, or has acknowledged nothing since it failed.
func (r *reference) hadTroubleInTheEnd() bool {
	if some(r.unplanned, func(f failure) bool { return f.to > r.stop }) || some(r.faults, func(f *fault) bool {
		return f.to >= r.stop
	}) {
		return true
	}

	// Such a target may fail a fifth of the sends of a new producer.
	var failing float64
	for _, anomaly := range []string{"unsent", "busy", "rejected", "vanished", "no response", "flush timeout", "slow"} {
		failing += r.target.shares[anomaly]
	}
	if r.target.spacing > 0 || failing >= 0.1 {
		return true
	}
	return !r.mayProbe() && some(r.outages, func(n node) bool { return n.flag("open") })
}

var leadingNumber = regexp.MustCompile(`^([0-9][0-9,]*)(\.[0-9]+)?( ms| s\b)?`)

// expectResult checks a threshold's result and, to its last digit, the number with which its text begins.
func (n node) expectResult(t threshold, v float64, open bool) {
	slack := (v*precision + 1) * float64(oneIf(t.unit == "us" && t.op != ""))
	tooClose := math.Abs(v-t.limit) <= slack && t.metric == "mean" && !math.IsInf(v, 1)
	// A run that is not valid proves nothing, and may leave a failure unknown too.
	open = open || math.IsNaN(v)
	isProven := t.holds(v) && !open && n.isValid
	isRefuted := !n.flag("passed") && !n.flag("open")
	n.require("passed", n.flag("passed") == isProven || tooClose,
		fmt.Sprint("the opposite: the value is ", v, ", not ", n.child("actual").text("text")))
	n.require("open", isRefuted == (!t.holds(v) && !open) || (!isRefuted && !n.isValid) || tooClose,
		fmt.Sprint("the opposite: the value is ", v))

	parts := leadingNumber.FindStringSubmatch(n.child("actual").text("text"))
	if parts == nil {
		n.child("actual").require("text", open || math.IsNaN(v) || math.IsInf(v, 1), v)
		return
	}
	shown, _ := strconv.ParseFloat(strings.ReplaceAll(parts[1], ",", "")+parts[2], 64)
	unit := map[string]float64{"": 1, " ms": 1e3, " s": 1e6}[parts[3]]
	lastDigit := math.Pow10(-max(0, len(parts[2])-1))
	n.child("actual").require("text", math.Abs(shown*unit-v) <= 0.56*lastDigit*unit+slack && !math.IsInf(v, 1), v)
}

// scope returns the time that a threshold covers.
func (r *reference) scope(t threshold) span {
	if i := slices.IndexFunc(r.phases, func(p *phase) bool { return p.name == t.phase }); i >= 0 {
		return r.planned[i]
	}
	return r.load()
}

// value returns a metric over the messages that ended in a span. Throughput counts them whenever they were due.
func (r *reference) value(t threshold, ended span) float64 {
	all := r.operation(t.op, t.group, t.broker)
	scope := r.scope(t)
	own := where(all, func(s *sample) bool { return scope.has(s.first().intended) && ended.has(s.end) })
	ended.to = min(ended.to, scope.to, r.stop)
	completed := count(all, func(s *sample) bool { return s.isOK() && ended.has(s.end) })
	switch {
	case t.metric == "rate":
		return 1000 * float64(completed) / float64(max(0, r.millis(ended.to)-r.millis(ended.from)))
	case t.metric == "count" && t.per > 0:
		return float64(completed)
	case t.metric == "count":
		return float64(count(own, (*sample).isOK))
	case t.metric == "errorRate":
		own = where(own, func(s *sample) bool { return s.isPlanned && s.result != "" })
		return 100 * float64(count(own, func(s *sample) bool { return !s.isOK() && s.result != "one-way" })) / float64(len(own))
	}

	return latencies(own, fromIntended).statistic(t.metric)
}

func (r *reference) overall(t threshold, until time.Duration) float64 {
	return r.value(t, span{r.scope(t).from, until + 1})
}

// worstWindow returns the worst value in the windows that had ended by a time. Rates and counts need whole windows;
// otherwise the last window also has what ended after the phase.
func (r *reference) worstWindow(t threshold, until time.Duration) (worst float64, unproven bool) {
	worst = math.NaN()
	scope := r.scope(t)
	slowest := t
	slowest.metric = "max"

	for from := scope.from; from < scope.to; from += t.per {
		w := span{from, from + t.per}
		if !t.isVolume() && w.to >= scope.to {
			w.to = never
		}
		if w.to > until || (t.isVolume() && w.to > min(scope.to, r.stop)) {
			break
		}

		v := r.value(t, w)
		unproven = unproven || (math.IsNaN(v) && t.unit == "us" && r.value(slowest, w) > t.limit)
		if math.IsNaN(worst) || (t.cmp == "<=" && v > worst) || (t.cmp == ">=" && v < worst) {
			worst = v
		}
	}

	return worst, unproven
}

// soFar returns a threshold's value during the run, or NaN if it is too early to judge.
func (r *reference) soFar(t threshold, at time.Duration) float64 {
	ended := where(r.sent, func(m *message) bool { return m.done <= at })
	switch {
	case t.metric == "failed":
		return float64(count(ended, r.isFailed))
	case t.metric == "unknown":
		return float64(count(ended, r.isUnknown))
	case t.metric == "corrupt":
		return float64(count(r.receipts, func(d receipt) bool { return d.corrupt && d.at <= at }))
	case t.per == 0 && at < r.scope(t).from+sec:
		return math.NaN()
	case t.per == 0:
		return r.overall(t, at)
	}

	worst, _ := r.worstWindow(t, at)
	scope := r.scope(t)
	sendsHaveEnded := !some(r.producers, func(p *producerGroup) bool { return at < scope.to+p.timeout })
	if sendsHaveEnded && !t.isVolume() && (math.IsNaN(worst) || t.holds(worst)) {
		return r.value(t, span{scope.from + (scope.to - scope.from - 1).Truncate(t.per), at})
	}

	return worst
}

// checkAbort checks that a threshold stopped the run at the end of the first interval in which it had failed.
func (r *reference) checkAbort(n node, t threshold) {
	fails := func(at time.Duration) bool {
		v := r.soFar(t, at)
		return at >= r.start+t.abortDelay && at < r.load().to && !math.IsNaN(v) && !t.holds(v)
	}

	for at := r.start + r.interval; at < min(r.stop, r.died) && !r.mayBlameGenerator(t); at += r.interval {
		n.require("aborted", !fails(at), fmt.Sprint("a stop after ", at-r.start))
	}

	if n.flag("aborted") {
		n.require("aborted", fails(r.stop), false)
		n.expectResult(t, r.soFar(t, r.stop), false)
	}
}

func (r *reference) catchUpValue(t threshold) float64 {
	phase := r.run.element("phases", t.phase)
	switch n := phase.child("catchUp"); {
	case !phase.exists() || (!n.exists() && !some(r.receipts, r.isFirst)):
		return math.NaN()
	case t.metric == "catchUp" && !n.exists():
		return 1000 * phase.number("transitMillis")
	case t.metric == "catchUp" && n.number("millis") >= 0:
		return 1000 * n.number("millis")
	case t.metric == "drainRate" && n.exists():
		return n.number("rate")
	}

	return math.Inf(1)
}

// checkLedgerThreshold applies the rule that a limit on loss must hold even with every message whose fate is not known.
func (r *reference) checkLedgerThreshold(n node, t threshold) {
	counts := r.run.child("ledger")
	if t.group != "" {
		counts = counts.element("groups", t.group)
	}

	v := counts.number(t.metric)
	open := !r.isMeasured(counts, t.metric)
	wasPromised := counts.count("acked") > 0 || counts.count("expected") != 0
	if t.metric == "lost" && (v > 0 || (unaccounted(counts) > 0 && wasPromised)) && !r.isBlind() {
		open = r.hasOpaqueGroup(counts) || !t.holds(v+float64(unaccounted(counts)))
	}
	if t.metric == "dead" && unretried(counts) > 0 {
		open = !t.holds(v + float64(unretried(counts)))
	}
	if t.metric == "lost" && !r.canReadBack() { // a message that a rewind has skipped needs a read-back too
		open = open || counts.count("skipped")+sum(counts.list("groups"), func(g node) int { return g.count("skipped") }) > 0
	}
	n.expectResult(t, v, open && t.holds(v))
}

// checkDefaultErrorRate checks the share of failed sends. It leaves to the properties which errors a planned fault excuses,
// and requires only that these are errors after the fault began.
func (r *reference) checkDefaultErrorRate() {
	t := threshold{op: "send", metric: "errorRate", cmp: "<=", limit: 1, unit: "%"}
	covered := where(r.operation("send", "", ""), func(s *sample) bool { return r.load().has(s.first().intended) && s.result != "" })
	isExcusable := func(s *sample) bool {
		return s.isFailure() && some(r.faults, func(f *fault) bool { return s.end >= f.from })
	}
	excusable := count(covered, isExcusable)

	n := r.run.element("thresholds", t)
	if !n.exists() {
		n.require("expression", len(covered) == excusable, t)
		return
	}
	n.equal("default", true)
	r.checkBlame(n, t)

	var low, high float64
	for _, ofSteps := range []bool{false, true} { // the worse of the two decides
		own := where(covered, func(s *sample) bool { return s.group.isStep == ofSteps })
		failed := count(own, (*sample).isFailure)
		excused := count(own, isExcusable)
		low = max(low, 100*float64(failed-excused)/float64(max(1, len(own)-excused)))
		high = max(high, 100*float64(failed)/float64(max(1, len(own))))
	}

	shown, _ := strconv.ParseFloat(leadingNumber.FindString(n.child("actual").text("text")), 64)
	if shown == t.limit && low <= t.limit && t.limit < high && !n.flag("passed") { // the digits do not show that it is just above
		shown = high
	}

	v := min(max(shown, low), high)
	n.expectResult(t, v, excusable > 0 && n.flag("open"))
}

// mayBlameGenerator reports whether a latency threshold may have failed only because the generator was late.
func (r *reference) mayBlameGenerator(t threshold) bool {
	late := r.lateness(func(m *message) bool { return r.scope(t).has(m.intended) }).statistic("max")
	hasStalled := r.fleet.stall != (span{}) && r.stall.from <= r.stopped
	return (t.isOfSends() && t.unit == "us" && late > float64(latenessLimit/us)) || (t.aborts && hasStalled)
}

// checkVerdict checks that a run is incomplete or invalid only for a true reason, and that the result is the worst of its parts.
// The properties check whether it is the result that a user would expect.
func (r *reference) checkVerdict() {
	isMeasured := func(m *message) bool { return r.load().has(m.intended) }
	isLate := func(keep func(*message) bool) bool {
		times := r.lateness(func(m *message) bool { return isMeasured(m) && keep(m) }).times
		return 100*count(times, func(t time.Duration) bool { return t.Truncate(us) > latenessLimit }) > len(times)
	}
	invalid := isLate(func(*message) bool { return true })
	for i := range r.fleet.clocks {
		invalid = invalid || isLate(func(m *message) bool { return m.generator == i })
	}

	thresholds := r.run.list("thresholds")
	droppedInStall := some(r.dropped, func(m *message) bool { return isMeasured(m) && r.stall.has(m.scheduled()) })
	mayBeInvalid := droppedInStall || some(thresholds, func(t node) bool { return t.flag("byGenerator") })

	n := r.run.child("verdict")
	status := "valid"
	if r.cutShort || r.findsNoValue() {
		status = "incomplete"
	} else if invalid || (mayBeInvalid && n.text("status") == "invalid") {
		status = "invalid"
	}
	n.require("status", n.text("status") == status, fmt.Sprint(status, "; the reasons are ", n.values["reasons"]))
	n.equal("sendsOnly", r.isBlind() || (len(r.consumers) == 0 && !some(r.sent, r.isAcked)))

	result := strings.ToUpper(status)
	switch {
	case some(thresholds, func(t node) bool { return isRefuted(t) && !t.flag("byGenerator") }):
		result = "FAIL"
	case status != "valid":
	case some(thresholds, func(t node) bool { return t.flag("open") }):
		result = "INCONCLUSIVE"
	default:
		result = "PASS"
	}
	n.equal("result", result)
}
