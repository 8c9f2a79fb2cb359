package judge

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Evidence is what the verdict depends on besides a Case.
type Evidence struct {
	Driver      string // name of the run's driver
	Abort       Abort
	Stopped     time.Duration // when the drain ended, or the run was aborted
	WriteErr    error         // why results could not be written
	ReadBackErr error         // why the topics could not be read back, although a threshold needs that

	ConsumedAll []bool // by consumer group: it had no lag left
	// WaitedInVain says for each consumer group that it received nothing at the end of the drain, for no reason in the plan.
	WaitedInVain []bool
	Backlogs     []Backlog // by phase of the run
	ClientErrors []ClientError

	Generators []Generator // without those that have died

	// TargetNotes are about the target, and Limitations about what the run could not see. Both leave it valid.
	TargetNotes, Limitations []i18n.Message
}

// Backlog is the work of earlier phases that a phase had to wait for. A count is 0 if it was no more than what is normally
// in transit.
type Backlog struct{ Sends, Deliveries int64 }

// review is a finished run.
type review struct {
	*Case
	*Evidence
}

// Conclude sets the thresholds and the verdict of a finished run in c.Run. The verdict says whether the run is valid as a
// measurement, for which the warm-up does not count.
func (j *Judge) Conclude(c *Case, e *Evidence) {
	r, v := &review{c, e}, results.Verdict{Status: results.Valid, Reasons: []string{}}
	excusedDrops, excused := j.sends.excuseOutages(c.Run.Outages)
	c.Run.Thresholds = j.thresholds(r)
	add := func(status results.Status, reasons ...i18n.Message) {
		for _, reason := range slices.DeleteFunc(reasons, i18n.Message.IsZero) {
			if v.AddReasons(adviseDriver(reason, e.Driver)); status.WorseThan(v.Status) {
				v.Status = status
			}
		}
	}
	rejected, failures := r.judgeClientErrors()
	switch {
	case !e.Abort.Reason.IsZero():
		add(results.Incomplete, e.Abort.Reason)
	case e.WriteErr != nil:
		add(results.Incomplete, i18n.Coded("results.writeFailedAtEnd", "the final results could not be written (%v)", e.WriteErr).
			Advise("advice.space", "free disk space or choose another --out"))
	default:
		add(results.Incomplete, rejected)
	}
	disturbances, remarks := r.judgeMachines()
	add(results.Invalid, slices.Concat(r.imbalances(), j.judgeLateness(r), r.invalidatingReasons(excusedDrops), disturbances)...)
	add(results.Valid, slices.Concat(e.TargetNotes, r.backlogNotes(), remarks, failures, e.Limitations,
		r.timingNotes(), r.notes(!rejected.IsZero()))...)
	add(results.Valid, excused)
	c.Run.Verdict = v
}

// adviseDriver adds a change of driver to the advice for an overloaded generator. It leaves other reasons as they are.
func adviseDriver(reason i18n.Message, driverName string) i18n.Message {
	return reason.EditAdvice(func(advice i18n.Message) i18n.Message {
		if advice.Code != "advice.generator" && advice.Code != "advice.gc" {
			return advice
		}
		return results.WithLighterDriver(advice, driverName)
	})
}

// thresholds evaluates all thresholds of the plan.
func (j *Judge) thresholds(r *review) []results.Threshold {
	out := []results.Threshold{}
	for i, t := range j.plan.Thresholds {
		switch {
		case t.Default && t.Metric == "errorRate":
			out = append(out, j.sends.result(t))
		case t.Op != "" && t.Window > 0 && !failsOnMissing(r.Case, t) && r.HasBroker(t) && !r.needsDelayTable(t):
			out = append(out, j.windows[i].result())
		default:
			out = append(out, r.Threshold(t))
		}
		if t.Default && t.Metric == results.KindLost && out[i].Open {
			out[i] = r.failIfUndelivered(out[i], t.Group)
		}
		out[i].Default = t.Default
	}
	if failed := r.Abort.Threshold; failed != nil { // it comes first, with the value that stopped the run
		out = slices.DeleteFunc(out, func(t results.Threshold) bool { return t.Expression == failed.Expression })
		out = slices.Insert(out, 0, *failed)
	}
	return out
}

// failsOnMissing reports whether a threshold fails because of messages that were never received. Those are in
// none of its windows.
func failsOnMissing(whole *Case, t workloads.Threshold) bool {
	if t.Op != results.OpReceive && t.Op != results.OpDelivery {
		return false
	}
	v, _ := whole.Sum(t).Value(t.Metric)
	return math.IsInf(v, 1)
}

// failIfUndelivered fails the default check on loss, for one group or for all (""), if consumers have waited in vain for
// acknowledged messages. Without lag, or with a broker that has stopped delivering, those never count as lost.
func (r *review) failIfUndelivered(open results.Threshold, group string) results.Threshold {
	var undelivered int64
	for i, g := range r.Plan.Consumers {
		if left, _ := r.Run.Ledger.Value(g.Name, "left"); (group == "" || group == g.Name) && r.WaitedInVain[i] {
			undelivered += left
		}
	}
	if undelivered == 0 {
		return open
	}
	return results.Threshold{Expression: open.Expression}.WithActual(
		i18n.Coded("actual.undelivered", "%d not delivered to idle consumers", undelivered))
}

// imbalances lists the counts that do not add up. No behaviour of a target can cause that.
func (r *review) imbalances() (out []i18n.Message) {
	for _, m := range r.Run.Imbalances() {
		out = append(out, m.Advise("advice.bug", "this is a defect of rmqbench: please report it, and attach run.json"))
	}
	return out
}

// judgeLateness returns reasons if a generator was too late. Each of several generators must keep its own schedule.
func (j *Judge) judgeLateness(r *review) []i18n.Message {
	late := r.generatorReasons(func(g *Generator) []i18n.Message {
		return []i18n.Message{tooLate(g.Lateness, j.plan.Limits.LatenessP99)}
	})
	if len(late) > 0 {
		return late[:1]
	}
	return j.missedByGeneratorLag(r) // it may have been late for a short time
}

// missedByGeneratorLag lists the thresholds that failed only because of the generator. There are none if the
// target missed one as well, which the verdict must not hide.
func (j *Judge) missedByGeneratorLag(r *review) (out []i18n.Message) {
	if r.Abort.Threshold != nil {
		return nil
	}
	for i, t := range r.Run.Thresholds {
		if t.State() != results.Refuted {
			continue
		}
		w := &j.windows[i]
		if w.Op != "" && w.Window == 0 {
			w.generatorLag = w.explainGeneratorLag(r.asWindow(w.Threshold))
		}
		switch {
		case !w.generatorLag.IsZero():
			out = append(out, w.generatorLag)
		case w.Def().Scope != results.OfLedger || w.Def().Has(results.Volume): // a failed count is reported in any case
			return nil
		}
	}
	return out
}

// asWindow returns all phases of a threshold as one window.
func (c *Case) asWindow(t workloads.Threshold) *Window {
	return &Window{Sum: c.Sum(t), Log: func(name string) *hdrhistogram.Histogram {
		broker := t.Broker
		if name == results.LogLateness { // the generator is late for all brokers
			broker = ""
		}
		return c.Samples(name, t.Group, broker, func(phase string) bool { return c.appliesTo(phase, t.Phase) })
	}}
}

// invalidatingReasons lists the ways in which the load was not the planned one.
func (r *review) invalidatingReasons(excusedDrops int64) []i18n.Message {
	var dropped, planned int64
	for i := range r.Run.Phases {
		if p := &r.Run.Phases[i]; !p.Warmup {
			dropped, planned = dropped+sendsOf(p).Errors[driver.Dropped.String()], planned+sendsOf(p).Planned
		}
	}
	out := []i18n.Message{tooManyDrops(dropped-excusedDrops, planned, r.Plan.Limits.DropShare)}
	for _, ev := range r.Run.Events {
		if ev.Failed {
			out = append(out, i18n.Coded("event.failed", "event \"%s\" on %s at %s failed: %s",
				i18n.Term(ev.What), i18n.Term(ev.Group+ev.Target),
				i18n.Tenths(time.Duration(ev.AtMillis)*time.Millisecond), ev.Message()))
		}
	}
	return out
}

// sendsOf returns the sends of all producer groups in a phase. They are zero in a drain.
func sendsOf(p *results.Phase) *results.Operation {
	if i := slices.IndexFunc(p.Operations, func(o results.Operation) bool { return o.Name == results.OpSend && o.Group == "" }); i >= 0 {
		return &p.Operations[i]
	}
	return new(results.Operation)
}

func formatTime(d time.Duration) string { return i18n.Micros(d.Microseconds()) }

func tooLate(l results.Latency, limit time.Duration) i18n.Message {
	p99 := *cmp.Or(l.P99, &l.Max) // of fewer than 100 samples, the highest has that rank
	if limit <= 0 || time.Duration(p99)*time.Microsecond <= limit {
		return i18n.Message{}
	}
	late := i18n.Coded("generator.late",
		"the generator could not keep its schedule: 1%% of the messages were sent more than %s late, the worst %s (limit %s)",
		i18n.Micros(p99), i18n.Micros(l.Max), formatTime(limit))
	if l.P999 != nil {
		late = i18n.Coded("generator.lateTail", "the generator could not keep its schedule: "+
			"1%% of the messages were sent more than %s late, 0.1%% more than %s, the worst %s (limit %s)",
			i18n.Micros(p99), i18n.Micros(*l.P999), i18n.Micros(l.Max), formatTime(limit))
	}
	return late.Advise("advice.generator", "lower the rate, or give the generator more CPU")
}

func tooManyDrops(drops, planned int64, limit float64) i18n.Message {
	if planned == 0 || drops == 0 {
		return i18n.Message{}
	}
	share := float64(drops) / float64(planned)
	if share <= limit {
		return i18n.Message{}
	}
	return i18n.Coded("generator.dropped",
		"%d of %d messages (%.2f%%) were dropped because too many were in flight (limit %.2f%%)",
		drops, planned, 100*share, 100*limit).
		Advise("advice.inFlight", "raise maxInFlight, or lower the rate")
}
