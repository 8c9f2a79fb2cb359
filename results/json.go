package results

import (
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"

	"rmqbench/results/i18n"
)

// Encode returns the text of run.json for run.
func Encode(run *Run) ([]byte, error) {
	body, err := json.MarshalIndent(WithoutSecrets(normalize(*run)), "", "  ")
	if err != nil {
		return nil, i18n.Errorf("encode the run: %w", err)
	}
	return append(body, '\n'), nil
}

// normalize returns run in the form of the schema: with empty lists instead of null, times
// in UTC, no number that JSON cannot hold, and incomplete until it is
// finished.
func normalize(run Run) Run {
	run.Schema = Schema
	run.Started, run.Finished = run.Started.UTC(), run.Finished.UTC()
	if run.Finished.IsZero() {
		run.Verdict.Status = Incomplete
		if len(run.Verdict.Reasons) == 0 {
			run.Verdict.AddReasons(i18n.Coded("run.unfinished", "the run did not finish: rmqbench was killed, or is still running; "+
				"the results up to then are kept; run it again for a complete result"))
		}
	}
	run.Verdict.Reasons, run.Verdict.Result = nonNilSlice(run.Verdict.Reasons), run.Result()
	run.Workload.Set = nonNilSlice(run.Workload.Set)
	run.Profile.Settings = nonNilMap(run.Profile.Settings)
	run.Thresholds, run.Phases = nonNilSlice(run.Thresholds), nonNilSlice(run.Phases)
	run.Faults, run.Nodes = nonNilSlice(run.Faults), nonNilSlice(run.Nodes)
	run.Ledger.Violations = nonNilSlice(run.Ledger.Violations)
	run.Phases = mapSlice(run.Phases, normalizePhase)
	run.Faults = mapSlice(run.Faults, func(f Fault) Fault { f.Gap = nonNilMap(f.Gap); return f })
	run.Nodes = mapSlice(run.Nodes, func(n Node) Node { n.CPUSeconds = finite(n.CPUSeconds); return n })
	run.Environment.CPULimit = finite(run.Environment.CPULimit)
	run.Generator = normalizeGenerator(run.Generator)
	run.Events, run.Rejections = nonNilSlice(run.Events), nonNilSlice(run.Rejections)
	run.Ledger.Groups, run.Ledger.NotChecked = nonNilSlice(run.Ledger.Groups), run.uncheckedCounts()
	run.Generators = mapSlice(run.Generators, func(g GeneratorShare) GeneratorShare {
		if g.Usage != nil {
			g.Usage = new(normalizeGenerator(*g.Usage))
		}
		return g
	})
	if run.Calibration != nil {
		c := *run.Calibration
		c.Measured = c.Measured.UTC()
		makeFinite(&c.LoopbackPerSec, &c.AppendBytesSec, &c.SyncsPerSec, &c.RecordNanos)
		run.Calibration = &c
	}
	return run
}

func normalizeGenerator(g Generator) Generator {
	makeFinite(&g.CPUSeconds, &g.GCPauseMillis, &g.GCMaxPauseMillis, &g.MachineCPU, &g.StealShare, &g.Lateness.Mean)
	return g
}

func normalizePhase(p Phase) Phase {
	operation := func(o Operation) Operation {
		o.Errors = nonNilMap(o.Errors)
		makeFinite(&o.Rate, &o.OfferedRate, &o.Latency.Mean, &o.ServiceTime.Mean, &o.ErrorLatency.Mean)
		return o
	}
	p.Operations, p.Brokers = mapSlice(nonNilSlice(p.Operations), operation), mapSlice(p.Brokers, operation)
	if p.CatchUp != nil {
		own := *p.CatchUp
		own.Rate = finite(own.Rate)
		p.CatchUp = &own
	}
	return p
}

func finitePoint(p Point) Point {
	nodes := make(map[string]NodePoint, len(p.Nodes))
	for name, n := range p.Nodes {
		n.CPU = finite(n.CPU)
		nodes[name] = n
	}
	p.Steal = finite(p.Steal)
	p.Nodes, p.Ops, p.Lag = nodes, nonNilMap(p.Ops), nonNilMap(p.Lag)
	return p
}

func mapSlice[T any](s []T, f func(T) T) []T {
	if s == nil {
		return nil
	}
	out := make([]T, len(s))
	for i, v := range s {
		out[i] = f(v)
	}
	return out
}

func nonNilSlice[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

func nonNilMap[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

// finite returns v, or -1 for NaN and infinities. JSON cannot represent those, and no metric is negative, so
// the value stands out instead of making the whole run unsavable.
func finite(v float64) float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return -1
	}
	return v
}

// ErrSchema reports a run.json that this version cannot read.
var ErrSchema = i18n.Errorf("not a run that this rmqbench can read")

// Decode reads the text of a run.json. It ignores unknown fields, and returns ErrSchema for any schema but Schema.
func Decode(body []byte, run *Run) error {
	var head struct {
		Schema string `json:"schema"`
		Tool   struct {
			Version string `json:"version"`
			Commit  string `json:"commit"`
		} `json:"tool"`
	}
	if err := json.Unmarshal(body, &head); err != nil && head.Schema == "" {
		return i18n.Errorf("%w: %w", ErrSchema, describeJSONError(err))
	}
	version, err := strconv.Atoi(strings.TrimPrefix(head.Schema, schemaName))
	switch {
	case !strings.HasPrefix(head.Schema, schemaName) || err != nil || version < schemaVersion:
		return i18n.Errorf("%w: its schema is %q, wanted %q", ErrSchema, head.Schema, Schema)
	case version > schemaVersion:
		maker := strings.TrimSpace(strings.TrimPrefix(head.Tool.Version, "(devel)") + " " + head.Tool.Commit)
		return i18n.Errorf("%w: its schema is %s, and this one knows up to %s; read it with rmqbench %s or a later one",
			ErrSchema, head.Schema, Schema, i18n.Or(i18n.Plain(maker), i18n.Sprintf("of the version that made it")))
	}
	*run = Run{}
	if err := json.Unmarshal(body, run); err != nil {
		return i18n.Errorf("%w: %w", ErrSchema, describeJSONError(err))
	}
	*run = normalize(*run)
	*run = WithoutSecrets(*run)
	return nil
}

// describeJSONError rewords a decoding error in terms of the file rather than of Go types.
func describeJSONError(err error) error {
	var other *json.UnmarshalTypeError
	if !errors.As(err, &other) {
		return i18n.Errorf("it is damaged or truncated: %w", err)
	}
	return i18n.Errorf("%s must not be a JSON %s", i18n.Or(i18n.Plain(other.Field), i18n.Sprintf("the top level")), other.Value)
}

func makeFinite(values ...*float64) {
	for _, v := range values {
		*v = finite(*v)
	}
}
