//go:build diagnosis

package diagnosis

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

var (
	targetsFlag = flag.String("targets", "refbroker,5.3.3,4.9.7,5.5.0", "refbroker and versions of Apache RocketMQ, with commas")
	causesFlag  = flag.String("causes", "", "the causes of the runs with one cause, with commas (default: all)")
	fromFlag    = flag.Int("from", 1, "the first seed")
	seedsFlag   = flag.Int("seeds", -1, "seeds for each cause and target; -1: 5 on refbroker and 5.3.3, else 1")
	healthyFlag = flag.Int("healthy", -1,
		"healthy runs for each target, every third on a busy machine; -1: 15 on refbroker and 5.3.3")
	pairsFlag = flag.Int("pairs", -1, "runs with two causes for each target; -1: 10 on refbroker and 5.3.3")
	keepFlag  = flag.String("keep", "", "the directory that keeps each run, as TARGET/CASE-SEED")
)

// pairedCauses can be combined. Those in a broker come first, and each pair has at least one of them.
var pairedCauses = []results.Cause{
	results.CauseDisk, results.CauseNetworkDelay, results.CausePacketLoss, results.CauseReplication, results.CauseSlaveDown,
	results.CauseBrokerCPU, results.CausePauses, results.CauseConsumerThreads, results.CauseSlowMember, results.CauseIdleMembers,
}

// TestBlind runs one case at a time, because each would be a cause of slowness for the others.
func TestBlind(t *testing.T) {
	harness.Program(t, "rmqbench")
	keep, err := filepath.Abs(cmp.Or(*keepFlag, t.TempDir()))
	harness.Must(t, err)
	t.Setenv("TMPDIR", "/dev/shm") // a real disk may be slow in a run that counts as healthy

	for name := range strings.SplitSeq(*targetsFlag, ",") {
		t.Run(name, func(t *testing.T) {
			byLayout := map[layout][]*scenario{}
			total := score{matrix: map[string]map[string]int{}}

			for _, s := range drawScenarios(t, target(name)) {
				byLayout[s.layout] = append(byLayout[s.layout], s)
			}

			for _, l := range slices.Sorted(maps.Keys(byLayout)) {
				t.Run(string(l), func(t *testing.T) { runScenarios(t, byLayout[l], filepath.Join(keep, name), &total) })
			}

			fmt.Printf("\n### %s\n\n%s\n", name, total.formatMatrix())
			total.checkLimits(t)
		})
	}
}

func drawScenarios(t *testing.T, on target) (all []*scenario) {
	count := func(requested, onMainTargets, onOthers int) int {
		switch {
		case requested >= 0:
			return requested
		case on == refbroker || on == "5.3.3":
			return onMainTargets
		}
		return onOthers
	}

	known := slices.Sorted(maps.Keys(injectors))
	selected := strings.FieldsFunc(*causesFlag, func(r rune) bool { return r == ',' })
	for _, name := range selected {
		harness.Must(t, harness.Expect(slices.Contains(known, results.Cause(name)), "-causes: %q is none of %v", name, known))
	}

	for i := range count(*seedsFlag, 5, 1) {
		for _, cause := range known {
			if on.supports(cause) && (len(selected) == 0 || slices.Contains(selected, string(cause))) {
				all = append(all, newScenario(on, string(cause), *fromFlag+i).addCauses(cause))
			}
		}
	}

	for i := range count(*healthyFlag, 15, 0) {
		seed := *fromFlag + i
		s := newScenario(on, "healthy", seed)
		s.Busy = seed%3 == 0
		if seed%4 == 0 && on.supports(results.CauseProxy) {
			s.useProxy()
		}
		all = append(all, s)
	}

	for i := range count(*pairsFlag, 10, 0) {
		s := newScenario(on, "pair", *fromFlag+i)
		first := s.random.IntN(slices.IndexFunc(pairedCauses, results.Cause.IsInLoad))
		second := pick(s, slices.Delete(slices.Clone(pairedCauses), first, first+1)...)
		all = append(all, s.addCauses(pairedCauses[first], second))
	}

	return all
}

// runScenarios runs cases of one target and layout on one cluster.
func runScenarios(t *testing.T, all []*scenario, dir string, total *score) {
	on := all[0].target
	l := all[0].layout
	began := time.Now()
	c := startCluster(t, on, l, injectedFaults...)

	// awaitHealthy loads the cluster until no send fails. That warms its JVMs, and lets its slaves connect.
	awaitHealthy := func(driver string, proxied bool, d time.Duration) {
		s := newScenario(on, "warm-up", 0)
		s.layout = l
		s.syncSlaves = true
		s.fastFailure = false
		s.driver = driver
		s.proxied = proxied
		s.duration = d

		harness.Attempt(t, func() error {
			load := s.run(t, c, t.TempDir()).Phases[1]
			fmt.Printf("%s: mean ms without a fault (%s):%s\n", on, driver, describeLoad(load))
			failed := func(o results.Operation) bool { return o.Name == results.OpSend && o.Failures() > 0 }
			return harness.Expect(!slices.ContainsFunc(load.Operations, failed), "sends fail without a fault")
		})
	}
	if on != refbroker {
		awaitHealthy("wire", false, 5*time.Second)
		awaitHealthy("client-go", false, 3*time.Second)
		if slices.ContainsFunc(all, func(s *scenario) bool { return s.proxied }) {
			awaitHealthy("wire", true, 2*time.Second)
			awaitHealthy("wire-grpc", true, 15*time.Second)
		}
	}

	fmt.Printf("%s: the cluster %s is ready after %.0f s\n", on, l, time.Since(began).Seconds())

	for _, s := range all {
		t.Run(s.name, func(t *testing.T) {
			began := time.Now()
			run := s.run(t, c, filepath.Join(dir, s.name))
			line := fmt.Sprintf("%-7s %s/%s (%s, %.0f s): injected", total.add(s, run.Diagnosis.Findings), on, s.name, s.driver,
				time.Since(began).Seconds())
			for _, want := range s.Causes {
				line += fmt.Sprintf(" [%s %s %s: %s]", want.Cause, want.Where, want.Part, want.Size)
			}

			line += "; found"
			for _, f := range run.Diagnosis.Findings {
				line += fmt.Sprintf(" [%s %s %s]", f.Cause, f.Where, f.Part)
			}

			fmt.Printf("%s; mean ms:%s\n", line, describeLoad(run.Phases[min(1, len(run.Phases)-1)]))
		})

		if slices.ContainsFunc(s.Causes, func(want *truth) bool { return want.Cause == results.CauseSlaveDown }) {
			awaitHealthy("wire", false, 500*time.Millisecond)
		}
	}
}

// describeLoad shows whether an injection had its effect.
func describeLoad(p results.Phase) (text string) {
	for _, o := range p.Brokers {
		if o.Latency.Count > 0 && (o.Name == results.OpSend || o.Name == results.OpReceive) {
			text += fmt.Sprintf(" %s/%s=%.1f", o.Broker, o.Name, o.Latency.Mean/1000)
		}
		if o.Failures() > 0 {
			text += fmt.Sprintf(" %s/%s=%v", o.Broker, o.Name, o.Errors)
		}
	}

	return text
}
