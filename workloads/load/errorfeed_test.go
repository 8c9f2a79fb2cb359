package load

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

func TestShowErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake := newTarget()
		cfg := configOf(fake, simplePlan(50, 5*time.Second))
		failure := driver.ClientError{Op: driver.OpPull, Code: 16, Text: "not\nfor you"}
		cfg.Driver = &failingTarget{fake, failure, 7 * time.Millisecond, 1500 * time.Millisecond, t.Context()}
		var lines []string
		cfg.ShowErrors = func(m i18n.Message) { lines = append(lines, m.Text) }
		if _, err := Run(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		const want = "01 client error (pull) ×143: NO_PERMISSION: not for you"
		if len(lines) != 2 || !strings.HasSuffix(lines[0], want) || !strings.Contains(lines[1], "02 client error (pull) ×72:") {
			t.Errorf("got %q", lines)
		}
	})
}
