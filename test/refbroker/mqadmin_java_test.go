//go:build java

package e2e

import (
	"bufio"
	"io"
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/profilestest"
	"rmqbench/results/secret"
)

// RequireJava returns the Java peer. Only tests with the build tag "java" can call it.
func RequireJava(t *testing.T) *javadist.Distribution {
	t.Helper()
	return profilestest.JavaPeer(t)
}

// javaCluster starts a Java name server and a broker with the given settings.
func javaCluster(t *testing.T, settings map[string]string) profiles.Cluster {
	t.Helper()
	p, err := profiles.Load("java-single")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Java.SetHeap("512m"); err != nil {
		t.Fatal(err)
	}
	p.Java.Options = append(p.Java.Options, javaOptions(prepareJava(t, RequireJava(t)))...)
	maps.Copy(p.Settings, javaSettings)
	maps.Copy(p.Settings, settings)
	defer acquireJVMSlot(t)()
	return startProfile(t, p)
}

// mqadmin is a JVM that runs commands of Java's mqadmin.
type mqadmin struct {
	t     *testing.T
	in    io.Writer
	lines chan string
}

// startAdmin starts one JVM for all commands of a test, since a start takes as long as ten commands.
func startAdmin(t *testing.T, peer *javadist.Distribution, options ...string) *mqadmin {
	t.Helper()
	defer acquireJVMSlot(t)()
	cmd := javaCommand(t, peer, t.TempDir(), options, "Session")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = write, write
	if err := startChild(cmd); err != nil {
		t.Fatal(err)
	}
	write.Close()
	a := &mqadmin{t: t, in: in, lines: make(chan string)}
	go func() {
		defer close(a.lines)
		for s := bufio.NewScanner(read); s.Scan(); {
			a.lines <- s.Text()
		}
	}()
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Process.Kill()
		for range a.lines { // let the reader end
		}
		_ = cmd.Wait()
		read.Close()
	})
	a.readOutput("the start")
	return a
}

// timedOut matches mqadmin's output after a timeout. Its timeouts of a few seconds cannot be configured.
var timedOut = regexp.MustCompile(`Remoting(Timeout|Connect)Exception`)

// run runs a command and returns its output. It retries after a timeout.
func (a *mqadmin) run(args ...string) string {
	a.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; {
		if out := a.runOnce(args...); !timedOut.MatchString(out) || time.Now().After(deadline) {
			return out
		}
	}
}

func (a *mqadmin) runOnce(args ...string) string {
	a.t.Helper()
	if _, err := io.WriteString(a.in, strings.Join(args, "\t")+"\n"); err != nil {
		a.t.Fatalf("mqadmin %s: %v", args[0], err)
	}
	begin := time.Now()
	defer func() { a.t.Logf("mqadmin %s: %s", args[0], time.Since(begin).Round(time.Millisecond)) }()
	return a.readOutput(args[0])
}

// readOutput returns the output up to the end of the current command.
func (a *mqadmin) readOutput(command string) string {
	a.t.Helper()
	var out strings.Builder
	timeout := time.After(waitTimeout)
	for {
		select {
		case line, open := <-a.lines:
			if !open {
				a.t.Fatalf("mqadmin %s ended its JVM:\n%s", command, out.String())
			}
			if line == "\x04" {
				return out.String()
			}
			out.WriteString(line + "\n")
		case <-timeout:
			a.t.Fatalf("mqadmin %s does not end:\n%s", command, out.String())
		}
	}
}

// want runs a command and checks that it printed all the words.
func (a *mqadmin) want(words []string, args ...string) string {
	a.t.Helper()
	out := a.run(args...)
	for _, w := range words {
		if !strings.Contains(out, w) {
			a.t.Errorf("mqadmin %s: lacks %q:\n%s", strings.Join(args, " "), w, out)
		}
	}
	if strings.Contains(out, "Exception") {
		a.t.Errorf("mqadmin %s:\n%s", strings.Join(args, " "), out)
	}
	return out
}

// These tests expect of Java's broker what their namesakes expect of refbroker.

func TestWireDriverOnJava(t *testing.T) {
	t.Parallel()
	runWireFeatures(t, true, javaCluster(t, withACL(wireSettings)).NameServers())
}

func TestNodeFaultsOnJava(t *testing.T) {
	t.Parallel()
	injectNodeFaults(t, javaCluster(t, nil), faults.Kill, faults.Freeze) // a clean stop would take half a minute
}

func TestRejectionsOnJava(t *testing.T) {
	t.Parallel()
	checkRejections(t, RequireJava(t), 15)
}

func TestRepliesOnJava(t *testing.T) {
	t.Parallel()
	checkReplies(newStoreDir(t, RequireJava(t), nil).start(true))
}

// TestRunOnJava runs the smoke workload against Java's broker, with access control and TLS.
func TestRunOnJava(t *testing.T) {
	t.Parallel()
	peer := RequireJava(t)
	c := rmqbench(t, smoke("--driver", "wire", "--out", "one", "--profile", "java-single",
		"--set", "java.heap=512m", "--set", "java.warmUp=false", "--set", "phases.warm-up.duration=1s", "--set", "phases.rush.duration=1s", "--set", "tls=true",
		"--set", "accessKey=bench", "--set", "broker.authenticationEnabled=true", "--set", "broker.authorizationEnabled=true")...)
	options := append(javaOptions(prepareJava(t, peer)), "-Dtls.server.mode=enforcing", "-Dtls.enable=true")
	c.Env = append(c.Env, "JAVA_TOOL_OPTIONS="+strings.Join(options, " "), "RMQBENCH_SECRET_KEY=hush")
	c.run(t, 0)
	rec := c.record(t, "one")
	if l := rec.Run.Ledger; l.Acked == 0 || l.Lost != 0 || rec.Run.Profile.Kind != "java" {
		t.Errorf("%+v on %+v", l, rec.Run.Profile)
	}
	if s := rec.Run.Profile.Settings; s["authenticationEnabled"] != "true" || s["initAuthenticationUser"] != secret.Concealed {
		t.Errorf("settings %v", s)
	}
}
