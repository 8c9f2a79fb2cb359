//go:build e2e || java || soak

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
)

// The faults repeat until every query has data, so a stall of the machine only makes the test longer.
const dashboardWorkload = `
topics: {orders: {queues: 2}}
producers: {shop: {timeout: 500ms}}
consumers: {billing: {}}
phases:
  load:
    duration: 10m
    arrivals: 1200/s
    events:
      - {at: 1s, every: 20s, pause: {group: billing, for: 100ms}}
      - {at: 2s, every: 20s, fault: {freeze: master of broker-a, for: 1500ms}}
      - {at: 6s, every: 20s, fault: {kill: master of broker-a, for: 1s}}
limits: {lateness: 1m, drops: 100%}
`

// TestDashboardOnPrometheus has Prometheus scrape a failover, and runs every query of the Grafana dashboard on it.
func TestDashboardOnPrometheus(t *testing.T) {
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skipf("install Prometheus to try the dashboard's queries: %v", err)
	}
	if harness.Race() {
		t.Skip("a p99.9 needs 1,000 sends a second, which is too many under the race detector")
	}

	t.Parallel()

	dashboard, err := os.ReadFile("../../docs/grafana.json")
	if err != nil {
		t.Fatal(err)
	}

	c := rmqbench(t, "run", "w.yaml", "--profile", "go-controller", "--driver", "wire", "--metrics", "127.0.0.1:0")
	if err := os.WriteFile(filepath.Join(c.dir, "w.yaml"), []byte(dashboardWorkload), 0o600); err != nil {
		t.Fatal(err)
	}

	c.start(t)
	begin := time.Now().Unix()
	api := startPrometheus(t, c.process.Await(`http://(\S+)/metrics`)[1])
	variables := strings.NewReplacer("$workload", "w", "$run", ".*")
	labelValues := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	for _, m := range regexp.MustCompile(`"(?:expr|definition)": ("(?:[^"\\]|\\.)*")`).FindAllSubmatch(dashboard, -1) {
		var query string
		if err := json.Unmarshal(m[1], &query); err != nil {
			t.Fatal(err)
		}

		query = variables.Replace(query)
		eventually.NoError(t, func() error {
			path := "query_range?" + url.Values{
				"query": {query}, "start": {fmt.Sprint(begin)}, "end": {fmt.Sprint(time.Now().Unix())}, "step": {"0.5"},
			}.Encode()
			if v := labelValues.FindStringSubmatch(query); v != nil {
				path = "label/" + v[2] + "/values?match[]=" + url.QueryEscape(v[1])
			}

			n := countSeries(t, api+path)
			if n == 0 && !strings.Contains(query, "refused") { // a failover need not cause rejections
				time.Sleep(500 * time.Millisecond) // until the next scrape
				return fmt.Errorf("no data for %s\n%s", query, c.stderr)
			}

			t.Logf("%d series: %s", n, query)
			return nil
		})
	}

	c.process.Await(`» \S+ is the new master of broker-a`)
	signal(t, c.Process.Pid, syscall.SIGINT)
	c.wait(t, 1)
	t.Log(c.stderr)
}

// startPrometheus starts a Prometheus that scrapes target, and returns the URL of its API.
func startPrometheus(t *testing.T, target string) string {
	t.Helper()

	cmd := exec.Command("prometheus", "--config.file=p.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	cmd.Dir = t.TempDir()
	config := fmt.Sprintf("scrape_configs: [{job_name: rmqbench, scrape_interval: 500ms, static_configs: [{targets: [%q]}]}]",
		target)
	if err := os.WriteFile(filepath.Join(cmd.Dir, "p.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	p := harness.Start(t, cmd)
	p.Await("Server is ready")
	return "http://" + p.Await(`"Listening on".* address=(\S+)`)[1] + "/api/v1/"
}

// countSeries returns the number of series or label values in a response of Prometheus.
func countSeries(t *testing.T, url string) int {
	t.Helper()

	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	var response struct {
		Error string
		Data  any
	}
	if err := json.NewDecoder(resp.Body).Decode(&response); err != nil || response.Error != "" {
		t.Fatalf("%s: %v %s", url, err, response.Error)
	}
	if matrix, ok := response.Data.(map[string]any); ok {
		response.Data = matrix["result"]
	}

	list, _ := response.Data.([]any)
	return len(list)
}
