//go:build capacity

package capacity

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// The accuracy that the command promises.
const (
	tolerance   = 0.1 // of the truth
	minAccurate = 0.9 // the share of the searches of each kind that are within the tolerance
	maxDuration = 300 * time.Second
)

// answer has the fields of capacity.json that the test reads.
type answer struct {
	Result struct {
		Rate       float64
		Bottleneck string
		Finding    struct {
			Cause results.Cause
			Where string
		}
	}
	Limit struct {
		Steps []struct{ Rate, Millis float64 }
	}
	BrokerDown struct{ Rate float64 }
	Plan       struct{ NeededBrokers any }
}

// outcome is a search that has ended. Without a capacity.json, its answer is zero.
type outcome struct {
	scenario
	answer    answer
	firstLine string
	exitCode  int
	duration  time.Duration
	overload  overload
	stall     time.Duration // the longest one of the test's own process
}

// ratios returns the rates that were found, as multiples of the truth: with all brokers, and with one down if that was asked.
func (o outcome) ratios() []float64 {
	ratios := []float64{o.answer.Result.Rate / o.truth}
	if o.brokerDown > 0 {
		ratios = append(ratios, o.answer.BrokerDown.Rate/o.brokerDown)
	}
	return ratios
}

func (o outcome) isTooHigh() bool  { return slices.Max(o.ratios()) > 1+tolerance }
func (o outcome) isAccurate() bool { return slices.Min(o.ratios()) >= 1-tolerance && !o.isTooHigh() }

// grade says whether an operator who acts on the reported bottleneck would do the right thing.
type grade string

const (
	correct  grade = "true"
	notKnown grade = "not known"
	wrong    grade = "WRONG"
)

func (o outcome) gradeBottleneck() grade {
	result := o.answer.Result
	namesCause := result.Finding.Cause != "" && result.Finding.Cause != results.CauseUnexplained
	namesPlace := result.Finding.Where != "" && result.Finding.Where != results.WholeCluster
	saysNotKnown := result.Bottleneck == "" || result.Bottleneck == "unknown"

	switch {
	case o.answer.Plan.NeededBrokers != nil && result.Bottleneck != "brokers":
		return wrong
	case saysNotKnown:
		return notKnown
	case namesCause && !slices.Contains(o.acceptedCauses(), result.Finding.Cause):
		return wrong
	case namesPlace && !o.acceptsPlace(result.Finding.Where):
		return wrong
	case result.Bottleneck != "other":
		return o.gradeComponent(result.Bottleneck)
	case o.kind == weakBroker && namesPlace: // which broker is weak is most of the answer
		return correct
	case o.kind == weakBroker && namesCause: // it blames both brokers
		return wrong
	case namesCause:
		return correct
	}
	return notKnown
}

// gradeComponent accepts the brokers if each broker has the same limit of its own, because more brokers would then help.
func (o outcome) gradeComponent(bottleneck string) grade {
	want := map[string]string{rateLimit: "brokers", tokenBucket: "brokers", slowConsumers: "consumers"}
	if bottleneck == want[o.kind] {
		return correct
	}
	return wrong
}

// acceptedCauses returns the causes that would lead an operator to the limit.
func (o outcome) acceptedCauses() []results.Cause {
	switch o.kind {
	case slowLink:
		return []results.Cause{results.CauseBandwidth, results.CauseNetworkDelay}
	case slowConsumers:
		return []results.Cause{results.CauseConsumerThreads, results.CauseFallsBehind}
	}

	// A limit on sends is a quota, or something in front of the broker. It is not the network, which carries all other
	// requests at once, and no resource of the idle broker. Only the broker's own words for a full send queue justify that cause.
	causes := []results.Cause{results.CauseSetting, results.CauseProxy}
	hasQuota := slices.ContainsFunc(o.brokers, func(l limit) bool { return l.rejection == flowControl })
	if o.overload.rejected > 0 && !hasQuota {
		causes = append(causes, results.CauseSendThreads)
	}
	return causes
}

// acceptsPlace allows the prefix or suffix that a run may add to the name of a group.
func (o outcome) acceptsPlace(where string) bool {
	if o.place == "" {
		return where == "broker-a"
	}
	return strings.Contains(where, o.place)
}

var notEnough = regexp.MustCompile(`^Not enough: ([0-9.]+)% of the target`)

// checkVerdict compares the first line and the exit code with the truth. Target rates are far from the truth, so that
// every accurate search must give the same verdict.
func (o outcome) checkVerdict() error {
	isRight := o.exitCode == 0
	switch {
	case o.targetRate > o.truth:
		isRight = o.exitCode == 99 && o.statesShareOfTarget()
	case o.targetRate > 0:
		isRight = o.exitCode == 0 && strings.HasPrefix(o.firstLine, "Enough")
	}

	if isRight {
		return nil
	}
	return fmt.Errorf("with a true limit of %.0f/s and the options %q, the exit code is %d and the first line is %q",
		o.truth, o.flags(), o.exitCode, o.firstLine)
}

func (o outcome) statesShareOfTarget() bool {
	match := notEnough.FindStringSubmatch(o.firstLine)
	if match == nil {
		return false
	}

	percent, err := strconv.ParseFloat(match[1], 64)
	return err == nil && math.Abs(percent-100*o.answer.Result.Rate/o.targetRate) <= 1
}

func (o outcome) String() string {
	result := o.answer.Result

	var secondsAbove float64
	for _, step := range o.answer.Limit.Steps {
		if step.Rate > o.truth {
			secondsAbove += step.Millis / 1000
		}
	}

	line := fmt.Sprintf(
		"%-11s %-34s truth %3.0f found %4.0f ratio %.2f in %3.0f s | %2d steps, %3.0f s above | %s | %s: %s/%s/%s",
		o.name(), o.variant, o.truth, result.Rate, o.ratios()[0], o.duration.Seconds(), len(o.answer.Limit.Steps), secondsAbove,
		o.overload, o.gradeBottleneck(), result.Bottleneck, result.Finding.Cause, result.Finding.Where)
	if o.brokerDown > 0 {
		found := o.answer.BrokerDown.Rate
		line += fmt.Sprintf(" | broker down: truth %.0f found %.0f ratio %.2f", o.brokerDown, found, found/o.brokerDown)
	}
	return line + fmt.Sprintf(" | machine stalled %d ms", o.stall.Milliseconds())
}

// check reports what no single search may do.
func (o outcome) check(t *testing.T) {
	if o.isTooHigh() {
		t.Errorf("found %.2f times the truth, want at most %.2f", slices.Max(o.ratios()), 1+tolerance)
	}
	if o.duration > maxDuration {
		t.Errorf("took %s, want at most %s", o.duration, maxDuration)
	}
	if o.gradeBottleneck() == wrong {
		t.Errorf("the bottleneck is wrong: %+v, with the plan %+v", o.answer.Result, o.answer.Plan)
	}
	if err := o.checkVerdict(); err != nil {
		t.Error(err)
	}
}

const tableHeader = "kind       searches  within 10%  too high  ratios        max time  max overload  true  not known  WRONG"

// summarize prints the row of one kind, and reports if too few of its searches were accurate.
func summarize(t *testing.T, kind string, outcomes []outcome) {
	var (
		accurate, tooHigh, longestOverload int
		longest                            time.Duration
		ratios                             []float64
		grades                             = map[grade]int{}
	)
	for _, o := range outcomes {
		if o.isAccurate() {
			accurate++
		}
		if o.isTooHigh() {
			tooHigh++
		}

		longest = max(longest, o.duration)
		longestOverload = max(longestOverload, o.overload.seconds)
		ratios = append(ratios, o.ratios()...)
		grades[o.gradeBottleneck()]++
	}

	fmt.Printf("%-10s %8d  %10d  %8d  %.2f to %.2f  %6.0f s  %10d s  %4d  %9d  %5d\n",
		kind, len(outcomes), accurate, tooHigh, slices.Min(ratios), slices.Max(ratios), longest.Seconds(), longestOverload,
		grades[correct], grades[notKnown], grades[wrong])

	if float64(accurate)/float64(len(outcomes)) < minAccurate {
		t.Errorf("%s: %d of %d searches are accurate, want at least %.0f%%", kind, accurate, len(outcomes), 100*minAccurate)
	}
}
