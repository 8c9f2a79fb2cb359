package exporter

import (
	"cmp"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Label values may come from requests, which can name topics, groups and brokers with any bytes. The Prometheus
// library panics on invalid UTF-8, so all metrics with labels must be created here.

// Counter returns a counter whose label values may be any bytes.
func Counter(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.V2.NewCounterVec(prometheus.CounterVecOpts{
		CounterOpts: prometheus.CounterOpts{Name: name, Help: help}, VariableLabels: sanitizedLabels(labels),
	})
}

// Histogram returns a histogram whose label values may be any bytes.
func Histogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return prometheus.V2.NewHistogramVec(prometheus.HistogramVecOpts{
		HistogramOpts: prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, VariableLabels: sanitizedLabels(labels),
	})
}

// Value returns a constant metric. labels alternates names and values, which may be any bytes.
func Value(kind prometheus.ValueType, name, help string, value float64, labels ...string) prometheus.Metric {
	var names, texts []string
	for i := 0; i < len(labels); i += 2 {
		names = append(names, labels[i])
		texts = append(texts, toValidUTF8(labels[i+1]))
	}
	return prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, names, nil), kind, value, texts...)
}

func sanitizedLabels(names []string) prometheus.ConstrainedLabels {
	all := make(prometheus.ConstrainedLabels, len(names))
	for i, name := range names {
		all[i] = prometheus.ConstrainedLabel{Name: name, Constraint: toValidUTF8}
	}
	return all
}

func toValidUTF8(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// labelGatherer gathers the metrics of a node, and adds the labels that all of them have.
type labelGatherer struct {
	prometheus.Gatherer
	labels  []*dto.LabelPair
	log     *slog.Logger
	logOnce sync.Once
}

// illegalInLabelName matches what Prometheus does not allow in a label name. Like Java's nodes, it collapses a
// run of such characters and underscores into one underscore.
var illegalInLabelName = regexp.MustCompile(`^[^a-zA-Z][^a-zA-Z0-9]*|[^a-zA-Z0-9]+`)

func newLabelGatherer(source prometheus.Gatherer, labels map[string]string, forPrometheus bool, log *slog.Logger) *labelGatherer {
	g := &labelGatherer{Gatherer: source, log: log}
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		text := toValidUTF8(labels[name])
		name = toValidUTF8(name)
		if forPrometheus {
			name = illegalInLabelName.ReplaceAllString(name, "_")
		}
		g.labels = append(g.labels, &dto.LabelPair{Name: &name, Value: &text})
	}

	return g
}

// Gather implements prometheus.Gatherer. If some metrics are inconsistent, it returns the others.
func (g *labelGatherer) Gather() ([]*dto.MetricFamily, error) {
	all, err := g.Gatherer.Gather()
	if err != nil && len(all) > 0 {
		g.logOnce.Do(func() { g.log.Error("some metrics are not exported; this is logged only once", "err", err) })
		err = nil
	}

	for _, f := range all {
		for _, m := range f.Metric {
			m.Label = g.join(m.Label)
		}
	}

	return all, err
}

// join returns the sorted labels of a metric and of the node. On a name clash the metric's label wins.
func (g *labelGatherer) join(own []*dto.LabelPair) []*dto.LabelPair {
	all := slices.Concat(own, g.labels)
	slices.SortStableFunc(all, func(a, b *dto.LabelPair) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return slices.CompactFunc(all, func(a, b *dto.LabelPair) bool { return a.GetName() == b.GetName() })
}
