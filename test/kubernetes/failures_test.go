//go:build kubernetes && linux

package kubernetes

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// TestCannotStart checks the one error for each reason why a load cannot start. newLaptop checks that nothing stays.
func TestCannotStart(t *testing.T) {
	t.Run("no kubeconfig", func(t *testing.T) {
		l := newLaptop(t, tester)
		harness.Must(t, os.Remove(l.file("kubeconfig")))
		l.start("run", "steady.yaml")
		l.expectError(exitUsage, "kubeconfig")
	})

	t.Run("no rights", func(t *testing.T) {
		l := newLaptop(t, nobody)
		l.start("run", "steady.yaml")
		l.expectError(exitUsage, "jobs.*secrets.*pods/attach")
	})

	t.Run("no right to delete pods", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "peak.yaml", "--allow-pod-faults")
		l.expectError(exitUsage, "may not delete pods.*role-pod-faults")
	})

	t.Run("pod faults not allowed", func(t *testing.T) {
		l := newLaptop(t, faultTester)
		l.start("run", "peak.yaml")
		l.expectError(exitUsage, "--allow-pod-faults")
	})

	t.Run("image cannot be pulled", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "steady.yaml", "--image", "localhost/missing:1")
		l.expectError(exitFailed, "pull.*localhost/missing:1")
	})

	t.Run("pending", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "steady.yaml", "--cpu", fmt.Sprint(nodeCPUs+1), "--start-timeout", "20s")
		l.expectError(exitFailed, "Insufficient cpu")
	})

	t.Run("quota", func(t *testing.T) {
		l := newLaptop(t, tester)
		kubectl(t, "create", "quota", "pods", "--hard", "pods=1")
		defer kubectl(t, "delete", "quota", "pods")
		kubectl(t, "wait", "quota/pods", "--for", "jsonpath={.status.hard.pods}=1")
		l.start("run", "steady.yaml")
		l.expectError(exitFailed, "exceeded quota")
	})

	t.Run("version mismatch", func(t *testing.T) {
		l := newLaptop(t, tester)
		harness.Must(t, shared.loadImage("localhost/rmqbench:other", otherBuild(t)))
		l.start("run", "steady.yaml", "--image", "localhost/rmqbench:other")
		l.expectError(exitUsage, "build both from one commit")
	})

	t.Run("Ctrl-C while pending", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "steady.yaml", "--cpu", fmt.Sprint(nodeCPUs+1))
		l.await("a pod", func() bool { return podField(t, ownPods, ".metadata.name") != "" })
		l.pressCtrlC()
		l.expectError(exitFailed, "interrupted")
	})
}

// otherBuild returns an image whose rmqbench differs from the laptop's, in its commit if it has one and in its hash.
func otherBuild(t *testing.T) image {
	const name = "usr/local/bin/rmqbench"
	program, err := os.ReadFile(shared.file("image/" + name))
	harness.Must(t, err)
	program = regexp.MustCompile(`vcs\.revision=[0-9a-f]{8}`).ReplaceAll(program, []byte("vcs.revision=00000000"))
	return image{files: fstest.MapFS{name: {Data: append(program, 0), Mode: 0o755}}, config: built.config}
}

// TestCutShort checks that what was measured is kept and marked incomplete, with the cause, and that no message is called lost.
func TestCutShort(t *testing.T) {
	tests := []struct {
		name  string
		cut   func(*testing.T, *laptop)
		cause string
	}{
		{"generator evicted", func(t *testing.T, _ *laptop) { evict(t, secondPod) }, "(?i)generator.*evict"},
		{"generator killed", func(t *testing.T, _ *laptop) { kill(t, secondPod) }, "generator.*137"},
		{"coordinator evicted", func(t *testing.T, _ *laptop) { evict(t, coordinator) }, "(?i)evict"},
		{"coordinator killed", func(t *testing.T, l *laptop) {
			l.leavesTopics = true // only the coordinator can reach the brokers to delete them
			kill(t, coordinator)
		}, "coordinator.*137"},
		{"Ctrl-C", func(_ *testing.T, l *laptop) { l.pressCtrlC() }, "interrupted"},
		{"connection dropped", func(_ *testing.T, l *laptop) { l.api.close() }, `API server was lost: [\w ]{5}`},
		{"connection silent", func(_ *testing.T, l *laptop) { l.api.silent.Store(true) }, "API server"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := newLaptop(t, tester)
			l.start("run", "steady.yaml")
			l.awaitLoad()
			tt.cut(t, l)
			l.expectError(exitFailed, tt.cause)
			if cause := l.expectIncomplete().Verdict.Cause().String(); !regexp.MustCompile(tt.cause).MatchString(cause) {
				t.Errorf("the run's first reason is %q, want %q", cause, tt.cause)
			}
		})
	}

	t.Run("rmqbench killed", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "steady.yaml")
		l.awaitLoad()
		harness.Must(t, l.cmd.Process.Kill())
		l.wait()
		l.expectIncomplete()
	})
}

func (l *laptop) expectIncomplete() *results.Run {
	l.t.Helper()
	run := l.run()
	if run.Verdict.Status != results.Incomplete || acknowledged(run) == 0 || run.Ledger.Lost != 0 {
		l.t.Errorf("the run is %s, with %d messages acknowledged and %d lost", run.Verdict.Status, acknowledged(run), run.Ledger.Lost)
	}
	return run
}

// evict does to a pod what `kubectl drain` does.
func evict(t *testing.T, selector string) {
	pod := podField(t, selector, ".metadata.name")
	cmd := shared.kubectl("create", "--raw", "/api/v1/namespaces/"+namespace+"/pods/"+pod+"/eviction", "--filename", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, pod))
	_, err := output(cmd)
	harness.Must(t, err)
}

// kill sends SIGKILL to a pod's container, without telling Kubernetes.
func kill(t *testing.T, selector string) {
	id := strings.TrimPrefix(podField(t, selector, ".status.containerStatuses[0].containerID"), "containerd://")
	_, err := output(shared.ctr("tasks", "kill", "--signal", "SIGKILL", id))
	harness.Must(t, err)
}
