package workloads

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmqbench/profiles/faults"
)

// subject is the left side of a threshold while it is read into t.
type subject struct {
	d              *decoder
	n              *node
	path           string
	text           string // "rush.analytics.receive.p99.9"
	t              *Threshold
	inPhaseSection bool // the threshold is in a phase, and does not name it
}

// fail reports a mistake in a part of the subject.
func (s *subject) fail(part, message, hint string) bool {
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
	head, fraction := s.text, ""
	for _, f := range []string{".99", ".9"} {
		if strings.HasSuffix(s.text, "p99"+f) {
			head, fraction = strings.TrimSuffix(s.text, f), f
		}
	}
	parts := strings.Split(head, ".")
	s.t.Metric = parts[len(parts)-1] + fraction
	before := parts[:len(parts)-1]
	if slices.Contains(gapMetrics, s.t.Metric) || len(before) == 1 && slices.Contains(faultActions, before[0]) && !s.d.isPhase(before[0]) && !s.isGroup(before[0]) {
		return s.splitGap(before)
	}
	rest := s.cutOperation(before)
	if s.inPhaseSection && len(rest) > 0 && rest[0] == s.t.Phase {
		return s.fail(rest[0], fmt.Sprintf("the threshold stands in phase %s already", quote(rest[0])), "leave out `"+rest[0]+".`")
	}
	maximum := 2
	if s.inPhaseSection {
		maximum = 1
	}
	switch {
	case len(rest) > maximum:
		return s.fail(s.text, fmt.Sprintf("%s has too many parts", quote(s.text)), "a threshold is `phase.group.send.p99`, `phase.send.p99`, `send.p99` or `lost`")
	case len(rest) == 2:
		s.t.Phase, s.t.Group = rest[0], rest[1]
	case len(rest) == 1 && (s.inPhaseSection || s.isGroup(rest[0]) && !s.d.isPhase(rest[0])):
		s.t.Group = rest[0]
	case len(rest) == 1:
		s.t.Phase = rest[0]
	}
	return true
}

// splitGap reads the subject of a threshold on a gap. The word before the gap is always a
// kind of fault, even if a phase or a group has the same name.
func (s *subject) splitGap(before []string) bool {
	t, d := s.t, s.d
	example := "`" + append([]string{string(faults.Kill)}, before...)[len(before)] + "." + t.Metric + " <= 5s`"
	switch {
	case !slices.Contains(gapMetrics, t.Metric):
		return s.fail(t.Metric, "a fault has no "+quote(t.Metric), didYouMean(t.Metric, gapMetrics))
	case len(before) == 0:
		return s.fail(t.Metric, fmt.Sprintf("%s of which kind of fault?", quote(t.Metric)), "for example "+example)
	case len(before) > 1 || s.inPhaseSection:
		return s.fail(s.text, "the gaps of faults are judged over the whole run", "write "+example+" in the `thresholds` of the workload")
	case t.Cmp != "<" && t.Cmp != "<=":
		return s.fail(s.text, "a gap can only have an upper limit", "write "+example)
	case d.incomplete || d.HasErrorIn("phases"):
		return false
	}
	if !slices.ContainsFunc(d.plan.Faults(), func(f *faults.Fault) bool { return string(f.Action) == before[0] }) {
		return s.fail(before[0], fmt.Sprintf("%s is about a fault %s, and no phase has one", quote(s.text), quote(before[0])), "add one to the `events` of a phase, or leave out the threshold")
	}
	t.Fault = before[0]
	return true
}

// cutOperation takes the operation from the parts before the metric. If the last part is
// neither a phase nor a group, it must be meant as an operation. A group may have the
// name of an operation: figures of the ledger have no operation.
func (s *subject) cutOperation(parts []string) []string {
	if len(parts) == 0 {
		return parts
	}
	last := parts[len(parts)-1]
	known := s.d.isPhase(last) || s.isGroup(last)
	if slices.Contains(ops, last) && !(known && s.hasNoOperation()) || !known && (len(parts) > 1 && !s.hasNoOperation() || nearest(last, ops) != "") {
		s.t.Op = last
		return parts[:len(parts)-1]
	}
	return parts
}

func (s *subject) hasNoOperation() bool {
	return slices.Contains(ledgerMetrics, s.t.Metric) || slices.Contains(phaseMetrics, s.t.Metric)
}

func (d *decoder) isPhase(name string) bool {
	return slices.ContainsFunc(d.plan.Phases, func(p Phase) bool { return p.Name == name })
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
			return s.fail(t.Phase, fmt.Sprintf("there is no phase %s", quote(t.Phase)), didYouMean(t.Phase, candidates))
		}
	}
	if t.Op != "" && !slices.Contains(ops, t.Op) {
		return s.fail(t.Op, fmt.Sprintf("%s is not an operation", quote(t.Op)), didYouMean(t.Op, ops))
	}
	return s.checkMetric() && s.checkGroup()
}

func (s *subject) checkMetric() bool {
	t := s.t
	lead := strings.TrimSuffix(s.text, t.Metric)
	switch known := slices.Contains(opMetrics, t.Metric); {
	case slices.Contains(phaseMetrics, t.Metric) && t.Op != "":
		return s.fail(t.Op, fmt.Sprintf("%s belongs to a phase, not to an operation", quote(t.Metric)), fmt.Sprintf("write `%s.%s %s …`", cmp.Or(t.Phase, "drain"), t.Metric, t.Cmp))
	case slices.Contains(phaseMetrics, t.Metric) && t.Phase == "":
		return s.fail(t.Metric, fmt.Sprintf("%s of which phase?", quote(t.Metric)), fmt.Sprintf("for example `drain.%s %s …`", t.Metric, t.Cmp))
	case slices.Contains(phaseMetrics, t.Metric) && t.Group != "":
		return s.fail(t.Group, fmt.Sprintf("%s is about all consumer groups together", quote(t.Metric)), fmt.Sprintf("write `%s.%s %s …`", t.Phase, t.Metric, t.Cmp))
	case slices.Contains(ledgerMetrics, t.Metric) && (t.Phase != "" || t.Op != ""):
		if t.Group != "" && slices.Contains(groupMetrics, t.Metric) {
			return s.fail(t.Metric, fmt.Sprintf("%s is counted over the whole run", quote(t.Metric)), fmt.Sprintf("write `%s.%s %s …`", t.Group, t.Metric, t.Cmp))
		}
		return s.fail(t.Metric, fmt.Sprintf("%s is counted over the whole run", quote(t.Metric)), fmt.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	case known && t.Op == "":
		return s.fail(t.Metric, fmt.Sprintf("%s of which operation?", quote(t.Metric)), fmt.Sprintf("write `%ssend.%s` or `%sreceive.%s`", lead, t.Metric, lead, t.Metric))
	case !known && !s.hasNoOperation():
		candidates := opMetrics
		if t.Op == "" {
			candidates = slices.Concat(ledgerMetrics, phaseMetrics, opMetrics)
		}
		return s.fail(t.Metric, fmt.Sprintf("there is no metric %s", quote(t.Metric)), didYouMean(t.Metric, candidates))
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
	if t.Op == "" && !slices.Contains(groupMetrics, t.Metric) {
		return s.fail(t.Group, fmt.Sprintf("%s is not counted by group", quote(t.Metric)), fmt.Sprintf("write `%s %s …`", t.Metric, t.Cmp))
	}
	if slices.Contains(s.groups(), t.Group) {
		return true
	}
	if d.incomplete {
		return false
	}
	if s.isGroup(t.Group) {
		side, what := "consumer group", t.Metric
		if t.Op != "" {
			what = t.Op
		}
		if s.isProducerSide() {
			side = "producer group"
		}
		return s.fail(t.Group, fmt.Sprintf("%s is about a %s, and %s is none", quote(what), side, quote(t.Group)), didYouMean(t.Group, s.groups()))
	}
	return s.fail(t.Group, fmt.Sprintf("there is no group %s", quote(t.Group)), didYouMean(t.Group, s.groups()))
}

// isProducerSide reports whether the threshold is about the producers' side.
func (s *subject) isProducerSide() bool { return s.t.Op == "send" || s.t.Op == "reply" }

// groups returns the groups that the threshold can be about.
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
