package workloads

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// maxOccurrences is how often one event can happen in a phase at most.
const maxOccurrences = 1000

// readEventTimes returns when an event happens within its phase. That is once at the time `at`
// or, with `every`, again and again from then on, until the phase is over or the event
// has happened `times` times. `at` and `every` may be distributions. The times drawn
// depend on the seed and on the event's place in the file.
func (d *decoder) readEventTimes(o *object, path string, p *Phase) []time.Duration {
	at := d.readDist(o, "at", times, Dist{Kind: DistFixed}, 0, micros(maxPhase))
	every := d.readDist(o, "every", times, Dist{}, micros(time.Millisecond), micros(maxPhase))
	maximum := o.integer("times", maxOccurrences, 1, maxOccurrences)
	if o.has("times") && !o.has("every") {
		o.reject("times", "`times` says how often, and nothing says how far apart", "add `every`, for example `every: 45s`")
		return nil
	}
	draw := newTimeSampler(d.plan.Seed, path)
	next := d.scaled(draw.time(at))
	if p.Duration > 0 && next > p.Duration {
		d.Report(o.fields["at"].At, o.pathTo("at"), fmt.Sprintf("%s is after the end of the phase (%s)", describeTime(o.fields["at"], d.unscaled(next)), d.unscaled(p.Duration)), "")
		return nil
	}
	all := []time.Duration{next}
	for every.Kind != "" {
		next += max(time.Millisecond, d.scaled(draw.time(every)))
		if next > p.Duration || len(all) == maximum {
			break
		}
		all = append(all, next)
	}
	if next <= p.Duration && every.Kind != "" && !o.has("times") {
		o.reject("every", fmt.Sprintf("the event would happen more than %s times in the phase", formatCount(maxOccurrences)), "make `every` longer, or say with `times` how often")
	}
	if o.has("times") && len(all) < maximum && p.Duration > 0 {
		o.reject("times", fmt.Sprintf("only %d of %d fit into the phase (%s)", len(all), maximum, d.unscaled(p.Duration)), "make the phase longer, or leave out `times` for as many as fit")
	}
	return all
}

// describeTime returns a time as it was written or, for a distribution, the time that was
// drawn.
func describeTime(n *node, drawn time.Duration) string {
	if n.Kind == scalarNode {
		return quote(n.Text)
	}
	return fmt.Sprintf("the time drawn, %s,", drawn)
}

// hasRandomTime reports whether the time of an event is drawn at random.
func (d *decoder) hasRandomTime(o *object) bool {
	return slices.ContainsFunc([]string{"at", "every"}, func(key string) bool {
		n := o.fields[key]
		return n != nil && n.Kind == mapNode
	})
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// timeSampler draws times for one event.
type timeSampler struct{ *rand.Rand }

func newTimeSampler(seed uint64, path string) timeSampler {
	h := fnv.New64a()
	h.Write([]byte(path))
	return timeSampler{rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// time draws from a distribution of microseconds. Random times are rounded to
// milliseconds. Values outside the bounds are drawn again; after many attempts the
// nearest bound is taken.
func (r timeSampler) time(d Dist) time.Duration {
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

func (r timeSampler) value(d Dist) float64 {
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

func (r timeSampler) weighted(values []Weighted) float64 {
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
