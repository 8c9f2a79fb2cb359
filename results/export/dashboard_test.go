package export

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"rmqbench/results"
)

// scrapeOfAFailover returns the metrics of a run that has measured everything.
func scrapeOfAFailover(t *testing.T) (string, map[string]*dto.MetricFamily) {
	t.Helper()

	m, err := Serve("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	op := results.OpPoint{Planned: 5000, Count: 5000, Errors: 1, P50: 1, P95: 1, P99: 1, P999: 1, Max: 1, Mean: 1, Bytes: 1}
	ops := map[string]results.OpPoint{results.OpSend: op, results.OpReceive: op}
	s := results.Snapshot{Outcomes: map[string]int64{"timeout": 1, "SYSTEM_BUSY": 1, "dropped": 1}, Point: results.Point{
		EndMillis: 3_600_000, SpanMillis: 1000, Ops: ops, Brokers: map[string]map[string]results.OpPoint{"a": ops},
		Lag: map[string]int64{"g": 1}, Nodes: map[string]results.NodePoint{"a": {}}, Rejections: map[string]int64{"2": 1},
		Cluster: []results.NodeState{
			{Name: "a", Type: "broker", Up: new(false)}, {Name: "b", Role: "master", Up: new(true)},
			{Name: "c", Role: "controller leader", Up: new(true)}, {Name: "unknown"},
		},
	}}

	for _, kind := range []string{
		results.LiveFault, results.LiveUndone, results.LiveElected, results.LiveRoute, results.LiveOutage, results.LiveServed,
		results.LiveAction, results.LiveFailed,
	} {
		s.Point.Events = append(s.Point.Events, results.LiveEvent{Kind: kind, Action: "kill", Subject: results.Producers, Outage: 1500})
	}

	m.Begin(&results.Run{ID: "r"})
	m.Update(s)
	s.Point.Events, s.Point.Cluster = nil, nil // a scrape need not fall into the interval of a change
	m.Update(s)
	text := scrape(t, m)
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}

	return text, families
}

func TestFaultMetrics(t *testing.T) {
	t.Parallel()

	before := time.Now()
	text, families := scrapeOfAFailover(t)
	for _, want := range []string{
		`rmqbench_outage_seconds{clients="producers"} 1.5`, `rmqbench_node_up{node="a",role="broker"} 0`,
		`rmqbench_node_up{node="b",role="master"} 1`,
	} {
		if !strings.Contains(text, want+"\n") || strings.Contains(text, `node="unknown"`) {
			t.Fatalf("want %s, and no unknown node, in %s", want, text)
		}
	}

	at := time.Unix(int64(families[descEvent.name].GetMetric()[0].GetGauge().GetValue()), 0).Add(time.Hour)
	if at.Before(before.Add(-time.Second)) || at.After(time.Now()) {
		t.Errorf("an event of an hour before %s has the time %s", before, at.Add(-time.Hour))
	}
}

var (
	selectorSyntax = regexp.MustCompile(`(\w+)\{([^}]*)\}`)
	matcherSyntax  = regexp.MustCompile(`^ ?(\w+)=~?"([^"]*)"$`)
	groupingSyntax = regexp.MustCompile(`by \(([^)]*)\)|^label_values\(.*(, \w+)\)$`)
	templateSyntax = regexp.MustCompile(`\{\{(\w+)\}\}`)
	wordSyntax     = regexp.MustCompile(`[a-zA-Z_]\w*`)
)

// checkQuery returns an error if a query, or a template such as its legend, names a metric, a label or the value of a
// label that is not in the scrape. It accepts only as much of PromQL as the dashboard needs.
func checkQuery(families map[string]*dto.MetricFamily, query, template string) error {
	values := func(metric, label string) (all []string) {
		for _, m := range families[metric].GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == label {
					all = append(all, l.GetValue())
				}
			}
		}
		return all
	}

	for _, selector := range selectorSyntax.FindAllStringSubmatch(query, -1) {
		for matcher := range strings.SplitSeq(selector[2], ",") {
			m := matcherSyntax.FindStringSubmatch(matcher)
			if m == nil {
				return fmt.Errorf("unknown matcher %s", matcher)
			}

			for value := range strings.SplitSeq(m[2], "|") {
				have := values(selector[1], m[1])
				if isVariable := value == "$"+m[1]; len(have) == 0 || (!isVariable && !slices.Contains(have, value)) {
					return fmt.Errorf("%s has no %s=%q", selector[1], m[1], value)
				}
			}
		}
	}

	query = selectorSyntax.ReplaceAllString(query, "$1")
	query = strings.ReplaceAll(query, "and on (job, instance) "+descInfo.name, "") // Prometheus adds these labels
	var labels []string
	if m := groupingSyntax.FindStringSubmatch(query); m != nil {
		labels = wordSyntax.FindAllString(m[1]+m[2], -1)
	}

	isAggregated := strings.HasPrefix(query, "sum") || strings.HasPrefix(query, "max")
	for _, m := range templateSyntax.FindAllStringSubmatch(template, -1) {
		if isAggregated && !slices.Contains(labels, m[1]) {
			return fmt.Errorf("the result has no label %s", m[1])
		}
		labels = append(labels, m[1])
	}

	for _, word := range wordSyntax.FindAllString(query, -1) {
		if slices.Contains(labels, word) || slices.Contains([]string{"sum", "max", "by", "or", "label_values"}, word) {
			continue
		}
		if families[word] == nil {
			return fmt.Errorf("there is no metric %s", word)
		}

		for _, label := range labels {
			if len(values(word, label)) == 0 {
				return fmt.Errorf("%s has no label %s", word, label)
			}
		}
	}

	return nil
}

func TestDashboardQueries(t *testing.T) {
	t.Parallel()
	body, err := os.ReadFile("../../docs/grafana.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Templating struct {
			List []struct{ Name, Type, Query string }
		}
		Annotations struct {
			List []struct{ Expr, TitleFormat, TextFormat, TagKeys string }
		}
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal(body, &dashboard); err != nil {
		t.Fatal(err)
	}
	_, families := scrapeOfAFailover(t)
	checked := 0
	variables := []string{"__all"}
	check := func(query, template string) {
		checked++
		if err := checkQuery(families, query, template); err != nil || !strings.Contains(query, descInfo.name) {
			t.Errorf("%s: %v, or it ignores the selected runs", query, err)
		}
	}
	for _, v := range dashboard.Templating.List {
		variables = append(variables, v.Name)
		if v.Type == "query" {
			check(v.Query, "")
		}
	}
	for _, a := range dashboard.Annotations.List {
		check(a.Expr, a.TitleFormat+a.TextFormat+"{{"+a.TagKeys+"}}")
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			check(target.Expr, target.LegendFormat)
		}
	}
	if all := strings.Count(string(body), `"expr"`) + strings.Count(string(body), `"definition"`); checked != all || all == 0 {
		t.Errorf("%d of %d queries were checked", checked, all)
	}
	for _, m := range regexp.MustCompile(`\$\{?(\w+)`).FindAllStringSubmatch(string(body), -1) {
		if !slices.Contains(variables, m[1]) {
			t.Errorf("there is no variable %s", m[1])
		}
	}

	for _, madeUp := range [][2]string{
		{`sum(rmqbench_happiness)`}, {`rmqbench_phase or rmqbench_mood{phase="x"}`}, {`rmqbench_rate_per_second{topic="send"}`},
		{`rmqbench_rate_per_second{operation=~"send|consume"}`}, {`sum by (broker) (rmqbench_rate_per_second)`},
		{`sum(rmqbench_rate_per_second)`, "{{operation}}"}, {`rmqbench_event_timestamp_seconds`, "{{node}}"},
		{`label_values(rmqbench_run_info, cluster)`}, {`rmqbench_phase{run=~"$run"}`},
	} {
		if checkQuery(families, madeUp[0], madeUp[1]) == nil {
			t.Errorf("%q is accepted", madeUp)
		}
	}
}
