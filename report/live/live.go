// Package live shows a run in progress: as a block that is redrawn in a terminal, as log lines, or as JSON
// lines. It never shows a percentile for which an interval has too few
// samples.
package live

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Mode selects the output format.
type Mode int

// The modes.
const (
	Plain    Mode = iota // a periodic line, for logs and pipes
	Terminal             // a block of lines, redrawn in place
	JSON                 // one JSON object per line
	Quiet                // nothing
)

// Options describe the live view of one run.
type Options struct {
	Mode  Mode
	Title string     // workload and target
	Width func() int // columns of the terminal now; nil means 80
	Color bool       // ANSI colours, see tty.ColorWanted

	Lang       locale.Language
	ControlTag string // see tty.Options
}

// View is the live view of one run. It is not safe for concurrent use.
type View struct {
	w     io.Writer
	o     Options
	drawn []string  // the block on the screen
	last  plainKey  // of the last plain line
	rates []float64 // throughput of the most recent intervals
	p99s  []float64
}

// plainKey has the values whose change causes a plain line.
type plainKey struct {
	phase, period int
	acked         bool
}

// New returns a view that writes to w.
func New(w io.Writer, o Options) *View {
	if o.Width == nil {
		o.Width = func() int { return 80 }
	}
	o.Title = locale.Clean(o.Title)
	return &View{w: w, o: o, last: plainKey{phase: -1}}
}

// Show writes the next state of the run.
func (l *View) Show(s results.Snapshot) error {
	op := mainOperation(s)
	l.rates = lastValues(append(l.rates, achievedRate(s)), maxHistory)
	l.p99s = lastValues(append(l.p99s, cmp.Or(float64(op.P99), math.NaN())), maxHistory)
	if err := l.showEvents(s.Point.Events); err != nil {
		return err
	}

	switch l.o.Mode {
	case Terminal:
		return l.redraw(l.Block(s))
	case JSON:
		return json.NewEncoder(l.w).Encode(liveEvent(s))
	case Quiet:
		return nil
	}

	period := 10 * time.Second * (1 + s.Duration/(10*time.Minute)) // at most 60 in a run
	key := plainKey{s.PhaseIndex, int(s.Elapsed / period), s.Total.Acked > 0}
	if key == l.last {
		return nil
	}

	l.last = key
	_, err := fmt.Fprintln(l.w, plainLine(s, l.o.Lang))
	return err
}

// mainOperation returns the sends of the interval, or the deliveries if the run has no producers.
func mainOperation(s results.Snapshot) results.OpPoint {
	if s.Ledger.ConsumesOnly {
		return s.Point.Ops[results.OpReceive].Significant()
	}
	return s.Point.Ops[results.OpSend].Significant()
}

// achievedRate returns the rate of mainOperation, with the messages that were sent one-way.
func achievedRate(s results.Snapshot) float64 {
	op := mainOperation(s)
	return s.Point.PerSecond(op.Count + op.OneWay)
}

// Note writes a sentence above the block, or, in the other modes, as a separate line or
// JSON object.
func (l *View) Note(text i18n.Message) error {
	if l.o.Mode == JSON {
		return json.NewEncoder(l.w).Encode(struct {
			Event string `json:"event"`
			Text  string `json:"text"`
		}{"note", text.Text})
	}
	return l.printLine(locale.Clean(l.o.Lang.Text(text)))
}

// showEvents writes a line for each event, which stays above the block. In JSON they are part of the interval.
func (l *View) showEvents(events []results.LiveEvent) (err error) {
	colors := map[string]string{
		results.LiveFault: tty.Warn, results.LiveOutage: tty.Bad, results.LiveFailed: tty.Bad, results.LiveServed: tty.Good,
	}
	for _, e := range events {
		if l.o.Mode != JSON && err == nil {
			text := l.screenOptions().Paint(cmp.Or(colors[e.Kind], tty.Bold), "» "+l.o.Lang.Message(e.Message))
			err = l.printLine(locale.Clock(time.Duration(e.AtMillis)*time.Millisecond) + " " + text)
		}
	}

	return err
}

// printLine writes a line above the block.
func (l *View) printLine(line string) error {
	if l.o.Mode == Quiet {
		return nil
	}

	up := ""
	if len(l.drawn) > 0 {
		up = l.toBlockStart() + l.screenOptions().CSI("J")
	}

	block := l.drawn
	l.drawn = nil
	if _, err := fmt.Fprintln(l.w, up+line); err != nil || len(block) == 0 {
		return err
	}

	return l.redraw(block)
}

// Done ends the view and erases the block. Notes and events stay on the screen.
func (l *View) Done() error {
	if len(l.drawn) == 0 {
		return nil
	}
	return l.redraw(nil)
}

func (l *View) screenOptions() tty.Options {
	return tty.Options{Width: l.o.Width(), Color: l.o.Color, ControlTag: l.o.ControlTag, Lang: l.o.Lang}
}

// toBlockStart moves the cursor to where the last block begins.
func (l *View) toBlockStart() string {
	return l.screenOptions().CSI(fmt.Sprintf("%dA", len(l.drawn))) + "\r" + l.o.ControlTag
}

// redraw puts lines where the last block was.
func (l *View) redraw(lines []string) error {
	o := l.screenOptions()
	var b strings.Builder
	if len(l.drawn) > 0 {
		b.WriteString(l.toBlockStart())
	}

	for _, line := range lines {
		b.WriteString(line + o.CSI("K") + "\n")
	}

	if len(l.drawn) > len(lines) {
		b.WriteString(o.CSI("J"))
	}

	l.drawn = lines
	_, err := io.WriteString(l.w, b.String())
	return err
}

// Block returns the lines of the terminal view, none wider than the terminal.
func (l *View) Block(s results.Snapshot) []string {
	o := l.screenOptions()
	lines := []string{l.headLine(s, o), phaseLine(s, o)}
	groups := append([]string{lagLine(s, o.Lang)}, watchLines(s, o.Lang)...)
	if s.ObservesOnly() {
		return truncateLines(append(lines, groups...), o)
	}

	lines = append(lines, rateLine(s, o), latencyLine(s, o.Lang))
	lines = append(lines, groups...)
	lines = append(lines, errorLine(s, o), ledgerLine(s, o))

	if room := o.Columns() - 2*(labelWidth+3); room >= 20 {
		lines = append(lines, padLabel(o.Lang.Sprintf("trend"))+o.Lang.Sprintf("rate")+" "+tty.Sparkline(lastValues(l.rates, room/2))+
			"   p99 "+tty.Sparkline(lastValues(l.p99s, room/2)))
	}

	return truncateLines(lines, o)
}

func truncateLines(lines []string, o tty.Options) []string {
	for i := range lines {
		lines[i] = tty.Truncate(lines[i], o.Columns()-1)
	}

	return lines
}

const labelWidth = 9

func padLabel(s string) string { return tty.Pad(s, labelWidth) }

func (l *View) headLine(s results.Snapshot, o tty.Options) string {
	times := o.Lang.Text(i18n.Coded("live.elapsed", "%s of %s", locale.Clock(s.Elapsed), locale.Clock(s.Duration)))
	if left := s.Duration - s.Elapsed; left > 0 {
		times += o.Lang.Sprintf(", about %s left", formatTimeLeft(left))
	}
	room := o.Columns() - 1 - tty.Width(times) - 2
	return o.Paint(tty.Bold, tty.Pad(tty.Truncate(l.o.Title, room), room)) + "  " + times
}

// formatTimeLeft formats a time as 1m20s, without zeros at its end.
func formatTimeLeft(d time.Duration) string {
	s := d.Round(time.Second).String()
	for _, zero := range []struct{ unit, end string }{{"m", "0s"}, {"h", "0m"}} {
		if short := strings.TrimSuffix(s, zero.end); strings.HasSuffix(short, zero.unit) {
			s = short
		}
	}
	return s
}

func phaseLine(s results.Snapshot, o tty.Options) string {
	share := 0.0
	if s.PhaseDuration > 0 {
		share = min(1, float64(s.PhaseElapsed)/float64(s.PhaseDuration))
	}

	name := fmt.Sprintf("%d/%d %s", s.PhaseIndex+1, s.Phases, locale.Clean(s.Phase))
	if s.Draining {
		name += o.Lang.Sprintf(" (draining)")
	}

	after := fmt.Sprintf(" %3.0f%%  ", share*100) + o.Lang.Sprintf("%s left", locale.Clock(s.PhaseDuration-s.PhaseElapsed))
	name = tty.Truncate(name, max(10, o.Columns()/3))
	room := o.Columns() - 1 - labelWidth - tty.Width(name) - 1 - tty.Width(after)
	return padLabel(o.Lang.Sprintf("phase")) + o.Paint(tty.Bold, name) + " " + progressBar(share, min(room, 60)) + after
}

// progressBar draws a share of n columns, in eighths.
func progressBar(share float64, n int) string {
	if n < 3 {
		return ""
	}

	eighths := int(share * float64(n*8))
	s := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		s += string([]rune(" ▏▎▍▌▋▊▉")[rest])
	}

	return s + strings.Repeat("░", n-tty.Width(s))
}

func rateLine(s results.Snapshot, o tty.Options) string {
	planned := s.Point.PerSecond(s.Point.Ops[results.OpSend].Planned)
	got := achievedRate(s)
	if s.Ledger.ConsumesOnly {
		return padLabel(o.Lang.Sprintf("rate")) + o.Lang.Sprintf("received %s", locale.Rate(got))
	}

	line := padLabel(o.Lang.Sprintf("rate")) + tty.Pad(locale.Rate(got), 10)
	if planned > 0 || got == 0 { // a closed loop has no plan
		line += o.Lang.Sprintf(" of %s planned", locale.Rate(planned))
	}
	if planned > 0 && got < 0.95*planned {
		line += o.Paint(tty.Warn, o.Lang.Sprintf(" (behind)"))
	}

	if s.HasConsumers() {
		line += o.Lang.Sprintf(", received %s", locale.Rate(s.Point.PerSecond(s.Point.Ops[results.OpReceive].Count)))
	}
	if flows, hasFlows := s.Point.Ops[results.OpFlow]; hasFlows {
		line += o.Lang.Sprintf(", flows %s", locale.Rate(s.Point.PerSecond(flows.Count)))
	}
	return line
}

func latencyLine(s results.Snapshot, l locale.Language) string {
	p := mainOperation(s)
	name := l.Sprintf("send")
	switch {
	case s.Ledger.ConsumesOnly:
		name = l.Sprintf("receive")
	case p.Count == 0 && p.OneWay > 0:
		return padLabel(name) + l.Sprintf("one-way sends are not acknowledged")
	case p.Count == 0:
		return padLabel(name) + l.Sprintf("no responses in this interval")
	}

	line := padLabel(name) + "p50 " + tty.Pad(locale.Sampled(p.P50), 8) + "  p99 " + tty.Pad(locale.Sampled(p.P99), 8) +
		"  p99.9 " + tty.Pad(locale.Sampled(p.P999), 8) + l.Sprintf("  max %s", locale.Sampled(p.Max))
	if s.Point.LateMicros > 0 {
		line += l.Sprintf("  late %s", locale.Micros(s.Point.LateMicros))
	}
	return line
}

func lagLine(s results.Snapshot, l locale.Language) string {
	if len(s.Point.Lag) == 0 {
		return padLabel(l.Sprintf("lag")) + l.Sprintf("no consumers")
	}
	var parts []string
	for _, g := range slices.Sorted(maps.Keys(s.Point.Lag)) {
		parts = append(parts, locale.Clean(g)+" "+lagText(l, s.Point.Lag[g]))
	}
	return padLabel(l.Sprintf("lag")) + l.Sprintf("not committed: %s", strings.Join(parts, ", "))
}

// maxWatchLines keeps the block within a terminal.
const maxWatchLines = 4

// watchLines has a line for each of the first watched groups.
func watchLines(s results.Snapshot, l locale.Language) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Point.Watched)) {
		group := s.Point.Watched[name]
		rate := rateText(l, group.Rate)
		if s.ObservesOnly() && group.Inflow != nil { // no other line shows the load
			rate = l.Sprintf("%s of %s arriving", rate, locale.Rate(*group.Inflow))
		}

		line := l.Sprintf("%s consumed %s, members %s", locale.Clean(name), rate, lagText(l, int64(group.Members)))
		if failed := group.Failures.Failed; failed > 0 {
			line += l.Sprintf(", %s failed", locale.Count(failed))
		} else if group.CommitMillis > 0 {
			line += l.Sprintf(", commits %s apart", locale.Micros(1000*group.CommitMillis))
		}
		lines = append(lines, padLabel(l.Sprintf("watch"))+line)
	}
	return lines[:min(len(lines), maxWatchLines)]
}

func lagText(l locale.Language, n int64) string {
	if n < 0 {
		return l.Term("unknown")
	}
	return locale.Count(n)
}

func errorLine(s results.Snapshot, o tty.Options) string {
	if s.Total.Errors == 0 {
		return padLabel(o.Lang.Sprintf("errors")) + o.Lang.Sprintf("none")
	}
	return padLabel(o.Lang.Sprintf("errors")) + o.Paint(tty.Bad,
		locale.Count(s.Total.Errors)) + "  " + formatErrorCounts(o.Lang, s.Outcomes)
}

// formatErrorCounts writes errors by name, the most frequent first.
func formatErrorCounts(l locale.Language, errors map[string]int64) string {
	names := slices.SortedFunc(maps.Keys(errors), func(a, b string) int {
		return cmp.Or(cmp.Compare(errors[b], errors[a]), strings.Compare(a, b))
	})

	var parts []string
	for _, n := range names {
		if errors[n] != 0 {
			parts = append(parts, l.Term(n)+" "+locale.Count(errors[n]))
		}
	}

	return strings.Join(parts, ", ")
}

func ledgerLine(s results.Snapshot, o tty.Options) string {
	l := s.Ledger
	var wrong []string
	if s.Point.Ops[results.OpSend].OneWay > 0 { // their outcome is unknown by design
		l.Unknown = 0
	}

	names := o.Lang.Headings("Duplicated", "Out of order", "Corrupt", "Misrouted", "Foreign", "Unknown", "Visible", "Early")
	for i, n := range []int64{l.Duplicated, l.OutOfOrder, l.Corrupt, l.Misrouted, l.Foreign, l.Unknown, l.Visible, l.Early} {
		if n > 0 {
			wrong = append(wrong, o.Lang.Lower(names[i])+" "+locale.Count(n))
		}
	}

	line := padLabel(o.Lang.Sprintf("ledger"))
	if len(wrong) > 0 { // first, so that a narrow terminal does not truncate it
		line += o.Paint(tty.Warn, strings.Join(wrong, ", ")) + "; "
	}
	if l.ConsumesOnly {
		return line + o.Lang.Sprintf("received %s", locale.Count(l.Received))
	}

	line += o.Lang.Sprintf("sent %s, acked %s", locale.Count(l.Sent), locale.Count(l.Acked))
	if !s.HasConsumers() {
		return line
	}
	if l.Unchecked > 0 {
		line += o.Lang.Sprintf(", not checked %s", locale.Count(l.Unchecked))
	}

	return line + o.Lang.Sprintf(", received %s, in flight %s", formatReceived(s, o.Lang), locale.Count(l.Lost))
}

// formatReceived returns the deliveries so far. Each consumer group gets its own copy, so they can exceed the sends.
func formatReceived(s results.Snapshot, l locale.Language) string {
	if groups := s.Point.OwnGroups(); groups > 1 {
		return l.Sprintf("%s by %d {group|groups}", locale.Count(s.Ledger.Received), groups)
	}
	return locale.Count(s.Ledger.Received)
}

// plainLine is one line for logs; its order never changes.
func plainLine(s results.Snapshot, l locale.Language) string {
	if s.ObservesOnly() {
		return plainObservation(s, l)
	}

	op := mainOperation(s)
	planned := locale.None
	behind := locale.None
	received := locale.None
	if !s.Ledger.ConsumesOnly {
		planned = locale.Rate(s.Point.PerSecond(op.Planned))
	}
	if s.HasConsumers() {
		received = formatReceived(s, l)
	}
	if s.HasConsumers() || len(s.Point.Watched) > 0 {
		behind = lagText(l, s.Point.MaxLag())
	}

	return l.Sprintf("%s %s (%d/%d) planned %s achieved %s p50 %s p99 %s p99.9 %s errors %s lag %s sent %s acked %s received %s",
		locale.Clock(s.Elapsed), locale.Clean(s.Phase), s.PhaseIndex+1, s.Phases,
		planned, locale.Rate(achievedRate(s)), locale.Sampled(op.P50), locale.Sampled(op.P99), locale.Sampled(op.P999),
		locale.Count(s.Total.Errors), behind, locale.Count(s.Ledger.Sent), locale.Count(s.Ledger.Acked), received)
}

// plainObservation is plainLine for a run without clients.
func plainObservation(s results.Snapshot, l locale.Language) string {
	var groups []string
	for _, name := range slices.Sorted(maps.Keys(s.Point.Watched)) {
		group := s.Point.Watched[name]
		groups = append(groups, l.Sprintf("%s in %s consumed %s lag %s members %s", locale.Clean(name),
			rateText(l, group.Inflow), rateText(l, group.Rate), lagText(l, s.Point.Lag[name]), lagText(l, int64(group.Members))))
	}

	return fmt.Sprintf("%s %s (%d/%d) %s",
		locale.Clock(s.Elapsed), locale.Clean(s.Phase), s.PhaseIndex+1, s.Phases, strings.Join(groups, "; "))
}

func rateText(l locale.Language, rate *float64) string {
	if rate == nil {
		return l.Term("unknown")
	}
	return locale.Rate(*rate)
}

// event is one line of the JSON view.
type event struct {
	Event         string           `json:"event"` // interval
	Phase         string           `json:"phase"`
	PhaseIndex    int              `json:"phaseIndex"`
	Phases        int              `json:"phases"`
	ElapsedMillis int64            `json:"elapsedMillis"`
	TotalMillis   int64            `json:"totalMillis"`
	Draining      bool             `json:"draining"`
	Point         point            `json:"point"`
	Ledger        map[string]int64 `json:"ledger"`
	Errors        map[string]int64 `json:"errors"`
}

// point is a results.Point whose lateness is null if no send was due.
type point struct {
	results.Point
	Late *int64 `json:"late"`
}

func liveEvent(s results.Snapshot) event {
	p := point{Point: s.Point}
	p.Ledger, p.Errors = nil, nil // the event has these itself
	if p.HasLateness() {
		p.Late = &p.LateMicros
	}

	return event{
		Event:         "interval",
		Phase:         s.Phase,
		PhaseIndex:    s.PhaseIndex,
		Phases:        s.Phases,
		ElapsedMillis: s.Elapsed.Milliseconds(),
		TotalMillis:   s.Duration.Milliseconds(),
		Draining:      s.Draining,
		Point:         p,
		Errors:        s.Outcomes,
		Ledger:        s.LedgerCounts(),
	}
}

// maxHistory bounds the values kept for the sparklines.
const maxHistory = 200

func lastValues(s []float64, n int) []float64 { return s[max(0, len(s)-n):] }
