//go:build e2e || java || soak

package refbroker_test

import (
	"os/exec"
	"strings"
	"syscall"

	"rmqbench/test/internal/harness"
)

// verify runs `refbroker store verify` on the stopped broker's store. It must report no errors, and after a
// clean stop no warnings.
func (v *killedBroker) verify(when string, warnings bool) {
	v.t.Helper()
	out, err := exec.Command(v.program, "store", "verify", "-c", v.conf).CombinedOutput()
	if err != nil || (!warnings && !strings.Contains(string(out), ", 0 warnings;")) {
		v.t.Errorf("the store %s: %v\n%s", when, err, out)
	}
}

// verify runs `refbroker store verify` on the stopped broker's store.
func (n *node) verify() {
	n.t.Helper()
	path := harness.Program(n.t, "refbroker")
	if out, err := exec.Command(path, "store", "verify", "-c", n.conf).CombinedOutput(); err != nil {
		n.t.Errorf("what the %s broker left: %v\n%s", n, err, out)
	} else {
		n.t.Logf("what the %s broker left:\n%s", n, out)
	}
}

// stop stops the broker cleanly.
func (v *killedBroker) stop() {
	v.t.Helper()
	if err := v.process.Stop(syscall.SIGTERM); err != nil {
		v.t.Fatalf("after SIGTERM: %v\n%s", err, v.process.Output)
	}
}
