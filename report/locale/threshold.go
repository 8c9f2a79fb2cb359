package locale

import (
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

var (
	thresholdForm = regexp.MustCompile(`^([^\s<>=!]+) ?(<=|>=|==|<|>) ?(.+)$`)
	timeUnit      = regexp.MustCompile(`\b(\d+)(us|µs|ms|s)\b`)
)

// comparison has the parts of a threshold. It is zero for one of another form, such as `lag bounded`.
type comparison struct{ metric, operator, limit string }

func comparisonOf(t results.Threshold) comparison {
	parts := thresholdForm.FindStringSubmatch(Clean(t.Expression))
	if parts == nil {
		return comparison{}
	}
	return comparison{metric: parts[1], operator: parts[2], limit: parts[3]}
}

// ThresholdMetric returns the definition of what a threshold limits, or the zero value.
func ThresholdMetric(t results.Threshold) results.MetricDef {
	return results.LookupMetric(metricSuffix(comparisonOf(t).metric))
}

// ThresholdName returns a threshold as the user wrote it. Nobody wrote a default check, so it is put into words.
func ThresholdName(l Language, t results.Threshold) string {
	switch c := comparisonOf(t); {
	case !t.Default || c.metric == "" || strings.Contains(c.limit, " per "):
		return Clean(t.Expression)
	case c.metric == results.MetricUnrecovered:
		return l.Sprintf("all brokers serve at the end")
	case strings.HasSuffix(c.metric, "."+results.MetricOwnDeadLetters):
		return l.Sprintf("no dead letters in %s", strings.TrimSuffix(c.metric, "."+results.MetricOwnDeadLetters))
	case c.metric == "send.errorRate":
		return l.Sprintf("at most %s of the sends fail", c.limit)
	case c.operator == ">":
		return l.Sprintf("some %s", MetricPhrase(l, c.metric))
	default:
		return l.Sprintf("no %s", MetricPhrase(l, c.metric))
	}
}

// ThresholdMeaning says what a threshold demands, for a reader who does not know the workload language: "p99 send latency
// in rush must be at most 50ms".
func ThresholdMeaning(l Language, t results.Threshold) string {
	c := comparisonOf(t)
	if c.metric == "" || t.Default {
		return ThresholdName(l, t)
	}

	metric := MetricPhrase(l, c.metric)
	return map[string]string{
		"<=": l.Sprintf("%s must be at most %s", metric, c.limit),
		"<":  l.Sprintf("%s must be below %s", metric, c.limit),
		">=": l.Sprintf("%s must be at least %s", metric, c.limit),
		">":  l.Sprintf("%s must be above %s", metric, c.limit),
		"==": l.Sprintf("%s must be %s", metric, c.limit),
	}[c.operator]
}

// DescribeFailure says in whole sentences what a refuted threshold has measured, and what its limit is.
func DescribeFailure(l Language, t results.Threshold) string {
	c := comparisonOf(t)
	if brokers := findPart(t.Actual, "actual.unrecovered"); len(brokers.Args) == 2 {
		return l.Sprintf("At the end of the run, %s did not serve.", l.Message(brokers.Args[1]))
	}
	if strings.HasSuffix(t.Expression, " bounded") {
		return l.Sprintf("The consumers did not keep up: `%s` measured %s.", Clean(t.Expression), l.Message(t.Actual))
	}

	measured := describeMeasured(l, c.metric, t.Actual)
	if c.metric == "" || measured == "" {
		return l.Sprintf("The check `%s` failed: %s.", ThresholdName(l, t), l.Message(t.Actual))
	}
	if strings.Contains(c.limit, " per ") {
		measured = l.Sprintf("In the worst window, %s", l.Lower(measured))
	}
	return l.Paragraph(measured, describeLimit(l, c))
}

// leadingPart returns the message to which another has added a remark, such as the window of a value.
func leadingPart(m i18n.Message) (part i18n.Message, ok bool) {
	if len(m.Args) == 0 || !strings.HasPrefix(m.Text, m.Args[0].Text) {
		return m, false
	}
	return m.Args[0], true
}

// findPart returns the message with a code among m and its leading parts, or the zero message.
func findPart(m i18n.Message, code string) i18n.Message {
	for ok := true; ok; m, ok = leadingPart(m) {
		if m.Code == code {
			return m
		}
	}
	return i18n.None
}

// describeMeasured returns a sentence with the value of a metric, or "" if there are no words for it.
func describeMeasured(l Language, metric string, actual i18n.Message) string {
	bare := actual
	for hasRemark := true; hasRemark; {
		bare, hasRemark = leadingPart(bare)
	}
	if bare.Code != "" || bare.Text == "" {
		return describeUnbounded(l, metric, bare)
	}

	value := Clean(bare.Text)
	suffix := metricSuffix(metric)
	def := results.LookupMetric(suffix)
	switch {
	case metric == "outage.max":
		return l.Sprintf("Producers could not send to a broker for %s.", value)
	case metric == "outage.consumers.max":
		return l.Sprintf("Consumers waited %s for messages.", value)
	case !findPart(actual, "actual.withoutFaults").IsZero():
		return l.Sprintf("Outside the faults, %s of the sends were not acknowledged.", value)
	case metric == "send.errorRate" && actual.Code == "":
		return l.Sprintf("%s of the sends were not acknowledged.", value)
	case suffix == results.MetricOwnDeadLetters:
		return l.Sprintf("%s of the run's messages went to a dead letter queue.", value)
	case def.Scope == results.OfLedger && suffix != metric:
		return l.Sprintf("Consumer group %s: %s", strings.TrimSuffix(metric, "."+suffix), DescribeCount(l, suffix, value))
	case def.Unit == "" && def.Scope != results.OfGroups, slices.Contains(results.FailureCounts, suffix):
		return DescribeCount(l, metric, value)
	}
	return l.Sprintf("The %s was %s.", MetricPhrase(l, metric), value)
}

// describeUnbounded is describeMeasured for a metric that has no finite value.
func describeUnbounded(l Language, metric string, actual i18n.Message) string {
	phrase := MetricPhrase(l, metric)
	share := strings.Join(l.All(actual.Args), "")

	return map[string]string{
		"actual.notRecovered":   l.Sprintf("The %s did not end.", phrase),
		"actual.notCaughtUp":    l.Sprintf("The %s was longer than the phase.", phrase),
		"actual.errors":         l.Sprintf("The %s has no value, because %s of the sends were not acknowledged.", phrase, share),
		"actual.neverReceived":  l.Sprintf("The %s has no value, because %s of the messages never arrived.", phrase, share),
		"actual.neverCompleted": l.Sprintf("The %s has no value, because %s of the messages were not completed.", phrase, share),
	}[actual.Code]
}

// DescribeCount returns a sentence with a formatted count, such as "12 acknowledged messages were lost."
func DescribeCount(l Language, metric, n string) string {
	switch metric {
	case results.KindLost:
		return l.Sprintf("%s acknowledged {message was|messages were} lost.", n)
	case results.KindDuplicated:
		return l.Sprintf("Consumers received %s {duplicate|duplicates}.", n)
	case results.KindOutOfOrder, results.MetricOutOfOrderInQueue:
		return l.Sprintf("%s {message|messages} arrived after a later one with the same key.", n)
	case results.KindCorrupt:
		return l.Sprintf("%s {message|messages} arrived with other content than was sent.", n)
	case results.KindMisrouted:
		return l.Sprintf("A group received %s {message|messages} that it did not subscribe to.", n)
	case results.KindNotReplayed:
		return l.Sprintf("%s {message was|messages were} not delivered again after a rewind.", n)
	case results.KindOverRetried:
		return l.Sprintf("%s {message was|messages were} retried beyond the limit, instead of becoming dead letters.", n)
	case results.KindEarly:
		return l.Sprintf("%s delayed {message|messages} arrived too early.", n)
	case results.KindVisible:
		return l.Sprintf("%s {message|messages} became visible in spite of a rollback.", n)
	case results.KindDisappeared:
		return l.Sprintf("%s consumed {message was|messages were} no longer stored after the run.", n)
	case "retried":
		return l.Sprintf("Consumers received %s {retry|retries}.", n)
	case results.CountNoResult:
		return l.Sprintf("%s {request|requests} got no result.", n)
	}
	return l.Sprintf("The number of %s was %s.", MetricPhrase(l, metric), n)
}

func describeLimit(l Language, c comparison) string {
	limit, window, hasWindow := strings.Cut(timeUnit.ReplaceAllString(c.limit, "$1 $2"), " per ")
	if hasWindow {
		limit = l.Sprintf("%s in every window of %s", limit, window)
	}

	switch {
	case c.operator == ">=":
		return l.Sprintf("The minimum is %s.", limit)
	case c.operator == ">":
		return l.Sprintf("It must be above %s.", limit)
	case c.operator == "<":
		return l.Sprintf("That must be below %s.", limit)
	case c.operator == "==" && limit != "0":
		return l.Sprintf("The expected value is %s.", limit)
	}
	return l.Sprintf("The limit is %s.", limit)
}
