package language

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// readArrivals reads a rate, one arrival specification, or one of either for each producer group.
func (d *decoder) readArrivals(o *object, length time.Duration) []workloads.Arrivals {
	n := o.value("arrivals")
	if n == nil {
		return nil
	}

	path := o.pathTo("arrivals")
	d.messageSize = defaultSize
	if len(d.plan.Producers) > 0 {
		d.messageSize = d.plan.Producers[0].Size.Mean()
	}

	switch {
	case n.Kind == scalarNode:
		return d.assignToSoleProducer(n, path, d.readRateOrMax(n, path, "arrivals"))
	case n.Kind == listNode:
		d.Report(n.At, path, i18n.Sprintf("`arrivals` must be a rate or a mapping, found a list"),
			i18n.Sprintf("for example `arrivals: 500/s` or `arrivals: {rate: 500/s, process: poisson}`"))
		return nil
	case !d.isKeyedByProducer(n):
		return d.assignToSoleProducer(n, path, d.readArrivalSpec(n, path, i18n.Plain("`arrivals`"), length))
	}

	return d.readArrivalsByProducer(o, length)
}

// readArrivalsByProducer reads `{shop: 500/s, payments: {ramp: …}}`.
func (d *decoder) readArrivalsByProducer(o *object, length time.Duration) (all []workloads.Arrivals) {
	o.eachNamed("arrivals", i18n.Sprintf("rates"), func(name string, at span, n *node) {
		path := o.pathTo("arrivals") + "." + name
		i := slices.Index(d.scheduledProducers(), name)
		if i < 0 {
			if !d.incomplete {
				d.Report(at, path, i18n.Sprintf("there is no producer group %s", quote(name)), didYouMean(name, d.scheduledProducers()))
			}
			return
		}

		d.hasArrivals[name] = true
		d.messageSize = d.plan.Producers[i].Size.Mean()

		var arrivals workloads.Arrivals
		if n.Kind == scalarNode {
			arrivals = d.readRateOrMax(n, path, name)
		} else {
			arrivals = d.readArrivalSpec(n, path, i18n.Sprintf("arrivals of %s", quote(name)), length)
		}

		arrivals.Producer = name
		all = append(all, arrivals)
	})
	return all
}

func (d *decoder) readRateOrMax(n *node, path, key string) workloads.Arrivals {
	if n.Text == "max" {
		return workloads.Arrivals{Process: workloads.Closed, Max: true}
	}
	return workloads.Arrivals{Process: workloads.Constant, Rate: []workloads.RatePoint{{PerSecond: d.readRate(n, path, key)}}}
}

// isKeyedByProducer reports whether the keys of `arrivals` are names of producer groups, and not
// keys of the language.
func (d *decoder) isKeyedByProducer(n *node) bool {
	if slices.ContainsFunc(d.scheduledProducers(), func(name string) bool { return n.Get(name) != nil }) {
		return true
	}

	// No key is a group. If none could be a misspelt key of the language either, they are misspelt groups.
	mayBeOfLanguage := func(e entry) bool { return e.Value.Kind != mapNode || nearest(e.Key, keysOf("demand")) != "" }
	return len(n.Entries) > 0 && !slices.ContainsFunc(n.Entries, mayBeOfLanguage)
}

func (d *decoder) producerNames() []string {
	names := make([]string, len(d.plan.Producers))
	for i, p := range d.plan.Producers {
		names[i] = p.Name
	}
	return names
}

// scheduledProducers returns the names of the producer groups that may have arrivals. Steps come last among the groups, so
// the indices are those of the plan.
func (d *decoder) scheduledProducers() (names []string) {
	for _, p := range d.plan.Producers {
		if !p.IsStep {
			names = append(names, p.Name)
		}
	}
	return names
}

// assignToSoleProducer gives the arrivals to the producer group. It is an error if there are several.
func (d *decoder) assignToSoleProducer(n *node, path string, a workloads.Arrivals) []workloads.Arrivals {
	names := d.scheduledProducers()
	if len(names) == 1 {
		a.Producer = names[0]
		d.hasArrivals[names[0]] = true
		return []workloads.Arrivals{a}
	}

	if len(names) > 1 {
		d.Report(n.At, path, i18n.Sprintf("there are %d producer {group|groups}, so `arrivals` must name the group", len(names)),
			i18n.Sprintf("write one rate for each, for example `arrivals: {%s: 500/s, %s: 500/s}`", names[0], names[1]))
	}
	return nil
}

// arrivalForms returns the keys that give `arrivals` its shape. Exactly one of them is required.
func arrivalForms() []string { return without(keysOf("demand"), "process") }

// readArrivalSpec reads one form of arrivals, and the arrival process.
func (d *decoder) readArrivalSpec(n *node, path string, what i18n.Message, length time.Duration) workloads.Arrivals {
	o := d.readObject(n, path, what, "demand")
	a := workloads.Arrivals{
		Process: workloads.Process(o.word("process", string(workloads.Constant), choicesOf("demand", "process")...)),
	}
	form := o.exclusiveKey(arrivalForms()...)
	if form == "" {
		o.required("rate", i18n.Sprintf("for example `rate: 500/s`, or `ramp: {from: 100/s, to: 2000/s}`"))
	}

	value := o.value(form)
	if value != nil && form == "rate" && value.Text == "max" { // so that --set and variables can replace a rate
		return d.readRateOrMax(value, path, form)
	}
	if value != nil {
		d.readArrivalForm(o, form, value, &a, length)
	}

	if a.Process == workloads.Trace || a.Process == workloads.Closed {
		if o.has("process") {
			o.reject("process", i18n.Sprintf("%s and `process` exclude each other", quote(form)), i18n.Sprintf("leave out `process`"))
		}
		return a
	}

	if len(a.Rate) == 0 {
		a.Rate = []workloads.RatePoint{{}}
	}
	return a
}

func (d *decoder) readArrivalForm(o *object, form string, n *node, a *workloads.Arrivals, length time.Duration) {
	path := o.pathTo(form)
	switch form {
	case "rate":
		a.Rate = []workloads.RatePoint{{PerSecond: d.readRate(n, path, form)}}
	case "ramp":
		a.Rate = d.readRamp(n, path, length)
	case "steps":
		a.Rate = d.readSteps(n, path, length)
	case "points":
		a.Rate = d.readPoints(n, path, length)
	case "bursts":
		a.Rate = d.readBursts(n, path, length)
	case "sine":
		a.Rate = d.readSine(n, path, length)
	case "trace":
		d.readTraceSpec(n, path, length, a)
	case "closedLoop":
		a.Process = workloads.Closed
		d.readClosedLoop(n, path, a)
	}
}

// readRate returns messages per second. It divides a rate in bytes by the mean size of the group's bodies.
func (d *decoder) readRate(n *node, path, key string) (v float64) {
	if strings.HasSuffix(strings.ToLower(n.Text), "b/s") {
		size := max(d.messageSize, workloads.MinSize)
		v = d.readQuantity(n, path, key, byteRates, 0, 0, maxRate*size) / size
	} else {
		v = d.readQuantity(n, path, key, rates, 0, 0, maxRate)
	}

	v *= d.plan.Intensity
	if v > maxRate {
		d.Report(n.At, path, i18n.Sprintf("with `intensity` %g this is %s; at most %s is possible", d.plan.Intensity, format.Rate(v),
			format.Rate(maxRate)), i18n.None)
	}
	return v
}

func (d *decoder) readRamp(n *node, path string, length time.Duration) []workloads.RatePoint {
	o := d.readObject(n, path, i18n.Plain("`ramp`"), "ramp")
	var ends [2]float64
	for i, key := range []string{"from", "to"} {
		if v := o.required(key, i18n.Sprintf("for example `ramp: {from: 100/s, to: 2000/s}`")); v != nil {
			ends[i] = d.readRate(v, o.pathTo(key), key)
		}
	}
	return []workloads.RatePoint{{At: 0, PerSecond: ends[0]}, {At: length, PerSecond: ends[1]}}
}

// readSteps gives each rate an equal part of the phase.
func (d *decoder) readSteps(n *node, path string, length time.Duration) []workloads.RatePoint {
	if n.Kind != listNode || len(n.Items) == 0 {
		d.reportWrongKind(n, path, i18n.Plain("`steps`"), i18n.Sprintf("a list of rates"),
			i18n.Sprintf("for example `steps: [500/s, 1000/s, 2000/s]`"))
		return nil
	}

	if len(n.Items) > maxPoints {
		d.Report(n.At, path, i18n.Sprintf("more than %d steps", maxPoints), i18n.None)
		return nil
	}

	var points []workloads.RatePoint
	for i, item := range n.Items {
		r := d.readRate(item, fmt.Sprintf("%s.%d", path, i), "steps")
		from := time.Duration(float64(length) * float64(i) / float64(len(n.Items)))
		if i > 0 { // two points at one time make a step, and not a ramp
			points = append(points, workloads.RatePoint{At: from, PerSecond: points[len(points)-1].PerSecond})
		}
		points = append(points, workloads.RatePoint{At: from, PerSecond: r})
	}

	return points
}

// readPoints reads a list of {at, rate}, between which the rate is interpolated linearly.
func (d *decoder) readPoints(n *node, path string, length time.Duration) []workloads.RatePoint {
	hint := i18n.Sprintf("for example `points: [{at: 0s, rate: 100/s}, {at: 10s, rate: 2000/s}]`")
	if n.Kind != listNode || len(n.Items) == 0 || len(n.Items) > maxPoints {
		d.reportWrongKind(n, path, i18n.Plain("`points`"), i18n.Sprintf("a list of times and rates"), hint)
		return nil
	}

	var points []workloads.RatePoint
	for i, item := range n.Items {
		o := d.readObject(item, fmt.Sprintf("%s.%d", path, i), i18n.Sprintf("a point"), "point")
		at := o.required("at", hint)
		rate := o.required("rate", hint)
		if at == nil || rate == nil {
			continue
		}

		p := workloads.RatePoint{At: d.readPhaseTime(o, "at"), PerSecond: d.readRate(rate, o.pathTo("rate"), "rate")}
		if length > 0 && p.At > length && !d.lengthDerived {
			d.Report(at.At, o.pathTo("at"),
				i18n.Sprintf("%s is after the end of the phase (%s)", quote(at.Text), d.unscaleTime(length)), i18n.None)
		}
		if len(points) > 0 && p.At < points[len(points)-1].At {
			d.Report(at.At, o.pathTo("at"), i18n.Sprintf("%s is before the point above it", quote(at.Text)),
				i18n.Sprintf("write the points in the order of their times"))
		}

		points = append(points, p)
	}

	return points
}

// readPhaseTime reads a time within the phase. `scale` changes it together with the phase.
func (d *decoder) readPhaseTime(o *object, key string) time.Duration {
	return d.scaleTime(o.duration(key, 0, 0, workloads.MaxDuration))
}

func (d *decoder) scaleTime(t time.Duration) time.Duration {
	if d.scale == 1 {
		return t
	}
	// Rounding to microseconds keeps equal times equal. The cap keeps the sum of all phases from overflowing.
	return time.Duration(min(float64(t)*d.scale, 1e16)).Round(time.Microsecond)
}

// unscaleTime returns a time as it was written, for error messages.
func (d *decoder) unscaleTime(t time.Duration) time.Duration {
	if d.scale == 1 {
		return t
	}
	return time.Duration(float64(t) / d.scale).Round(time.Microsecond)
}

// readBursts reads a base rate with periodic bursts. The burst ends each period, so that the phase starts at
// the base rate.
func (d *decoder) readBursts(n *node, path string, length time.Duration) []workloads.RatePoint {
	hint := i18n.Sprintf("for example `bursts: {rate: 100/s, burst: 2000/s, every: 10s, for: 1s}`")
	o := d.readObject(n, path, i18n.Plain("`bursts`"), "bursts")
	burst := o.required("burst", hint)
	every := o.required("every", hint)
	duration := o.required("for", hint)
	if burst == nil || every == nil || duration == nil {
		return nil
	}

	base := 0.
	high := d.readRate(burst, o.pathTo("burst"), "burst")
	if v := o.value("rate"); v != nil {
		base = d.readRate(v, o.pathTo("rate"), "rate")
	}

	period := d.scaleTime(o.duration("every", time.Second, time.Millisecond, workloads.MaxDuration))
	width := d.scaleTime(o.duration("for", time.Millisecond, time.Millisecond, workloads.MaxDuration))
	switch {
	case width >= period:
		d.Report(duration.At, o.pathTo("for"),
			i18n.Sprintf("%s is not shorter than the period of %s", quote(duration.Text), d.unscaleTime(period)), hint)
		return nil
	case length/period > maxSegments/4:
		d.Report(every.At, o.pathTo("every"), i18n.Sprintf("the phase has more than %s bursts", format.Count(maxSegments/4)),
			i18n.Sprintf("make the period longer, or the phase shorter"))
		return nil
	}

	var points []workloads.RatePoint
	for start := time.Duration(0); start < length; start += period {
		rise := start + period - width
		fall := start + period
		points = append(points,
			workloads.RatePoint{At: start, PerSecond: base},
			workloads.RatePoint{At: rise, PerSecond: base},
			workloads.RatePoint{At: rise, PerSecond: high},
			workloads.RatePoint{At: fall, PerSecond: high})
	}

	return points
}

const (
	dayLength      = 24 * time.Hour
	segmentsPerDay = 96     // one for each quarter of an hour
	sineTolerance  = 0.0005 // relative error in the number of messages; half of what docs/reference/workloads.md promises
	defaultPeak    = 20 * time.Hour
)

// wave is the sine curve of a day: the lowest and the highest rate per second, the
// length of the day, and the time of its peak.
type wave struct {
	low, high float64
	day, peak float64 // seconds
}

func (w wave) rateAt(t float64) float64 {
	return w.low + (w.high-w.low)*(1+math.Cos(2*math.Pi*(t-w.peak)/w.day))/2
}

// integral is the integral of the wave from 0 to t.
func (w wave) integral(t float64) float64 {
	omega := 2 * math.Pi / w.day
	return (w.low+w.high)/2*t + (w.high-w.low)/2*(math.Sin(omega*(t-w.peak))+math.Sin(omega*w.peak))/omega
}

// readSine reads a compressed daily cycle, and approximates it by linear segments.
func (d *decoder) readSine(n *node, path string, length time.Duration) []workloads.RatePoint {
	hint := i18n.Sprintf("for example `sine: {low: 100/s, high: 2000/s, day: 60s, peakAt: 20h}`")
	o := d.readObject(n, path, i18n.Plain("`sine`"), "sine")
	low := o.required("low", hint)
	high := o.required("high", hint)
	if low == nil || high == nil || length <= 0 {
		return nil
	}

	day := length
	if o.has("day") {
		day = d.scaleTime(o.duration("day", time.Second, 100*time.Millisecond, workloads.MaxDuration))
	}

	w := wave{low: d.readRate(low, o.pathTo("low"), "low"), high: d.readRate(high, o.pathTo("high"), "high"), day: day.Seconds()}
	w.peak = o.duration("peakAt", defaultPeak, 0, dayLength).Hours() / 24 * w.day

	switch {
	case w.low > w.high:
		d.Report(high.At, o.pathTo("high"), i18n.Sprintf("`low` is greater than `high`"), hint)
	case length.Seconds()/w.day*segmentsPerDay > maxSegments:
		d.Report(o.fields["day"].At, o.pathTo("day"),
			i18n.Sprintf("the phase has more than %s days", format.Count(maxSegments/segmentsPerDay)),
			i18n.Sprintf("make the day longer, or the phase shorter"))
	default:
		return w.approximate(length)
	}

	return nil
}

// approximate returns linear segments with as many messages as the wave, within sineTolerance. A phase that covers
// only a trough needs more segments for that.
func (w wave) approximate(length time.Duration) []workloads.RatePoint {
	n := int(math.Ceil(length.Seconds() / w.day * segmentsPerDay))
	want := w.integral(length.Seconds())
	for ; ; n *= 2 {
		points := make([]workloads.RatePoint, n+1)
		for i := range points {
			at := time.Duration(float64(length) * float64(i) / float64(n))
			points[i] = workloads.RatePoint{At: at, PerSecond: max(0, w.rateAt(at.Seconds()))}
		}

		planned := workloads.Arrivals{Rate: points}.Planned(length)
		if math.Abs(planned-want) <= sineTolerance*want || 2*n > maxSegments {
			return points
		}
	}
}

// readClosedLoop reads `64` or `{concurrency: 64, think: 10ms}`.
func (d *decoder) readClosedLoop(n *node, path string, a *workloads.Arrivals) {
	hint := i18n.Sprintf("for example `closedLoop: 64` or `closedLoop: {concurrency: 64, think: 10ms}`")
	const maximum = maxInstances * maxInFlight
	if n.Kind == scalarNode {
		v := d.readQuantity(n, path, "closedLoop", numbers, 1, 1, maximum)
		if v != math.Trunc(v) {
			d.Report(n.At, path, i18n.Sprintf("`closedLoop` must be a whole number, found %s", quote(n.Text)), hint)
		}
		a.Concurrency = int(v)
		return
	}

	o := d.readObject(n, path, i18n.Plain("`closedLoop`"), "closedLoopForm")
	if o.required("concurrency", hint) != nil {
		a.Concurrency = o.integer("concurrency", 1, 1, maximum)
	}

	a.Think = d.readDist(o, "think", times, workloads.Dist{}, 0, float64(maxProcessing)/1e3)
}
