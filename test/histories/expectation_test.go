package histories

import (
	"regexp"
	"slices"
	"testing"

	"rmqbench/results"
)

// expectation is the result that follows from what was done. Its lists are complete: an absent list means "none".
type expectation struct {
	Verdict     results.Result   `yaml:"verdict"`
	Refuted     []string         `yaml:"refuted"` // checks
	Unrecovered []string         `yaml:"unrecovered"`
	Producers   []expectedOutage `yaml:"producers"`
	Consumers   []expectedOutage `yaml:"consumers"`
}

// expectedOutage describes one outage. Broker, Group, Queues and Events are compared only if they are given.
type expectedOutage struct {
	Broker string       `yaml:"broker"`
	Group  string       `yaml:"group"`
	Queues []int        `yaml:"queues"`
	Start  secondsRange `yaml:"start"`
	Length secondsRange `yaml:"length"`
	Open   bool         `yaml:"open"`
	// Events has regular expressions, each of which must match an event of the outage, such as "freeze broker-a".
	Events []string `yaml:"events"`
	// Optional marks an outage that depends on a race, such as whether a message was in flight when its broker froze.
	Optional bool `yaml:"optional"`
}

// secondsRange is a minimum and a maximum.
type secondsRange [2]float64

func (r secondsRange) contains(millis int64) bool {
	seconds := float64(millis) / 1000
	return r[0] <= seconds && seconds <= r[1]
}

func (e expectedOutage) matches(o results.Outage) bool {
	switch {
	case e.Broker != "" && e.Broker != o.Broker,
		e.Group != "" && e.Group != o.Group,
		e.Queues != nil && !slices.Equal(e.Queues, queuesOf(o)),
		!e.Start.contains(o.AtMillis),
		!e.Length.contains(o.Millis),
		e.Open != o.Open:
		return false
	}

	for _, pattern := range e.Events {
		if !hasEvent(o, pattern) {
			return false
		}
	}
	return true
}

func queuesOf(o results.Outage) []int {
	var queues []int
	for _, place := range o.Places {
		queues = append(queues, place.Queues...)
	}

	slices.Sort(queues)
	return slices.Compact(queues)
}

func hasEvent(o results.Outage, pattern string) bool {
	whole := regexp.MustCompile("^(?:" + pattern + ")$")
	return slices.ContainsFunc(o.Events, func(e results.OutageEvent) bool {
		return whole.MatchString(e.What + " " + e.Node + e.Group)
	})
}

func checkVerdict(t *testing.T, run *results.Run, want expectation) {
	t.Helper()

	if got := run.Result(); got != want.Verdict {
		t.Errorf("verdict %s, want %s; reasons: %v", got, want.Verdict, run.Verdict.Reasons)
	}
	if !slices.Equal(run.Unrecovered, want.Unrecovered) {
		t.Errorf("unrecovered %q, want %q", run.Unrecovered, want.Unrecovered)
	}

	var refuted []string
	for _, check := range run.Thresholds {
		if !check.Passed && !check.Open && !check.ByGenerator {
			refuted = append(refuted, check.Expression)
		}
	}

	slices.Sort(refuted)
	if !slices.Equal(refuted, slices.Sorted(slices.Values(want.Refuted))) {
		t.Errorf("refuted checks %q, want %q", refuted, want.Refuted)
	}
}

// checkOutages pairs each expected outage of producers or of consumers with an outage of its own, and allows no others.
func checkOutages(t *testing.T, run *results.Run, clients string, want []expectedOutage) {
	t.Helper()

	unmatched := outagesOf(run, clients)
	for _, expected := range want {
		if i := slices.IndexFunc(unmatched, expected.matches); i >= 0 {
			unmatched = slices.Delete(unmatched, i, i+1)
		} else if !expected.Optional {
			t.Errorf("missing outage for %s: %+v", clients, expected)
		}
	}

	for _, o := range unmatched {
		t.Errorf("unexpected outage for %s of %s: from %d ms, for %s, group %q, queues %v, events %v",
			clients, o.Broker, o.AtMillis, o.Length(), o.Group, queuesOf(o), o.Events)
	}
}

func outagesOf(run *results.Run, clients string) []results.Outage {
	return slices.DeleteFunc(slices.Clone(run.Outages), func(o results.Outage) bool { return o.Clients != clients })
}
