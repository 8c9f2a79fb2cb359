package generator

import (
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/layout"
)

// changing is a setting of a group's handlers that events may change. Each generator finds the current value from the
// timeline, so a change needs no command and takes effect everywhere at its exact time.
type changing[T any] struct {
	timeline *layout.Timeline
	values   []timedValue[T] // the initial value, and then the changes in order
}

type timedValue[T any] struct {
	phase int
	at    time.Duration // from the start of the phase
	value T
}

// newChanging returns a setting of a group. changesOf returns what an event sets it to, by group.
func newChanging[T any](t *layout.Timeline, group string, initial T, changesOf func(*workloads.Event) map[string]T) changing[T] {
	c := changing[T]{timeline: t, values: []timedValue[T]{{value: initial}}}
	for phase := range t.Phases {
		for i := range t.Phases[phase].Events {
			event := &t.Phases[phase].Events[i]
			if value, isChanged := changesOf(event)[group]; isChanged {
				c.values = append(c.values, timedValue[T]{phase: phase, at: event.At, value: value})
			}
		}
	}
	return c
}

// at returns the value at a time of the run, and a version that differs for each change.
func (c *changing[T]) at(now time.Duration) (value T, version int) {
	for i, change := range slices.Backward(c.values) {
		// An event does not happen if its phase has ended early.
		due := c.timeline.From(change.phase) + change.at
		if i > 0 && due <= min(now, c.timeline.To(change.phase)) {
			return change.value, i
		}
	}
	return c.values[0].value, 0
}
