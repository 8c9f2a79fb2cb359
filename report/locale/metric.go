package locale

import (
	"strings"

	"rmqbench/results"
)

// wholeRunLabels returns the labels of figures that belong to no phase.
func wholeRunLabels(l Language) map[string]string {
	return map[string]string{
		"lost": l.Sprintf("Messages lost"), "duplicated": l.Sprintf("Messages duplicated"), "outOfOrder": l.Sprintf("Messages out of order"), "corrupt": l.Sprintf("Messages corrupt"),
		"failed": l.Sprintf("Sends failed"), "unknown": l.Sprintf("Sends without an answer"), "acked": l.Sprintf("Sends acknowledged"),
		"nodes.cpuPerMessage": l.Sprintf("CPU of the nodes per message"), "nodes.peakAnonBytes": l.Sprintf("Own memory of the nodes, peak"),
		"replication.p50": l.Sprintf("Slaves behind, p50"), "replication.p99": l.Sprintf("Slaves behind, p99"), "replication.max": l.Sprintf("Slaves behind, at most"),
		"replication.catchUp": l.Sprintf("Time to catch up of a slave that was away"),
		"lag.max":             l.Sprintf("Highest lag"), "generator.lateness.p99": l.Sprintf("Lateness of the generator, p99"),
	}
}

// gapLabels returns the labels of the gaps of faults; the kind of fault stands before them.
func gapLabels(l Language) map[string]string {
	return map[string]string{
		results.GapServer: l.Sprintf("new producers wait"), results.GapRead: l.Sprintf("new consumers wait"),
		results.GapClient: l.Sprintf("producers wait"), results.GapConsume: l.Sprintf("consumers wait"),
	}
}

// MetricLabel is the name of a figure for people: "rush.send.p99" is "rush:
// send p99".
func MetricLabel(l Language, name string) string {
	if label := wholeRunLabels(l)[name]; label != "" {
		return label
	}
	phase, rest, ok := strings.Cut(name, ".")
	if !ok {
		return Clean(name)
	}
	if label := gapLabels(l)[rest]; label != "" {
		return l.Sprintf("%s: %s", l.Translate(Clean(strings.ReplaceAll(phase, "-", " "))), label)
	}
	return l.Sprintf("%s: %s", Clean(phase), PhaseMetricLabel(l, rest))
}

// PhaseMetricLabel is the label of a figure within its phase.
func PhaseMetricLabel(l Language, name string) string {
	of, figure := cutLast(name)
	if strings.Trim(figure, "0123456789") == "" { // the decimals of a percentile such as p99.9
		of, _ = cutLast(of)
		figure = strings.TrimPrefix(name[len(of):], ".")
	}
	figure = Clean(figure)
	of, fromCall := strings.CutSuffix(of, ".serviceTime")
	group, op := cutLast(of)
	label := operationLabel(l, Clean(op), figure)
	if fromCall {
		label = l.Sprintf("%s from the call", label)
	}
	if group != "" {
		label = l.Sprintf("%s, %s", label, Clean(group))
	}
	return label
}

// operationLabel is the label of a figure of an operation: "send p99".
func operationLabel(l Language, op, figure string) string {
	switch {
	case figure == "catchUp":
		return l.Sprintf("time to catch up")
	case figure == "drainRate":
		return l.Sprintf("drained per second")
	case figure == "rate" && op == results.OpSend:
		return l.Sprintf("acknowledged per second")
	case figure == "rate" && op == results.OpReceive:
		return l.Sprintf("received per second")
	case figure == "offeredRate" && op == results.OpSend:
		return l.Sprintf("offered per second")
	case figure == "offeredRate":
		return l.Sprintf("offered per second, %s", op)
	case figure == "errorRate" && op == results.OpSend:
		return l.Sprintf("error rate")
	case figure == "errorRate" && op == results.OpReceive:
		return l.Sprintf("share not received")
	case figure == "errorRate":
		return l.Sprintf("error rate, %s", op)
	case figure == "rate":
		return l.Sprintf("per second, %s", op)
	case op == results.OpSend:
		return l.Sprintf("send %s", figure)
	case op == results.OpReceive:
		return l.Sprintf("receive %s", figure)
	case op == results.OpReply:
		return l.Sprintf("reply %s", figure)
	case op == results.OpDelivery:
		return l.Sprintf("delayed messages late, %s", figure)
	}
	return strings.TrimSpace(op + " " + figure)
}

// NoValueReason says why a metric has none.
func NoValueReason(l Language, m results.Metric) string {
	if _, gap, _ := strings.Cut(m.Name, "."); gapLabels(l)[gap] != "" {
		return l.Sprintf("clients were not served again")
	}
	return l.Sprintf("too many messages had errors")
}

// cutLast splits a name at its last dot. Without a dot, before is empty.
func cutLast(name string) (before, last string) {
	i := strings.LastIndexByte(name, '.')
	return name[:max(i, 0)], name[i+1:]
}
