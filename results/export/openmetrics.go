package export

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// family is a metric of OpenMetrics with all its series. A name ends with its unit.
type family struct {
	name, help, unit string
	kind             dto.MetricType
	series           []*series
	byLabels         map[string]*series
}

// series holds the points of one set of labels.
type series struct {
	labels []*dto.LabelPair
	points []point
}

// point is kept small, because a day-long run has millions.
type point struct {
	millis    int64
	value     float64
	histogram *buckets // instead of value
}

func (f *family) addPoint(at time.Time, p point, labels ...string) {
	key := strings.Join(labels, "\xff")
	s := f.byLabels[key]
	if s == nil {
		s = &series{}
		for i := 0; i+1 < len(labels); i += 2 {
			if labels[i+1] != "" { // in OpenMetrics an empty label equals a missing one
				name := labels[i]
				value := replaceUnprintable(labels[i+1])
				s.labels = append(s.labels, &dto.LabelPair{Name: &name, Value: &value})
			}
		}

		if f.byLabels == nil {
			f.byLabels = map[string]*series{}
		}

		f.byLabels[key] = s
		f.series = append(f.series, s)
	}

	p.millis = at.UnixMilli()
	s.points = append(s.points, p)
}

// replaceUnprintable replaces invalid UTF-8 and the characters that a terminal would act on with
// U+FFFD. OpenMetrics has no escape for them, except for the newline.
func replaceUnprintable(label string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			return unicode.ReplacementChar
		}
		return r
	}, label)
}

func (f *family) addGauge(at time.Time, v float64, labels ...string) {
	f.addPoint(at, point{value: v}, labels...)
}

// writeFamilies writes the families, and the final # EOF.
func writeFamilies(w io.Writer, families ...*family) error {
	for _, f := range families {
		if err := f.write(w); err != nil {
			return i18n.Errorf("write %s: %w", f.name, err)
		}
	}

	if _, err := expfmt.FinalizeOpenMetrics(w); err != nil {
		return i18n.Errorf("write the metrics: %w", err)
	}
	return nil
}

// write writes a family in chunks to bound memory. The library repeats the header for each chunk, so it is
// stripped from all but the first.
func (f *family) write(w io.Writer) error {
	var text bytes.Buffer
	first := true
	for _, s := range f.series {
		for part := range slices.Chunk(s.points, 1000) {
			text.Reset()
			if _, err := expfmt.MetricFamilyToOpenMetrics(&text, f.toProto(s.labels, part)); err != nil {
				return err
			}

			for !first && bytes.HasPrefix(text.Bytes(), []byte("# ")) {
				_, _ = text.ReadBytes('\n') // a header line always ends with a newline
			}

			first = false
			if _, err := text.WriteTo(w); err != nil {
				return err
			}
		}
	}

	return nil
}

// toProto returns the family with only some points of one series.
func (f *family) toProto(labels []*dto.LabelPair, points []point) *dto.MetricFamily {
	out := &dto.MetricFamily{Name: &f.name, Help: &f.help, Type: &f.kind}
	if f.unit != "" {
		out.Unit = &f.unit
	}

	for i := range points {
		p := &points[i]
		m := &dto.Metric{Label: labels, TimestampMs: &p.millis}
		if p.histogram != nil {
			m.Histogram = p.histogram.toCumulative()
		} else {
			m.Gauge = &dto.Gauge{Value: &p.value}
		}
		out.Metric = append(out.Metric, m)
	}

	return out
}

// resultFamilies maps each unit of results.Metric to a family, and to the factor that converts to its base
// unit.
var resultFamilies = map[string]struct {
	name, unit string
	each       float64
}{
	"us":    {"rmqbench_result_seconds", "seconds", 1e-6},
	"/s":    {"rmqbench_result_per_second", "", 1},
	"B/s":   {"rmqbench_result_bytes_per_second", "", 1},
	"ratio": {"rmqbench_result_ratio", "ratio", 1},
	"bytes": {"rmqbench_result_bytes", "bytes", 1},
	"":      {"rmqbench_result", "", 1},
}

// OpenMetrics writes the metrics of runs without warm-ups, and their latency histograms. All samples are
// timestamped with the end of their run.
func OpenMetrics(w io.Writer, recs []*results.Record) error {
	info := &family{name: "rmqbench_run_info", help: "Identity of a run, its target and its machine; always 1."}
	info.kind = dto.MetricType_GAUGE

	latency := &family{
		name: "rmqbench_phase_latency_seconds",
		unit: "seconds",
		kind: dto.MetricType_HISTOGRAM,
		help: "Latencies of a phase: from the intended time, from the call, or of failed messages.",
	}

	findings := &family{
		name: "rmqbench_finding_info",
		help: "A reason for which a run was slow; always 1.",
		kind: dto.MetricType_GAUGE,
	}

	all := []*family{info, findings, latency}
	byUnit := map[string]*family{}
	for _, unit := range []string{"us", "/s", "B/s", "ratio", "bytes", ""} {
		byUnit[unit] = &family{
			name: resultFamilies[unit].name,
			unit: resultFamilies[unit].unit,
			kind: dto.MetricType_GAUGE,
			help: "Metrics of a run, by the names that thresholds and comparisons use.",
		}
		all = append(all, byUnit[unit])
	}

	names := runNames(recs)
	for i, r := range recs {
		run, at := &r.Run, r.Run.Finished
		info.addGauge(at, 1, "run", names[i], "workload", run.Workload.Name, "profile", run.Profile.Name, "driver", run.Driver,
			"protocol", run.Protocol, "status", string(run.Verdict.Status), "result", string(run.Result()),
			"version", run.Tool.Version, "commit", run.Tool.Commit, "workload_sha256", run.Workload.SHA256,
			"cpu", run.Environment.CPU, "kernel", run.Environment.Kernel)

		for k, f := range run.Diagnosis.Findings {
			findings.addGauge(at, 1, "run", names[i], "rank", strconv.Itoa(k+1), "cause", string(f.Cause), "where", f.Where,
				"part", f.Part,
				"phase", f.Phase, "what", f.What.Text, "evidence", f.Evidence.Text, "next_step", f.NextStep.Text)
		}

		latency.addPhaseHistograms(r, names[i])

		for _, m := range finiteMetrics(r) {
			f, ok := byUnit[m.Unit]
			if !ok {
				return i18n.Errorf("the unit %q of %s has no OpenMetrics family", m.Unit, m.Name)
			}
			f.addGauge(at, m.Value*resultFamilies[m.Unit].each, "run", names[i], "name", m.Name, "phase", m.Phase, "group", m.Group,
				"operation", results.AtBroker(m.Operation, m.Broker), "broker", m.Broker)
		}
	}

	return writeFamilies(w, all...)
}

// addPhaseHistograms adds the histogram of each latency of a run, without warm-ups.
func (f *family) addPhaseHistograms(rec *results.Record, runName string) {
	samples := rec.PhaseSamples()
	for _, phase := range rec.Run.Phases {
		for op, timing := range phase.TimedOperations {
			if h := samples[timing.Tag]; h != nil && !phase.Warmup {
				f.addPoint(rec.Run.Finished, point{histogram: buckets{}.plus(h)}, "run", runName, "phase", phase.Name,
					"group", op.Group, "operation", results.AtBroker(op.Name, op.Broker), "broker", op.Broker, "from", timing.From)
			}
		}
	}
}

// TimelineOpenMetrics writes every interval of runs, with the time of its end. The
// names are those of a live run at --metrics, which lacks only the samples. Prometheus imports the file with
// `promtool tsdb create-blocks-from openmetrics`.
func TimelineOpenMetrics(w io.Writer, recs []*results.Record) error {
	var families []*family
	byDesc := map[*description]*family{}
	for _, d := range slices.Concat(totalDescs[:], brokerDescs[:],
		[]*description{descPlannedRate, descLag, descCPU, descMemory, descBacklog, descLate}) {
		f := &family{name: d.name, help: d.help, kind: dto.MetricType_GAUGE}
		if !strings.HasSuffix(d.name, "_per_second") { // which is not a unit of OpenMetrics
			f.unit = d.name[strings.LastIndexByte(d.name, '_')+1:]
		}
		families = append(families, f)
		byDesc[d] = f
	}

	bySample := map[string]*family{}
	for i, name := range runNames(recs) {
		run := &recs[i].Run
		knowsBacklog := run.HasConsumers()
		_ = recs[i].EachPoint(func(p results.Point) error { // the callback never fails
			at := run.Started.Add(time.Duration(p.EndMillis) * time.Millisecond)
			intervalGauges(&p, knowsBacklog, func(d *description, v float64, values ...string) {
				labels := []string{"run", name}
				for k, value := range values {
					labels = append(labels, d.labels[k], value)
				}
				byDesc[d].addGauge(at, v, labels...)
			})

			eachSample(&p.Samples, func(m sampleMetric, v float64, labels ...string) {
				if bySample[m.name] == nil {
					bySample[m.name] = m.newFamily()
					families = append(families, bySample[m.name])
				}
				bySample[m.name].addGauge(at, v*cmp.Or(resultFamilies[m.unit].each, 1), append([]string{"run", name}, labels...)...)
			})
			return nil
		})
	}

	return writeFamilies(w, families...)
}
