package workloads

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/format"
)

// curveLevels are the characters of a curve, from empty to full.
var curveLevels = []rune(" ▁▂▃▄▅▆▇█")

// Curve draws the planned arrival rate over the time of the run, with the names of the
// phases below. The curve itself has width columns and height rows. Each column is
// filled up to its mean rate, and shaded up to the highest rate in it; both are
// computed from the plan. The rate of a closed loop is not known: it is not drawn, and
// the last line says so.
func (p *Plan) Curve(width, height int) i18n.Message {
	if p.ObservesOnly() {
		return i18n.None
	}

	width = min(max(width, 20), 500)
	height = min(max(height, 2), 100)
	mean, high := p.columnRates(width)
	top := slices.Max(high)
	gutter := len(format.Rate(top))

	var b strings.Builder
	for row := height; row > 0; row-- {
		label, edge := "", '│'
		switch {
		case row == height:
			label = format.Rate(top)
			edge = '┤'
		case row == (height+1)/2 && height > 4:
			label = format.Rate(top * float64(row) / float64(height))
			edge = '┤'
		}

		line := fmt.Sprintf("%*s %c", gutter, label, edge)
		for i := range mean {
			line += string(curveCell(mean[i], high[i], top, row, height))
		}

		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}

	fmt.Fprintf(&b, "%*s ┼%s\n", gutter, "0", strings.Repeat("─", width))
	margin := strings.Repeat(" ", gutter+2)
	b.WriteString(strings.TrimRight(margin+p.phaseAxis(width), " ") + "\n")
	b.WriteString(strings.TrimRight(margin+p.timeAxis(width), " ") + "\n")
	if loops := p.closedLoopNote(); !loops.IsZero() {
		return i18n.Sprintf("%s%s\n", b.String()+margin, loops)
	}

	return i18n.Plain(b.String())
}

// curveCell returns the character in a row of a column. Row 1 is the lowest.
func curveCell(mean, high, top float64, row, height int) rune {
	if top == 0 {
		return ' '
	}

	steps := float64(len(curveLevels) - 1)
	full := mean/top*float64(height) - float64(row-1) // how much of this row is filled; 1 and more is full
	level := int(math.Round(min(max(full, 0), 1) * steps))
	if level == 0 && row == 1 && mean > 0 {
		level = 1 // the rate is low, but not 0
	}
	if level == 0 && math.Round(high/top*float64(height)) >= float64(row) {
		return '░'
	}

	return curveLevels[level]
}

// columnRates returns the mean and the highest rate in each of width equal parts of the run.
func (p *Plan) columnRates(width int) (mean, high []float64) {
	mean = make([]float64, width)
	high = make([]float64, width)
	total := p.Duration()
	part := func(i int) time.Duration { return time.Duration(float64(total) * float64(i) / float64(width)) }

	for i := range mean {
		from := part(i)
		to := part(i + 1)
		var start time.Duration
		for _, ph := range p.Phases {
			lo := max(from-start, 0)
			hi := min(to-start, ph.KnownDuration())
			start += ph.KnownDuration()
			if lo >= hi {
				continue
			}

			maximum := 0.
			for _, a := range ph.Arrivals {
				n := a.Planned(hi) - a.Planned(lo)
				mean[i] += n / (to - from).Seconds()
				maximum += max(a.maxRateBetween(lo, hi), n/(hi-lo).Seconds())
			}

			high[i] = max(high[i], maximum)
		}

		high[i] = max(high[i], mean[i])
	}

	return mean, high
}

// maxRateBetween returns the highest rate between two times of the phase; 0 for a trace.
func (a Arrivals) maxRateBetween(from, to time.Duration) float64 {
	maximum := 0.
	for start, end := range a.segments(from, to) {
		maximum = max(maximum, start.PerSecond, end.PerSecond)
	}
	return maximum
}

// phaseAxis returns the line with the names of the phases, each at the column of its start.
func (p *Plan) phaseAxis(width int) string {
	line := []rune(strings.Repeat(" ", width))
	var start time.Duration
	for _, ph := range p.Phases {
		from := p.columnAt(start, width)
		to := p.columnAt(start+ph.KnownDuration(), width)
		start += ph.KnownDuration()
		if from >= width {
			break
		}
		if from > 0 {
			line[from] = '┊'
			from++
		}

		at := from
		for _, r := range ph.Name {
			room := max(i18n.RuneWidth(r), 1)
			if at+room > to || at+room > width {
				break
			}

			line[at] = r
			if room == 2 {
				line[at+1] = 0 // second column of a wide character; removed below
			}

			at += room
		}
	}

	return strings.ReplaceAll(string(line), "\x00", "")
}

func (p *Plan) columnAt(t time.Duration, width int) int {
	return int(math.Round(float64(t) / float64(max(p.Duration(), 1)) * float64(width)))
}

// timeAxis returns the time axis, with its start, middle and end.
func (p *Plan) timeAxis(width int) string {
	total := p.Duration()
	line := []rune(strings.Repeat(" ", width))
	put := func(text string, at int) {
		for i, r := range []rune(text) {
			if at+i >= 0 && at+i < width {
				line[at+i] = r
			}
		}
	}

	end := total.Round(time.Millisecond).String()
	middle := (total / 2).Round(time.Millisecond).String()
	put("0s", 0)
	put(end, width-utf8.RuneCountInString(end))
	if n := len(middle); width/2+n < width-len(end) {
		put(middle, width/2-n/2)
	}

	return string(line)
}

// closedLoopNote lists the phases with closed loops, whose rate is not known.
func (p *Plan) closedLoopNote() i18n.Message {
	var names []string
	for _, ph := range p.Phases {
		if ph.HasClosedLoop() {
			names = append(names, ph.Name)
		}
	}

	if len(names) == 0 {
		return i18n.None
	}
	return i18n.Sprintf("not drawn: the closed loops of %s, whose rate depends on latency", strings.Join(names, ", "))
}
