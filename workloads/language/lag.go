package language

import (
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// lagBounded matches the only threshold without a comparison. Its group has the phase and the consumer group, with their dots.
var lagBounded = regexp.MustCompile(`^\s*(\S+\.)?lag\s+(?:is\s+)?bounded\s*$`)

// readLagBounded reads `[phase.][group.]lag bounded`, of which head is the part before `lag`. t has the phase that lists it.
func (d *decoder) readLagBounded(n *node, path, head string, t *workloads.Threshold) bool {
	t.Text = head + "lag bounded"
	if t.Phase != "" {
		t.Text = t.Phase + "." + t.Text
	}

	t.Metric = results.MetricLagGrowth
	t.Bounded = true
	t.Cmp = "<="
	t.Unit = t.Def().Unit

	s := subject{d: d, n: n, path: path, text: head + "lag", t: t, inPhaseSection: t.Phase != ""}
	return s.splitHead(head) && s.checkParts()
}

// groupMetricFamily returns the metrics of the scope results.OfGroups that the subject ends with, or seems to aim at: one for
// `rush.lag.max`, and all of the lag for `rush.lag` or `lag.mxa`. It returns nil for any other subject.
func (s *subject) groupMetricFamily() (family []string) {
	parts := strings.Split(s.text, ".")
	for _, name := range results.MetricNames(results.OfGroups) {
		if strings.HasSuffix("."+s.text, "."+name) {
			return []string{name}
		}

		word, _, _ := strings.Cut(name, ".")
		if slices.Contains(parts[max(0, len(parts)-2):], word) && !s.isPhaseOrGroup(word) {
			family = append(family, name)
		}
	}
	return family
}

// splitGroupMetric parses a subject that has a groupMetricFamily.
func (s *subject) splitGroupMetric(family []string) bool {
	head, isMetric := strings.CutSuffix(s.text, family[0])
	if isMetric {
		s.t.Metric = family[0]
		return s.splitHead(head)
	}

	if slices.Contains(family, results.MetricLagGrowth) {
		family = append(family, "lag bounded")
	}
	return s.reportPart(s.text, i18n.Sprintf("there is no metric %s", quote(s.text)), format.OneOf(family))
}

// splitHead interprets the parts before a metric that has no operation. head is empty, or ends with a dot.
func (s *subject) splitHead(head string) bool {
	if head == "" {
		return true
	}
	return s.splitPhaseAndGroup(strings.Split(strings.TrimSuffix(head, "."), "."))
}

// isOfProgress reports whether a threshold is about how well groups keep up, which is known for watched groups too.
func isOfProgress(t workloads.Threshold) bool {
	return t.Def().Scope == results.OfGroups || t.Def().Scope == results.OfPhase
}

// explainMissingProgress is explainMissing for a threshold for which isOfProgress is true.
func explainMissingProgress(p *workloads.Plan, t workloads.Threshold) (message, hint i18n.Message) {
	isCovered := func(name string) bool { return t.Group == "" || t.Group == name }
	coversWatched := slices.ContainsFunc(p.Watched, func(w workloads.WatchedGroup) bool { return isCovered(w.Name) })
	isWarmUp := func(phase workloads.Phase) bool { return phase.Name == t.Phase && phase.Warmup }
	isSilent := func(phase workloads.Phase) bool { return phase.Name == t.Phase && len(phase.Arrivals) == 0 }
	hasNoLag := func(c workloads.Consumer) bool {
		return c.Name == t.Group && c.Broadcast && (t.Metric == results.MetricMaxLag || c.Match != nil)
	}

	switch {
	case slices.ContainsFunc(p.Phases, isWarmUp): // which has an error of its own
	case coversWatched:
	case t.Def().Has(results.OfWatched):
		return i18n.Sprintf("%s applies to the groups in `watch`", quote(t.Metric)),
			i18n.Sprintf("for the run's own groups, use `receive.rate`, `receive.max`, `retried` or `dead`")
	case len(p.Consumers) == 0:
		return i18n.Sprintf("%s needs a consumer group, and there is none", quote(t.Text)),
			i18n.Sprintf("add `consumers`, or leave out the threshold")
	case slices.ContainsFunc(p.Consumers, hasNoLag):
		return i18n.Sprintf("the brokers do not know the lag of %s, because it broadcasts", quote(t.Group)),
			i18n.Sprintf("limit its `receive.p99` instead")
	case t.Bounded && !p.ConsumesOnly() && slices.ContainsFunc(p.Phases, isSilent):
		return i18n.Sprintf("there would be no backlog: nothing is sent in phase %s", t.Phase),
			i18n.Sprintf("name another phase, or write `%s.catchUp <= …`", t.Phase)
	}

	return i18n.None, i18n.None
}
