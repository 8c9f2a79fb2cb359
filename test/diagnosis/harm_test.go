package diagnosis

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"rmqbench/results"
)

// traffic is what the messages of one broker, or of all, have experienced in the phase "load".
type traffic struct{ send, receive, delivery results.Operation }

// trafficOf returns the traffic of a master, or of the whole run for any other place.
func trafficOf(run *results.Run, place string) (tf traffic) {
	i := slices.IndexFunc(run.Phases, func(p results.Phase) bool { return p.Name == "load" })
	if i < 0 {
		return tf
	}

	operations := run.Phases[i].Brokers
	if !slices.Contains(masters, place) {
		operations = run.Phases[i].Operations
		place = ""
	}

	byName := map[string]*results.Operation{
		results.OpSend: &tf.send, results.OpReceive: &tf.receive, results.OpDelivery: &tf.delivery,
	}
	for _, o := range operations {
		if field := byName[o.Name]; field != nil && o.Broker == place && o.Group == "" {
			*field = o
		}
	}

	return tf
}

// millis returns a percentile. It is infinite if it falls among failed messages, and 0 if there are too few messages.
func millis(o results.Operation, percentile string) float64 {
	if micros := o.Latency.At(percentile); micros != nil {
		return float64(*micros) / 1000
	}
	if o.Latency.AmongFailures(percentile) {
		return math.Inf(1)
	}
	return 0
}

// hasSuffered reports whether the run's own measurements show a symptom at a place, to a degree that a user would complain
// about. A master must also be clearly worse off than the other one. The findings play no part.
func hasSuffered(run *results.Run, place string, symptom results.Symptom) bool {
	here := trafficOf(run, place)
	var other traffic
	if slices.Contains(masters, place) {
		other = trafficOf(run, otherMaster(place))
	}

	isSlow := func(o, reference results.Operation, percentile string, minMillis float64) bool {
		return millis(o, percentile) >= max(minMillis, 3*millis(reference, percentile))
	}

	switch symptom {
	case results.SymptomFailingSends:
		// A driver may not know the broker of a failed send.
		all := trafficOf(run, "").send
		return all.Failures()-other.send.Failures() > all.Planned/200
	case results.SymptomSlowSends:
		return isSlow(here.send, other.send, "p50", 10)
	case results.SymptomStalls:
		return isSlow(here.send, other.send, "p99", 50)
	case results.SymptomNoSends:
		return 100*here.send.Count < 80*other.send.Count
	case results.SymptomSlowDelivery:
		// Timers have a precision of 1 s, so their lateness is not compared by a factor.
		areTimersLate := millis(here.delivery, "p95") >= millis(other.delivery, "p95")+1000
		return areTimersLate || isSlow(here.receive, other.receive, "p99", 200)
	case results.SymptomEarlyDelivery:
		return run.Ledger.Early > run.Ledger.Acked/100
	}

	return false
}

// describeTraffic shows in a line what an injection did.
func describeTraffic(run *results.Run, place string) string {
	places := masters
	if !slices.Contains(masters, place) {
		places = []string{"all"}
	}

	var parts []string
	for _, name := range places {
		tf := trafficOf(run, name)
		text := fmt.Sprintf("%s sent %d, p50/p99 %.0f/%.0f ms, received p99 %.0f ms", name, tf.send.Count,
			millis(tf.send, "p50"), millis(tf.send, "p99"), millis(tf.receive, "p99"))
		if tf.delivery.Count > 0 {
			text += fmt.Sprintf(", timers p95 %.0f ms", millis(tf.delivery, "p95"))
		}
		parts = append(parts, text)
	}

	if all := trafficOf(run, "").send; all.Failures() > 0 {
		parts = append(parts, fmt.Sprint("errors ", all.Errors))
	}
	if run.Ledger.Early > 0 {
		parts = append(parts, fmt.Sprint("early ", run.Ledger.Early))
	}

	return strings.Join(parts, "; ")
}
