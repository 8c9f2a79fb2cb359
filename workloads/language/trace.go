package language

import (
	"cmp"
	"io"
	"math"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

const (
	maxTrace     = 5_000_000 // single arrivals in one phase
	maxCurveRows = 200_000
)

// traceOptions are the keys of `trace` besides the file.
type traceOptions struct {
	speed  float64
	values string // valuesAreCounts, valuesAreRates, or "" if the file has to tell
	column string
}

// parsedTrace is a file of recorded traffic. It has either single arrivals or a rate curve, with the speed applied.
type parsedTrace struct {
	times  []time.Duration
	rate   []workloads.RatePoint // steps that end with a rate of 0
	length time.Duration         // of the phase for which it was read; times has nothing beyond it
}

// end returns the length of a phase that holds the whole trace.
func (t parsedTrace) end() time.Duration {
	switch {
	case len(t.rate) > 0:
		return t.rate[len(t.rate)-1].At
	case len(t.times) > 0:
		return t.times[len(t.times)-1].Truncate(time.Millisecond) + time.Millisecond
	}
	return 0
}

// hasTrace reports whether the arrivals of a phase, or those of one of its producer groups, come from a trace.
func hasTrace(arrivals *node) bool {
	return arrivals != nil &&
		(arrivals.Get("trace") != nil || slices.ContainsFunc(arrivals.Entries, func(e entry) bool {
			return e.Value.Get("trace") != nil
		}))
}

// lengthOfTraces returns the length of the longest trace of a phase. Errors are left to the caller.
func (d *decoder) lengthOfTraces(o *object) (length time.Duration) {
	trial, phase := d.newTrial(o)
	trial.readArrivals(phase, workloads.MaxDuration+time.Second) // so that a trace that is too long is reported, and not truncated
	for _, t := range trial.traces {
		length = max(length, t.end())
	}
	return cmp.Or(length, workloads.MaxDuration)
}

// newTrial returns copies of the decoder and a phase, for reading its arrivals without reporting errors.
func (d *decoder) newTrial(o *object) (*decoder, *object) {
	trial := *d
	trial.Reader = strictyaml.Reader{}
	trial.traces = map[*node]parsedTrace{}

	phase := *o
	phase.d = &trial
	return &trial, &phase
}

// readTraceSpec reads the arrivals of the phase from a file of recorded traffic.
func (d *decoder) readTraceSpec(n *node, path string, length time.Duration, a *workloads.Arrivals) {
	t, ok := d.traces[n]
	if !ok || t.length < length {
		t = d.readTraceFile(d.readObject(n, path, i18n.Plain("`trace`"), "trace"), length)
	}
	if d.traces != nil {
		d.traces[n] = t
	}

	if t.rate == nil {
		a.Process = workloads.Trace
		a.Times = t.times
		return
	}

	a.Recorded = true

	for i, p := range t.rate {
		if i > 0 && t.rate[i-1].At >= length {
			break
		}
		a.Rate = append(a.Rate, workloads.RatePoint{At: p.At, PerSecond: p.PerSecond * d.plan.Intensity})
	}

	if peak := a.Peak(); peak > maxRate {
		d.Report(n.At, path, i18n.Sprintf("the trace reaches %s; at most %s is possible", format.Rate(peak), format.Rate(maxRate)),
			i18n.Sprintf("lower `speed` or `intensity`"))
	}
}

func (d *decoder) readTraceFile(o *object, length time.Duration) parsedTrace {
	hint := i18n.Sprintf("for example `trace: {file: arrivals.csv, speed: 10}`")
	opt := traceOptions{
		speed:  o.quantity("speed", numbers, 1, 1e-6, 1e6),
		values: o.word("values", "", choicesOf("trace", "values")...),
	}
	opt.column, _ = o.text("column")
	_, file := o.requiredText("file", hint)
	if file == nil || d.HasErrorIn(o.path) {
		return parsedTrace{}
	}

	f := d.openData(o, "file", file, hint)
	if f == nil {
		return parsedTrace{}
	}
	defer f.Close()

	t, err := readTrace(f, opt, length)
	switch {
	case err != nil:
		d.Report(file.At, o.pathTo("file"), i18n.Sprintf("%s: %s", quote(file.Text), err),
			i18n.Sprintf("each line has a time, and may have a count or a rate after a comma"))
	case t.end() == 0 && length > 0:
		d.Report(file.At, o.pathTo("file"), i18n.Sprintf("%s has no arrivals within the phase", quote(file.Text)), i18n.None)
	case t.rate == nil && o.has("values"):
		o.reject("values", i18n.Sprintf("%s has only times, and each is one arrival", quote(file.Text)),
			i18n.Sprintf("leave out `values`"))
	}

	return t
}

// readTrace reads single arrivals until the end of the phase, or a whole curve.
func readTrace(file io.Reader, opt traceOptions, length time.Duration) (parsedTrace, error) {
	trace := parsedTrace{length: length}
	var curve []traceRow

	r := &traceReader{column: opt.column}
	r.yield = func(row traceRow) (more bool, err error) {
		switch at := row.seconds / opt.speed; {
		case r.isCurve() && len(curve) == maxCurveRows:
			return false, i18n.Errorf("a curve may have %s rows; export it with a longer step", format.Count(maxCurveRows))
		case r.isCurve():
			curve = append(curve, row)
		case at >= length.Seconds():
			return false, nil
		case len(trace.times) == maxTrace:
			return false, i18n.Errorf("more than %s arrivals in one phase", format.Count(maxTrace))
		default:
			trace.times = append(trace.times, time.Duration(math.Round(at*1e9)))
		}

		return true, nil
	}

	err := r.read(file)
	if err == nil && curve != nil {
		trace.rate, err = r.compileCurve(curve, opt)
	}
	if err != nil {
		return parsedTrace{length: length}, err
	}
	return trace, nil
}

// compileCurve turns rows into steps of the rate. Each value holds until the next row, and the last one for a usual step.
// A higher speed sends the same messages in less time.
func (t *traceReader) compileCurve(rows []traceRow, opt traceOptions) ([]workloads.RatePoint, error) {
	values, err := t.parseValues(rows)
	if err != nil {
		return nil, err
	}

	step, line, err := findStep(rows)
	if err != nil {
		return nil, t.rowError(line, err)
	}

	// Nobody records every 1,000 or 15,000 seconds: these may well be milliseconds.
	if t.clock == (numberClock{}) && math.Mod(step, 1000) == 0 {
		return nil, t.rowError(rows[1].line, errUnknownTimeUnit)
	}

	offset := func(seconds float64) time.Duration { // the cap is far above any phase, and prevents an overflow
		return time.Duration(min((seconds-rows[0].seconds)/opt.speed, 1e7) * 1e9).Round(time.Microsecond)
	}

	var points []workloads.RatePoint
	for i, row := range rows {
		end := row.seconds + step
		if i+1 < len(rows) {
			end = rows[i+1].seconds
		}

		period, err := periodOf(values[i], opt.values, end-row.seconds, step)
		if err != nil {
			return nil, err
		}

		rate := values[i].number * opt.speed / period
		points = append(points,
			workloads.RatePoint{At: offset(row.seconds), PerSecond: rate},
			workloads.RatePoint{At: offset(end), PerSecond: rate})
	}

	return append(points, workloads.RatePoint{At: points[len(points)-1].At}), nil
}

// periodOf returns the seconds in which the messages of a value were sent. declared is the key `values`. The value's row
// lasts rowLength, and a usual one step.
func periodOf(value traceValue, declared string, rowLength, step float64) (float64, error) {
	unit := value.unit
	switch values := cmp.Or(declared, unit.values); {
	case values == valuesAreRates, value.number == 0:
		return cmp.Or(unit.period, 1), nil
	case values == "":
		return 0, i18n.Errorf("its values could be the messages of each step or messages per second: " +
			"write `values: counts` or `values: rates` beside `file`")
	case unit.period > 0 && !isAbout(unit.period, step):
		return 0, i18n.Errorf("its values are messages per %s, and its rows are %s apart, so they are not counts: "+
			"write `values: rates`, or correct the unit in the file", format.Micros(unit.period*1e6), format.Micros(step*1e6))
	}

	return rowLength, nil
}

// isAbout reports whether a time is within a tenth of a step.
func isAbout(seconds, step float64) bool { return math.Abs(seconds-step) <= step/10 }

// findStep returns the median time between two rows, in seconds. If most rows are that far apart, a longer time is a gap in the
// data: replaying it would either invent traffic or thin it out. line is the position of an error.
func findStep(rows []traceRow) (step float64, line int, err error) {
	if len(rows) < 2 {
		return 0, rows[0].line, i18n.Errorf("a curve needs a second row, which tells the length of a step")
	}

	var steps []float64
	for i, row := range rows[1:] {
		if row.seconds == rows[i].seconds {
			return 0, row.line, i18n.Errorf("its time is the same as the one above it")
		}
		steps = append(steps, row.seconds-rows[i].seconds)
	}

	step = slices.Sorted(slices.Values(steps))[(len(steps)-1)/2]
	usual := 0
	for _, s := range steps {
		if isAbout(s, step) {
			usual++
		}
	}

	isRegular := 2*usual > len(steps)
	if i := slices.IndexFunc(steps, func(s float64) bool { return s > 1.5*step }); i >= 0 && isRegular {
		return 0, rows[i+1].line, i18n.Errorf("there is a gap of %s before it, and the other rows are %s apart; "+
			"add the missing rows, with 0 if nothing was sent", format.Micros(steps[i]*1e6), format.Micros(step*1e6))
	}
	return step, 0, nil
}
