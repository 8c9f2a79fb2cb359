package language

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// lastPart matches the metric of a subject, which has a dot of its own if it is written like a percentile.
var lastPart = regexp.MustCompile(`(?:^|\.)([pP]\d+\.\d+|[^.]*)$`)

// subject parses the left side of a threshold into t.
type subject struct {
	d              *decoder
	n              *node
	path           string
	text           string // "rush.analytics.receive.p99.9"
	t              *workloads.Threshold
	inPhaseSection bool // the threshold is listed in a phase, and does not name it
}

// reportPart reports an error in a part of the subject, and returns false.
func (s *subject) reportPart(part string, message, hint i18n.Message) bool {
	at := s.d.subSpan(s.n, 0, s.text)
	if i := strings.Index("."+s.text+".", "."+part+"."); i >= 0 {
		at.Column += len([]rune(s.text[:i]))
		at.Width = len([]rune(part))
	}
	s.d.Report(at, s.path, message, hint)
	return false
}

// splitParts finds phase, group, operation and metric. It goes from right to left, because only the metric is required.
func (s *subject) splitParts() bool {
	if family := s.groupMetricFamily(); family != nil {
		return s.splitGroupMetric(family)
	}
	if family := s.misspeltFamily(); family != nil {
		return s.reportPart(s.text, i18n.Sprintf("there is no metric %s", quote(s.text)), format.OneOf(family))
	}

	match := lastPart.FindStringSubmatch(s.text)
	metric := match[1]
	head := strings.TrimSuffix(s.text, match[0])
	if s.namesRunMetric(head) {
		s.t.Metric = s.text
		return true
	}

	s.t.Metric = metric
	if results.LookupMetric(metric).IsLatency() {
		head, s.t.ServiceTime = strings.CutSuffix(head, ".serviceTime")
	}

	head, broker, hasBroker := strings.Cut(head, "@")
	s.t.Broker = broker

	var before []string
	if metric != s.text {
		before = strings.Split(head, ".")
	}

	isBrokerMisplaced := hasBroker && (broker == "" || !slices.Contains(operations, before[len(before)-1]))
	if isBrokerMisplaced || strings.Contains(metric, "@") {
		return s.reportPart(s.text, i18n.Sprintf("a broker goes between the operation and the metric"),
			i18n.Sprintf("for example `send@broker-a.p99`"))
	}

	namesFault := len(before) == 1 && slices.Contains(faultActions, before[0]) && !s.isPhaseOrGroup(before[0])
	if s.t.Def().Scope == results.OfFault || namesFault {
		return s.splitGap(before)
	}
	return s.splitPhaseAndGroup(s.cutOperation(before))
}

// splitPhaseAndGroup interprets the parts before the operation. A single name of both a phase and a group means the phase.
func (s *subject) splitPhaseAndGroup(rest []string) bool {
	if s.inPhaseSection && len(rest) > 0 && rest[0] == s.t.Phase {
		return s.reportPart(rest[0], i18n.Sprintf("the threshold is already listed in phase %s", quote(rest[0])),
			i18n.Sprintf("leave out `%s.`", rest[0]))
	}

	maximum := 2
	if s.inPhaseSection {
		maximum = 1
	}

	switch {
	case len(rest) > maximum:
		return s.reportPart(s.text, i18n.Sprintf("%s has too many parts", quote(s.text)),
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
	isMetric := results.LookupMetric(s.text).Scope != 0
	hasOperation := slices.ContainsFunc(operations, func(op string) bool { return first == op || strings.Contains(rest, op) })
	if isMetric || hasOperation || s.isPhaseOrGroup(first) || s.d.incomplete {
		return nil
	}

	for _, name := range slices.Concat(results.MetricNames(results.OfRun), results.MetricNames(results.OfGroups)) {
		if word, _, _ := strings.Cut(name, "."); nearest(first, []string{word}) != "" {
			family = append(family, name)
		}
	}

	return family
}

// namesRunMetric reports whether the subject is a metric such as `outage.max`, or begins like one. head is the subject
// without its last part. `replication.catchUp` belongs to the phase if there is one of that name.
func (s *subject) namesRunMetric(head string) bool {
	if s.isPhaseOrGroup(head) {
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
	action := string(faults.Kill)
	if len(before) > 0 {
		action = before[len(before)-1]
	}
	example := "`" + action + "." + t.Metric + " <= 5s`"

	switch {
	case t.Def().Scope != results.OfFault:
		return s.reportPart(t.Metric, i18n.Sprintf("a fault has no %s", quote(t.Metric)),
			didYouMean(t.Metric, results.MetricNames(results.OfFault)))
	case len(before) == 0:
		return s.reportPart(t.Metric, i18n.Sprintf("%s needs a kind of fault", quote(t.Metric)),
			i18n.Sprintf("for example %s", example))
	case len(before) > 1 || s.inPhaseSection:
		return s.reportPart(s.text, i18n.Sprintf("the outages of faults are judged over the whole run"),
			i18n.Sprintf("write %s in the `thresholds` of the workload", example))
	case t.Cmp != "<" && t.Cmp != "<=":
		return s.reportPart(s.text, i18n.Sprintf("an outage can only have an upper limit"), i18n.Sprintf("write %s", example))
	case d.incomplete || d.HasErrorIn("phases"):
		return false
	}

	if !d.plan.HasFault(faults.Action(before[0])) {
		return s.reportPart(before[0], i18n.Sprintf("%s needs a fault %s, and no phase has one", quote(s.text), quote(before[0])),
			i18n.Sprintf("add one to the `events` of a phase, or leave out the threshold"))
	}
	if d.plan.SkipFaultProbes && (t.Metric == results.GapServer || t.Metric == results.GapRead) {
		return s.reportPart(s.text, i18n.Sprintf("%s is measured by probes", quote(s.text)),
			i18n.Sprintf("remove `faultProbes: false`"))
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
	isName := s.isPhaseOrGroup(last)
	isOperation := slices.Contains(operations, last) && (!isName || !s.hasNoOperation())
	isInPlaceOfOperation := len(parts) > 1 && !s.hasNoOperation()
	isMisspeltOperation := !isName && (isInPlaceOfOperation || nearest(last, operations) != "")
	if isOperation || isMisspeltOperation {
		s.t.Op = last
		return parts[:len(parts)-1]
	}

	return parts
}

func (s *subject) hasNoOperation() bool {
	return slices.Contains([]results.Scope{results.OfLedger, results.OfPhase, results.OfRun, results.OfGroups}, s.t.Def().Scope)
}

func (s *subject) isPhaseOrGroup(name string) bool { return s.d.isPhase(name) || s.isGroup(name) }

func (s *subject) isGroup(name string) bool {
	return slices.Contains(slices.Concat(s.d.producerNames(), s.d.consumerNames(), s.d.watchedNames()), name)
}

// checkParts reports phases, groups, operations and metrics that do not exist.
func (s *subject) checkParts() bool {
	t := s.t
	if t.Fault != "" {
		return true
	}

	if !s.checkPhase() {
		return false
	}
	if t.Op != "" && !slices.Contains(operations, t.Op) {
		return s.reportPart(t.Op, i18n.Sprintf("%s is not an operation", quote(t.Op)), didYouMean(t.Op, operations))
	}
	return s.checkMetric() && s.checkBroker() && s.checkGroup()
}

// checkPhase reports a phase that does not exist.
func (s *subject) checkPhase() bool {
	t, d := s.t, s.d
	switch {
	case t.Phase == "" || d.isPhase(t.Phase):
		return true
	case d.incomplete:
		return false
	case len(d.plan.Phases) == 0: // which has been reported
		return true
	}

	// A single name before the operation may also be a misspelt group.
	candidates := d.measuredPhases()
	if withGroups := slices.Concat(candidates, s.allowedGroups()); t.Group == "" && nearest(t.Phase, withGroups) != "" {
		candidates = withGroups
	}
	return s.reportPart(t.Phase, i18n.Sprintf("there is no phase %s", quote(t.Phase)), s.suggestPart(t.Phase, candidates))
}

// checkBroker reports what is not measured by broker. Whether the broker exists depends on the target; see
// Plan.CheckBrokers.
func (s *subject) checkBroker() bool {
	switch t := s.t; {
	case t.Broker == "":
	case t.Group != "" || t.Op == "":
		return s.reportPart(s.text, i18n.Sprintf("a broker is measured over all groups together"),
			i18n.Sprintf("for example `send@broker-a.p99`"))
	case t.Op == results.OpProcessed || t.Op == results.OpFlow:
		return s.reportPart(s.text, i18n.Sprintf("%s is not measured by broker", quote(t.Op)),
			i18n.Sprintf("leave out `@%s`", t.Broker))
	case countsAttempts(*t) && !s.isProducerSide():
		return s.reportPart(s.text, i18n.Sprintf("the broker of a message that was not received is not known"),
			i18n.Sprintf("leave out `@%s`", t.Broker))
	}

	return true
}

// suggestPart is didYouMean for a part before the operation, where a broker may have been written.
func (s *subject) suggestPart(part string, candidates []string) i18n.Message {
	if s.t.Op != "" && s.t.Broker == "" && strings.Contains(part, "broker") {
		return i18n.Sprintf("for a broker, write `%s@%s.%s`", s.t.Op, part, s.t.Metric)
	}
	return didYouMean(part, candidates)
}

// checkMetric reports a metric that does not exist, or that does not go with the other parts.
func (s *subject) checkMetric() bool {
	t := s.t
	lead := strings.TrimSuffix(s.text, t.Metric)
	scope := t.Def().Scope
	isOfOperation := scope == results.OfOperation

	switch {
	case t.ServiceTime && (!s.isProducerSide() || t.Broker != ""):
		return s.reportPart(s.text,
			i18n.Sprintf("service time is measured for `send` and `reply` only, over all brokers together"), i18n.None)
	case scope == results.OfPhase && t.Op != "":
		return s.reportPart(t.Op, i18n.Sprintf("%s belongs to a phase, not to an operation", quote(t.Metric)),
			i18n.Sprintf("write `%s.%s %s …`", cmp.Or(t.Phase, "drain"), t.Metric, t.Cmp))
	case scope == results.OfPhase && t.Phase == "":
		return s.reportPart(t.Metric, i18n.Sprintf("%s needs a phase", quote(t.Metric)),
			i18n.Sprintf("for example `drain.%s %s …`", s.text, t.Cmp))
	case (scope == results.OfLedger || scope == results.OfRun) && (t.Phase != "" || t.Op != ""):
		if t.Group != "" && t.Def().Has(results.ByGroup) {
			return s.reportPart(t.Metric, i18n.Sprintf("%s is counted over the whole run", quote(t.Metric)),
				i18n.Sprintf("write `%s.%s %s …`", t.Group, t.Metric, t.Cmp))
		}
		return s.reportPart(t.Metric, i18n.Sprintf("%s is counted over the whole run", quote(t.Metric)),
			i18n.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	case isOfOperation && t.Op == "":
		return s.reportPart(t.Metric, i18n.Sprintf("%s needs an operation", quote(t.Metric)),
			i18n.Sprintf("write `%ssend.%s` or `%sreceive.%s`", lead, t.Metric, lead, t.Metric))
	case t.Metric == "byteRate" && t.Op != "send" && t.Op != "receive":
		return s.reportPart(t.Op, i18n.Sprintf("bytes are counted for `send` and `receive` only"), i18n.None)
	case !isOfOperation && strings.TrimRight(t.Metric, "0123456789.") == "p":
		return s.reportPart(t.Metric, i18n.Sprintf("%s is not a percentile", quote(t.Metric)),
			i18n.Sprintf("write one between 0 and 100, with up to four decimals and no trailing zero, such as `p95` or `p99.9`"))
	case !isOfOperation && !s.hasNoOperation():
		candidates := results.MetricNames(results.OfOperation)
		if t.Op == "" {
			candidates = slices.Concat(results.MetricNames(results.OfLedger), results.MetricNames(results.OfPhase), candidates,
				results.MetricNames(results.OfRun), results.MetricNames(results.OfGroups))
		}
		return s.reportPart(t.Metric, i18n.Sprintf("there is no metric %s", quote(t.Metric)), didYouMean(t.Metric, candidates))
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
	if t.Op == "" && !t.Def().Has(results.ByGroup) && !isOfProgress(*t) {
		return s.reportPart(t.Group, i18n.Sprintf("%s is not counted by group", quote(t.Metric)),
			i18n.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	}
	if slices.Contains(s.allowedGroups(), t.Group) {
		return true
	}
	if d.incomplete {
		return false
	}

	if slices.Contains(d.watchedNames(), t.Group) {
		return s.reportPart(t.Group, i18n.Sprintf("the run only watches %s, and does not see its messages", quote(t.Group)),
			i18n.Sprintf("limit its `lag.max`, `lag.growth`, `wait.max`, `consumeRate`, `retries`, `deadLetters`, "+
				"`members.min` or `catchUp`"))
	}
	if s.isGroup(t.Group) {
		kind := i18n.Sprintf("consumer group")
		what := cmp.Or(t.Op, t.Metric)
		if s.isProducerSide() {
			kind = i18n.Sprintf("producer group")
		}
		return s.reportPart(t.Group, i18n.Sprintf("%s applies to a %s, which %s is not", quote(what), kind, quote(t.Group)),
			didYouMean(t.Group, s.allowedGroups()))
	}

	return s.reportPart(t.Group, i18n.Sprintf("there is no group %s", quote(t.Group)), s.suggestPart(t.Group, s.allowedGroups()))
}

// isProducerSide reports whether the operation is one of producers.
func (s *subject) isProducerSide() bool { return s.t.Op == "send" || s.t.Op == "reply" }

// allowedGroups returns the groups that the threshold may name.
func (s *subject) allowedGroups() []string {
	if s.isProducerSide() {
		return s.d.producerNames()
	}
	if isOfProgress(*s.t) {
		return append(s.d.consumerNames(), s.d.watchedNames()...)
	}
	return s.d.consumerNames()
}
