package results

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
)

// BaselineSchema names the format of a baseline file.
const BaselineSchema = "rmqbench.baseline/v3"

// Baseline holds the metric values of several runs, one value per metric and run. Later runs are compared with
// these values. A baseline file is meant to be read, edited and reviewed: deleting the line of a metric excludes
// the metric from the gate.
type Baseline struct {
	Schema   string           `json:"schema"`
	Workload BaselineWorkload `json:"workload"`
	Target   BaselineTarget   `json:"target"`
	Machine  BaselineMachine  `json:"machine"`
	// System holds the changeable properties of the machine: kernel, filesystem and governor.
	System  map[string]string `json:"system,omitempty"`
	Runs    []BaselineRun     `json:"runs"`
	Metrics []BaselineMetric  `json:"metrics"`
}

// BaselineWorkload identifies the workload of a baseline.
type BaselineWorkload struct {
	Name        string   `json:"name"`
	SHA256      string   `json:"sha256"`                // of the workload's text, after --set
	FilesSHA256 string   `json:"filesSha256,omitempty"` // of the files that the text includes, if any
	Seed        uint64   `json:"seed"`
	LeftOut     []string `json:"leftOut,omitempty"` // the faults and groups that the run did not support
}

func (w BaselineWorkload) diff(other BaselineWorkload) (what, own, others string) {
	switch {
	case w.SHA256 != other.SHA256:
		return "the text of the workload", ShortHash(w.SHA256), ShortHash(other.SHA256)
	case w.FilesSHA256 != other.FilesSHA256:
		return "the files that the workload reads", ShortHash(w.FilesSHA256), ShortHash(other.FilesSHA256)
	case !slices.Equal(w.LeftOut, other.LeftOut):
		return "the faults that were left out", orNone(strings.Join(w.LeftOut, ", ")), orNone(strings.Join(other.LeftOut, ", "))
	}

	return "", "", ""
}

// BaselineTarget identifies what was measured, and through which driver.
type BaselineTarget struct {
	Profile  string   `json:"profile"`
	Driver   string   `json:"driver"`
	Protocol string   `json:"protocol,omitempty"` // see Run.Protocol
	Settings []string `json:"settings,omitempty"` // given with --set: "flushDiskType=SYNC_FLUSH", "replicas=3"
	// InForce holds Run.EffectiveSettings, which an external target may not report.
	InForce map[string]string `json:"inForce,omitempty"`
}

// DriverLabel is Run.DriverLabel for the runs of a baseline.
func (t *BaselineTarget) DriverLabel() string { return driverLabel(t.Driver, t.Protocol) }

// BaselineMachine describes a machine. Metrics are comparable only between machines with equal descriptions.
type BaselineMachine struct {
	CPU       string  `json:"cpu"`
	Cores     int     `json:"cores"`
	MemoryGiB int     `json:"memoryGiB"`
	CPULimit  float64 `json:"cpuLimit,omitempty"` // cores that a container may use; 0: all
}

// BaselineRun names one of the runs that the values are from.
type BaselineRun struct {
	ID      string    `json:"id"`
	Started time.Time `json:"started"`
	Commit  string    `json:"commit,omitempty"` // of rmqbench, whose Go brokers are measured
}

// BaselineMetric has one value for each element of Baseline.Runs. A value is nil if the run did not measure the
// metric.
type BaselineMetric struct {
	Name      string     `json:"name"`
	Unit      string     `json:"unit,omitempty"`
	Better    string     `json:"better"`              // lower or higher
	MinEffect float64    `json:"minEffect,omitempty"` // smallest relative change that counts; 0: the gate's default
	Values    []*float64 `json:"values"`
}

// ErrBaseline reports a file that is not a baseline, or is damaged.
var ErrBaseline = i18n.Errorf("not a baseline that this rmqbench can read")

// NewBaseline makes a baseline from the runs of one series. The baseline has the default metrics and the metrics in
// named. Percentiles in named are also added to the records. A metric without a direction measures an amount of
// work, so a lower value counts as worse.
func NewBaseline(recs []*Record, named ...string) *Baseline {
	if len(recs) == 0 {
		return &Baseline{Schema: BaselineSchema}
	}

	baseline := BaselineOf(&recs[0].Run)
	for i, r := range recs {
		baseline.Runs = append(baseline.Runs, BaselineRun{
			ID:      r.Run.ID,
			Started: r.Run.Started.UTC().Truncate(time.Second),
			Commit:  r.Run.Tool.Commit,
		})

		r.AddPercentiles(named...)
		for _, m := range r.Metrics() {
			isWanted := (isGated(m) && r.Run.isInformative(m)) || slices.Contains(named, m.Name)
			if isWanted && !math.IsInf(m.Value, 1) { // JSON cannot represent infinity
				baseline.ensureMetric(m, len(recs)).Values[i] = new(roundSignificant(m.Value))
			}
		}
	}

	// A run whose consumers never fell behind has no catch-up time, which counts as 0 and not as unmeasured.
	for _, m := range baseline.Metrics {
		for i, r := range recs {
			if m.Values[i] == nil && r.Run.KeptUp(m.Name) {
				m.Values[i] = new(float64)
			}
		}
	}

	return baseline
}

// ensureMetric returns the baseline's metric for m, and first adds it without values if necessary.
func (b *Baseline) ensureMetric(m Metric, runs int) *BaselineMetric {
	if b.Metric(m.Name) == nil {
		b.Metrics = append(b.Metrics, BaselineMetric{
			Name:   m.Name,
			Unit:   m.Unit,
			Better: cmp.Or(m.Better, Higher).String(),
			Values: make([]*float64, runs),
		})
	}
	return b.Metric(m.Name)
}

// Metric returns the metric with a name, or nil.
func (b *Baseline) Metric(name string) *BaselineMetric {
	if i := slices.IndexFunc(b.Metrics, func(m BaselineMetric) bool { return m.Name == name }); i >= 0 {
		return &b.Metrics[i]
	}
	return nil
}

// Names returns the names of the metrics; b may be nil.
func (b *Baseline) Names() (names []string) {
	for i := 0; b != nil && i < len(b.Metrics); i++ {
		names = append(names, b.Metrics[i].Name)
	}
	return names
}

// BaselineOf returns a baseline that identifies the workload, target and machine of a
// run, without values.
func BaselineOf(run *Run) *Baseline {
	b := &Baseline{
		Schema:   BaselineSchema,
		Workload: run.Workload.identity(),
		Target: BaselineTarget{
			Profile:  run.Profile.Name,
			Driver:   run.Driver,
			Protocol: run.Protocol,
			Settings: run.targetSettings(),
			InForce:  run.EffectiveSettings(),
		},
		Machine: BaselineMachine{run.Environment.CPU, run.Environment.Cores,
			int(math.Round(float64(run.Environment.MemoryBytes) / (1 << 30))), run.Environment.CPULimit},
		System: map[string]string{
			"kernel": run.Environment.Kernel, "filesystem": run.Environment.Filesystem, "governor": run.Environment.Governor,
		},
	}
	if n := run.GeneratorCount(); n > 1 {
		b.System["generators"] = strconv.Itoa(n)
	}

	return b
}

// isGated reports whether a baseline keeps a metric by default. A metric is kept if a change in it says something
// about the target. The maximum and the far tail of one run say little about the next run. Other latencies, byte
// rates and per-broker metrics mostly duplicate the metrics that are kept, and each additional test makes the gate
// less sensitive.
func isGated(m Metric) bool {
	d := m.Def()
	if (d.IsLatency() && m.Suffix != "p50" && m.Suffix != "p99") || (m.Operation == "" && m.Group != "") {
		return false
	}
	return d.Has(Gated) && m.Broker == ""
}

// isInformative reports whether a metric of a phase adds information. The metrics of a group are covered by the
// total. Throughput is kept only for closed loops and for the phase with the highest offered rate: in a phase with
// a lower rate, a faster target shows a lower throughput, because less backlog is left from the previous phase.
func (r *Run) isInformative(m Metric) bool {
	i := slices.IndexFunc(r.Phases, func(p Phase) bool { return p.Name == m.Phase })
	if i < 0 {
		return true
	}
	if m.Suffix == "rate" && !r.Phases[i].Closed && m.Phase != r.highestOffered() {
		return false
	}

	return m.Group == "" ||
		!slices.ContainsFunc(r.Phases[i].Operations, func(all Operation) bool { return all.Name == m.Operation && all.Group == "" })
}

// highestOffered returns the name of the open-loop phase with the highest offered rate of sends.
// Warm-ups do not count.
func (r *Run) highestOffered() (name string) {
	top := 0.
	for p, o := range r.Operations {
		if rate := PerSecond(o.Planned, p.Length()); o.Name == OpSend && !p.Warmup && !p.Closed && rate > top {
			name, top = p.Name, rate
		}
	}
	return name
}

// roundSignificant rounds to five significant digits, which is more precision than any run can reproduce.
func roundSignificant(v float64) float64 {
	short, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 5, 64), 64)
	return short
}

// Diff lists the differences that make two baselines incomparable, such as another workload or machine. Each
// difference is a phrase with both values.
func (b *Baseline) Diff(other *Baseline) []i18n.Message {
	var all []i18n.Message
	add := func(what, own, others string) {
		if own != others {
			all = append(all, i18n.Coded("baseline.differs", "%s: %s here, %s there", i18n.Term(what), orNone(own), orNone(others)))
		}
	}

	add("the workload", b.Workload.Name, other.Workload.Name)
	if len(all) == 0 {
		add(b.Workload.diff(other.Workload))
	}

	add("the seed", strconv.FormatUint(b.Workload.Seed, 10), strconv.FormatUint(other.Workload.Seed, 10))
	add("the cluster", b.Target.Profile, other.Target.Profile)
	add("the driver", b.Target.DriverLabel(), other.Target.DriverLabel())
	add("the settings of the cluster", strings.Join(b.Target.Settings, " "), strings.Join(other.Target.Settings, " "))
	add("the machine", b.Machine.String(), other.Machine.String())
	return all
}

// SettingsDiff returns {key, b's value, other's value} for the effective settings and system properties that
// differ between two baselines of one target; a missing value is "". The baselines stay comparable, because
// such a setting may be the very change under test.
func (b *Baseline) SettingsDiff(other *Baseline) [][3]string {
	if b.Target.Profile != other.Target.Profile {
		return nil
	}
	return append(diffSettings(b.Target.InForce, other.Target.InForce), diffSettings(b.System, other.System)...)
}

// SharesRuns reports whether two baselines have a run in common.
func (b *Baseline) SharesRuns(other *Baseline) bool {
	return slices.ContainsFunc(b.Runs, func(r BaselineRun) bool {
		return slices.ContainsFunc(other.Runs, func(o BaselineRun) bool { return o.ID == r.ID && o.Started.Equal(r.Started) })
	})
}

// Subject names the workload, the target and the driver in a few words.
func (b *Baseline) Subject() i18n.Message {
	return i18n.Sprintf("%s on %s with %s", orNone(b.Workload.Name), orNone(b.Target.Profile), orNone(b.Target.DriverLabel()))
}

// ShortHash returns the first characters of a checksum.
func ShortHash(hash string) string { return hash[:min(12, len(hash))] }

func orNone(s string) string { return cmp.Or(s, "none") }

// String describes the machine in a few words.
func (m BaselineMachine) String() string {
	return fmt.Sprintf("%s, %s, %d GiB", orNone(m.CPU), CoresOf(m.Cores, m.CPULimit), m.MemoryGiB)
}

// Encode returns the text of the baseline file, with one metric or run a line, so that
// a diff shows what changed.
func (b *Baseline) Encode() ([]byte, error) {
	var out bytes.Buffer
	var err error
	line := func(before string, v any, after string) {
		text, e := json.Marshal(v)
		err = errors.Join(err, e)
		out.WriteString(before + string(text) + after)
	}

	line("{\n  \"schema\": ", b.Schema, ",\n")
	line("  \"workload\": ", b.Workload, ",\n")
	line("  \"target\": ", b.Target, ",\n")
	line("  \"machine\": ", b.Machine, ",\n")
	if len(b.System) > 0 {
		line("  \"system\": ", b.System, ",\n")
	}

	separator := [2]string{"\n    ", ",\n    "} // before the first element of a list, and before the others
	out.WriteString("  \"runs\": [")

	for i, r := range b.Runs {
		line(separator[min(i, 1)], r, "")
	}

	out.WriteString("\n  ],\n  \"metrics\": [")

	for i, m := range b.Metrics {
		line(separator[min(i, 1)], m, "")
	}

	out.WriteString("\n  ]\n}\n")
	if err != nil {
		return nil, i18n.Errorf("encode the baseline: %w", err)
	}
	return out.Bytes(), nil
}

// maxBaseline bounds the size of a baseline file. It is enough for a thousand metrics of a thousand runs.
const maxBaseline = 16 << 20

// ReadBaseline reads and validates a baseline file.
func ReadBaseline(path string) (*Baseline, error) {
	body, err := readLimited(dirFiles(""), path, maxBaseline)
	if err != nil {
		return nil, i18n.Errorf("read the baseline: %w", err)
	}

	if schema, ok := readSchema(body); ok && schema != BaselineSchema {
		return nil, i18n.Errorf("%s: %w: %w", path, ErrBaseline, i18n.Errorf("its schema is %q, wanted %q", schema, BaselineSchema))
	}

	b := &Baseline{}
	if err := json.Unmarshal(body, b); err != nil {
		return nil, i18n.Errorf("%s: %w: %w", path, ErrBaseline, describeJSONError(err))
	}
	if err := b.check(); err != nil {
		return nil, i18n.Errorf("%s: %w: %w", path, ErrBaseline, err)
	}

	return b, nil
}

func (b *Baseline) check() error {
	if len(b.Metrics) == 0 {
		return i18n.Errorf("it has no metrics")
	}

	seen := map[string]bool{}
	for _, m := range b.Metrics {
		switch {
		case m.Name == "" || seen[m.Name]:
			return i18n.Errorf("the metric %q is listed twice, or has no name", m.Name)
		case m.Better != Lower.String() && m.Better != Higher.String():
			return i18n.Errorf("%s: better is %q, wanted lower or higher", m.Name, m.Better)
		case len(m.Values) != len(b.Runs):
			return i18n.Errorf("%s has %d {value|values} for %d {run|runs}", m.Name, len(m.Values), len(b.Runs))
		case m.MinEffect < 0 || m.MinEffect > 1: // 30 probably means 30%, and would hide any change
			return i18n.Errorf("%s: minEffect is %v; want a share such as 0.1", m.Name, m.MinEffect)
		}

		seen[m.Name] = true
	}

	return nil
}

// Direction says whether lower or higher values of the metric are better.
func (m *BaselineMetric) Direction() Direction {
	if m.Better == Higher.String() {
		return Higher
	}
	return Lower
}

// Numbers returns the values, with NaN for each run that did not measure the metric.
func (m *BaselineMetric) Numbers() []float64 {
	out := make([]float64, len(m.Values))
	for i, v := range m.Values {
		out[i] = math.NaN()
		if v != nil {
			out[i] = *v
		}
	}
	return out
}

// InheritFrom makes the new baseline b a successor of old: b keeps only the metrics that old has, with their
// MinEffect. InheritFrom returns the names of the dropped metrics. If the text of the workload has changed, b keeps
// all its metrics, because some metrics may be new. The metrics in named are always kept.
func (b *Baseline) InheritFrom(old *Baseline, named ...string) (dropped []string) {
	b.Metrics = slices.DeleteFunc(b.Metrics, func(m BaselineMetric) bool {
		known := b.Workload.SHA256 != old.Workload.SHA256 || slices.Contains(named, m.Name) ||
			old.Metric(m.Name) != nil
		if !known {
			dropped = append(dropped, m.Name)
		}
		return !known
	})

	for i := range b.Metrics {
		if o := old.Metric(b.Metrics[i].Name); o != nil {
			b.Metrics[i].MinEffect = o.MinEffect
		}
	}

	return dropped
}
