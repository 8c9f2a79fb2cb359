package compat

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/language"
)

func checkBuiltIn(t *testing.T, workload, profile, driver string, set ...string) (*workloads.Plan, string, error) {
	t.Helper()

	plan, err := language.Load(workload, language.Options{Set: settingtest.Flags(set...)})
	if err != nil {
		t.Fatal(err)
	}
	p, err := profiles.Load(profile)
	if err != nil {
		t.Fatal(err)
	}
	spec, err := drivers.Find(driver)
	if err != nil {
		t.Fatal(err)
	}

	spec, p.Protocol = drivers.Guess(spec, p)
	warnings, err := Check(plan, p, spec)

	var said strings.Builder
	for _, w := range warnings {
		said.WriteString(w.Text + "\n")
	}
	return plan, said.String(), err
}

func TestSkipUnsupported(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		workload, profile, driver string
		set                       []string
		leftOut, kept             []string
		said                      string
	}{
		{"chaos", "go-controller", "wire", nil, nil, []string{"pop", "timed", "kill any slave", "kill controller leader"}, ""},
		{"chaos", "go-single", "wire", nil, []string{"kill any slave", "kill controller leader"}, []string{"pop"}, "has no slave"},
		{"chaos", "go-single", "client-go", nil, []string{"pop"}, []string{"push", "timed"}, "an event of consumer group push was left out"},
		{"chaos", "java4-master-slave", "wire", nil, []string{"timed", "calendar", "pop"}, []string{"delayed"}, "4.9.7 has no timer"},
		{"upgrade", "java-single", "wire", nil, nil, []string{"timed", "pop"}, ""},
		{"upgrade", "java-single", "wire", []string{"to=4.9.7"}, []string{"timed", "pop"}, []string{"delayed"}, "4.9.7 has no pop"},
	} {
		plan, said, err := checkBuiltIn(t, tt.workload, tt.profile, tt.driver, tt.set...)
		isLeftOut := func(name string) bool { return slices.Contains(plan.LeftOut, name) }
		isKept := func(name string) bool { return !isLeftOut(name) }
		if err != nil || slices.ContainsFunc(tt.leftOut, isKept) || slices.ContainsFunc(tt.kept, isLeftOut) ||
			!strings.Contains(said, tt.said) {
			t.Errorf("%+v: left out %q, error %v, and said:\n%s", tt, plan.LeftOut, err, said)
		}

		for _, phase := range plan.Phases {
			for _, e := range phase.Events {
				if e.Group() != "" && plan.ConsumerIndex(e.Group()) < 0 {
					t.Errorf("%+v: an event of the removed group %s remains", tt, e.Group())
				}
			}
		}
	}
}

// A test of faults must not pass without any.
func TestSkipUnsupportedKeepsTheLastFault(t *testing.T) {
	t.Parallel()

	if plan, _, err := checkBuiltIn(t, "chaos", "external", "wire"); err == nil {
		t.Errorf("the run would have the faults %v", plan.Faults())
	}
}

func TestSkipUnsupportedRefusesUnknownNode(t *testing.T) {
	t.Parallel()

	_, said, err := checkBuiltIn(t, "chaos", "go-single", "wire", "phases.crashes.sequence.1.fault.kill=brokr-a")
	if err == nil || !strings.Contains(err.Error(), "did you mean broker-a?") {
		t.Errorf("error %v, and said:\n%s", err, said)
	}
}
