//go:build java

package refbroker_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
)

// TestLock starts a second broker on a store that is in use: Go beside Java, Java beside Go, and Go beside Go.
// The second must fail to start, and the first must keep working.
func TestLock(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		first, second bool // Java
		says          string
	}{
		{false, true, "Lock failed,MQ already started"},
		{true, false, "Lock failed,MQ already started"},
		{false, false, "Lock failed,MQ already started"},
	} {
		t.Run(fmt.Sprintf("Java %v then Java %v", row.first, row.second), func(t *testing.T) {
			t.Parallel()

			f := newStoreDir(t, nil)
			n := f.start(row.first)
			m := message{topic: plainTopic, body: "before"}
			n.send(n.addr, m)
			if output := f.startSecondBroker(row.second); !strings.Contains(output, row.says) {
				t.Errorf("the second broker says not %q:\n%s", row.says, output)
			}

			m.body = "after"
			n.send(n.addr, m)

			n.await(func() string {
				if got := n.bodies(plainTopic); fmt.Sprint(got) != "[before after]" {
					return fmt.Sprint("two messages, there are ", got)
				}
				return ""
			})

			n.stop(true)
		})
	}
}

// startSecondBroker runs another broker on the store, on its own ports, and returns its output when it has
// exited.
func (f *storeDir) startSecondBroker(java bool) string {
	f.t.Helper()
	other := node{storeDir: &storeDir{t: f.t, dir: f.dir, conf: filepath.Join(filepath.Dir(f.dir), "other.conf")}, java: java,
		home: filepath.Join(filepath.Dir(f.dir), "other")}
	text, err := os.ReadFile(f.conf)
	if err == nil {
		text = bytes.Replace(text, fmt.Appendf(nil, "listenPort=%d", f.port),
			fmt.Appendf(nil, "listenPort=%d", harness.BrokerPort(f.t)), 1)
		err = os.WriteFile(other.conf, text, 0o644)
	}
	if err != nil {
		f.t.Fatal(err)
	}

	cmd := harness.Start(f.t, other.command())
	_ = cmd.AwaitExit()
	if code := cmd.ProcessState.ExitCode(); code <= 0 || (!java && code != 2) {
		f.t.Errorf("%s broker was not refused: %s", &other, cmd.ProcessState)
	}

	return cmd.Output.String()
}
