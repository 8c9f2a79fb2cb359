package compat

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/usage"
	"rmqbench/workloads/language"
)

func TestCheckFaults(t *testing.T) {
	t.Parallel()

	target, err := profiles.Load("go-controller")
	if err != nil {
		t.Fatal(err)
	}

	of := func(targets ...string) *workloads.Plan {
		p := &workloads.Plan{Phases: []workloads.Phase{{Name: "rush", Events: []workloads.Event{{}}}}}
		for _, n := range targets {
			p.Phases[0].Events = append(p.Phases[0].Events, workloads.Event{Fault: &faults.Fault{Action: "kill", Target: n}})
		}
		return p
	}
	if err := checkFaults(of("namesrv", "master of broker-a", "any slave", "controller leader"), target); err != nil {
		t.Error(err)
	}

	err = checkFaults(of("any slave", "nope", "master of broker-z", "nope"), target)
	if !errors.Is(err, usage.Err) || strings.Count(err.Error(), "\n") != 1 ||
		!strings.Contains(err.Error(), "kill nope") || !strings.Contains(err.Error(), "kill master of broker-z") {
		t.Errorf("%v", err)
	}
	if err := checkFaults(of("broker-a"), &profiles.Profile{Name: "external", Kind: profiles.External}); err == nil {
		t.Error("the nodes of somebody else's cluster can be killed")
	}
}

// Faults that the machine does not support are omitted with a warning, and the rest runs.
func TestOmitUnsupportedFaults(t *testing.T) {
	t.Parallel()

	target, err := profiles.Load("go-controller")
	if err != nil {
		t.Fatal(err)
	}

	noLinks := func(feature string) i18n.Message {
		if feature == "partition" {
			return i18n.Plain("each node needs a network of its own")
		}
		return i18n.None
	}

	plan, err := language.Parse("faults.yaml", []byte(`phases:
  only:
    duration: 1m
    arrivals: 1/s
    events:
      - {at: 1s, every: 10s, times: 5, fault: {kill: any master}}
      - {at: 5s, every: 10s, times: 2, fault: {partition: any master, for: 1s}}
`), nil)
	if err != nil {
		t.Fatal(err)
	}

	warnings := omitUnsupportedFaults(plan, target, noLinks)
	if len(warnings) != 1 ||
		warnings[0].Text != "2 of 7 faults were omitted, because partition is not possible here: each node needs a network of its own" {
		t.Errorf("said %q", warnings)
	}

	for _, f := range plan.Faults() {
		if f.Action == "partition" {
			t.Error("a partition is still planned")
		}
	}

	if n := len(plan.Faults()); n != 5 {
		t.Errorf("%d faults are left of 7", n)
	}
	if got := load.Workload(plan, nil).LeftOut; !slices.Equal(got, []string{"partition"}) {
		t.Errorf("the record of the load leaves out %q", got)
	}

	nothing := func(string) i18n.Message { return i18n.Plain("not here") }
	if warnings := omitUnsupportedFaults(plan, target, nothing); warnings != nil || len(plan.Faults()) != 5 {
		t.Errorf("nothing would remain, and it is left out: %q", warnings)
	}
}

// TestPowerCutIsOmittedOnlyIfExternal: on started nodes it stays in the plan, so that checkFaults rejects the run.
func TestPowerCutIsOmittedOnlyIfExternal(t *testing.T) {
	t.Parallel()

	onlyKill := func(feature string) i18n.Message {
		if feature == "kill" {
			return i18n.None
		}
		return i18n.Plain("not here")
	}

	for kind, want := range map[profiles.Kind]int{profiles.Go: 2, profiles.External: 1} {
		plan, err := language.Parse("faults.yaml", []byte(`phases:
  before: {duration: 5s, arrivals: 1/s}
  fault: {duration: 5s, arrivals: 1/s, events: [{at: 1s, fault: {power-cut: all brokers}}]}
`), nil)
		if err != nil {
			t.Fatal(err)
		}

		plan.Phases[0].Events = []workloads.Event{{Fault: &faults.Fault{Action: faults.Kill, Target: "any master"}}}
		p := new(profiles.Profile)
		p.Kind = kind
		omitUnsupportedFaults(plan, p, onlyKill)
		if len(plan.Faults()) != want {
			t.Errorf("%s: %v are left", kind, plan.Faults())
		}
	}
}
