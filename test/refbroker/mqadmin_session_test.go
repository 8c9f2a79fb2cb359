//go:build java

package refbroker_test

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
)

// mqadmin is a JVM that runs commands of Java's mqadmin.
type mqadmin struct {
	t       *testing.T
	in      io.Writer
	process *harness.Process
	read    int // how much of the output belongs to earlier commands
}

// startAdmin starts one JVM for all commands of a test, since a start takes as long as ten commands.
func startAdmin(t *testing.T, options ...string) *mqadmin {
	t.Helper()
	defer harness.AcquireJVMSlot()()
	cmd := harness.Java(t, t.TempDir(), append(options, "Session")...)
	in, err := cmd.StdinPipe()
	harness.Must(t, err)
	a := &mqadmin{t: t, in: in, process: harness.Start(t, cmd)}
	a.readOutput("the start")
	return a
}

// timedOut matches mqadmin's output after a timeout. Its timeouts of a few seconds cannot be configured.
var timedOut = regexp.MustCompile(`Remoting(Timeout|Connect)Exception`)

// run runs a command and returns its output. It retries after a timeout.
func (a *mqadmin) run(args ...string) (out string) {
	a.t.Helper()
	eventually.NoError(a.t, func() error {
		out = a.runOnce(args...)
		return harness.Expect(!timedOut.MatchString(out), "mqadmin %s:\n%s", args[0], out)
	})
	return out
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
func (a *mqadmin) readOutput(command string) (out string) {
	a.t.Helper()
	const end = "\x04\n"
	eventually.NoError(a.t, func() error {
		var ended bool
		out, _, ended = strings.Cut(a.process.Output.String()[a.read:], end)
		if !ended && a.process.Exited() {
			a.t.Fatalf("mqadmin %s ended its JVM:\n%s", command, out)
		}
		return harness.Expect(ended, "mqadmin %s does not end:\n%s", command, out)
	})

	a.read += len(out) + len(end)
	return strings.ReplaceAll(out, "\r\n", "\n")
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
