package amqp

import (
	"testing"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

func TestSelector(t *testing.T) {
	t.Parallel()
	for tags, want := range map[string]string{"*": "", "": "", "a || it's": "TAGS IN ('a', 'it''s')"} {
		if got := jmsSelector(tags, ""); got != want {
			t.Errorf("%q: %q, want %q", tags, got, want)
		}
	}
}

func TestClassicCannotShareAFilter(t *testing.T) {
	t.Parallel()

	plan := &workloads.Plan{
		Consumers: []workloads.Consumer{{Name: "paid", Tags: "paid", Members: 1}, {Name: "all", Tags: "*", Members: 2}},
	}
	expect := func(system string, refused bool) {
		t.Helper()
		if err := driver.CheckPlan(plan, must(Describe(driver.Options{System: system}))); (err != nil) != refused {
			t.Errorf("%s: %v", system, err)
		}
	}

	expect("activemq", false)
	plan.Phases = []workloads.Phase{{Events: []workloads.Event{{Members: map[string]int{"paid": 2}}}}}
	expect("activemq", true)
	expect("artemis", false)
}
