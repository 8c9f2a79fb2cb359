package session

import (
	"strings"
	"testing"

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
