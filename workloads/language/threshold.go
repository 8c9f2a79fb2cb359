package language

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// The operations and comparisons of thresholds.
var (
	ops         = []string{"send", "receive", "reply", "delivery"}
	comparisons = []string{"<=", "<", ">=", ">", "==", "!="}
)

// lastPart matches the metric of a subject, which has a dot of its own if it is written like a percentile.
var lastPart = regexp.MustCompile(`(?:^|\.)([pP]\d+\.\d+|[^.]*)$`)

var thresholdPattern = regexp.MustCompile(`^\s*([^\s<>=!]+)\s*(<=|>=|==|!=|<|>|=<|=>|=|!)\s*(.*?)\s*$`)

// position is where a threshold is written.
type position struct {
	at   span
	path string
}

// thresholdList is the `thresholds` of the workload or of a phase.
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
		d.reportWrongKind(n, a.path, i18n.Plain("`thresholds`"), i18n.Sprintf("a list"),
			i18n.Sprintf("for example `- rush.send.p99 <= 50ms`"))
		return
	}

	if len(n.Items)+len(d.plan.Thresholds) > maxEntries {
		d.Report(n.At, a.path, i18n.Sprintf("more than %d thresholds", maxEntries), i18n.None)
		return
	}

	for i, item := range n.Items {
		path := fmt.Sprintf("%s.%d", a.path, i)
		o := d.newObject(item, path, i18n.None)
		if item.Kind == mapNode {
			o = d.object(item, path, i18n.Sprintf("a threshold"), "thresholdWithOptions")
			item = o.required("threshold", i18n.Sprintf("for example `- {threshold: lost == 0, abortOnFail: true}`"))
			if item == nil {
				continue
			}
		}

		if item.Kind != scalarNode {
			d.reportWrongKind(item, path, i18n.Sprintf("a threshold"), i18n.Sprintf("a single line"),
				i18n.Sprintf("for example `- rush.send.p99 <= 50ms`"))
			continue
		}

		if item.Broken {
			continue // it uses an unknown variable
		}

		if t, ok := d.readThreshold(item, path, a.phase); ok {
			o.readAbortOnFail(&t)
			o.readReplacesDefault(&t)
			d.plan.Thresholds = append(d.plan.Thresholds, t)
			d.thresholdAt = append(d.thresholdAt, position{item.At, path})
		}
	}
}

// readAbortOnFail reads the options of a threshold, which have the names that they have in k6.
func (o *object) readAbortOnFail(t *workloads.Threshold) {
	t.AbortOnFail, t.DelayAbortEval = o.flag("abortOnFail", false), o.duration("delayAbortEval", 0, 0, workloads.MaxDuration)
	if t.AbortOnFail && !canFailEarly(*t) {
		o.reject("abortOnFail", i18n.Sprintf("%s can be judged only at the end of the run", quote(t.Text)),
			i18n.Sprintf("leave out `abortOnFail`"))
	} else if t.DelayAbortEval > 0 && !o.has("abortOnFail") {
		o.reject("delayAbortEval", i18n.Sprintf("`delayAbortEval` needs `abortOnFail: true`"), i18n.None)
	}
}

// canFailEarly reports whether the results of a run in progress can miss the threshold.
func canFailEarly(t workloads.Threshold) bool {
	switch {
	case t.Def().Has(results.AtEnd):
		return false
	case t.Unit == "" && t.Window == 0: // a count that is too low may still grow
		return t.Cmp == "<" || t.Cmp == "<=" || (t.Cmp == "==" && t.Value == 0)
	}
	return t.Metric != "errorRate" || t.Op == results.OpSend || t.Op == results.OpReply
}

// readThreshold reads one line, `[phase.][group.][operation[@broker].]metric <= value [per
// window]` or `fault.gap <= time`. In a phase the line is about that phase.
func (d *decoder) readThreshold(n *node, path, phase string) (workloads.Threshold, bool) {
	t := workloads.Threshold{Text: strings.Join(strings.Fields(n.Text), " "), Phase: phase}
	m := thresholdPattern.FindStringSubmatch(n.Text)
	if m == nil {
		d.Report(n.At, path, i18n.Sprintf("%s is not a threshold", quote(n.Text)),
			i18n.Sprintf("for example `rush.send.p99 <= 50ms` or `lost == 0`"))
		return t, false
	}

	t.Cmp = m[2]
	if !slices.Contains(comparisons, t.Cmp) {
		right := map[string]string{"=": "==", "=<": "<=", "=>": ">=", "!": "!="}[t.Cmp]
		d.Report(d.subSpan(n, 0, m[2]), path, i18n.Sprintf("%s is not a comparison", quote(t.Cmp)),
			i18n.Sprintf("did you mean `%s`?", right))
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
func (d *decoder) readWindow(n *node, path, text string, t *workloads.Threshold) bool {
	reject := func(message, hint i18n.Message) bool {
		at := n.At
		if text != "" {
			at = d.subSpan(n, strings.LastIndex(n.Text, text), text)
		}
		d.Report(at, path, message, hint)
		return false
	}
	if t.Op == "" || t.Def().Has(results.AtEnd) {
		return reject(i18n.Sprintf("%s is not measured per window", quote(t.MetricName())), i18n.Sprintf("leave out `per`"))
	}
	if t.Metric == "errorRate" && (t.Op == "receive" || t.Op == "delivery") {
		return reject(i18n.Sprintf("messages that are missing in a window may still be in flight"), i18n.Sprintf("leave out `per`"))
	}

	micros, err := times.parse(text)
	if err != nil {
		return reject(err.message, err.hint)
	}

	every := d.plan.Limits.Interval
	t.Window = asDuration(min(micros, 1e15))
	switch {
	case t.Window < every || t.Window%every != 0:
		return reject(i18n.Sprintf("a window of %s is not a multiple of the interval of %s", quote(text), every),
			i18n.Sprintf("results are recorded once per `limits.interval`; use a multiple of it"))
	case t.Window > d.durationOf(t.Phase) && !d.incomplete:
		return reject(i18n.Sprintf("a window of %s is longer than the time that the threshold covers", quote(text)),
			i18n.Sprintf("use a shorter one, or leave out `per`"))
	}

	return true
}

// durationOf returns the duration of a phase or, for "", of all phases except warm-ups.
func (d *decoder) durationOf(phase string) (length time.Duration) {
	for _, p := range d.plan.Phases {
		if p.Name == phase || (phase == "" && !p.Warmup) {
			length += p.Duration
		}
	}
	return length
}

// subSpan returns the position of the first occurrence of part in a single-line scalar, from the byte offset
// from.
func (d *decoder) subSpan(n *node, from int, part string) span {
	at := n.At
	i := strings.Index(n.Text[from:], part)
	if i < 0 || (at.Set == 0 && n.Quoted && strings.ContainsAny(n.Text, "\n\\")) {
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
func (d *decoder) readLimitValue(n *node, path, text string, t *workloads.Threshold) bool {
	t.Unit = t.Def().Unit
	m := map[string]measure{"": numbers, "us": times, "/s": rates, "B/s": byteRates, "ratio": shares, "bytes": sizes}[t.Unit]
	if t.Def().IsLatency() {
		m.defaultUnit = "ms"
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
		d.Report(at, path, i18n.Sprintf("%s is a count, and %s is not a whole number", quote(t.Metric), quote(text)), i18n.None)
		return false
	}
	if t.Unit != "/s" { // 0.7% must be exactly 0.007, so that 7 of 1,000 meet the limit
		v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'g', 15, 64), 64)
	}

	t.Value = v
	return true
}

// subject parses the left side of a threshold into t.
type subject struct {
	d              *decoder
	n              *node
	path           string
	text           string // "rush.analytics.receive.p99.9"
	t              *workloads.Threshold
	inPhaseSection bool // the threshold is listed in a phase, and does not name it
}

// fail reports an error in a part of the subject, and returns false.
func (s *subject) fail(part string, message, hint i18n.Message) bool {
	at := s.d.subSpan(s.n, 0, s.text)
	if i := strings.Index("."+s.text+".", "."+part+"."); i >= 0 {
		at.Column += len([]rune(s.text[:i]))
		at.Width = len([]rune(part))
	}
	s.d.Report(at, s.path, message, hint)
	return false
}

// split finds phase, group, operation and metric.
func (s *subject) split() bool {
	m := lastPart.FindStringSubmatch(s.text)
	head := strings.TrimSuffix(s.text, m[0])
	if family := s.misspeltFamily(); family != nil {
		return s.fail(s.text, i18n.Sprintf("there is no metric %s", quote(s.text)), format.OneOf(family))
	}
	if s.namesRunMetric(head) {
		s.t.Metric = s.text
		return true
	}
	if results.LookupMetric(m[1]).IsLatency() {
		head, s.t.ServiceTime = strings.CutSuffix(head, ".serviceTime")
	}

	head, broker, named := strings.Cut(head, "@")
	s.t.Metric = m[1]
	s.t.Broker = broker
	var before []string
	if m[1] != s.text {
		before = strings.Split(head, ".")
	}
	if (named && (broker == "" || !slices.Contains(ops, before[len(before)-1]))) || strings.Contains(m[1], "@") {
		return s.fail(s.text, i18n.Sprintf("a broker goes between the operation and the metric"),
			i18n.Sprintf("for example `send@broker-a.p99`"))
	}
	if s.t.Def().Scope == results.OfFault ||
		(len(before) == 1 && slices.Contains(faultActions, before[0]) && !s.d.isPhase(before[0]) && !s.isGroup(before[0])) {
		return s.splitGap(before)
	}

	rest := s.cutOperation(before)
	if s.inPhaseSection && len(rest) > 0 && rest[0] == s.t.Phase {
		return s.fail(rest[0], i18n.Sprintf("the threshold is already listed in phase %s", quote(rest[0])),
			i18n.Sprintf("leave out `%s.`", rest[0]))
	}

	maximum := 2
	if s.inPhaseSection {
		maximum = 1
	}

	switch {
	case len(rest) > maximum:
		return s.fail(s.text, i18n.Sprintf("%s has too many parts", quote(s.text)),
			i18n.Sprintf("a threshold is `phase.group.send.p99`, `phase.send.p99`, `send.p99` or `lost`"))
	case len(rest) == 2:
		s.t.Phase = rest[0]
		s.t.Group = rest[1]
	case len(rest) == 1 && (s.inPhaseSection || (s.isGroup(rest[0]) && !s.d.isPhase(rest[0]))):
		s.t.Group = rest[0]
	case len(rest) == 1:
		s.t.Phase = rest[0]
	}

	return true
}

// misspeltFamily returns the metrics of the run whose first word, such as `outage`, resembles that of a subject that
// names nothing else. It returns nil for any other subject.
func (s *subject) misspeltFamily() (family []string) {
	first, rest, _ := strings.Cut(s.text, ".")
	if results.LookupMetric(s.text).Scope != 0 || s.d.incomplete || s.d.isPhase(first) || s.isGroup(first) ||
		slices.ContainsFunc(ops, func(op string) bool { return first == op || strings.Contains(rest, op) }) {
		return nil
	}

	for _, name := range results.MetricNames(results.OfRun) {
		if word, _, _ := strings.Cut(name, "."); nearest(first, []string{word}) != "" {
			family = append(family, name)
		}
	}

	return family
}

// namesRunMetric reports whether the subject is a metric such as `lag.max`, or begins like one. head is the subject
// without its last part. `replication.catchUp` belongs to the phase if there is one of that name.
func (s *subject) namesRunMetric(head string) bool {
	if s.d.isPhase(head) || s.isGroup(head) {
		last := results.LookupMetric(strings.TrimPrefix(s.text, head+"."))
		return results.LookupMetric(s.text).Scope == results.OfRun && last.Scope != results.OfPhase
	}
	return slices.ContainsFunc(results.MetricNames(results.OfRun), func(name string) bool {
		return strings.HasPrefix(name, head+".")
	})
}

// splitGap parses the subject of a threshold on a failover gap. The word before the metric is always a kind of
// fault, even if a phase or group has the same name.
func (s *subject) splitGap(before []string) bool {
	t, d := s.t, s.d
	example := "`" + append([]string{string(faults.Kill)}, before...)[len(before)] + "." + t.Metric + " <= 5s`"
	switch {
	case t.Def().Scope != results.OfFault:
		return s.fail(t.Metric, i18n.Sprintf("a fault has no %s", quote(t.Metric)),
			didYouMean(t.Metric, results.MetricNames(results.OfFault)))
	case len(before) == 0:
		return s.fail(t.Metric, i18n.Sprintf("%s needs a kind of fault", quote(t.Metric)), i18n.Sprintf("for example %s", example))
	case len(before) > 1 || s.inPhaseSection:
		return s.fail(s.text, i18n.Sprintf("the outages of faults are judged over the whole run"),
			i18n.Sprintf("write %s in the `thresholds` of the workload", example))
	case t.Cmp != "<" && t.Cmp != "<=":
		return s.fail(s.text, i18n.Sprintf("an outage can only have an upper limit"), i18n.Sprintf("write %s", example))
	case d.incomplete || d.HasErrorIn("phases"):
		return false
	}

	if !d.plan.HasFault(faults.Action(before[0])) {
		return s.fail(before[0], i18n.Sprintf("%s needs a fault %s, and no phase has one", quote(s.text), quote(before[0])),
			i18n.Sprintf("add one to the `events` of a phase, or leave out the threshold"))
	}
	if d.plan.SkipFaultProbes && (t.Metric == results.GapServer || t.Metric == results.GapRead) {
		return s.fail(s.text, i18n.Sprintf("%s is measured by probes", quote(s.text)), i18n.Sprintf("remove `faultProbes: false`"))
	}

	t.Fault = before[0]
	return true
}

// cutOperation removes the operation from the parts before the metric. A last part that is neither a phase nor
// a group is taken for an operation. A group may be named like an operation, because ledger metrics have none.
func (s *subject) cutOperation(parts []string) []string {
	if len(parts) == 0 {
		return parts
	}

	last := parts[len(parts)-1]
	known := s.d.isPhase(last) || s.isGroup(last)
	if (slices.Contains(ops, last) && !(known && s.hasNoOperation())) ||
		(!known && ((len(parts) > 1 && !s.hasNoOperation()) || nearest(last, ops) != "")) {
		s.t.Op = last
		return parts[:len(parts)-1]
	}

	return parts
}

func (s *subject) hasNoOperation() bool {
	return slices.Contains([]results.Scope{results.OfLedger, results.OfPhase, results.OfRun}, s.t.Def().Scope)
}

func (d *decoder) isPhase(name string) bool {
	return slices.ContainsFunc(d.plan.Phases, func(p workloads.Phase) bool { return p.Name == name })
}

func (s *subject) isGroup(name string) bool {
	return slices.Contains(s.d.producerNames(), name) || slices.Contains(s.d.consumerNames(), name)
}

// check reports phases, groups, operations and metrics that do not exist.
func (s *subject) check() bool {
	t, d := s.t, s.d
	if t.Fault != "" {
		return true
	}

	if t.Phase != "" && !d.isPhase(t.Phase) {
		if d.incomplete {
			return false
		}

		if len(d.plan.Phases) > 0 {
			candidates := d.measuredPhases()
			if t.Group == "" {
				candidates = slices.Concat(candidates, s.groups())
			}
			if nearest(t.Phase, candidates) == "" {
				candidates = d.measuredPhases()
			}
			return s.fail(t.Phase, i18n.Sprintf("there is no phase %s", quote(t.Phase)), s.suggest(t.Phase, candidates))
		}
	}

	if t.Op != "" && !slices.Contains(ops, t.Op) {
		return s.fail(t.Op, i18n.Sprintf("%s is not an operation", quote(t.Op)), didYouMean(t.Op, ops))
	}
	return s.checkMetric() && s.checkBroker() && s.checkGroup()
}

// checkBroker reports what is not measured by broker. Whether the broker exists depends on the target; see
// Plan.CheckBrokers.
func (s *subject) checkBroker() bool {
	switch t := s.t; {
	case t.Broker == "":
	case t.Group != "" || t.Op == "":
		return s.fail(s.text, i18n.Sprintf("a broker is measured over all groups together"),
			i18n.Sprintf("for example `send@broker-a.p99`"))
	case (t.Metric == "errorRate" || t.Metric == "offeredRate") && !s.isProducerSide():
		return s.fail(s.text, i18n.Sprintf("the broker of a message that was not received is not known"),
			i18n.Sprintf("leave out `@%s`", t.Broker))
	}

	return true
}

// suggest is didYouMean for a part before the operation, where a broker may have been written.
func (s *subject) suggest(part string, candidates []string) i18n.Message {
	if s.t.Op != "" && s.t.Broker == "" && strings.Contains(part, "broker") {
		return i18n.Sprintf("for a broker, write `%s@%s.%s`", s.t.Op, part, s.t.Metric)
	}
	return didYouMean(part, candidates)
}

func (s *subject) checkMetric() bool {
	t := s.t
	lead := strings.TrimSuffix(s.text, t.Metric)
	scope := t.Def().Scope
	switch known := scope == results.OfOperation; {
	case t.ServiceTime && (!s.isProducerSide() || t.Broker != ""):
		return s.fail(s.text,
			i18n.Sprintf("service time is measured for `send` and `reply` only, over all brokers together"), i18n.None)
	case scope == results.OfPhase && t.Op != "":
		return s.fail(t.Op, i18n.Sprintf("%s belongs to a phase, not to an operation", quote(t.Metric)),
			i18n.Sprintf("write `%s.%s %s …`", cmp.Or(t.Phase, "drain"), t.Metric, t.Cmp))
	case scope == results.OfPhase && t.Phase == "":
		return s.fail(t.Metric, i18n.Sprintf("%s needs a phase", quote(t.Metric)),
			i18n.Sprintf("for example `drain.%s %s …`", t.Metric, t.Cmp))
	case scope == results.OfPhase && t.Group != "":
		return s.fail(t.Group, i18n.Sprintf("%s applies to all consumer groups together", quote(t.Metric)),
			i18n.Sprintf("write `%s.%s %s …`", t.Phase, t.Metric, t.Cmp))
	case (scope == results.OfLedger || scope == results.OfRun) && (t.Phase != "" || t.Op != ""):
		if t.Group != "" && t.Def().Has(results.ByGroup) {
			return s.fail(t.Metric, i18n.Sprintf("%s is counted over the whole run", quote(t.Metric)),
				i18n.Sprintf("write `%s.%s %s …`", t.Group, t.Metric, t.Cmp))
		}
		return s.fail(t.Metric, i18n.Sprintf("%s is counted over the whole run", quote(t.Metric)),
			i18n.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	case known && t.Op == "":
		return s.fail(t.Metric, i18n.Sprintf("%s needs an operation", quote(t.Metric)),
			i18n.Sprintf("write `%ssend.%s` or `%sreceive.%s`", lead, t.Metric, lead, t.Metric))
	case t.Metric == "byteRate" && t.Op != "send" && t.Op != "receive":
		return s.fail(t.Op, i18n.Sprintf("bytes are counted for `send` and `receive` only"), i18n.None)
	case !known && strings.TrimRight(t.Metric, "0123456789.") == "p":
		return s.fail(t.Metric, i18n.Sprintf("%s is not a percentile", quote(t.Metric)),
			i18n.Sprintf("write one between 0 and 100, with up to four decimals and no trailing zero, such as `p95` or `p99.9`"))
	case !known && !s.hasNoOperation():
		candidates := results.MetricNames(results.OfOperation)
		if t.Op == "" {
			candidates = slices.Concat(results.MetricNames(results.OfLedger), results.MetricNames(results.OfPhase), candidates,
				results.MetricNames(results.OfRun))
		}
		return s.fail(t.Metric, i18n.Sprintf("there is no metric %s", quote(t.Metric)), didYouMean(t.Metric, candidates))
	}

	return true
}

// checkGroup reports a group that does not exist, or a consumer group where a producer
// group is needed, and the other way round.
func (s *subject) checkGroup() bool {
	t, d := s.t, s.d
	if t.Group == "" {
		return true
	}
	if t.Op == "" && !t.Def().Has(results.ByGroup) {
		return s.fail(t.Group, i18n.Sprintf("%s is not counted by group", quote(t.Metric)),
			i18n.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	}
	if slices.Contains(s.groups(), t.Group) {
		return true
	}
	if d.incomplete {
		return false
	}

	if s.isGroup(t.Group) {
		kind := i18n.Sprintf("consumer group")
		what := cmp.Or(t.Op, t.Metric)
		if s.isProducerSide() {
			kind = i18n.Sprintf("producer group")
		}
		return s.fail(t.Group, i18n.Sprintf("%s applies to a %s, which %s is not", quote(what), kind, quote(t.Group)),
			didYouMean(t.Group, s.groups()))
	}

	return s.fail(t.Group, i18n.Sprintf("there is no group %s", quote(t.Group)), s.suggest(t.Group, s.groups()))
}

// isProducerSide reports whether the operation is one of producers.
func (s *subject) isProducerSide() bool { return s.t.Op == "send" || s.t.Op == "reply" }

// groups returns the groups that the threshold may name.
func (s *subject) groups() []string {
	if s.isProducerSide() {
		return s.d.producerNames()
	}
	return s.d.consumerNames()
}

func (d *decoder) measuredPhases() []string {
	var names []string
	for _, p := range d.plan.Phases {
		if !p.Warmup && !p.Drain && len(p.Arrivals) > 0 {
			names = append(names, p.Name)
		}
	}
	return names
}

// ParseThreshold parses a threshold that is not in the workload, for example one from the command line. It may
// name the phases and groups of p. Its Text has single spaces around the comparison. It is an error if p can
// never have the metric, but not if p has too few messages for it, because the caller may lengthen p.
func ParseThreshold(p *workloads.Plan, text string) (workloads.Threshold, error) {
	d := &decoder{plan: p}
	t, ok := d.readThreshold(&node{Kind: scalarNode, Text: text}, "", "")
	if errs := d.Errors(); errs != nil {
		return t, errorWithHint(errs.List[0].Parts())
	} else if !ok {
		return t, i18n.Errorf("%s is not a threshold", quote(text))
	}

	if message, hint := d.explainUnmeasurable(t); !message.IsZero() {
		return t, errorWithHint(message, hint)
	}

	m := thresholdPattern.FindStringSubmatch(text)
	t.Text = strings.Join([]string{m[1], t.Cmp, strings.Join(strings.Fields(m[3]), " ")}, " ")
	return t, nil
}
