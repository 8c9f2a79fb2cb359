//go:build diagnosis

package diagnosis

import (
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

var (
	threeSizes = []size{mild, moderate, severe}
	allSizes   = []size{mild, moderate, severe, overload}
)

// bySize returns the value for the size of a trial. The values are in the order of allSizes.
func bySize[T any](tr *trial, values ...T) T { return values[slices.Index(allSizes, tr.Size)] }

// cause is a way to harm a run, and what a user would accept as its diagnosis.
type cause struct {
	name     string
	sizes    []size
	symptoms []results.Symptom
	causes   trueCauses
	// inject adds the cause to a healthy trial, whose place is the afflicted master. It may change the truth.
	inject func(*trial)
}

// trial is a run whose truth is known.
type trial struct {
	*scenario
	truth

	id           string // also the name of its directory
	restartsNode bool   // so that a JVM is cold afterwards
}

func newTrial(set string, c cause, z size, seed int) *trial {
	id := fmt.Sprintf("%s-%s-%d", c.name, z, seed)
	tr := &trial{
		scenario: newScenario(id),
		truth:    truth{Set: set, Name: c.name, Size: z, Symptoms: c.symptoms, Causes: c.causes},
		id:       id,
	}

	tr.Where = tr.broker
	c.inject(tr)
	return tr
}

func (tr *trial) describe(format string, args ...any) { tr.Injected = fmt.Sprintf(format, args...) }

// newHealthyTrial returns a run without a cause. In every third one, other processes keep all CPUs of the machine busy.
func newHealthyTrial(seed int) *trial {
	id := fmt.Sprintf("healthy-%d", seed)
	tr := &trial{scenario: newScenario(id), truth: truth{Set: healthySet, Name: "idle machine"}, id: id}

	// These lengths have no common divisor with 3, so that a busy machine meets every layout and workload.
	layouts := []layout{plain, replicated, plain, durable, replicated, plain, proxied}
	tr.layout = layouts[seed%len(layouts)]
	switch {
	case tr.layout == proxied:
		tr.useProxy()
	case seed%5 == 0:
		tr.useTimers()
	case seed%5 == 1:
		tr.producerKeys = append(tr.producerKeys, "size: 16KiB")
	case seed%10 == 2:
		tr.useJavaClient()
	case seed%10 == 4:
		tr.rate = 600
		tr.threads = 20
	}

	if seed%3 == 0 {
		tr.Name = "busy machine"
		tr.addStep(throughout, func(t *testing.T, _ *cluster) {
			for range runtime.NumCPU() {
				harness.Start(t, exec.Command("sh", "-c", "while :; do :; done"))
			}
		})
	}

	tr.describe("%s, %s, %d/s %v", tr.layout, tr.driver, tr.rate, tr.producerKeys)
	return tr
}

func (s *scenario) useProxy() {
	s.layout = proxied
	s.driver = pick(s, "wire", "client-go", "wire-grpc", "wire-grpc")
}

// useTimers delays all messages by 3 s.
func (s *scenario) useTimers() {
	s.driver = "wire"
	s.producerKeys = append(s.producerKeys, "delay: {after: 3s}")
	s.drain = 10 * time.Second
}

// useJavaClient selects the only driver that can see a change of the route during a short run. The others ask every 30 s.
func (s *scenario) useJavaClient() {
	s.driver = "client-java"
	s.args = append(s.args, "--set", "client.pollNameServerInterval=500")
	s.env = append(s.env, harness.QuickClientJVM())
	s.warmUp = 3 * time.Second
}

// describeStart says when a step is taken.
func describeStart(at time.Duration) string {
	if at == throughout {
		return "throughout"
	}
	return fmt.Sprintf("from %s on", at)
}
