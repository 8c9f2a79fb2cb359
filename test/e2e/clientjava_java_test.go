//go:build java

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// These tests are not parallel. A cold JVM takes both cores, and the Java brokers of other tests would miss their timeouts.

// coldJavaClient has the flags of a run with the driver client-java, without the warm-up.
const coldJavaClient = "--driver client-java --set java.warmUp=false"

// startJavaLoad starts a long run with the driver client-java, and returns it with its JVM once the load is running.
func startJavaLoad(t *testing.T) (run *command, jvm int) {
	t.Helper()

	args := "run --out out --rate 20/s --duration 5m --set limits.lateness=1m --set producers.producer.timeout=1m "
	run = rmqbench(t, strings.Fields(args+coldJavaClient)...)
	run.Env = append(run.Env, harness.QuickClientJVM())
	run.start(t)
	run.awaitLoad(t)

	for pid, line := range processes(t, run.dir) {
		if strings.Contains(line, "rmqbench.RemotingLibrary") {
			return run, pid
		}
	}
	t.Fatalf("there is no JVM among %v", processes(t, run.dir))
	return nil, 0
}

func TestClientJavaJVMFails(t *testing.T) {
	for cause, s := range map[string]syscall.Signal{"has ended": syscall.SIGKILL, "did not respond": syscall.SIGSTOP} {
		t.Run(cause, func(t *testing.T) {
			run, jvm := startJavaLoad(t)
			signal(t, jvm, s)
			run.wait(t, 1)

			if output := run.stdout.String() + run.stderr.String(); !strings.Contains(output, cause) {
				t.Errorf("the output does not say that the JVM %s:\n%s", cause, output)
			}

			measured := run.wantPartialRecord(t, "out").Run

			// An outage that has ended was over before the signal: a busy machine can stall the first sends.
			isOpen := func(o results.Outage) bool { return o.Open }
			if l := measured.Ledger; l.Lost+l.Failed > 0 || slices.ContainsFunc(measured.Outages, isOpen) {
				t.Errorf("the target is blamed: ledger %+v, outages %+v", l, measured.Outages)
			}
		})
	}
}

// A stopped JVM cannot notice that its pipe has been closed.
func TestClientJavaJVMEndsWithKilledRun(t *testing.T) {
	run, jvm := startJavaLoad(t)
	signal(t, jvm, syscall.SIGSTOP)
	signal(t, run.Process.Pid, syscall.SIGKILL)
	run.awaitNoProcesses(t)
}

func TestClientJavaRefusesBadInput(t *testing.T) {
	damaged := filepath.Join(t.TempDir(), "client.jar")
	harness.Must(t, os.WriteFile(damaged, []byte("text"), 0o600))

	for _, c := range []struct {
		set, env, want string
		code           int
	}{
		{set: "client.version=5.3.3", env: "JAVA_HOME=" + t.TempDir(), want: "install a JDK", code: 1},
		{set: "client.jars=" + damaged, want: "is not a jar", code: 2},
		{set: "client.jars=" + t.TempDir(), want: "has no rocketmq-client", code: 2},
		{set: "client.version=4.2.0", want: "from 4.9.0 on", code: 2},
		{set: "client.pollNameServerIntervall=1000", want: "did you mean client.pollNameServerInterval?", code: 2},
		{set: "client.sendLatencyFaultEnable=yes", want: "true | false", code: 2},
	} {
		run := rmqbench(t, "run", "--rate", "10/s", "--driver", "client-java", "--set", c.set)
		run.Env = append(run.Env, harness.QuickClientJVM())
		if c.env != "" {
			run.Env = append(run.Env, c.env)
		}

		run.run(t, c.code)
		run.wantStderrLine(t, c.want)
		if strings.Contains(run.stderr.String(), "Starting") {
			t.Errorf("%s was refused only after the target had started:\n%s", c.set, run.stderr)
		}
	}
}

// TestClientJavaLeavesForeignMessages checks that an application gets the orders that have reached a guarded member.
func TestClientJavaLeavesForeignMessages(t *testing.T) {
	c, err := refbroker.Start(t.Context(), refbroker.Config{Broker: map[string]string{
		"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000", // a busy machine must not cause rejections
	}})
	harness.Must(t, err)
	defer c.Stop()

	for _, mode := range []string{"push", "pull", "orderly"} {
		t.Run(mode, func(t *testing.T) {
			s := &shop{T: t, sharedCluster: sharedCluster{nameServer: c.NameServer(), broker: c.Brokers()[0].Addr}}
			s.open()
			s.checkApplication("down", neighborRun{
				args:     fmt.Sprint(coldJavaClient, " --set provision=false --namesrv ", c.NameServer()),
				consumer: "mode: " + mode,
				env:      []string{harness.QuickClientJVM()},
			})

			s.billed.Range(func(order, attempts any) bool {
				if attempts != 0 {
					t.Errorf("%s was sent back %d times", order, attempts)
				}
				return true
			})
		})
	}
}

func TestClientJavaConsumersCrash(t *testing.T) {
	t.Run("remoting", func(t *testing.T) { runCrash(t, "mode: push", coldJavaClient, harness.QuickClientJVM()) })
	t.Run("grpc", func(t *testing.T) { runCrash(t, crashOfPOP, coldJavaClient+overGRPC, harness.QuickClientJVM()) })
}
