package driver

import (
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

func TestCheckNeeds(t *testing.T) {
	t.Parallel()

	needs := []workloads.Need{
		{Feature: workloads.PopMode, Who: i18n.Plain("consumer group `a`")}, {Feature: workloads.Timers,
			Who: i18n.Plain("producer group `b`")},
	}
	lacks := func(all map[workloads.Feature]string) func(workloads.Feature) i18n.Message {
		return func(f workloads.Feature) i18n.Message { return i18n.Plain(all[f]) }
	}

	driver := Capabilities{
		Provider:    i18n.Plain("the driver x"),
		Unsupported: lacks(map[workloads.Feature]string{"pop consumers": "it has no call for that", "batches": "never asked for"}),
	}
	target := Capabilities{
		Provider: i18n.Plain("the target y"), Unsupported: lacks(map[workloads.Feature]string{
			"pop consumers": "it came with 5.0", "timer messages": "timerWheelEnable is off",
		}),
	}

	tests := []struct {
		by   []Capabilities
		want string
	}{
		{nil, ""},
		{[]Capabilities{{Provider: i18n.Plain("z"), Unsupported: lacks(nil)}, {}}, ""},
		{[]Capabilities{driver}, "consumer group `a` needs pop consumers, which the driver x does not offer: it has no call for that"},
		{[]Capabilities{driver, target},
			"consumer group `a` needs pop consumers, which the driver x does not offer: it has no call for that\n" +
				"consumer group `a` needs pop consumers, which the target y does not offer: it came with 5.0\n" +
				"producer group `b` needs timer messages, which the target y does not offer: timerWheelEnable is off"},
	}

	for _, tt := range tests {
		err := CheckNeeds(needs, tt.by...)
		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
