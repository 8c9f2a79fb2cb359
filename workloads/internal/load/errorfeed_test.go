package load

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/collect"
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

		// The errors of the last round in a second may be shown in the next one.
		first := regexp.MustCompile(`01 client error \(pull\) ×1(39|4[0-3]): NO_PERMISSION: not for you$`)
		if len(lines) != 2 || !first.MatchString(lines[0]) || !strings.Contains(lines[1], "02 client error (pull) ×") ||
			sumShown(lines) != 215 {
			t.Errorf("got %q", lines)
		}
	})
}

// sumShown returns the number of errors in lines of the feed.
func sumShown(lines []string) (sum int) {
	for _, line := range lines {
		var n int
		_, count, _ := strings.Cut(line, "×")
		_, _ = fmt.Sscanf(count, "%d", &n)
		sum += n
	}
	return sum
}

// The errors just before a set-up fails are those that explain it.
func TestErrorsOfFailedSetupAreShown(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		fake := newTarget()
		fake.unready = true
		cfg := configOf(fake, simplePlan(50, time.Second))
		cfg.Driver = &failingTarget{fake, driver.ClientError{Op: driver.OpPull, Code: 16}, time.Second, time.Hour, t.Context()}
		var lines []string
		cfg.ShowErrors = func(m i18n.Message) { lines = append(lines, m.Text) }
		ctx, cancel := context.WithTimeout(t.Context(), collect.ShortRound/2)
		defer cancel()

		if _, err := Run(ctx, cfg); err == nil || sumShown(lines) != 1 {
			t.Errorf("%v: %q", err, lines)
		}
	})
}
