package oracle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// listKeys names the fields that identify an element of each list in run.json. Other lists go by index.
var listKeys = map[string][]string{
	"phases": {"name"}, "operations": {"name", "group"}, "brokers": {"name", "broker"}, "priorities": {"priority"},
	"groups": {"name"}, "thresholds": {"expression"}, "rejections": {"code"}, "events": {"what", "group", "target", "atMillis"},
	"generators": {"index"}, "replication": {"broker"}, "steps": {"name"},
	"outages": {"clients", "broker", "atMillis"},
}

// comparison collects the differences between run.json and the reference.
type comparison struct {
	differences []string
	isValid     bool              // the status of the verdict, which has a rule of its own
	checked     map[string]bool   // by path
	lists       map[string][]node // a cache, by path
	rules       map[string]bool   // the fields that a rule was applied to, which are paths without keys
}

// node is an object of run.json. It is empty if run.json lacks it; an omitted value counts as zero.
type node struct {
	*comparison
	path, field string // "phases[first].operations[send,]." and "phases.operations."
	values      map[string]any
}

func (n node) child(name string) node {
	values, _ := n.values[name].(map[string]any)
	return node{n.comparison, n.path + name + ".", n.field + name + ".", values}
}

func (n node) list(name string) (all []node) {
	if known, ok := n.lists[n.path+name]; ok {
		return known
	}
	defer func() { n.lists[n.path+name] = slices.Clip(all) }()

	elements, _ := n.values[name].([]any)
	for i, element := range elements {
		values, _ := element.(map[string]any)
		var key []string
		for _, field := range listKeys[name] {
			key = append(key, fmt.Sprint(values[field]))
		}
		all = append(all,
			node{n.comparison, n.path + name + "[" + cmp.Or(strings.Join(key, ","), fmt.Sprint(i)) + "].", n.field + name + ".", values})
	}

	return all
}

// element returns the element of a list that has these values in its listKeys.
func (n node) element(name string, key ...any) node {
	var texts []string
	for _, k := range key {
		texts = append(texts, fmt.Sprint(k))
	}

	e := node{n.comparison, n.path + name + "[" + strings.Join(texts, ",") + "].", n.field + name + ".", nil}
	for _, candidate := range n.list(name) {
		if candidate.path == e.path {
			n.require(name, !e.exists(), "only one "+e.path)
			e = candidate
		}
	}

	for _, field := range listKeys[name] {
		e.require(field, true, nil)
	}

	return e
}

func (n node) exists() bool { return n.values != nil }

func (n node) number(name string) float64 {
	v, _ := n.values[name].(float64)
	return v
}
func (n node) count(name string) int { return int(n.number(name)) }
func (n node) text(name string) string {
	v, _ := n.values[name].(string)
	return v
}
func (n node) flag(name string) bool { return n.values[name] == true }

// require applies a rule to a value, and records a difference unless it holds.
func (n node) require(name string, holds bool, want any) {
	n.checked[n.path+name] = true
	n.rules[n.field+name] = true
	if !holds {
		n.differences = append(n.differences, fmt.Sprintf("%s%s is %.200s, want %v", n.path, name, fmt.Sprint(n.values[name]), want))
	}
}

// equal takes a string, a bool, an int, a float64 or, for a value that must be marked as not known, nil.
func (n node) equal(name string, want any) {
	switch want := want.(type) {
	case int:
		n.within(name, want, want)
	case float64:
		n.between(name, want, want)
	default:
		n.require(name, n.values[name] == want || (n.values[name] == nil && isZero(want)), want)
	}
}

func (n node) between(name string, low, high float64) {
	got, there := n.values[name]
	mayBeNull := !there || n.isTally(name)
	v := n.number(name)
	slack := 1e-9 * math.Abs(v) // floating-point error
	if low-slack <= v && v <= high+slack && (got != nil || mayBeNull) {
		n.require(name, true, nil)
	} else {
		n.require(name, false, slices.Compact([]float64{low, high}))
	}
}

var tallies = strings.Fields("received lost duplicated outOfOrder corrupt foreign misrouted retried replayed redelivered " +
	"notReplayed dead early visible unknownReceived failedReceived left notReached noResult severalResults")

// isTally reports whether a value is a count of the ledger in which null stands for a 0 that is no result. checkLedger checks
// which of the two it is.
func (n node) isTally(name string) bool {
	return strings.HasPrefix(n.field, "ledger.") && slices.Contains(tallies, name)
}

// within is between for counts. It returns the reported count, on which later rules may build.
func (n node) within(name string, low, high int) int {
	n.between(name, float64(low), float64(high))
	return n.count(name)
}

func isZero(v any) bool { return v == nil || v == 0.0 || v == "" || v == false }

// rejectUnchecked records a difference for each value that no rule has looked at, unless it is zero or exempt.
func (n node) rejectUnchecked() {
	for name, v := range n.values {
		if isZero(v) || exemptions[n.field+name] != "" {
			continue
		}

		switch v := v.(type) {
		case map[string]any:
			n.child(name).rejectUnchecked()
		case []any:
			for i, e := range n.list(name) {
				e.rejectUnchecked()
				if !e.exists() && !n.checked[n.path+name] {
					n.require(name, false, fmt.Sprint("no ", v[i]))
				}
			}
		default:
			if !n.checked[n.path+name] {
				n.require(name, false, "nothing")
			}
		}
	}
}

func where[T any](all []T, keep func(T) bool) (kept []T) {
	for _, one := range all {
		if keep(one) {
			kept = append(kept, one)
		}
	}
	return kept
}

func sum[T any](all []T, value func(T) int) (n int) {
	for _, one := range all {
		n += value(one)
	}
	return n
}

func count[T any](all []T, is func(T) bool) int {
	return sum(all, func(v T) int { return oneIf(is(v)) })
}
func some[T any](all []T, is func(T) bool) bool { return slices.ContainsFunc(all, is) }

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
