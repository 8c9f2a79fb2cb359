package results

import (
	"math"
	"strings"
	"time"

	"github.com/montanaflynn/stats"
)

// accessor reads a metric. ok is false if the run did not measure it.
type accessor struct {
	Scope Scope
	read  func(metricSource) (v float64, ok bool)
}

// metricSource is the part of a record from which a metric is read. The metric's scope decides which fields are set.
type metricSource struct {
	*Record
	phase         *Phase
	op            *Operation
	group, action string
	name          string        // one of MetricDef.Names
	span          time.Duration // of an operation without a phase
}

// read returns the metric s.name, if it has the given scope.
func (s metricSource) read(scope Scope) (v float64, ok bool) {
	if d := LookupMetric(s.name); d.Scope == scope {
		return d.read(s)
	}
	return 0, false
}

// OperationMetric returns a metric of the scope OfOperation, for an operation that was summed over some time: several
// phases, or the window of a threshold. ok is false if the metric was not measured.
func OperationMetric(name string, o *Operation, span time.Duration) (v float64, ok bool) {
	return metricSource{op: o, span: span, name: name}.read(OfOperation)
}

// Metric returns a metric of the scope OfPhase, for a group or for all groups ("") that began the phase with a backlog. ok is
// false if the metric is unknown, such as the catch-up time of a phase that ended before the consumers had caught up.
func (p *Phase) Metric(name, group string) (v float64, ok bool) {
	return metricSource{phase: p, group: group, name: name}.read(OfPhase)
}

func ofLatency(of func(*Operation) *Latency) accessor {
	return accessor{OfOperation, func(s metricSource) (float64, bool) {
		return of(s.op).Value(strings.TrimPrefix(s.name, ServiceTimePrefix))
	}}
}

// ofLedger reads nothing from a recovered run, whose ledger is out of date.
var ofLedger = accessor{OfLedger, func(s metricSource) (float64, bool) {
	n, ok := s.Run.Count(s.group, s.name).Get()
	return float64(n), ok && !s.Run.Ledger.Partial && (s.Run.Ledger.Sent > 0 || s.Run.Ledger.ConsumesOnly)
}}

// ofFaults reads the median of a gap over the faults with one action.
var ofFaults = accessor{OfFault, func(s metricSource) (float64, bool) {
	var gaps []float64
	for _, f := range s.Run.Faults {
		if us, ok := f.Length(s.name); ok && f.Action == s.action {
			gaps = append(gaps, us)
		}
	}
	median, err := stats.Median(gaps) // fails only for empty input
	return median, err == nil
}}

func ofOutages(clients string, of func(OutageTotals) float64) accessor {
	return accessor{OfRun, func(s metricSource) (float64, bool) {
		t, ok := s.Run.OutageTotals[clients]
		return of(t), ok
	}}
}

func (s metricSource) unrecovered() (float64, bool) {
	return float64(len(s.Run.Unrecovered)), s.Run.Unrecovered != nil
}

func (s metricSource) failedEvents() (float64, bool) {
	return float64(len(s.Run.FailedEvents())), len(s.Run.Events) > 0
}

func (t OutageTotals) count() float64   { return float64(t.Count) }
func (t OutageTotals) longest() float64 { return t.micros(t.MaxMillis) }
func (t OutageTotals) total() float64   { return t.micros(t.TotalMillis) }

// micros converts millis to microseconds. It returns +Inf if an outage did not end, so that the value fails every
// limit.
func (t OutageTotals) micros(millis int64) float64 {
	if t.Open {
		return math.Inf(1)
	}
	return float64(millis) * 1000
}

// ofWorstBroker reads the highest value of any broker's replication.
func ofWorstBroker(of func(Replication) (float64, bool)) accessor {
	return accessor{OfRun, func(s metricSource) (worst float64, found bool) {
		for _, b := range s.Run.Replication {
			if v, ok := of(b); ok {
				worst, found = max(worst, v), true
			}
		}
		return worst, found
	}}
}

func optionalValue(n *int64) (float64, bool) {
	if n == nil {
		return 0, false
	}
	return float64(*n), true
}

func slaveCatchUp(b Replication) (float64, bool) {
	if b.CaughtUp == nil {
		return 0, false
	}
	return float64(b.CaughtUp.Millis) * 1000, b.CaughtUp.Millis > 0
}

// hasRates reports whether the operation has rates. An idle operation has no rates in a phase, but has the rate 0 in
// the window of a threshold. One-way sends have only an offered rate, because the other rates count acknowledgements.
func (s metricSource) hasRates() bool {
	if s.op.IsOneWay() && s.name != "offeredRate" {
		return false
	}
	return s.span > 0 || (s.phase != nil && (s.op.Planned > 0 || s.op.Count > 0 || s.op.Completed > 0))
}

func (s metricSource) count() (float64, bool)    { return float64(s.op.Count), true }
func (s metricSource) rate() (float64, bool)     { return s.op.Rate, s.hasRates() }
func (s metricSource) lateness() (float64, bool) { return optionalValue(s.Run.Generator.Lateness.P99) }

func (s metricSource) byteRate() (float64, bool) {
	v, ok := s.op.ByteRate()
	return v, (ok || s.phase == nil) && s.hasRates()
}

func (s metricSource) offeredRate() (float64, bool) {
	if s.phase != nil {
		s.span = s.phase.Length()
	}
	return PerSecond(s.op.Planned, s.span), s.op.Planned > 0 && s.hasRates()
}

func (s metricSource) errorRate() (float64, bool) {
	o := s.op
	missing, of := int64(0), o.Planned
	if o.Broker == "" && IsOfConsumers(o.Name) {
		missing, of = s.phase.Missing(o.Name, o.Group)
	}
	return float64(missing+o.Failures()) / float64(of), of > 0
}

func (s metricSource) catchUp() (float64, bool) {
	catchUp, _ := s.phase.CatchUpOf(s.group)
	return float64(catchUp.Millis) * 1000, catchUp.Millis >= 0
}

func (s metricSource) drainRate() (float64, bool) {
	catchUp, _ := s.phase.CatchUpOf(s.group)
	return catchUp.Rate, true
}

func (s metricSource) nodesCPU() (micros float64, ok bool) {
	for _, n := range s.Run.Nodes {
		each, _ := s.CPUPerMessage(n.Name)
		micros += each
	}
	return micros, micros > 0
}

func (s metricSource) nodesMemory() (bytes float64, ok bool) {
	for _, n := range s.Run.Nodes {
		bytes += float64(n.PeakAnonBytes)
	}
	return bytes, bytes > 0
}
