package main

import (
	"strings"
	"testing"
	"time"
)

// samplesOf returns samples with these values, and a CPU time in microseconds.
func samplesOf(cpu float64, values ...float64) (all []sample) {
	for _, v := range values {
		all = append(all, sample{Value: v, CPU: time.Duration(cpu * 1e3)})
	}
	return all
}

// wantInOrder checks that a text contains the parts, one after the other.
func wantInOrder(t *testing.T, text string, parts ...string) {
	t.Helper()

	rest := text
	for _, part := range parts {
		var found bool
		_, rest, found = strings.Cut(rest, part)
		if !found {
			t.Fatalf("%q is missing or out of place in\n%s", part, text)
		}
	}
}

// Leads and targets refer to the version of Java that is better at that metric, and need five valid samples.
func TestResultsTable(t *testing.T) {
	t.Parallel()

	invalid := sample{Value: 1, Invalid: true, Note: "late"}
	fiveOf := func(cpu, v float64) []sample { return samplesOf(cpu, v-2, v-1, v, v+1, 30*v) }
	lines := []line{
		{row{title: "send", unit: perSecond, goal: goal{value: 2, cpu: 5}}, map[string][]sample{
			goName: fiveOf(2, 3000), oldName: fiveOf(3, 2000), limitName: fiveOf(0, 6000),
			"java-5.3.3": fiveOf(9, 1000), "java-5.5.0": fiveOf(12, 1500),
		}},
		{row{title: "lateness", unit: millis, goal: goal{value: 2}}, map[string][]sample{
			goName: append(samplesOf(0, 20), invalid, invalid), "java-5.3.3": samplesOf(0, unbounded), "java-5.5.0": samplesOf(0, 10),
		}},
		{row{title: "memory", unit: megabytes, goal: goal{atMost: 200}},
			map[string][]sample{goName: samplesOf(0, 201), "java-5.3.3": {invalid}}},
	}

	const want = `|  | Go | old Go | Java 5.3.3 | Java 5.5.0 | lead over Java | target | over old Go | Go / limit |
|:--|--:|--:|--:|--:|--:|--:|--:|--:|
| send | 3,000 msg/s | 2,000 msg/s | 1,000 msg/s | 1,500 msg/s | 2× (0.067–60.0) | 2×: met | 1.50× (0.050–45.0) | 0.50 |
| … CPU per message | 2.0 µs | 3.0 µs | 9.0 µs | 12.0 µs | 4.50× | 5×: MISSED | 1.50× |  |
| lateness | 20 ms |  | unbounded | 10 ms | too few rounds (1) |  |  |  |
| memory | 201 MB |  |  |  |  | at most 200: MISSED |  |  |
`
	if got := resultsTable(lines, cpuMetric, p99Metric).Markdown(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}

	wantInOrder(t, notesList(lines), "- lateness: Go has an invalid round, which is left out (late)",
		"- memory: Java 5.3.3 has an invalid")
}

func TestChoose(t *testing.T) {
	t.Parallel()

	all := []stage{
		{rows: []row{{name: "a-1"}, {name: "a-2"}, {name: "net", from: "a-2"}}},
		{long: true, rows: []row{{name: "b-1"}}},
	}
	for patterns, want := range map[string]string{"": "a-1 a-2 net", "a-2": "a-2", "*-1,a-1": "a-1 b-1", "net": "a-2 net"} {
		chosen, err := choose(all, patterns)
		var names []string
		for _, l := range (dataset{}).lines(chosen) {
			names = append(names, l.row.name)
		}
		if got := strings.Join(names, " "); err != nil || got != want {
			t.Errorf("%q: %s, %v; want %s", patterns, got, err, want)
		}
	}

	if _, err := choose(all, "a-1,nope"); err == nil || !strings.Contains(err.Error(), `"nope"`) {
		t.Errorf("got %v", err)
	}
}
