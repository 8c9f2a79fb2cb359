package load

import (
	"errors"
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/resources"
)

// poppingTarget is reached through a driver that has only POP.
type poppingTarget struct{ *target }

func (poppingTarget) AlwaysPops() {}

// unusablePreflight panics if it is used.
type unusablePreflight struct{ driver.Preflight }

// The refusal precedes the preflight, which may pop, and the first member.
func TestPopIsRefusedInAnExistingGroup(t *testing.T) {
	t.Parallel()

	for consumer, overGRPC := range map[string]bool{"mode: pop": false, "mode: push": true, "broadcast: true": true} {
		tg := newTarget()
		tg.topics["c"] = true
		cfg := configOf(tg, parsePlan(t, "consumers: {c: {"+consumer+"}}\nphases: {a: {duration: 1s, arrivals: 5/s}}"))
		cfg.Preflight = unusablePreflight{}
		cfg.ClientOnly = true
		cfg.GRPC = overGRPC
		if overGRPC {
			cfg.Driver = poppingTarget{tg}
		}

		if _, err := Run(t.Context(), cfg); !errors.Is(err, resources.ErrInUse) || len(tg.groups) > 0 {
			t.Errorf("%s: %v; %d groups were joined", consumer, err, len(tg.groups))
		}
	}
}
