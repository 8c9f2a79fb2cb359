package service

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"

	"rmqbench/results"
)

const (
	// tolerance is the share by which a rate, or a count of retries, may be wrong.
	tolerance = 0.1
	// minRateTolerance is in messages per second. A true rate of 0 has no share.
	minRateTolerance = 0.5
)

// measurement is what a run says about the service.
type measurement struct {
	results.WatchedGroup
	result   results.Result
	progress results.GroupProgress // in the load phase
	findings []results.Finding     // about the service, and not about the brokers or the machine
	events   []results.Event       // of the group
	advice   []size
}

func measurementOf(want *truth, run *results.Run) *measurement {
	got := &measurement{WatchedGroup: run.WatchedGroup(want.Group), result: run.Result()}
	if got.Unfinished != nil { // the service's log cannot tell a dropped message from one that still waits
		got.Unfinished = new(*got.Unfinished + got.OwnDropped)
	}
	for _, finding := range run.Diagnosis.Findings {
		if s := finding.Size; s != nil {
			threads := cmp.Or(s.Threads, int(math.Ceil(s.Factor*float64(want.Size.Threads))))
			got.advice = append(got.advice, size{Members: s.Members, Threads: threads, Queues: s.Queues})
		}
	}

	for _, phase := range run.Phases {
		if progress := phase.Group(want.Group); progress != nil && phase.Name == loadPhase {
			got.progress = *progress
		}
	}
	got.findings = slices.DeleteFunc(slices.Clone(run.Diagnosis.Findings), func(f results.Finding) bool {
		return f.Where != want.Group && f.Where != want.Topic
	})
	got.events = slices.DeleteFunc(slices.Clone(run.Events), func(e results.Event) bool {
		return e.Group != want.Group
	})
	return got
}

func (m *measurement) String() string {
	text := fmt.Sprintf("%s %s, threads %s", m.result, cmp.Or(m.Kind, "?"), formatCount(m.threads()))
	if trend := m.progress.Trend; trend != nil {
		text += fmt.Sprintf(", in %.1f/s, processed %.1f/s", trend.Inflow, trend.Rate)
	}
	if overload := m.progress.Overload; overload != nil {
		text += fmt.Sprintf(", limit %.1f/s", overload.Rate)
	}

	return text + fmt.Sprintf(", retries %s, dead %s, own %s, unfinished %s, findings %d, advice %v",
		formatCount(m.Retries), formatCount(m.DeadLetters), formatCount(m.OwnDeadLetters),
		formatCount(m.Unfinished), len(m.findings), m.advice)
}

func (m *measurement) threads() *int64 {
	if m.Threads == 0 {
		return nil
	}
	return new(int64(m.Threads))
}

func formatCount(count *int64) string {
	if count == nil {
		return "?"
	}
	return fmt.Sprint(*count)
}

// checkRun compares a run with the truth, and returns its advice on size.
func checkRun(t *testing.T, want *truth, run *results.Run) []size {
	got := measurementOf(want, run)
	t.Logf("%s | true: %s | measured: %s", want.Group, want, got)

	checkVerdict(t, want, got)
	checkKind(t, want, got)
	checkCounts(t, want, got)
	checkRates(t, want, got)
	checkAdvice(t, want, got)
	checkEvents(t, want, got)
	return got.advice
}

func checkVerdict(t *testing.T, want *truth, got *measurement) {
	isUnharmed := want.Condition == healthy || want.Condition == disturbed
	mayBeUnknown := want.IsExtra || want.Condition != healthy
	isExcused := mayBeUnknown && got.result == results.ResultInconclusive

	switch {
	case got.result == results.ResultInvalid || got.result == results.ResultIncomplete:
		t.Errorf("the run is %s, so the trial shows nothing", got.result)
	case want.Condition == harmed && got.result == results.ResultPass:
		t.Error("a harmed service passes")
	case want.OwnDeadLetters[0] > 0 && got.result != results.ResultFail:
		t.Errorf("the run is %s, although its messages became dead letters", got.result)
	case want.Role == advisedSize && got.result != results.ResultPass:
		t.Errorf("with the advised size, the run is %s", got.result)
	case want.Role == halfSize && got.result != results.ResultFail:
		t.Errorf("with half of the advised size, the run is %s", got.result)
	case isUnharmed && got.result != results.ResultPass && !isExcused:
		t.Errorf("the run is %s, although no order has suffered", got.result)
	}

	if want.Condition == healthy {
		for _, finding := range got.findings {
			t.Errorf("a healthy service gets a finding: %s", finding.Message())
		}
	}
}

func checkKind(t *testing.T, want *truth, got *measurement) {
	isExcused := want.IsExtra && got.Kind == ""
	if string(got.Kind) != want.Kind && !isExcused {
		t.Errorf("the kind is %q, want %q", got.Kind, want.Kind)
	}

	// A gRPC client does not tell anybody how many threads it has.
	threads := bounds{want.Size.Threads, want.Size.Threads}
	checkCount(t, "threads", got.threads(), threads, want.IsExtra || want.Kind == "grpc")
}

func checkCounts(t *testing.T, want *truth, got *measurement) {
	mayBeUnknown := want.IsExtra && want.DeadLetters[1] == 0
	checkCount(t, "dead letters", got.DeadLetters, want.DeadLetters, mayBeUnknown)
	checkCount(t, "own dead letters", got.OwnDeadLetters, want.OwnDeadLetters, mayBeUnknown)

	// An orderly consumer retries in its own process, where no broker sees it.
	mayBeUnknown = want.IsExtra || want.Kind == "orderly"
	checkCount(t, "retries", got.Retries, withTolerance(want.Retries), mayBeUnknown)
	checkCount(t, "unfinished", got.Unfinished, withTolerance(want.Unfinished), mayBeUnknown)
}

func withTolerance(b bounds) bounds {
	return bounds{b[0] - int(tolerance*float64(b[0])), b[1] + int(tolerance*float64(b[1]))}
}

func checkCount(t *testing.T, name string, got *int64, want bounds, mayBeUnknown bool) {
	if got == nil && mayBeUnknown {
		return
	}
	if got == nil || int(*got) < want[0] || int(*got) > want[1] {
		t.Errorf("%s: measured %s, want %v", name, formatCount(got), want)
	}
}

func checkRates(t *testing.T, want *truth, got *measurement) {
	if trend := got.progress.Trend; trend != nil {
		checkRate(t, "inflow", trend.Inflow, want.Arrived.rate(trend.Millis))
		checkRate(t, "processed", trend.Rate, want.Processed.rate(trend.Millis))
	} else if !want.IsExtra {
		t.Error("the run has no rates")
	}

	if !want.IsSaturated {
		return
	}
	if overload := got.progress.Overload; overload != nil {
		checkRate(t, "limit", overload.Rate, want.Limit)
	} else if !want.IsExtra {
		t.Error("the service was saturated, but the run has no overload")
	}
}

func checkRate(t *testing.T, name string, got, want float64) {
	if math.Abs(got-want) > max(tolerance*want, minRateTolerance) {
		t.Errorf("%s: measured %.1f/s, true %.1f/s", name, got, want)
	}
}

// checkAdvice checks whether advice is due. Further trials show whether it works.
func checkAdvice(t *testing.T, want *truth, got *measurement) {
	if want.Role != "" { // such a trial may be so close to the limit that either is right
		return
	}

	if len(got.advice) > 0 && !want.IsSaturated {
		t.Errorf("the service was not saturated, but gets the advice %+v", got.advice)
	}
	if len(got.advice) == 0 && want.IsSaturated && !want.IsExtra {
		t.Error("the service was saturated, but gets no advice on size")
	}
	if slices.ContainsFunc(got.advice, func(s size) bool { return want.Size.with(s) == want.Size }) {
		t.Errorf("the advice %+v changes nothing", got.advice)
	}
}

func checkEvents(t *testing.T, want *truth, got *measurement) {
	// A run may date an event back to the last poll before it.
	const maxEarlyMillis = 2000
	followsKill := func(e results.Event) bool { return e.AtMillis >= want.KillMillis-maxEarlyMillis }

	// Only the proxy knows its gRPC clients.
	if want.KillMillis > 0 && want.Kind != "grpc" && !slices.ContainsFunc(got.events, followsKill) {
		t.Errorf("a member was killed after %d ms, but the events are %v", want.KillMillis, got.events)
	}
	if want.Condition == healthy && len(got.events) > 0 {
		t.Errorf("nothing has happened to the group, but it has the events %v", got.events)
	}
}
