package language

import (
	"slices"
	"testing"

	"rmqbench/workloads"
)

func TestPriority(t *testing.T) {
	t.Parallel()

	for value, want := range map[string][]float64{"0": {1}, "[2, 0]": {1, 0, 1}, "{3: 25%, 1: 75%}": {0, 0.75, 0, 0.25}} {
		text := "producers: {p: {priority: " + value + "}}\nconsumers: {c: }\nphases: {rush: {duration: 1s, arrivals: 1/s}}"
		p, err := Parse("jobs.yaml", []byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Producers[0].Priority; !slices.Equal(got, want) || p.Consumers[0].Mode != workloads.Pop {
			t.Errorf("%s: weights %v, mode %s", value, got, p.Consumers[0].Mode)
		}
		if needs := p.Needs(); len(needs) != 1 || needs[0].Feature != workloads.Priorities {
			t.Errorf("%s needs %v", value, needs)
		}
	}
}
