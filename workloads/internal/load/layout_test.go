package load

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/load/layout"
)

// contains is a filter that looks for a text among the properties.
type contains struct {
	text  string
	names []string
}

func (c contains) Match(properties string) bool { return strings.Contains(properties, c.text) }
func (c contains) Properties() []string         { return c.names }

// A group's SQL filter is evaluated locally only if it uses no system property.
func TestMatcher(t *testing.T) {
	t.Parallel()

	plan := &workloads.Plan{Producers: []workloads.Producer{
		{Topic: "orders", Properties: []workloads.Property{{Name: "amount"}}},
		{Topic: "others", Properties: []workloads.Property{{Name: "colour"}}},
	}}
	compiled := []string{}
	c := layout.Config{Plan: plan, CompileSQL: func(expression string) (driver.Selector, error) {
		compiled = append(compiled, expression)
		if expression == "(" {
			return nil, errors.New("no expression")
		}
		return rocketmq.NewSelector(contains{"TAGS\x01paid\x02amount\x017\x02", strings.Fields(expression)}), nil
	}}

	matcher := func(expression string) func(string, []driver.Property) bool {
		plan.Consumers = []workloads.Consumer{{Topic: "orders", SQL: expression}}
		return layout.New(c).LedgerConfig().Groups[0].Match
	}

	for expression, known := range map[string]bool{
		"amount": true, "TAGS amount": true, "": false, "KEYS": false, "amount colour": true, "amount KEYS": false,
		"__STARTDELIVERTIME": false, "(": false,
	} {
		match := matcher(expression)
		if (match != nil) != known {
			t.Errorf("%q: can be told is %v", expression, match != nil)
			continue
		}

		seven := []driver.Property{{Name: "amount", Value: "7"}}
		if known && (!match("paid", seven) || match("", seven) || match("paid", nil)) {
			t.Errorf("%q is evaluated on other properties", expression)
		}
	}

	if slices.Contains(compiled, "") {
		t.Error("a group without an expression has one compiled")
	}

	c.CompileSQL = nil
	if matcher("amount") != nil {
		t.Error("an expression is evaluated by nobody")
	}
}
