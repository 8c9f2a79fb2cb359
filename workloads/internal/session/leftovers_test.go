package session

import (
	"context"
	"errors"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/resources"
)

func TestOwnNames(t *testing.T) {
	t.Parallel()

	const id = "20260102T150405-0a1b2c"
	topic := resources.UniqueName("", "orders", id)
	group := resources.UniqueName("", "billing", id)
	for name, want := range map[string]string{
		topic: id, topic + "-17": id, "%DLQ%" + group: id, "%RETRY%" + group + "_" + topic: id, "%RETRY%" + group + "+" + topic: id,
		resources.UniqueName("", strings.Repeat("long", 30), id): id, "%RETRY%" + group + "_orders": id,

		"rmqbench-orders": "", topic + "-copy": "", topic + "_copy": "",
		"my-" + topic: "", "%RETRY%billing_" + topic: "", resources.UniqueName("shop",
			"orders", id): "",
	} {
		got := ""
		if match := ownNames("").FindStringSubmatch(name); match != nil {
			got = match[1] + match[2]
		}
		if got != want {
			t.Errorf("%s belongs to run %q, want %q", name, got, want)
		}
	}
}

// fakeLeases gives the same response about every lease.
type fakeLeases struct {
	driver.Inventory
	isLeased bool
	err      error
}

func (fakeLeases) HoldLease(context.Context, string) func(context.Context) error {
	return func(context.Context) error { return nil }
}

func (f fakeLeases) IsLeased(context.Context, string) (bool, error) { return f.isLeased, f.err }

func TestWarningOfLeaseThatIsNotHeld(t *testing.T) {
	t.Parallel()

	cfg := &Config{resources: resources.Set{{Name: "the-lease", Purpose: resources.Lease}}}
	for leases, wantWarning := range map[fakeLeases]bool{
		{isLeased: true}:          false,
		{isLeased: false}:         true,
		{err: errors.New("busy")}: false,
	} {
		var warning i18n.Message
		release := holdLease(t.Context(), cfg, leases, func(m i18n.Message) { warning = m })
		release()

		if strings.Contains(warning.Text, "the-lease") != wantWarning {
			t.Errorf("%+v: warning %q", leases, warning.Text)
		}
	}
}
