// Package exportertest scrapes and collects an exporter's metrics in tests.
package exportertest

import (
	"cmp"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Scrape holds metrics by name.
type Scrape map[string]*dto.MetricFamily

// Fetch scrapes the exporter at addr.
func Fetch(t testing.TB, addr string) Scrape {
	t.Helper()

	resp, err := http.Get("http://" + addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	defer http.DefaultClient.CloseIdleConnections()

	parser := expfmt.NewTextParser(model.LegacyValidation)
	all, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		t.Fatal(err)
	}

	return all
}

// Value returns the sum of the metrics of a name that have the labels, name=value.
// Of histograms it is the number of samples.
func (s Scrape) Value(name string, labels ...string) (sum float64) {
	for _, m := range s[name].GetMetric() {
		if !slices.ContainsFunc(labels, func(label string) bool { return !has(m, label) }) {
			sum += cmp.Or(m.GetCounter().GetValue(), m.GetGauge().GetValue(), float64(m.GetHistogram().GetSampleCount()))
		}
	}
	return sum
}

func has(m *dto.Metric, label string) bool {
	return slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName()+"="+l.GetValue() == label })
}

// SameAsJava compares names and labels with those that a Java node served, given as a file with lines "name
// label label…". Metrics whose names begin with one of without must be absent.
func (s Scrape) SameAsJava(t testing.TB, file string, without ...string) {
	t.Helper()

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	java := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, labels, _ := strings.Cut(strings.TrimSpace(line), " ")
		java[name] = labels
		left := slices.ContainsFunc(without, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if missing := s[name] == nil; missing != left {
			t.Errorf("%s is missing: %v, want %v", name, missing, left)
		}
	}

	for name, family := range s {
		if have := labelsOf(family); have != java[name] {
			t.Errorf("%s has the labels %s, in Java %q", name, have, java[name])
		}
	}
}

func labelsOf(f *dto.MetricFamily) string {
	var names []string
	for _, l := range f.Metric[0].Label {
		names = append(names, l.GetName())
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}
