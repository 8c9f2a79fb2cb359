//go:build java

package service

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// search is a service, and how `rmqbench capacity` is asked for its limit.
type search struct {
	broker, view string // the view is watch, match or both
	maxRate      int
	threshold    string
	scenario     // with the intention harmed, the service must get no limit
}

func allSearches() []search {
	service := func(kind string, members, threads, millis int) scenario {
		name := fmt.Sprintf("%dx%dx%dms", members, threads, millis)
		return scenario{kind: kind, name: name, size: size{Members: members, Threads: threads}, millis: millis}
	}
	broken := func(kind, name, option string) scenario {
		return scenario{kind: kind, name: name, intended: harmed, options: []string{option}, hasDefaultRetries: true}
	}

	return []search{
		{"go", "watch", 80, "", service("concurrent", 1, 10, 200)},
		{"java", "match", 150, "sale.results.flow.p95 <= 500ms", service("concurrent", 1, 10, 200)},
		{"go", "watch", 400, "", service("concurrent", 1, 200, 1000)},
		{"java", "both", 1000, "", service("concurrent", 2, 6, 400)},
		{"java", "watch", 100, "", service("orderly", 1, 20, 200)},
		{"go", "match", 30, "", service("orderly", 1, 10, 300)},
		{"java", "watch", 100, "", service("pop", 1, 10, 500)},
		{"go", "both", 200, "lag bounded", service("pop", 1, 16, 250)},
		{"go", "watch", 500, "lag bounded", service("grpc", 1, 10, 300)},
		{"java", "both", 60, "", service("grpc", 1, 8, 400)},

		{"go", "watch", 80, "", broken("concurrent", "failing", "-DfailPercent=100")},
		{"java", "watch", 80, "", broken("pop", "failing", "-DfailPercent=100")},
		{"go", "watch", 80, "", broken("grpc", "failing", "-DfailPercent=100")},
		{"go", "both", 80, "", broken("concurrent", "dropping", "-DdropEvery=1")},
	}
}

// TestCapacity compares the limit that a search finds with the one that the service's log shows.
func TestCapacity(t *testing.T) {
	if *trialsFlag == 0 {
		t.Skip("run `make test-service-capacity`")
	}
	if *programFlag != "" {
		harness.Prebuilt["rmqbench"] = *programFlag
	}

	keep := cmp.Or(*keepFlag, t.TempDir())
	clusters := &clusterPool{owner: t, started: map[string]*cluster{}}
	slots := make(chan struct{}, *trialsFlag)

	var running sync.WaitGroup
	for _, s := range allSearches() {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()

			name := strings.Join([]string{s.broker, s.kind, s.view, s.name}, "-")
			t.Run(name, func(t *testing.T) {
				tr := &trial{
					scenario: s.withDefaults(), t: t, cluster: clusters.get(t, s.broker, false),
					group: name, topic: "orders-" + name, dir: filepath.Join(keep, name),
				}
				tr.checkSearch(tr.runSearch(s))
			})
		})
	}
	running.Wait()
}

func (tr *trial) runSearch(s search) (*results.Capacity, time.Duration) {
	harness.Must(tr.t, os.RemoveAll(tr.dir))
	harness.Must(tr.t, os.MkdirAll(tr.dir, 0o755))
	tr.writeFile("service.yaml", []byte(tr.searchWorkload(s)))

	tr.provision()
	if s.view != "watch" {
		tr.createTopic(tr.topic+"-results", tr.queuesPerMaster())
		tr.options = append(tr.options, "-DresultTopic="+tr.topic+"-results")
	}
	for range tr.size.Members {
		tr.startInstance()
	}
	tr.awaitService()

	cmd := exec.Command(harness.Program(tr.t, "rmqbench"), "capacity", "service.yaml", "--yes", "--out", "search",
		"--namesrv", tr.cluster.NameServers()[0], "--max-rate", fmt.Sprint(s.maxRate, "/s"))
	cmd.Dir = tr.dir

	began := time.Now()
	output, _ := cmd.CombinedOutput() // the verdict is in the record
	tr.writeFile("rmqbench.txt", output)

	found, err := results.OpenCapacity(filepath.Join(tr.dir, "search"))
	if err != nil {
		tr.t.Fatalf("%v:\n%s", err, output)
	}
	return found, time.Since(began)
}

func (tr *trial) searchWorkload(s search) string {
	lines := []string{
		`topics: {TOPIC: }`,
		`producers: {checkout: {topic: TOPIC, keys: "order-{{uuid}}"}}`,
		`phases: {sale: {duration: 30s, arrivals: 30/s}}`,
		`limits: {lateness: 10s}`, // many searches share the machine
		`thresholds: [` + s.threshold + `]`,
	}
	if s.view != "match" {
		lines = append(lines, `watch: {`+tr.group+`: {topic: TOPIC}}`)
	}
	if s.view != "watch" {
		lines[0] = `topics: {TOPIC: , TOPIC-results: }`
		lines = append(lines, `consumers: {results: {topic: TOPIC-results, match: key}}`)
	}
	return strings.ReplaceAll(strings.Join(lines, "\n"), "TOPIC", tr.topic)
}

func (tr *trial) checkSearch(found *results.Capacity, took time.Duration) {
	rate := found.Result.Rate
	if took > 5*time.Minute {
		tr.t.Errorf("the search took %s", took)
	}

	if tr.intended == harmed {
		tr.t.Logf("%s: %s after %.0f s: %s", tr.group, found.Verdict(), took.Seconds(), found.Problem)
		if rate > 0 || found.Problem.IsZero() {
			tr.t.Errorf("want no limit and the reason, but the limit is %.1f/s", rate)
		}
		return
	}

	limit := tr.loggedLimit()
	tr.t.Logf("%s: %s, %.1f/s of %.1f/s (%.2f) after %.0f s, bottleneck %s",
		tr.group, found.Verdict(), rate, limit, rate/limit, took.Seconds(), found.Result.Bottleneck)
	if rate < 0.9*limit || rate > 1.1*limit || found.Verdict() != results.ResultPass || !found.IsAboutService() {
		tr.t.Error("want a confirmed limit of the service, within 10%")
	}
}

// loggedLimit corrects the limit of the settings by the time that the calls have really taken.
func (tr *trial) loggedLimit() float64 {
	var planned, taken float64
	for _, c := range tr.readLogs() {
		if c.outcome == succeeded && isOrder(c.key) {
			planned += float64(tr.millis)
			taken += float64(c.at - c.start)
		}
	}
	return tr.limit() * planned / max(1, taken)
}
