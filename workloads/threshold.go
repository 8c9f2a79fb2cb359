package workloads

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// What a threshold can be about.
var (
	timeMetrics  = []string{"p50", "p90", "p99", "p99.9", "p99.99", "max", "mean"}
	opMetrics    = append(slices.Clone(timeMetrics), "rate", "errorRate", "count")
	groupMetrics = []string{"received", "lost", "duplicated", "outOfOrder", "retried", "replayed", "redelivered", "notReplayed", "dead", "skippedOffsets", "backwardSteps"}
	// ledgerMetrics are counted over the whole run, groupMetrics also for one consumer group.
	ledgerMetrics = slices.Concat([]string{"sent", "acked", "failed", "unknown"}, groupMetrics,
		[]string{"corrupt", "foreign", "early", "rolledBack", "visible", "unknownReceived", "failedReceived", "offsetMismatches", "offsetConflicts", "disappeared"})
	phaseMetrics = []string{"catchUp", "drainRate"}                // for phases that begin with a backlog
	gapMetrics   = []string{"server", "read", "client", "consume"} // of faults
	ops          = []string{"send", "receive", "reply", "delivery"}
	comparisons  = []string{"<=", "<", ">=", ">", "==", "!="}
)

// minSamples is how many messages a percentile needs to be meaningful.
var minSamples = map[string]float64{"p99": 100, "p99.9": 1_000, "p99.99": 10_000}

var thresholdPattern = regexp.MustCompile(`^\s*([^\s<>=!]+)\s*(<=|>=|==|!=|<|>|=<|=>|=|!)\s*(.*?)\s*$`)

// position is the place of a threshold in the text.
type position struct {
	at   span
	path string
}

// thresholdList is a list of thresholds in a phase.
type thresholdList struct {
	list        *node
	path, phase string
}

// deferThresholds keeps the thresholds of a phase until all groups and phases that they
// can name are known.
func (d *decoder) deferThresholds(o *object, phase string) {
	if n := o.fields["thresholds"]; n != nil {
		d.phaseThresholdLists = append(d.phaseThresholdLists, thresholdList{n, o.pathTo("thresholds"), phase})
	}
}

func (d *decoder) readThresholds(o *object) {
	if n := o.fields["thresholds"]; n != nil {
		d.readThresholdList(thresholdList{list: n, path: "thresholds"})
	}
	for _, a := range d.phaseThresholdLists {
		d.readThresholdList(a)
	}
}

func (d *decoder) readThresholdList(a thresholdList) {
	n := a.list
	if n.Kind == nullNode {
		return
	}
	if n.Kind != listNode {
		d.Report(n.At, a.path, fmt.Sprintf("`thresholds` must be a list, found %s", n.Describe()), "for example `- rush.send.p99 <= 50ms`")
		return
	}
	if len(n.Items)+len(d.plan.Thresholds) > maxEntries {
		d.Report(n.At, a.path, fmt.Sprintf("more than %d thresholds", maxEntries), "")
		return
	}
	for i, item := range n.Items {
		path := fmt.Sprintf("%s.%d", a.path, i)
		if item.Kind != scalarNode {
			d.Report(item.At, path, fmt.Sprintf("a threshold must be a single line, found %s", item.Describe()), "for example `- rush.send.p99 <= 50ms`")
			continue
		}
		if item.Broken {
			continue // it uses an unknown variable
		}
		if t, ok := d.readThreshold(item, path, a.phase); ok {
			d.plan.Thresholds = append(d.plan.Thresholds, t)
			d.thresholdAt = append(d.thresholdAt, position{item.At, path})
		}
	}
}

// readThreshold reads one line, `[phase.][group.][cutOperation.]metric <= value [per
// window]` or `fault.gap <= time`. In a phase the line is about that phase.
func (d *decoder) readThreshold(n *node, path, phase string) (Threshold, bool) {
	t := Threshold{Text: strings.Join(strings.Fields(n.Text), " "), Phase: phase}
	m := thresholdPattern.FindStringSubmatch(n.Text)
	if m == nil {
		d.Report(n.At, path, fmt.Sprintf("%s is not a threshold", quote(n.Text)), "for example `rush.send.p99 <= 50ms` or `lost == 0`")
		return t, false
	}
	if t.Cmp = m[2]; !slices.Contains(comparisons, t.Cmp) {
		right := map[string]string{"=": "==", "=<": "<=", "=>": ">=", "!": "!="}[t.Cmp]
		d.Report(d.subSpan(n, 0, m[2]), path, fmt.Sprintf("%s is not a comparison", quote(t.Cmp)), "did you mean `"+right+"`?")
		return t, false
	}
	if phase != "" {
		t.Text = phase + "." + t.Text
	}
	value, window, windowed := cutWindow(m[3])
	s := subject{d: d, n: n, path: path, text: m[1], t: &t, inPhaseSection: phase != ""}
	ok := s.split() && s.check() && d.readLimitValue(n, path, value, &t)
	if ok && windowed {
		ok = d.readWindow(n, path, window, &t)
	}
	return t, ok
}

var perWindow = regexp.MustCompile(`^(.*?)\s+per\b\s*(.*)$`)

// cutWindow splits `50ms per 10s`.
func cutWindow(text string) (value, window string, found bool) {
	if m := perWindow.FindStringSubmatch(text); m != nil {
		return m[1], m[2], true
	}
	return text, "", false
}

// readWindow reads the length of the windows of t.
func (d *decoder) readWindow(n *node, path, text string, t *Threshold) bool {
	reject := func(message, hint string) bool {
		at := n.At
		if text != "" {
			at = d.subSpan(n, strings.LastIndex(n.Text, text), text)
		}
		d.Report(at, path, message, hint)
		return false
	}
	if t.Op == "" {
		return reject(fmt.Sprintf("%s is not counted by windows", quote(t.Metric)), "leave out `per`")
	}
	if t.Metric == "errorRate" && (t.Op == "receive" || t.Op == "delivery") {
		return reject("what is missing in a window may still be on its way", "leave out `per`")
	}
	micros, err := times.parse(text)
	if err != nil {
		return reject(err.message, err.hint)
	}
	every := d.plan.Limits.Interval
	t.Window = asDuration(min(micros, 1e15))
	switch {
	case t.Window < every || t.Window%every != 0:
		return reject(fmt.Sprintf("a window of %s is not a multiple of the interval of %s", quote(text), every), "results are kept by `limits.interval`; use a multiple of it")
	case t.Window > d.durationOf(t.Phase) && !d.incomplete:
		return reject(fmt.Sprintf("a window of %s is longer than what it is about", quote(text)), "use a shorter one, or leave out `per`")
	}
	return true
}

// durationOf returns the length of a phase or, with "", of all phases that count.
func (d *decoder) durationOf(phase string) (length time.Duration) {
	for _, p := range d.plan.Phases {
		if p.Name == phase || phase == "" && !p.Warmup {
			length += p.Duration
		}
	}
	return length
}

// subSpan returns the place of a part of a plain scalar on one line: the first one from a byte on.
func (d *decoder) subSpan(n *node, from int, part string) span {
	at := n.At
	i := strings.Index(n.Text[from:], part)
	if i < 0 || at.Set == 0 && n.Quoted && strings.ContainsAny(n.Text, "\n\\") {
		return at
	}
	at.Column += len([]rune(n.Text[:from+i]))
	if n.Quoted {
		at.Column++
	}
	at.Width = max(len([]rune(part)), 1)
	return at
}

// readLimitValue reads the value on the right, in a unit that fits the metric.
func (d *decoder) readLimitValue(n *node, path, text string, t *Threshold) bool {
	m := numbers
	switch {
	case slices.Contains(timeMetrics, t.Metric):
		m, t.Unit = times, "us"
		m.defaultUnit = "ms"
	case t.Metric == "catchUp", t.Fault != "":
		m, t.Unit = times, "us"
	case t.Metric == "rate", t.Metric == "drainRate":
		m, t.Unit = rates, "/s"
	case t.Metric == "errorRate":
		m, t.Unit = shares, "ratio"
	}
	at := n.At
	if text != "" {
		at = d.subSpan(n, strings.Index(n.Text, t.Cmp)+len(t.Cmp), text)
	}
	v, err := m.parse(text)
	if err != nil {
		d.Report(at, path, err.message, err.hint)
		return false
	}
	if t.Unit == "" && v != math.Trunc(v) {
		d.Report(at, path, fmt.Sprintf("%s is a count, %s is not whole", quote(t.Metric), quote(text)), "")
		return false
	}
	if t.Unit != "/s" { // 0.7% is to be 0.007, not a hair less: 7 of 1,000 keep that limit
		v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'g', 15, 64), 64)
	}
	t.Value = v
	return true
}

// MinInterval is the shortest limits.interval that a workload may have.
const MinInterval = 100 * time.Millisecond

func (d *decoder) readLimits(o *object) {
	d.plan.Limits = Limits{LatenessP99: defaultLateness, DropShare: defaultDropShare, Interval: defaultInterval}
	n := o.fields["limits"]
	if n == nil || n.Kind == nullNode {
		return
	}
	if n.Kind == mapNode {
		n.At = o.keySpans["limits"]
	}
	l := d.object(n, "limits", "`limits`", "limits")
	d.plan.Limits = Limits{
		LatenessP99: l.duration("lateness", defaultLateness, time.Microsecond, time.Hour),
		DropShare:   l.quantity("drops", shares, defaultDropShare, 0, 1),
		Interval:    l.duration("interval", defaultInterval, MinInterval, time.Minute),
	}
}

// Holds reports whether a measured value, in the unit of Value, meets the threshold.
func (t Threshold) Holds(v float64) bool {
	switch t.Cmp {
	case "<":
		return v < t.Value
	case "<=":
		return v <= t.Value
	case ">":
		return v > t.Value
	case ">=":
		return v >= t.Value
	case "==":
		return v == t.Value
	case "!=":
		return v != t.Value
	}
	return false
}

// IsWorse reports whether a measured value is further from meeting the threshold than another.
func (t Threshold) IsWorse(v, than float64) bool {
	switch t.Cmp {
	case "<", "<=":
		return v > than
	case ">", ">=":
		return v < than
	case "!=":
		return math.Abs(v-t.Value) < math.Abs(than-t.Value)
	}
	return math.Abs(v-t.Value) > math.Abs(than-t.Value)
}

// FormatValue returns a measured value as text, in the unit of the threshold. An infinite
// time means that a backlog was never worked off, or that a gap did not end.
func (t Threshold) FormatValue(v float64) string {
	switch {
	case t.Fault != "" && math.IsInf(v, 1):
		return "it did not end"
	case t.Unit == "us" && math.IsInf(v, 1):
		return "not within the phase"
	case math.IsInf(v, 1):
		return "no backlog"
	case t.Unit == "us":
		return (time.Duration(v) * time.Microsecond).String()
	case t.Unit == "/s":
		return fmt.Sprintf("%.1f/s", v)
	case t.Unit == "ratio":
		short, _ := strconv.ParseFloat(strconv.FormatFloat(100*v, 'g', 4, 64), 64)
		return strconv.FormatFloat(short, 'f', -1, 64) + "%" // never 5e-05%
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}
