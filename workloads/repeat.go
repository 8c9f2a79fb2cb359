package workloads

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxRepeats is how often one event can happen in a phase at most.
const maxRepeats = 1000

// timesOf returns when an event happens within its phase. That is once at the time `at`
// or, with `every`, again and again from then on, until the phase is over or the event
// has happened `times` times. `at` and `every` may be distributions. The times drawn
// depend on the seed and on the event's place in the file.
func (d *decoder) timesOf(o *object, path string, p *Phase) []time.Duration {
	at := d.dist(o, "at", times, Dist{Kind: DistFixed}, 0, micros(maxPhase))
	every := d.dist(o, "every", times, Dist{}, micros(time.Millisecond), micros(maxPhase))
	most := o.integer("times", maxRepeats, 1, maxRepeats)
	if o.has("times") && !o.has("every") {
		o.refuse("times", "`times` says how often, and nothing says how far apart", "add `every`, for example `every: 45s`")
		return nil
	}
	draw := newDraw(d.plan.Seed, path)
	next := d.scaled(draw.time(at))
	if p.Duration > 0 && next > p.Duration {
		d.Report(o.fields["at"].At, o.sub("at"), fmt.Sprintf("%s is after the end of the phase (%s)", shownTime(o.fields["at"], d.unscaled(next)), d.unscaled(p.Duration)), "")
		return nil
	}
	all := []time.Duration{next}
	for every.Kind != "" {
		next += max(time.Millisecond, d.scaled(draw.time(every)))
		if next > p.Duration || len(all) == most {
			break
		}
		all = append(all, next)
	}
	if next <= p.Duration && every.Kind != "" && !o.has("times") {
		o.refuse("every", fmt.Sprintf("the event would happen more than %s times in the phase", formatCount(maxRepeats)), "make `every` longer, or say with `times` how often")
	}
	if o.has("times") && len(all) < most && p.Duration > 0 {
		o.refuse("times", fmt.Sprintf("only %d of %d fit into the phase (%s)", len(all), most, d.unscaled(p.Duration)), "make the phase longer, or leave out `times` for as many as fit")
	}
	return all
}

// shownTime returns a time as it was written or, for a distribution, the time that was
// drawn.
func shownTime(n *node, drawn time.Duration) string {
	if n.Kind == scalarNode {
		return quote(n.Text)
	}
	return fmt.Sprintf("the time drawn, %s,", drawn)
}

// drawn reports whether the time of an event is drawn at random.
func (d *decoder) drawn(o *object) bool {
	return slices.ContainsFunc([]string{"at", "every"}, func(key string) bool {
		n := o.fields[key]
		return n != nil && n.Kind == mapNode
	})
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// draw draws times for one event.
type draw struct{ *rand.Rand }

func newDraw(seed uint64, path string) draw {
	h := fnv.New64a()
	h.Write([]byte(path))
	return draw{rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// time draws from a distribution of microseconds. Random times are rounded to
// milliseconds. Values outside the bounds are drawn again; after many attempts the
// nearest bound is taken.
func (r draw) time(d Dist) time.Duration {
	v := r.value(d)
	if d.Kind == DistFixed || d.Kind == "" {
		return asDuration(v)
	}
	for range 1000 {
		if v >= d.Min && (d.Max == 0 || v <= d.Max) {
			return asDuration(v).Round(time.Millisecond)
		}
		v = r.value(d)
	}
	if d.Max > 0 {
		v = min(v, d.Max)
	}
	return asDuration(max(v, d.Min))
}

func (r draw) value(d Dist) float64 {
	switch d.Kind {
	case DistUniform:
		return d.A + r.Float64()*(d.B-d.A)
	case DistExponential:
		return r.ExpFloat64() * d.A
	case DistLogNormal:
		return d.A * math.Exp(r.NormFloat64()*d.B)
	case DistEmpirical:
		return r.weighted(d.Values)
	}
	return d.A
}

func (r draw) weighted(values []Weighted) float64 {
	sum := 0.
	for _, v := range values {
		sum += v.Weight
	}
	at := r.Float64() * sum
	for _, v := range values {
		if at -= v.Weight; at < 0 {
			return v.Value
		}
	}
	if len(values) == 0 {
		return 0
	}
	return values[len(values)-1].Value
}
