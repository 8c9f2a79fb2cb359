//go:build e2e || diagnosis

package diagnosis

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

// truth is an injected cause, in the terms of results.Finding.
type truth struct {
	Cause results.Cause `json:"cause"`
	Where string        `json:"where"`
	Part  string        `json:"part"`
	Size  string        `json:"size"` // for the reader
}

func (want *truth) matches(f results.Finding) bool {
	return f.Cause == want.Cause && f.Where == want.Where && (want.Part == "" || f.Part == want.Part)
}

// scenario is one case of the test. Its exported fields are the file truth.json.
type scenario struct {
	Causes []*truth `json:"causes"`
	Busy   bool     `json:"busy"`

	name   string
	target target
	random *rand.Rand

	layout      layout
	syncSlaves  bool // in the layout durable
	fastFailure bool
	proxied     bool   // in the layout plain
	driver      string // with the suffix -grpc, the driver gets the proxy's gRPC port

	topic, group                   string
	rate, queues, members, threads int // per second, per broker, per group and per member
	duration, processing           time.Duration
	producerKeys, consumerKeys     string // further keys of the workload

	// What these steps inject ends with their test. Most causes precede the run, which so has no healthy time to compare with.
	beforeRun []func(*testing.T, *cluster)
	duringRun []func(*testing.T, *cluster, *harness.Process)
}

// newScenario draws a healthy case. Its settings vary as those of the other cases do, so that they reveal no cause.
func newScenario(on target, kind string, seed int) *scenario {
	s := &scenario{Causes: []*truth{}, name: fmt.Sprintf("%s-%d", kind, seed), target: on, duration: 8 * time.Second}
	s.random = rand.New(rand.NewPCG(uint64(seed), uint64(crc32.ChecksumIEEE([]byte(string(on)+kind)))))
	s.layout, s.syncSlaves, s.fastFailure = pick(s, plain, durable), pick(s, true, false), pick(s, true, false)
	s.driver = pick(s, "wire", "client-go")
	s.topic, s.group = fmt.Sprintf("orders%04d", s.random.IntN(10000)), pick(s, "billing", "shipping")
	s.rate, s.queues, s.members, s.threads = pick(s, 160, 200, 240), pick(s, 4, 6), pick(s, 1, 2, 4), pick(s, 8, 20)
	s.processing = s.drawMillis(1, 8)
	s.producerKeys = pick(s, "", "keys: zipf", "keys: uniform") // keys choose the queue only if the messages are ordered
	return s
}

func pick[T any](s *scenario, choices ...T) T { return choices[s.random.IntN(len(choices))] }

// draw returns a number whose logarithm is uniformly distributed.
func (s *scenario) draw(low, high float64) float64 {
	return low * math.Pow(high/low, s.random.Float64())
}

func (s *scenario) drawMillis(low, high float64) time.Duration {
	return time.Duration(math.Round(s.draw(low, high))) * time.Millisecond
}

func (s *scenario) useProxy() {
	s.layout, s.proxied, s.driver = plain, true, pick(s, "wire", "client-go", "wire-grpc", "wire-grpc")
}

func (s *scenario) endpoint(c *cluster) string {
	if strings.HasSuffix(s.driver, "-grpc") {
		return c.Endpoints(profiles.GRPC)[0]
	}
	return c.Endpoints(profiles.Remoting)[0]
}

func (s *scenario) workload() string {
	return fmt.Sprintf(`topics: {%s: {queues: %d}}
producers: {shop: {%s}}
consumers: {%s: {members: %d, threads: %d, processing: %dms, %s}}
phases:
  warm-up: {duration: 1s, arrivals: %[9]d/s}
  load: {duration: %[10]s, arrivals: %[9]d/s}
  drain: {duration: 500ms}
`, s.topic, s.queues, s.producerKeys, s.group, s.members, s.threads, s.processing.Milliseconds(), s.consumerKeys,
		s.rate, s.duration)
}

// run injects the causes for the rest of t, and replaces dir with the record of a run, its output and the truth.
func (s *scenario) run(t *testing.T, c *cluster, dir string) *results.Run {
	role := "ASYNC_MASTER"
	if s.layout == durable && s.syncSlaves {
		role = "SYNC_MASTER"
	}

	for _, m := range masters {
		harness.Must(t, c.admin(m).UpdateConfig(t.Context(), admin.Broker, "brokerRole", role))
	}

	for _, n := range c.Nodes() {
		if n.Role == profiles.RoleBroker && n.Kind == profiles.Java {
			harness.Must(t, c.admin(n.Name).UpdateConfig(t.Context(), admin.Broker, "brokerFastFailureEnable", fmt.Sprint(s.fastFailure)))
		}
	}

	if s.Busy {
		for range runtime.NumCPU() {
			startHog(t)
		}
	}

	for _, step := range s.beforeRun {
		step(t, c)
	}

	args := []string{"--driver", strings.TrimSuffix(s.driver, "-grpc")}
	if s.proxied {
		args = append(args, "--endpoint", s.endpoint(c))
	}

	harness.Must(t, os.RemoveAll(dir))
	p := startRun(t, c, s.workload(), dir, args...)
	for _, step := range s.duringRun {
		step(t, c, p)
	}

	run := awaitRun(t, p, dir)
	text, err := json.Marshal(s)
	harness.Must(t, err)
	writeFile(t, dir, "truth.json", string(text)+"\n")
	writeFile(t, dir, "output.txt", p.Output.String())
	return run
}

// isFoundIn reports whether all causes are among the findings.
func (s *scenario) isFoundIn(findings []results.Finding) bool {
	return !slices.ContainsFunc(s.Causes, func(want *truth) bool { return !slices.ContainsFunc(findings, want.matches) })
}

func startRun(t testing.TB, c profiles.Cluster, workload, out string, args ...string) *harness.Process {
	dir := t.TempDir()
	args = append([]string{"run", writeFile(t, dir, "load.yaml", workload), "--namesrv", c.NameServers()[0], "--out", out}, args...)
	cmd := exec.Command(harness.Program(t, "rmqbench"), args...)
	cmd.Dir = dir
	return harness.Start(t, cmd)
}

// awaitRun accepts any exit code, because a slow run may well fail or be invalid. The run must have had a load.
func awaitRun(t *testing.T, p *harness.Process, out string) *results.Run {
	exit := p.AwaitExit()
	record, err := runner.Open(out)
	if err != nil || len(record.Run.Phases) == 0 {
		t.Fatalf("the run (%v) has no record of a load (%v):\n%s", exit, err, p.Output)
	}
	return &record.Run
}
