package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// outcome is the score of one trial. Only the first finding counts, because a user acts on that one.
type outcome struct {
	truth

	isVoid bool // the injection did no harm, or the trial did not run; it counts in no share

	locates    bool // symptom and place are right
	hasCause   bool // a cause is named, rightly or not
	names      bool // the true cause is named alone, at the right place
	misleads   bool // a wrong cause is named alone, or any cause is named alone at a wrong place
	hasFinding bool
}

func scoreTrial(want truth, run *results.Run) outcome {
	findings := run.Diagnosis.Findings
	o := outcome{truth: want, hasFinding: len(findings) > 0}
	if want.Set == healthySet {
		return o
	}

	o.isVoid = !slices.ContainsFunc(want.Symptoms, func(s results.Symptom) bool { return hasSuffered(run, want.Where, s) })
	if o.isVoid || !o.hasFinding {
		return o
	}

	first := findings[0]
	isPlaceRight := first.Where == want.Where
	isCertain := first.Cause != results.CauseUnexplained
	_, isCauseTrue := want.Causes[first.Cause]
	explains := func(c results.Cause) bool { return isPlaceRight && want.Causes.isExplainedBy(c, first.Message().Text) }

	o.locates = isPlaceRight && slices.Contains(want.Symptoms, first.Symptom)
	o.names = explains(first.Cause)
	o.hasCause = isCertain
	o.misleads = isCertain && (!isCauseTrue || !isPlaceRight)
	return o
}

func (tc trueCauses) isExplainedBy(c results.Cause, text string) bool {
	words, isTrue := tc[c]
	mentionsWord := slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
	return isTrue && (len(words) == 0 || mentionsWord)
}

// summary returns the outcome in a few words, which are in capitals if something is amiss.
func (o outcome) summary() string {
	switch {
	case o.isVoid:
		return "VOID"
	case o.Set == healthySet && o.hasFinding:
		return "FALSE ALARM"
	case o.Set == healthySet:
		return "no finding"
	case !o.hasFinding:
		return "MISSED"
	}

	var text string
	switch {
	case o.misleads:
		text = "MISLEADING"
	case o.names:
		text = "named"
	default:
		text = "NO CAUSE"
	}

	if !o.locates {
		text += ", NOT LOCATED"
	}
	return text
}

func describeFindings(findings []results.Finding) string {
	var parts []string
	for _, f := range findings {
		text := fmt.Sprintf("%s at %s: %s", cmp.Or(f.Symptom, "no symptom"), f.Where, f.Cause)
		parts = append(parts, text)
	}
	return cmp.Or(strings.Join(parts, "; "), "nothing")
}

type outcomes []outcome

func (all outcomes) filter(keep func(outcome) bool) outcomes {
	return slices.DeleteFunc(slices.Clone(all), func(o outcome) bool { return !keep(o) })
}

func (all outcomes) inSet(set string) outcomes {
	return all.filter(func(o outcome) bool { return o.Set == set })
}

// tally has the number of valid trials, and of those with each property of an outcome.
type tally struct{ trials, void, locates, hasCause, names, misleads, hasFinding int }

func (all outcomes) tally() tally {
	valid := all.filter(func(o outcome) bool { return !o.isVoid })
	count := func(has func(outcome) bool) int { return len(valid.filter(has)) }
	return tally{
		trials:     len(valid),
		void:       len(all) - len(valid),
		locates:    count(func(o outcome) bool { return o.locates }),
		hasCause:   count(func(o outcome) bool { return o.hasCause }),
		names:      count(func(o outcome) bool { return o.names }),
		misleads:   count(func(o outcome) bool { return o.misleads }),
		hasFinding: count(func(o outcome) bool { return o.hasFinding }),
	}
}

// printTable prints a Markdown table with a row for each cause and one for their sum, unless there are no outcomes.
func (all outcomes) printTable(title string, columns []string, cells func(tally) []int) {
	if len(all) == 0 {
		return
	}

	printRow := func(name string, of outcomes) {
		fmt.Printf("| %s |", name)
		for _, n := range cells(of.tally()) {
			fmt.Printf(" %d |", n)
		}
		fmt.Println()
	}

	var names []string
	for _, o := range all {
		names = append(names, o.Name)
	}
	slices.Sort(names)

	fmt.Printf("\n### %s\n\n| | %s |\n|---|%s\n", title, strings.Join(columns, " | "), strings.Repeat("--:|", len(columns)))
	for _, name := range slices.Compact(names) {
		printRow(name, all.filter(func(o outcome) bool { return o.Name == name }))
	}
	printRow("**all**", all)
}

func (all outcomes) printTables() {
	columns := []string{"trials", "symptom and place", "a cause is named", "the true cause", "misleading", "void"}
	cells := func(n tally) []int { return []int{n.trials, n.locates, n.hasCause, n.names, n.misleads, n.void} }

	all.inSet(developmentSet).printTable("Development set", columns, cells)
	all.inSet(asideSet).printTable("Set aside", columns, cells)
	all.filter(func(o outcome) bool { return o.Size == overload }).
		printTable("Under overload (also counted above)", columns, cells)
	all.inSet(healthySet).printTable("Healthy runs", []string{"runs", "with a finding", "void"},
		func(n tally) []int { return []int{n.trials, n.hasFinding, n.void} })
}

func (all outcomes) checkLimits(t *testing.T) {
	check := func(what string, n, of, minPercent, maxPercent int) {
		if of == 0 {
			return
		}

		fmt.Printf("- %s: %d of %d (%.0f%%)\n", what, n, of, 100*float64(n)/float64(of))
		if 100*n < minPercent*of || 100*n > maxPercent*of {
			t.Errorf("%s: want %d%% to %d%%", what, minPercent, maxPercent)
		}
	}

	injected := all.filter(func(o outcome) bool { return o.Set != healthySet }).tally()
	healthy := all.inSet(healthySet).tally()

	fmt.Println()
	check("symptom and place are right", injected.locates, injected.trials, 94, 100)
	check("the true cause is named alone", injected.names, injected.trials, 65, 100)
	check("a named cause is right", injected.hasCause-injected.misleads, injected.hasCause, 97, 100)
	check("a healthy run has a finding", healthy.hasFinding, healthy.trials, 0, 0)

	if all.tally().trials == 0 {
		t.Error("no valid trial has run")
	}
}
