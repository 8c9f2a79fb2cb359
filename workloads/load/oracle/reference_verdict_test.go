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
	return v == t.limit && t.cmp != ">" || v < t.limit && t.cmp == "<=" || v > t.limit && t.cmp[0] == '>'
}

func (t threshold) isVolume() bool { return t.metric == "rate" || t.metric == "count" }

// allThresholds returns the workload's thresholds and the default checks, except that on errors.
func (r *reference) allThresholds() []threshold {
	all, awaitsAcks := slices.Clone(r.thresholds), func(g *producerGroup) bool { return g.kind != "one-way" }
	if some(r.producers, awaitsAcks) {
		all = append(all, threshold{op: "send", metric: "count", cmp: ">", isDefault: true})
	} else if len(r.consumers) > 0 {
		all = append(all, threshold{op: "receive", metric: "count", cmp: ">", isDefault: true})
	}
	metrics := append([]string{"lost", "corrupt"}, consistencyChecks...)
	for _, p := range r.producers {
		metrics = append(metrics, map[string][]string{"transaction": {"visible"}, "timer": {"early"}, "level": {"early"}}[p.kind]...)
	}
	for _, metric := range metrics {
		own := where(r.thresholds, func(t threshold) bool { return t.metric == metric })
		if own == nil {
			all = append(all, threshold{metric: metric, cmp: "==", isDefault: true})
		}
		for _, c := range r.consumers {
			if own != nil && !some(own, func(t threshold) bool { return t.group == "" || t.group == c.name }) {
				all = append(all, threshold{group: c.name, metric: metric, cmp: "==", isDefault: true})
			}
		}
	}
	return all
}

func (r *reference) checkThresholds() {
	for _, s := range r.outages { // what the default check of a drill counts
		r.run.element("outages", s.clients, s.broker, int(s.start/ms)).equal("unrecovered", s.b == never)
	}
	for _, t := range r.allThresholds() {
		n := r.run.element("thresholds", t)
		n.require("expression", n.exists(), t)
		n.equal("default", t.isDefault)
		if t.aborts {
			r.checkAbort(n, t)
		}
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
		case t.isOfOutages():
			n.expectResult(t, r.outageValue(t.metric), false)
		case t.phase != "":
			n.expectResult(t, r.catchUpValue(t), false)
		default:
			r.checkLedgerThreshold(n, t)
		}
	}
	r.checkDefaultErrorRate()
}

var leadingNumber = regexp.MustCompile(`^([0-9][0-9,]*)(\.[0-9]+)?( ms| s\b)?`)

// expectResult checks a threshold's result and, to its last digit, the number with which its text begins.
func (n node) expectResult(t threshold, v float64, open bool) {
	slack := (v*precision + 1) * float64(oneIf(t.unit == "us" && t.op != ""))
	tooClose := math.Abs(v-t.limit) <= slack && t.metric == "mean" && !math.IsInf(v, 1)
	n.require("passed", n.flag("passed") == (t.holds(v) && !open) || tooClose, fmt.Sprint("the opposite: the value is ", v, ", not ", n.text("actual")))
	n.equal("open", open)
	parts := leadingNumber.FindStringSubmatch(n.text("actual"))
	if parts == nil {
		n.require("actual", open || math.IsNaN(v) || math.IsInf(v, 1), v)
		return
	}
	shown, _ := strconv.ParseFloat(strings.ReplaceAll(parts[1], ",", "")+parts[2], 64)
	unit, lastDigit := map[string]float64{"": 1, " ms": 1e3, " s": 1e6}[parts[3]], math.Pow10(-max(0, len(parts[2])-1))
	n.require("actual", math.Abs(shown*unit-v) <= 0.56*lastDigit*unit+slack && !math.IsInf(v, 1), v)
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
	all, scope := r.operation(t.op, t.group, t.broker), r.scope(t)
	own := where(all, func(s *sample) bool { return scope.has(s.intended) && ended.has(s.end) })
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
	worst, scope, slowest := math.NaN(), r.scope(t), t
	slowest.metric = "max"
	for from := scope.from; from < scope.to; from += t.per {
		w := span{from, from + t.per}
		if !t.isVolume() && w.to >= scope.to {
			w.to = never
		}
		if w.to > until || t.isVolume() && w.to > min(scope.to, r.stop) {
			break
		}
		v := r.value(t, w)
		unproven = unproven || math.IsNaN(v) && t.unit == "us" && r.value(slowest, w) > t.limit
		if math.IsNaN(worst) || t.cmp == "<=" && v > worst || t.cmp == ">=" && v < worst {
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
	case !phase.exists() || !n.exists() && !some(r.receipts, r.isFirst):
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

// checkLedgerThreshold applies the rule that a limit on violations must hold even with every unchecked message added.
func (r *reference) checkLedgerThreshold(n node, t threshold) {
	counts := r.run.child("ledger")
	if t.group != "" {
		counts = counts.element("groups", t.group)
	}
	v, doubt := counts.number(t.metric), counts.number("left")
	kinds := map[string]string{"early": "timer level", "visible": "transaction"}[t.metric]
	if some(r.producers, func(p *producerGroup) bool {
		return (kinds == "" || strings.Contains(kinds, p.kind)) && !some(r.consumers, func(c *consumerGroup) bool { return c.topic == p.topic && c.filter == "" })
	}) {
		doubt += counts.number("unchecked")
	}
	measured := r.isMeasured(counts, t.metric)
	switch t.metric {
	case "failed", "unknown", "offsetConflicts": // producers see these
		doubt = 0
	case "skippedOffsets", "backwardSteps":
		measured = measured && !some(counts.list("groups"), func(g node) bool { return g.values[t.metric] == nil })
	case "lost":
		measured = (measured || counts.count("left") > 0 || doubt > 0 && counts.count("received") > 0) && !r.hasOpaqueGroup(counts)
		gone := r.missing - counts.count("disappeared")
		if t.group == "" && !t.holds(max(v, float64(gone))) { // what a fault destroyed is lost even if no consumer noticed
			v = max(v, float64(gone))
		}
		if t.isDefault && v == 0 {
			v = r.undelivered(n, t)
		}
	}
	n.expectResult(t, v, t.holds(v) && (!measured || !t.holds(v+doubt)))
}

// undelivered returns how many messages fail the default check on loss because consumers waited for them in vain.
func (r *reference) undelivered(n node, t threshold) float64 {
	low, high := 0.0, 0.0
	for _, c := range where(r.consumers, func(c *consumerGroup) bool { return t.group == "" || t.group == c.name }) {
		left := r.run.child("ledger").element("groups", c.name).number("left")
		notDue := some(r.claims(c), func(c claim) bool { return c.due > r.stop && r.byClaim[c] == nil })
		high += left * float64(oneIf(r.wasIdle(c, idleTime-reportInterval) && !notDue))
		unexplained := !c.fails && r.stop > max(r.hiddenUntil(c), r.load().to+idleTime+2*reportInterval) && !r.wasDisturbed(c, never)
		low += left * float64(oneIf(r.wasIdle(c, idleTime+2*reportInterval) && unexplained))
	}
	shown, _ := strconv.ParseFloat(leadingNumber.FindString(n.text("actual")), 64)
	return min(max(shown, low), high)
}

// checkDefaultErrorRate checks the sends that no threshold of the workload and no planned fault accounts for.
func (r *reference) checkDefaultErrorRate() {
	t := threshold{op: "send", metric: "errorRate", cmp: "<=", limit: 1, unit: "%"}
	covered := where(r.operation("send", "", ""), func(s *sample) bool {
		replaces := func(t threshold) bool {
			return t.metric == "errorRate" && (t.op == "send" || t.op == "reply" && s.group.kind == "request") && r.scope(t).has(s.intended) &&
				(t.group == "" || t.group == s.owner) && (t.broker == "" || t.broker == s.via)
		}
		return r.load().has(s.intended) && s.result != "" && !some(r.thresholds, replaces) && !some(r.faults, func(f *fault) bool { return s.end > f.from })
	})
	if n := r.run.element("thresholds", t); n.exists() || covered != nil {
		n.equal("default", true)
		n.expectResult(t, 100*float64(count(covered, (*sample).isFailure))/float64(len(covered)), covered == nil)
	}
}

// mayBlameGenerator reports whether a latency threshold may have failed only because the generator was late.
func (r *reference) mayBlameGenerator(t threshold) bool {
	late := r.lateness(func(m *message) bool { return r.scope(t).has(m.intended) }).statistic("max")
	return t.isOfSends() && t.unit == "us" && late > float64(latenessLimit/us)
}

func (r *reference) checkVerdict() {
	isMeasured := func(m *message) bool { return r.load().has(m.intended) }
	isLate := func(keep func(*message) bool) bool {
		times := r.lateness(func(m *message) bool { return isMeasured(m) && keep(m) }).times
		return 100*count(times, func(t time.Duration) bool { return t.Truncate(us) > latenessLimit }) > len(times)
	}
	drops := count(r.dropped, isMeasured)
	invalid := isLate(func(*message) bool { return true }) || 1000*drops > drops+count(r.sent, isMeasured) ||
		some(r.faults, func(f *fault) bool { return f.failed })
	for i := range r.fleet.clocks {
		invalid = invalid || isLate(func(m *message) bool { return m.generator == i })
	}
	n, status, result := r.run.child("verdict"), "valid", "PASS"
	mayBeInvalid := some(r.thresholds, func(t threshold) bool {
		return r.mayBlameGenerator(t) && !r.run.element("thresholds", t).flag("passed")
	})
	if r.cutShort {
		status, result = "incomplete", "INCOMPLETE"
	} else if invalid || mayBeInvalid && n.text("status") == "invalid" {
		status, result = "invalid", "INVALID"
	}
	for _, t := range r.run.list("thresholds") {
		ofLedger := some(r.allThresholds(), func(o threshold) bool {
			return o.op+o.phase == "" && !o.isOfOutages() && o.String() == t.text("expression")
		})
		counts := status == "valid" && (!t.flag("open") || !t.flag("default")) || status == "invalid" && ofLedger && !t.flag("open")
		if t.flag("aborted") || counts && !t.flag("passed") {
			result = "FAIL"
		}
	}
	n.require("status", n.text("status") == status, fmt.Sprint(status, "; the reasons are ", n.values["reasons"]))
	n.equal("result", result)
}
