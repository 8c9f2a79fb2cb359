//go:build java

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

// These tests are not parallel. A cold JVM takes both cores, and the Java brokers of other tests would miss their timeouts.

// quickJVMs makes the JVMs of a command cheap to start. A collector of the user's choice replaces the driver's.
var quickJVMs = "JAVA_TOOL_OPTIONS=-XX:+UseSerialGC " + strings.Join(harness.QuickJVM, " ")

// A JVM that dies takes the deliveries of its consumers with it, and they must not count as lost.
func TestLostJVMOfGenerator(t *testing.T) {
	c := distributed(t, "run", "smoke.yaml", "--driver", "client-java", "--set", "java.warmUp=false",
		"--set", "intensity=0.05", "--set", "phases.rush.duration=5m")
	c.Env = append(c.Env, quickJVMs)
	c.start(t)
	c.awaitLoad(t)

	var jvms []int
	for pid, line := range processes(t, c.dir) {
		if strings.Contains(line, "rmqbench.RemotingLibrary") {
			jvms = append(jvms, pid)
		}
	}
	if len(jvms) != 2 {
		t.Fatalf("%d JVMs are running, want one for each generator", len(jvms))
	}

	signal(t, jvms[0], syscall.SIGKILL)
	c.wait(t, 1)

	run := &c.wantPartialRecord(t, "one").Run
	cause := run.Verdict.Cause().Text
	if !strings.Contains(cause, "generator ") || !strings.Contains(cause, "JVM") || run.Ledger.Lost != 0 {
		t.Errorf("%d lost, because %s", run.Ledger.Lost, cause)
	}
	if !strings.HasPrefix(run.Client, "rocketmq-client ") {
		t.Errorf("the record has the client %q", run.Client)
	}
}

func TestGeneratorWithoutJDK(t *testing.T) {
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, cluster.Stop()) })

	const token = runner.TokenEnv + "=0123456789abcdef0123456789abcdef"
	c := rmqbench(t, "run", "smoke.yaml", "--driver", "client-java", "--namesrv", cluster.NameServer(),
		"--generators", "1", "--listen", "127.0.0.1:0")
	c.Env = append(c.Env, token)
	c.start(t)

	generator := rmqbench(t, "generator", "--coordinator", c.process.Await(`Waiting at (\S+)`)[1])
	generator.Env = append(generator.Env, token, "PATH=", "JAVA_HOME=")
	generator.start(t)

	_ = c.Wait()
	c.wantStderrLine(t, "rmqbench: generator 0 (", "install a JDK")
}

// The pods of the fake cluster have no programs on their PATH, like those of the default image.
func TestImageWithoutJDK(t *testing.T) {
	c := new(fakeCluster).command(t, "run", "smoke.yaml", "--driver", "client-java", "--namesrv", "127.0.0.1:1")
	c.Env = append(c.Env, "JAVA_HOME=")
	c.start(t)

	_ = c.Wait()
	c.wantStderrLine(t, "the image has no JDK", "--target java")
	if code := c.ProcessState.ExitCode(); code != 2 {
		t.Errorf("exit code %d, want 2", code)
	}
}
