package report

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// ErrNoMetric reports a figure that the runs do not have.
var ErrNoMetric = errors.New("no run has this figure")

// CheckMetric returns ErrNoMetric, with the most similar names, if metrics has no
// figure with a name.
func CheckMetric(name string, metrics []results.Metric) error {
	if slices.ContainsFunc(metrics, func(m results.Metric) bool { return m.Name == name }) {
		return nil
	}
	alike := func(m results.Metric) (n int) { // characters in common at both ends
		short := min(len(name), len(m.Name))
		for n < short && name[n] == m.Name[n] {
			n++
		}
		for i := 1; i <= short-n && name[len(name)-i] == m.Name[len(m.Name)-i]; i++ {
			n++
		}
		return n
	}
	all := slices.Clone(metrics)
	slices.SortStableFunc(all, func(a, b results.Metric) int { return alike(b) - alike(a) })
	var near []string
	for _, m := range all[:min(3, len(all))] {
		near = append(near, clean(m.Name))
	}
	return fmt.Errorf("%w: %s; there are %s, and others", ErrNoMetric, clean(name), English.list(near))
}

// wholeRun returns the labels of figures that belong to no phase.
func wholeRun(l Language) map[string]string {
	return map[string]string{
		"lost": l.say("Messages lost"), "duplicated": l.say("Messages duplicated"), "outOfOrder": l.say("Messages out of order"), "corrupt": l.say("Messages corrupt"),
		"failed": l.say("Sends failed"), "unknown": l.say("Sends without an answer"), "acked": l.say("Sends acknowledged"),
		"nodes.cpuPerMessage": l.say("CPU of the nodes per message"), "nodes.peakAnonBytes": l.say("Own memory of the nodes, peak"),
		"replication.p50": l.say("Slaves behind, p50"), "replication.p99": l.say("Slaves behind, p99"), "replication.max": l.say("Slaves behind, at most"),
		"replication.catchUp": l.say("Time to catch up of a slave that was away"),
		"lag.max":             l.say("Highest lag"), "generator.lateness.p99": l.say("Lateness of the generator, p99"),
	}
}

// gapLabels returns the labels of the gaps of faults; the kind of fault stands before them.
func gapLabels(l Language) map[string]string {
	return map[string]string{
		results.GapServer: l.say("new producers wait"), results.GapRead: l.say("new consumers wait"),
		results.GapClient: l.say("producers wait"), results.GapConsume: l.say("consumers wait"),
	}
}

// figureParts tells the figure at the end of a name from what it is of.
var figureParts = regexp.MustCompile(`^(?:(.*)\.)?(p[0-9]+(?:\.[0-9]+)?|[A-Za-z]+)$`)

// metricLabel is the name of a figure for people: "rush.send.p99" is "rush:
// send p99".
func metricLabel(l Language, name string) string {
	if label := wholeRun(l)[name]; label != "" {
		return label
	}
	phase, rest, ok := strings.Cut(name, ".")
	if !ok {
		return clean(name)
	}
	if label := gapLabels(l)[rest]; label != "" {
		return l.say("%s: %s", l.stored(clean(strings.ReplaceAll(phase, "-", " "))), label)
	}
	return l.say("%s: %s", clean(phase), figureLabel(l, rest))
}

// figureLabel is the label of a figure within its phase.
func figureLabel(l Language, name string) string {
	parts := figureParts.FindStringSubmatch(name)
	if parts == nil {
		return clean(name)
	}
	of, figure := parts[1], parts[2]
	of, fromCall := strings.CutSuffix(of, ".serviceTime")
	group, op := "", of
	if i := strings.LastIndexByte(of, '.'); i >= 0 {
		group, op = of[:i], of[i+1:]
	}
	label := operationLabel(l, clean(op), figure)
	if fromCall {
		label = l.say("%s from the call", label)
	}
	if group != "" {
		label = l.say("%s, %s", label, clean(group))
	}
	return label
}

// operationLabel is the label of a figure of an operation: "send p99".
func operationLabel(l Language, op, figure string) string {
	switch {
	case figure == "catchUp":
		return l.say("time to catch up")
	case figure == "drainRate":
		return l.say("drained per second")
	case figure == "rate" && op == results.OpSend:
		return l.say("acknowledged per second")
	case figure == "rate" && op == results.OpReceive:
		return l.say("received per second")
	case figure == "offeredRate" && op == results.OpSend:
		return l.say("offered per second")
	case figure == "offeredRate":
		return l.say("offered per second, %s", op)
	case figure == "errorRate" && op == results.OpSend:
		return l.say("error rate")
	case figure == "errorRate" && op == results.OpReceive:
		return l.say("share not received")
	case figure == "errorRate":
		return l.say("error rate, %s", op)
	case figure == "rate":
		return l.say("per second, %s", op)
	case op == results.OpSend:
		return l.say("send %s", figure)
	case op == results.OpReceive:
		return l.say("receive %s", figure)
	case op == results.OpReply:
		return l.say("reply %s", figure)
	case op == results.OpDelivery:
		return l.say("delayed messages late, %s", figure)
	}
	return strings.TrimSpace(op + " " + figure)
}

// answered writes a value of a metric with its unit, or that there was no answer.
func answered(l Language, m results.Metric, v float64) string {
	if math.IsInf(v, 1) {
		return l.say("no answer")
	}
	return metricValue(m, v)
}

// whyNoAnswer says why a metric has none.
func whyNoAnswer(l Language, m results.Metric) string {
	if _, gap, _ := strings.Cut(m.Name, "."); gapLabels(l)[gap] != "" {
		return l.say("clients were not served again")
	}
	return l.say("too many messages had errors")
}

// metricValue writes a finite value of a metric with its unit.
func metricValue(m results.Metric, v float64) string {
	switch m.Unit {
	case "us":
		return micros(v)
	case "/s":
		return Rate(v)
	case "ratio":
		return Percent(v)
	case "bytes":
		return Bytes(int64(math.Round(v)))
	}
	if v != math.Trunc(v) {
		return digits3(round3(v))
	}
	return Count(int64(v))
}

// arrow adds to the label of a figure which way is better.
func arrow(l Language, label string, better results.Direction) string {
	switch better {
	case results.Lower:
		return l.say("%s ↓", label)
	case results.Higher:
		return l.say("%s ↑", label)
	}
	return label
}

// principalFigures are those of a phase that every form of the report has; the
// others are on the page, and in the CSV.
var principalFigures = []string{
	"send.p50", "send.p99", "send.p99.9", "send.serviceTime.p99", "send.rate", "send.offeredRate", "send.errorRate",
	"receive.p50", "receive.p99", "reply.p50", "reply.p99", "delivery.p99", "catchUp", "drainRate",
}

func principal(m results.Metric) bool {
	if m.Phase == "" {
		return true
	}
	return slices.Contains(principalFigures, strings.TrimPrefix(m.Name, m.Phase+"."))
}

// headline returns the figure of the first screen: what was asked for; the gap
// of new producers, where something was done to the target; else what sends took
// in the busiest phase.
func (c *Comparison) headline() (m results.Metric, ok bool) {
	busy := c.Busiest()
	for _, fits := range []func(results.Metric) bool{
		func(m results.Metric) bool { return m.Name == c.opt.Metric },
		func(m results.Metric) bool { return m.Name == "kill."+results.GapServer },
		func(m results.Metric) bool { return strings.HasSuffix(m.Name, "."+results.GapServer) && m.Phase == "" },
		func(m results.Metric) bool { return m.Name == busy+".send.p99" },
		func(m results.Metric) bool { return m.Name == busy+".send.p50" },
		func(m results.Metric) bool { return m.Name == busy+".send.rate" },
		func(results.Metric) bool { return true },
	} {
		i := slices.IndexFunc(c.metrics, func(m results.Metric) bool { return fits(m) && c.everySide(m.Name) })
		if i >= 0 {
			return c.metrics[i], true
		}
	}
	return results.Metric{}, false
}

// everySide reports whether each side has a run with the figure of that name, and whether
// there is more to say of it than that no side has an answer.
func (c *Comparison) everySide(name string) bool {
	silent := 0
	for _, s := range c.sides {
		if len(s.values[name]) == 0 {
			return false
		}
		if math.IsInf(stats.Median(s.values[name]), 1) {
			silent++
		}
	}
	return silent < len(c.sides)
}

// metric returns the one of that name.
func (c *Comparison) metric(name string) (results.Metric, bool) {
	i := slices.IndexFunc(c.metrics, func(m results.Metric) bool { return m.Name == name })
	if i < 0 {
		return results.Metric{}, false
	}
	return c.metrics[i], true
}
