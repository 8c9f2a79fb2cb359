package load

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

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

func TestErrorFeedIsBounded(t *testing.T) {
	f := newClientErrors(slog.New(slog.DiscardHandler), protocolOf(newTarget()))
	for code := range int32(100) {
		f.addSend(opSend, driver.Result{Outcome: driver.Timeout, Code: code}, 1, time.Unix(1, 0))
	}
	if n := testing.AllocsPerRun(9, func() { f.addSend(opSend, driver.Result{Outcome: driver.Timeout, Remark: "a b"}, 1, time.Unix(1, 0)) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	var lines []string
	f.showErrors(f.Totals(), func(m i18n.Message) { lines = append(lines, m.Text) })
	if len(lines) != maxFeedKinds+1 || !strings.HasSuffix(lines[0], "(send) ×11: timeout") || !strings.HasSuffix(lines[maxFeedKinds], "×95") {
		t.Errorf("got %q", lines)
	}
}

func TestErrorFeedCanBeTranslated(t *testing.T) {
	for _, remark := range []string{"the producer is closed", "not sent: the producer is closed"} {
		f := newClientErrors(slog.New(slog.DiscardHandler), protocolOf(newTarget()))
		f.addSend(opSend, driver.Result{Outcome: driver.Unsent, Remark: remark}, 1, time.Unix(1, 0))
		var got []i18n.Message
		f.showErrors(f.Totals(), func(m i18n.Message) { got = m.Args[3].Args })
		if d := cmp.Diff([]i18n.Message{i18n.Term("not sent"), i18n.Term("the producer is closed")}, got); d != "" {
			t.Errorf("%s: %s", remark, d)
		}
	}
}
