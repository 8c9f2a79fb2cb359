package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"rmqbench/report/compare"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// entry is one line of the page: Go compared with Java.
type entry struct {
	What   string       `json:"what"`
	Java   string       `json:"java"`
	Go     string       `json:"go"`
	Ratio  string       `json:"ratio"`
	Result stats.Result `json:"word"`            // for Go
	Ahead  bool         `json:"ahead,omitempty"` // Java's median is better, significantly or not
	Brief  bool         `json:"brief,omitempty"` // also shown in the table of its section
}

// winner says which broker is ahead.
func (e entry) winner() string {
	switch e.Result {
	case stats.Better:
		return "Go"
	case stats.Worse:
		return "**Java**"
	case stats.NoDifference, stats.Inconclusive:
		return "no difference shown"
	case stats.Differs:
		return "they differ"
	}
	if e.Ahead {
		return "Java, from too few runs to be sure"
	}
	return "too few runs"
}

// document is the page while it is assembled.
type document struct {
	sections []section
	missing  []string // parts that were not measured
}

// write merges the local measurements, including those that -only leaves out, into the stored sections, and
// writes the page.
func (s *pageJob) write() error {
	stored, err := readJSON[[]section](s.sectionsFile(), "restore it from the repository, or remove it to start a new page")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d := &document{}
	for _, p := range allParts() {
		one, err := s.readSection(p)
		old := slices.IndexFunc(stored, func(k section) bool { return k.Name == p.name })
		switch {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%s: %w", p.name, err)
		case err == nil && (old < 0 || !one.To.Before(stored[old].To)):
			d.sections = append(d.sections, one)
		case old >= 0:
			d.sections = append(d.sections, stored[old])
		default:
			d.missing = append(d.missing, p.name)
		}
	}
	if err := writeJSON(s.sectionsFile(), d.sections); err != nil {
		return err
	}
	if err := results.ReplaceFile(s.page, []byte(d.markdown(s))); err != nil {
		return fmt.Errorf("writing the page: %w", err)
	}
	fmt.Fprintf(os.Stderr, "%s has %d comparisons\n", s.page, len(d.sections))
	return nil
}

// readSection builds a section from local measurements. It returns fs.ErrNotExist if there are none.
func (s *pageJob) readSection(p part) (section, error) {
	if p.stage != nil {
		return s.readStage(p)
	}
	w := section{Name: p.name, Title: p.workload + ", " + p.topology.title}
	if rate := p.rate(); rate != "" {
		w.Title += ", " + rate
	}
	if scale := s.scaleOf(p); scale != "1" {
		w.Title += ", phases × " + scale
	}
	recs, err := s.records(p)
	if err != nil {
		return w, err
	}
	if len(recs) == 0 {
		output, err := os.ReadFile(filepath.Join(s.partDir(p), unsupportedFile))
		if errors.Is(err, fs.ErrNotExist) { // interrupted before the first run
			return w, err
		}
		lines := strings.Split(strings.TrimSpace(string(output)), "\n")
		w.Unsupported = strings.TrimPrefix(lines[len(lines)-1], "rmqbench: ")
		return w, err
	}
	first := slices.IndexFunc(recs, func(r *results.Record) bool { return p.variant(r) == 1 })
	if first < 1 {
		return w, fs.ErrNotExist // only one broker was measured
	}
	java, inGo := recs[:first], recs[first:]
	c, err := compare.New(recs, compare.Options{Force: true}) // its warnings become notes
	if err != nil {
		return w, err
	}
	for _, r := range recs {
		w.addMeasurement(r.Run.Started, r.Run.Environment)
		for _, n := range r.Run.Nodes {
			if n.Role == "broker" && n.Version != "" {
				w.Versions = appendUnique(w.Versions, r.Run.Profile.Kind+" "+n.Version)
			}
		}
	}
	w.How = fmt.Sprintf("Runs: %d of Java, %d of Go, by the driver `%s`%s.", len(java), len(inGo), s.driver, describeWarmUp(java))
	w.Notes = c.Warnings()
	busy := c.BusiestPhase()
	for _, one := range c.Differences() {
		if !one.IsPrincipal() || one.Metric.Better == results.Neither || strings.HasPrefix(one.Metric.Name, "generator.") {
			continue
		}
		if base, other := faultSamples(java, one.Metric.Name), faultSamples(inGo, one.Metric.Name); len(base) > 0 && len(other) > 0 {
			one.BaseRuns, one.Runs, one.Effect = base, other, stats.Compare(base, other, stats.Options{Better: one.Metric.Better})
		}
		e := entry{What: one.Label(), Result: one.Result}
		e.Java, e.Go, e.Ratio = one.Texts()
		e.Ahead = (one.Ratio > 1) == (one.Metric.Better == results.Lower) && stats.Change(one.Ratio) >= 0.05
		e.Brief = (one.Metric.Phase == busy || one.Metric.Phase == "") && (one.Base != 0 || one.Other != 0)
		w.Entries = append(w.Entries, e)
	}
	return w, nil
}

// faultSamples returns a metric for each fault in the runs; none if it is not a metric of faults. A run has
// only two faults of a kind, so one outlier would dominate their median.
func faultSamples(runs []*results.Record, name string) (all []float64) {
	for _, r := range runs {
		for _, f := range r.Run.Faults {
			alone := results.Record{Run: results.Run{Faults: []results.Fault{f}}}
			for _, m := range alone.Metrics() {
				if m.Name == name {
					all = append(all, m.Value)
				}
			}
		}
	}
	return all
}

// describeWarmUp says how long Java's nodes were warmed up.
func describeWarmUp(runs []*results.Record) string {
	var all []time.Duration
	for _, r := range runs {
		text, _, _ := strings.Cut(r.Run.Profile.Settings["java.warmUp"], " ")
		if took, err := time.ParseDuration(text); err == nil {
			all = append(all, took)
		}
	}
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("; Java's nodes had %s to %s of load before each", slices.Min(all), slices.Max(all))
}

// records returns the runs of a part, Java's first, because they are the baseline.
func (s *pageJob) records(p part) ([]*results.Record, error) {
	if _, err := os.Stat(s.partDir(p)); err != nil {
		return nil, err
	}
	var recs []*results.Record
	for _, pattern := range []string{"*", "*/*"} { // single runs, or series
		files, _ := filepath.Glob(filepath.Join(s.partDir(p), pattern, results.RunFile)) // only fails on a bad pattern
		for _, file := range files {
			rec, err := results.Open(file)
			if err != nil {
				return nil, err
			}
			if !strings.Contains(file, "-incomplete") && p.variant(rec) >= 0 && rec.Run.Driver == s.driver {
				recs = append(recs, rec)
			}
		}
	}
	slices.SortStableFunc(recs, func(a, b *results.Record) int { return p.variant(a) - p.variant(b) })
	return recs, nil
}

// variant returns 0 for Java, 1 for Go, and -1 for another profile.
func (p part) variant(r *results.Record) int {
	return slices.Index([]string{p.topology.javaProfile, p.topology.goProfile}, r.Run.Profile.Name)
}

func (s *pageJob) readStage(p part) (section, error) {
	w := section{Name: p.name, Title: "The broker alone: " + p.stage.name}
	stored, err := readRows(s.rowsFile(p))
	if err != nil {
		return w, err
	}
	w.addMeasurement(stored.Measured, stored.Machine)
	w.How = fmt.Sprintf("Rounds: %d of each broker.", stored.Rounds)
	for _, k := range stored.Rows {
		r := rowNamed(k.Name)
		if r == nil {
			continue
		}
		w.Entries = append(w.Entries, compareSamples(r.title, r.unit, k.Samples))
		w.Entries[len(w.Entries)-1].Brief = true
		for _, latency := range []struct {
			name    string
			samples map[string][]float64
		}{{"p50", k.P50}, {"p99", k.P99}} {
			if len(latency.samples) > 0 {
				w.Entries = append(w.Entries, compareSamples(r.title+": "+latency.name, micros, latency.samples))
			}
		}
		if note := strings.TrimPrefix(strings.TrimPrefix(k.Note, "behind"), "; "); note != "" {
			w.Notes = append(w.Notes, r.title+": "+note+".")
		}
	}
	return w, nil
}

// compareSamples compares the samples of the two brokers at a row.
func compareSamples(what string, u unit, samples map[string][]float64) entry {
	better := results.Higher
	if u.lower {
		better = results.Lower
	}
	java, inGo := samples["java"], samples["go"]
	effect := stats.Compare(java, inGo, stats.Options{Better: better})
	value := func(v float64) string { return formatNumber(v, u.digits) + " " + u.name }
	return entry{What: what, Java: value(effect.Base), Go: value(effect.Other), Result: effect.Result,
		Ratio: compare.RatioText(effect, len(java), len(inGo)),
		Ahead: (effect.Ratio > 1) == u.lower && stats.Change(effect.Ratio) >= 0.05}
}

// kernelRelease returns the major and minor version of a kernel: 6.18.
func kernelRelease(kernel string) string {
	major, rest, _ := strings.Cut(kernel, ".")
	minor, _, _ := strings.Cut(rest, ".")
	return major + "." + minor
}

func appendUnique(all []string, one string) []string {
	if slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

// markdown returns the page, with Java's wins first.
func (d *document) markdown(s *pageJob) string {
	var b strings.Builder
	b.WriteString("# Go against Java\n\n" +
		"This page compares `refbroker` with Apache RocketMQ in Java, for those who choose between them. `make compare-java` ran the " +
		"scripted workloads of `rmqbench` and the rows of `test/bench` on both, interleaved on one machine.\n\n")
	if len(d.sections) == 0 {
		b.WriteString("Nothing was measured yet.\n")
		return b.String()
	}
	d.summary(&b)
	for i := range d.sections {
		if d.sections[i].Unsupported == "" {
			d.sections[i].markdown(&b)
		}
	}
	d.writeOmissions(&b, s)
	return b.String()
}

// summary counts who is ahead, and says where Java is.
func (d *document) summary(b *strings.Builder) {
	var wins strings.Builder
	counts, all := map[stats.Result]int{}, 0
	for _, one := range d.sections {
		for _, e := range one.Entries {
			all++
			counts[e.Result]++
			if e.Result == stats.Worse || e.Result == stats.TooFew && e.Ahead {
				e.row(&wins, one.Name+": ")
			}
		}
	}
	fmt.Fprintf(b, "**Of %d metrics, Go is better in %d and Java in %d; in %d no difference was shown, and %d have too few runs.**\n\n",
		all, counts[stats.Better], counts[stats.Worse], counts[stats.NoDifference]+counts[stats.Inconclusive], counts[stats.TooFew])
	b.WriteString("- Values are medians over the runs. Waiting times after a fault are medians over all faults of that kind. " +
		"The ratio is Go's value divided by Java's, with its 95% interval. A broker is ahead when the interval, the " +
		"rank test and a change of at least 5% agree ([how to read it](compare.md)).\n" +
		"- The same broker processes serve several workloads in a row. " +
		"Before each run, Java's are warmed up with its load until JIT compilation has settled. " +
		"Java has a heap of 2 GiB for a single broker, and of 1 GiB for each of several. " +
		"The JVM fills it before it collects, so its anonymous RSS shows what it was given, not what it needs.\n" +
		"- Each comparison names its day and machine. Its two brokers were measured together, " +
		"but different comparisons were not: do not compare values between them.\n\n## Where Java is ahead\n\n")
	if wins.Len() == 0 {
		b.WriteString("In none of the metrics below.\n\n")
		return
	}
	b.WriteString(tableHead + wins.String() + "\n")
}

const tableHead = "| | Java | Go | Go / Java | ahead |\n|---|--:|--:|--:|---|\n"

func (w *section) markdown(b *strings.Builder) {
	fmt.Fprintf(b, "## %s\n\n%s %s; %s.", w.Title, w.How, formatDays(w.From, w.To), strings.Join(w.Machines, "; "))
	if len(w.Versions) > 0 {
		fmt.Fprintf(b, " Brokers: %s.", strings.Join(w.Versions, ", "))
	}
	b.WriteString("\n\n" + tableHead)
	for _, e := range w.Entries {
		if e.Brief {
			e.row(b, "")
		}
	}
	b.WriteByte('\n')
	for _, n := range w.Notes {
		fmt.Fprintf(b, "- %s\n", n)
	}
	if len(w.Notes) > 0 {
		b.WriteByte('\n')
	}
}

func (e entry) row(b *strings.Builder, where string) {
	fmt.Fprintf(b, "| %s%s | %s | %s | %s | %s |\n", where, e.What, e.Java, e.Go, e.Ratio, e.winner())
}

// formatDays formats the first and last day of the measurements.
func formatDays(from, to time.Time) string {
	a, b := from.UTC().Format(time.DateOnly), to.UTC().Format(time.DateOnly)
	if a == b {
		return a
	}
	return a + " to " + b
}

// writeOmissions says what is not on the page.
func (d *document) writeOmissions(b *strings.Builder, s *pageJob) {
	b.WriteString("## What is not here\n\n")
	for _, w := range d.sections {
		if w.Unsupported != "" {
			fmt.Fprintf(b, "- %s cannot be compared: %s\n", w.Name, w.Unsupported)
		}
	}
	if len(d.missing) > 0 {
		fmt.Fprintf(b, "- Not measured yet: %s. `make compare-java` adds them all, with `ONLY=%s` just that one.\n",
			strings.Join(grouped(d.missing), ", "), d.missing[0])
	}
	b.WriteString("- `chaos` is not compared: its faults come faster than Java's brokers restart. " +
		"`failover` has the same kinds of fault, with time between them.\n")
	fmt.Fprintf(b, "- The tables show the busiest phase of each workload and the whole run. "+
		"What Java wins in other phases is under \"Where Java is ahead\". All values are in [%s](%[1]s). "+
		"After a measurement of your own, the pages `compare.html` of the runs are below `%s` and in `%s`.\n",
		filepath.Base(s.sectionsFile()), s.runsDir, s.failover)
}

// grouped writes a/x, a/y, b/x as a (x, y), b (x).
func grouped(names []string) []string {
	var groups []string
	of := map[string][]string{}
	for _, name := range names {
		group, rest, _ := strings.Cut(name, "/")
		groups = appendUnique(groups, group)
		of[group] = append(of[group], rest)
	}
	for i, g := range groups {
		groups[i] = g + " (" + strings.Join(of[g], ", ") + ")"
	}
	return groups
}

// stageRecord is the stored samples of a stage.
type stageRecord struct {
	Measured time.Time           `json:"measured"`
	Rounds   int                 `json:"rounds"`
	Machine  results.Environment `json:"machine"`
	Rows     []rowRecord         `json:"rows"`
}

type rowRecord struct {
	Name    string               `json:"name"`
	Samples map[string][]float64 `json:"samples"`       // by target
	P50     map[string][]float64 `json:"p50,omitempty"` // of one request, in microseconds; a row may have none
	P99     map[string][]float64 `json:"p99,omitempty"`
	Note    string               `json:"note,omitempty"`
}

func samplesOf(lines []line) []rowRecord {
	var rows []rowRecord
	for i := range lines {
		l := &lines[i]
		r := rowRecord{Name: l.row.name, Samples: map[string][]float64{}, P50: map[string][]float64{}, P99: map[string][]float64{}, Note: l.note()}
		for target, samples := range l.samples {
			r.Samples[target] = each(samples, func(s sample) float64 { return s.value })
			if l.p50(target) > 0 {
				r.P50[target] = each(samples, func(s sample) float64 { return float64(s.p50.Microseconds()) })
				r.P99[target] = each(samples, func(s sample) float64 { return float64(s.p99.Microseconds()) })
			}
		}
		if len(r.Samples) > 0 {
			rows = append(rows, r)
		}
	}
	return rows
}

func writeJSON(path string, v any) error {
	body, err := json.MarshalIndent(v, "", "\t")
	if err != nil {
		return err
	}
	return results.ReplaceFile(path, append(body, '\n'))
}

// readJSON reads a file. advice says what to do if it is damaged.
func readJSON[T any](path, advice string) (v T, _ error) {
	body, err := os.ReadFile(path)
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal(body, &v); err != nil {
		return v, fmt.Errorf("%s: %w; %s", path, err, advice)
	}
	return v, nil
}

func readRows(path string) (stageRecord, error) {
	return readJSON[stageRecord](path, "remove it to measure these rows again")
}

// rowNamed returns the row of that name; nil when this version has none.
func rowNamed(name string) *row {
	for i := range stages {
		for j := range stages[i].rows {
			if stages[i].rows[j].name == name {
				return &stages[i].rows[j]
			}
		}
	}
	return nil
}

// section is one comparison of the page. Sections are stored beside the page, so that measuring one on another
// machine does not drop the others.
type section struct {
	Name        string    `json:"name"` // flashsale/single, bench/sync
	Title       string    `json:"title"`
	How         string    `json:"how"` // number of runs, and the driver
	From        time.Time `json:"from"`
	To          time.Time `json:"to"`
	Machines    []string  `json:"machines"`
	Versions    []string  `json:"versions,omitempty"`
	Entries     []entry   `json:"entries"`
	Notes       []string  `json:"notes,omitempty"`
	Unsupported string    `json:"refused,omitempty"` // why it cannot be compared
}

// addMeasurement records when and on which machine something was measured.
func (w *section) addMeasurement(at time.Time, e results.Environment) {
	if w.From.IsZero() || at.Before(w.From) {
		w.From = at
	}
	if at.After(w.To) {
		w.To = at
	}
	if e.Cores > 0 {
		w.Machines = appendUnique(w.Machines, fmt.Sprintf("%s, %d cores, %s of memory, %s %s, %s",
			e.CPU, e.Cores, locale.Bytes(e.MemoryBytes), locale.Capitalize(runtime.GOOS), kernelRelease(e.Kernel), e.Filesystem))
	}
}

// sectionsFile is the file beside the page.
func (s *pageJob) sectionsFile() string { return strings.TrimSuffix(s.page, ".md") + ".json" }
