package profiles

import (
	"strings"
	"testing"

	"rmqbench/profiles/faults"
)

// A fault command gets the user's variables, but not the secret key. Its output has no file that a
// killed run would leave behind.
func TestFaultCommandAndSecrets(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("RMQBENCH_SECRET_KEY", "ours")
	t.Setenv("PASSWORD", "theirs")

	const script = `echo "[$RMQBENCH_SECRET_KEY] [$PASSWORD] [$(ls "$TMPDIR")]"; false`
	node := NodeSpec{Name: "b", Commands: map[faults.Action]string{faults.Kill: script}}
	operator := LocalOperator{Profile: &Profile{Nodes: []NodeSpec{node}}}

	err := operator.runCommand("b", faults.Kill)
	if err == nil || !strings.HasSuffix(err.Error(), "[] [theirs] []") {
		t.Errorf("got %v", err)
	}
}
