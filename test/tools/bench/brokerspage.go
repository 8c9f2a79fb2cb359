package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strings"

	"rmqbench/report/compare"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
	"rmqbench/test/tools/bench/internal/features"
)

// minSamples is the number of runs that a median, a ratio or a bar needs.
const minSamples = 5

// comparisonPage is a page in docs whose results are generated. Its explanations are written by hand.
type comparisonPage struct {
	name        string
	systems     []string // nil: all
	experiments []string
	hasFeatures bool
	inReadme    bool // the READMEs repeat its results
}

var (
	brokersPage = comparisonPage{name: "brokers", experiments: []string{"everyday", "batches"}, hasFeatures: true}
	javaPage    = comparisonPage{
		name:        "java",
		systems:     []string{rocketmq, refbroker},
		experiments: []string{"everyday", "single", "batches", "failover"},
		inReadme:    true,
	}
)

func (p comparisonPage) dataFile() string { return "docs/" + p.name + ".json" }

func (p comparisonPage) shows(system string) bool {
	return p.systems == nil || slices.Contains(p.systems, system)
}

func (p comparisonPage) selectEntrants(e experiment) []entrant {
	return slices.DeleteFunc(slices.Clone(e.entrants), func(en entrant) bool { return !p.shows(en.name) })
}

// update replaces whole experiments of the stored data, so that the runs of an experiment are always interleaved.
func (p comparisonPage) update(stored *comparison, measured comparison) {
	for name, bySystem := range measured.Results {
		if !slices.Contains(p.experiments, name) {
			continue
		}
		stored.Results[name] = maps.Clone(bySystem)
		maps.DeleteFunc(stored.Results[name], func(system string, _ *series) bool { return !p.shows(system) })
	}

	if measured.Features != nil && p.hasFeatures {
		stored.Features = measured.Features
	}
}

// generate returns the content of each file that shows the data, by its name in the repository.
func (p comparisonPage) generate(repository fs.FS, c comparison) (map[string]string, error) {
	all := c.outcomes()
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no results: run at least one experiment", p.dataFile())
	}

	parts := map[string]string{"summary": summarize(all), "circumstances": describeCircumstances(all)}
	for _, name := range p.experiments {
		parts[name] = "This experiment has not been measured with the present method.\n"
	}

	for _, o := range all {
		parts[o.name] = o.table(p.inReadme).Markdown() + o.remarks()
	}

	if p.hasFeatures {
		parts[featuresPart] = c.featureTable().Markdown()
	}

	files, err := replaceParts(repository, map[string]map[string]string{"docs/" + p.name + ".md": parts})
	if err != nil {
		return nil, err
	}

	files["docs/images/"+p.name+".svg"] = string(drawHeadlines(all))
	if !p.inReadme {
		return files, nil
	}

	readmes, err := replaceParts(repository, map[string]map[string]string{
		"README.md":       {p.name: readmeTable(all, englishReadme).Markdown()},
		"README.zh-CN.md": {p.name: readmeTable(all, chineseReadme).Markdown()},
	})
	maps.Copy(files, readmes)
	return files, err
}

// outcome is an experiment with its results.
type outcome struct {
	experiment
	systems []string // those that were measured, in the order of the entrants
	series  map[string]*series
}

// outcomes returns the experiments that were measured.
func (c comparison) outcomes() (all []outcome) {
	for _, e := range experiments {
		o := outcome{experiment: e, series: c.Results[e.name]}
		for _, en := range e.entrants {
			if o.series[en.name] != nil {
				o.systems = append(o.systems, en.name)
			}
		}

		if len(o.systems) > 0 {
			all = append(all, o)
		}
	}

	return all
}

// values returns the samples of a system, with the infinities that JSON cannot store.
func (o outcome) values(system string, c column) []float64 {
	return mapSlice(o.series[system].Samples[c.metric], func(v float64) float64 {
		if v == unbounded {
			return math.Inf(1)
		}
		return v
	})
}

func (o outcome) hasMedian(system string, c column) bool {
	return len(o.values(system, c)) >= minSamples
}

func (o outcome) median(system string, c column) float64 { return stats.Median(o.values(system, c)) }

func (c column) text(v float64) string {
	if math.IsInf(v, 1) {
		return "unbounded"
	}
	return c.format(v)
}

// cell returns the median and the range of a system's runs or, if they are too few for that, their values.
func (o outcome) cell(system string, c column) string {
	switch values := o.values(system, c); {
	case len(values) == 0:
		return "not measured"
	case len(values) < minSamples:
		return "too few runs: " + strings.Join(mapSlice(values, c.text), ", ")
	default:
		return fmt.Sprintf("**%s** (%s to %s)", c.text(stats.Median(values)), c.text(slices.Min(values)), c.text(slices.Max(values)))
	}
}

// contrast compares a system with a base. ok is false if either has too few runs.
func (o outcome) contrast(base, system string, c column) (e stats.Effect, ok bool) {
	if !o.hasMedian(base, c) || !o.hasMedian(system, c) {
		return e, false
	}
	return stats.Compare(o.values(base, c), o.values(system, c), stats.Options{Better: c.better}), true
}

func ratioText(e stats.Effect) string { return compare.RatioText(e, minSamples, minSamples) }

// ratioCell returns refbroker's median as a multiple of RocketMQ's.
func (o outcome) ratioCell(c column) string {
	if e, ok := o.contrast(rocketmq, refbroker, c); ok {
		return fmt.Sprintf("%s, %s", ratioText(e), e.Result)
	}
	return "too few runs"
}

func (o outcome) table(withRatio bool) compare.Table {
	t := compare.Table{append([]string{""}, mapSlice(o.columns, func(c column) string { return c.title })...)}
	for _, system := range o.systems {
		t = append(t, append([]string{system}, mapSlice(o.columns, func(c column) string { return o.cell(system, c) })...))
	}
	if withRatio {
		t = append(t, append([]string{"refbroker / RocketMQ"}, mapSlice(o.columns, o.ratioCell)...))
	}
	return t
}

func (o outcome) remarks() (list string) {
	for _, system := range o.systems {
		for _, remark := range o.series[system].Remarks {
			list += fmt.Sprintf("- %s, %s.\n", system, remark)
		}
	}

	if list != "" {
		return "\n" + list
	}
	return ""
}

// ranking returns the systems that have a median, the best one first.
func (o outcome) ranking(c column) []string {
	all := slices.DeleteFunc(slices.Clone(o.systems), func(system string) bool { return !o.hasMedian(system, c) })
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(o.median(a, c), o.median(b, c)) })
	if c.better == results.Higher {
		slices.Reverse(all)
	}
	return all
}

// summarize returns a sentence about the headline of each experiment, and then every result in which refbroker is behind.
func summarize(all []outcome) string {
	var b, losses strings.Builder
	for _, o := range all {
		if sentence := o.describeHeadline(); sentence != "" {
			fmt.Fprintf(&b, "- %s\n", sentence)
		}
		for _, c := range o.columns {
			losses.WriteString(o.describeLoss(c))
		}
	}

	if losses.Len() == 0 {
		return b.String() + "\n**Where refbroker loses.** No system has a better median than refbroker in the results on this page.\n"
	}

	return b.String() +
		"\n**Where refbroker loses.** These are all results in which another system has a better median:\n\n" + losses.String()
}

// describeHeadline names the best system, and says whether its lead over the next one is more than noise.
func (o outcome) describeHeadline() string {
	c := o.columns[0]
	ranked := o.ranking(c)
	if len(ranked) < 2 {
		return ""
	}

	first, second := ranked[0], ranked[1]
	sentence := fmt.Sprintf("%s, %s has the %s %s: %s against %s for %s.", locale.Capitalize(o.situation), first,
		map[results.Direction]string{results.Lower: "lowest", results.Higher: "highest"}[c.better], c.title,
		c.text(o.median(first, c)), c.text(o.median(second, c)), second)
	if e, _ := o.contrast(second, first, c); e.Result != stats.Better {
		sentence += " That difference is within the noise."
	}
	if slices.Index(ranked, rocketmq) > 1 {
		sentence += fmt.Sprintf(" RocketMQ has %s.", c.text(o.median(rocketmq, c)))
	}

	return sentence
}

// describeLoss returns an item of a list if another system has a better median than refbroker, and otherwise "".
func (o outcome) describeLoss(c column) string {
	ranked := o.ranking(c)
	if slices.Index(ranked, refbroker) < 1 {
		return ""
	}

	e, _ := o.contrast(ranked[0], refbroker, c)
	noise := ", which is within the noise"
	if e.Result == stats.Worse {
		noise = ""
	}

	return fmt.Sprintf("- %s, refbroker's %s is %s against %s for %s. The ratio is %s%s.\n",
		locale.Capitalize(o.situation), c.title, c.text(e.Other), c.text(e.Base), ranked[0], ratioText(e), noise)
}

// drawHeadlines draws the median of each experiment's headline for each system.
func drawHeadlines(all []outcome) []byte {
	var rows []string
	var panels []compare.BarPanel
	for _, o := range all {
		c := o.columns[0]
		panel := compare.BarPanel{Title: o.panel, Values: map[string]float64{}, Format: c.text}
		for _, system := range o.systems {
			rows = appendUnique(rows, system)
			if o.hasMedian(system, c) {
				panel.Values[system] = o.median(system, c)
			}
		}

		panels = append(panels, panel)
	}

	return compare.BarsSVG("Medians. Shorter is better for times, and longer for rates. A system without a bar did not take part.",
		rows, panels)
}

// describeCircumstances lists the versions and settings of the systems, and says when and where each experiment was measured.
func describeCircumstances(all []outcome) string {
	t := compare.Table{{"system", "profile", "version", "driver", "settings that decide durability"}}
	var b strings.Builder
	for _, o := range all {
		var when provenance
		for _, en := range o.entrants {
			s := o.series[en.name]
			if s == nil {
				continue
			}

			row := []string{en.name, "`" + en.profile + "`", s.Version, "`" + s.Driver + "`", s.Durability}
			if !slices.ContainsFunc(t, func(other []string) bool { return slices.Equal(row, other) }) {
				t = append(t, row)
			}

			when.merge(s.provenance)
		}

		fmt.Fprintf(&b, "- \"%s\" was measured for %s in each run, on %s: %s.\n",
			o.title, o.series[o.systems[0]].Length, formatDays(when.From, when.To), strings.Join(when.Machines, "; "))
	}

	return t.Markdown() + "\n" + b.String()
}

// readmeWords are the words of a README's table: its headings, and the title of each experiment's row.
type readmeWords struct {
	headings []string
	titles   map[string]string
}

var (
	englishReadme = readmeWords{[]string{"load", "RocketMQ", "refbroker", "ratio (95% confidence interval)"}, map[string]string{
		"everyday": "1,000 messages a second: CPU time per message", "single": "single messages at full speed: delivered rate",
		"batches":  "batches of 64 at full speed: delivered rate",
		"failover": "a master is killed at 100 messages a second: outage for producers",
	}}
	chineseReadme = readmeWords{[]string{"负载", "RocketMQ", "refbroker", "比值（95% 置信区间）"}, map[string]string{
		"everyday": "每秒 1,000 条：每条消息的 CPU 时间", "single": "单条全速发送：投递速率",
		"batches": "每批 64 条全速发送：投递速率", "failover": "每秒 100 条时杀掉 Master：生产者的中断时间",
	}}
)

func readmeTable(all []outcome, words readmeWords) compare.Table {
	t := compare.Table{words.headings}
	for _, o := range all {
		c := o.columns[0]
		if e, ok := o.contrast(rocketmq, refbroker, c); ok {
			t = append(t, []string{words.titles[o.name], c.text(e.Base), c.text(e.Other), ratioText(e)})
		}
	}
	return t
}

// mergeFeatures merges the profiles of a system. A failure in any of them counts, and otherwise the best outcome.
func mergeFeatures(targets []features.Result) (merged []features.Experiment) {
	rank := func(e features.Experiment) int {
		return slices.Index([]features.Support{features.NotOffered, features.Works, features.Fails}, e.Outcome)
	}

	for _, target := range targets {
		for i, e := range target.Experiments {
			if i == len(merged) {
				merged = append(merged, e)
			} else if rank(e) > rank(merged[i]) {
				merged[i] = e
			}
		}
	}

	return merged
}

func (c comparison) featureTable() compare.Table {
	systems := slices.Compact(mapSlice(featureEntrants, func(en entrant) string { return en.name }))
	t := compare.Table{append([]string{""}, systems...)}
	for i, e := range mergeFeatures(c.Features[rocketmq]) {
		t = append(t, append([]string{e.Feature}, mapSlice(systems, func(system string) string {
			if own := mergeFeatures(c.Features[system]); i < len(own) {
				return own[i].Cell()
			}
			return "not measured"
		})...))
	}

	return t
}
