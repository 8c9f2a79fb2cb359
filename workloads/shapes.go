package workloads

import (
	"fmt"
	"math"
	"time"
)

// readBursts reads a low rate with bursts. The burst is at the end of each period, so that
// a phase begins calm.
func (d *decoder) readBursts(n *node, path string, length time.Duration) []RatePoint {
	const hint = "for example `bursts: {rate: 100/s, burst: 2000/s, every: 10s, for: 1s}`"
	o := d.object(n, path, "`bursts`", "bursts")
	burst, every, duration := o.required("burst", hint), o.required("every", hint), o.required("for", hint)
	if burst == nil || every == nil || duration == nil {
		return nil
	}
	base, high := 0., d.readRate(burst, o.pathTo("burst"), "burst")
	if v := o.value("rate"); v != nil {
		base = d.readRate(v, o.pathTo("rate"), "rate")
	}
	period := d.scaled(o.duration("every", time.Second, time.Millisecond, maxPhase))
	width := d.scaled(o.duration("for", time.Millisecond, time.Millisecond, maxPhase))
	switch {
	case width >= period:
		d.Report(duration.At, o.pathTo("for"), fmt.Sprintf("%s is not shorter than the period of %s", quote(duration.Text), d.unscaled(period)), hint)
		return nil
	case length/period > maxSegments/4:
		d.Report(every.At, o.pathTo("every"), fmt.Sprintf("the phase has more than %s bursts", formatCount(maxSegments/4)), "make the period longer, or the phase shorter")
		return nil
	}
	var points []RatePoint
	for start := time.Duration(0); start < length; start += period {
		rise, fall := start+period-width, start+period
		points = append(points, RatePoint{start, base}, RatePoint{rise, base}, RatePoint{rise, high}, RatePoint{fall, high})
	}
	return points
}

const (
	hoursPerDay    = 24 * time.Hour
	segmentsPerDay = 96     // one for each quarter of an hour
	sineTolerance  = 0.0005 // allowed error in the number of messages: half of what the manual promises
	defaultPeak    = 20 * time.Hour
)

// wave is the sine curve of a day: the lowest and the highest rate per second, the
// length of the day, and the time of its peak.
type wave struct {
	low, high float64
	day, peak float64 // seconds
}

func (w wave) at(t float64) float64 {
	return w.low + (w.high-w.low)*(1+math.Cos(2*math.Pi*(t-w.peak)/w.day))/2
}

// integral is the integral of the wave from 0 to t.
func (w wave) integral(t float64) float64 {
	omega := 2 * math.Pi / w.day
	return (w.low+w.high)/2*t + (w.high-w.low)/2*(math.Sin(omega*(t-w.peak))+math.Sin(omega*w.peak))/omega
}

// readSine reads a compressed day, and turns it into straight lines.
func (d *decoder) readSine(n *node, path string, length time.Duration) []RatePoint {
	const hint = "for example `sine: {low: 100/s, high: 2000/s, day: 60s, peakAt: 20h}`"
	o := d.object(n, path, "`sine`", "sine")
	low, high := o.required("low", hint), o.required("high", hint)
	if low == nil || high == nil || length <= 0 {
		return nil
	}
	day := length
	if o.has("day") {
		day = d.scaled(o.duration("day", time.Second, 100*time.Millisecond, maxPhase))
	}
	w := wave{low: d.readRate(low, o.pathTo("low"), "low"), high: d.readRate(high, o.pathTo("high"), "high"), day: day.Seconds()}
	w.peak = o.duration("peakAt", defaultPeak, 0, hoursPerDay).Hours() / 24 * w.day
	switch {
	case w.low > w.high:
		d.Report(high.At, o.pathTo("high"), "`low` is greater than `high`", hint)
	case length.Seconds()/w.day*segmentsPerDay > maxSegments:
		d.Report(o.fields["day"].At, o.pathTo("day"), fmt.Sprintf("the phase has more than %s days", formatCount(maxSegments/segmentsPerDay)), "make the day longer, or the phase shorter")
	default:
		return w.points(length)
	}
	return nil
}

// points returns straight lines with as many messages as the wave. A phase with only
// the lowest part of a wave needs more of them.
func (w wave) points(length time.Duration) []RatePoint {
	n := int(math.Ceil(length.Seconds() / w.day * segmentsPerDay))
	want := w.integral(length.Seconds())
	for ; ; n *= 2 {
		points := make([]RatePoint, n+1)
		for i := range points {
			at := time.Duration(float64(length) * float64(i) / float64(n))
			points[i] = RatePoint{at, max(0, w.at(at.Seconds()))}
		}
		planned := Arrivals{Rate: points}.Planned(length)
		if math.Abs(planned-want) <= sineTolerance*want || 2*n > maxSegments {
			return points
		}
	}
}

// readClosedLoop reads `64` or `{concurrency: 64, think: 10ms}`.
func (d *decoder) readClosedLoop(n *node, path string, a *Arrivals) {
	const hint = "for example `closedLoop: 64` or `closedLoop: {concurrency: 64, think: 10ms}`"
	const maximum = maxInstances * maxInFlight
	if n.Kind == scalarNode {
		v := d.readQuantity(n, path, "closedLoop", numbers, 1, 1, maximum)
		if v != math.Trunc(v) {
			d.Report(n.At, path, fmt.Sprintf("`closedLoop` must be a whole number, found %s", quote(n.Text)), hint)
		}
		a.Concurrency = int(v)
		return
	}
	o := d.object(n, path, "`closedLoop`", "closedLoopForm")
	if o.required("concurrency", hint) != nil {
		a.Concurrency = o.integer("concurrency", 1, 1, maximum)
	}
	a.Think = d.readDist(o, "think", times, Dist{}, 0, float64(maxProcessing)/1e3)
}
