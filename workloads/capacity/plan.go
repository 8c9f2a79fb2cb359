package capacity

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/results"
	"rmqbench/workloads"
)

// Assumptions of a plan.
const (
	queueEntryBytes = 20 // bytes of a consume queue entry
	indexEntryBytes = 20 // bytes of an index entry, one per key
	// cacheSeconds is how far behind consumers may be, in a plan, and still be served from
	// memory.
	cacheSeconds = 60
	// diskUsable is the share of a disk that may be in use before brokers delete
	// expired files at once (diskMaxUsedSpaceRatio). Below it, expired files may stay
	// for a day.
	diskUsable = 0.75
	// maxSpread is the factor by which a step may contradict the result without being an outlier.
	maxSpread = 2
	// maxBlindFactor is how far a plan extrapolates from a rate above which nothing could be measured.
	maxBlindFactor = 10
)

// rateRange returns the rates between which the steps leave the capacity open: from the lowest that was missed to the
// highest that was met, and at least the last interval of the bisection. It omits the outliers, and counts them.
func rateRange(c *results.Capacity) (low, high float64, outliers int) {
	rate := c.Result.Rate
	low = rate
	high = max(rate, c.Result.Missed)
	for _, s := range c.Steps {
		met := s.Outcome == string(Met)
		missed := s.Outcome == string(Missed)
		switch {
		case met && s.Rate > rate*maxSpread, missed && s.Rate < rate/maxSpread:
			outliers++
		case met:
			high = max(high, s.Rate)
		case missed:
			low = min(low, s.Rate)
		}
	}

	return low, high, outliers
}

// explainNoPlan returns why the rate that was found cannot be extrapolated, or nothing if it can.
func explainNoPlan(c *results.Capacity) i18n.Message {
	low, high, outliers := rateRange(c)
	// A wide range is no contradiction if the bisection has not narrowed it either.
	isScattered := high > low*maxSpread && high/low > c.Result.Missed/c.Result.Rate

	switch {
	case c.Result.Rate == 0:
	case outliers > 1 || isScattered:
		return i18n.Coded("plan.noisy", "no plan: the runs contradict each other; use longer steps or a quieter machine")
	case c.Result.End == string(Unmeasurable) && c.Inputs.Target > maxBlindFactor*c.Result.Rate:
		return i18n.Coded("plan.unmeasurable", "no plan: --target is more than %d times the rate that could be measured",
			maxBlindFactor)
	}

	return i18n.None
}

// planFor computes what a cluster needs, or nil if no rate was found. It uses the measured throughput and
// assumes that capacity scales linearly with brokers, which reports must state.
func planFor(c *results.Capacity) *results.CapacityPlan {
	rate := min(c.Result.Rate, c.Result.Throughput) // throughput above the offered rate is noise, or an earlier phase's backlog
	if rate <= 0 {
		return nil
	}

	in := &c.Inputs
	plan := &results.CapacityPlan{Target: in.Target, PerBroker: rate / float64(max(1, c.Brokers))}
	plan.UpperBound = c.Result.LowerBound || c.Result.End != string(Found)
	if plan.Target <= 0 {
		plan.Target = rate
	}

	usable := plan.PerBroker * (1 - in.Headroom)
	neededAt := func(limit float64) int { return max(1, int(math.Ceil(plan.Target/usable*c.Result.Rate/limit-1e-9))) }
	low, high, _ := rateRange(c)
	plan.Needed = neededAt(c.Result.Rate)
	plan.Brokers = plan.Needed + 1
	plan.MinBrokers = neededAt(high) + 1
	plan.MaxBrokers = neededAt(low) + 1
	plan.Nodes = plan.Brokers * max(1, c.Replicas)

	if s := c.PlanStep(); s != nil {
		if s.Use.StoredBytes > 0 {
			plan.StoredBytes = s.Use.StoredBytes + queueEntryBytes + indexEntryBytes*s.Use.KeysPerRecord
		}
		plan.AnonBytes = float64(s.Use.PeakAnonBytes)
	}

	// While one broker is down, the others have to take the whole load.
	ratePerBroker := plan.Target / float64(plan.Needed)
	plan.DiskUsable = diskUsable
	plan.DiskBytes = ratePerBroker * plan.StoredBytes * in.Retention / diskUsable
	plan.DiskTotal = plan.DiskBytes * float64(plan.Nodes)
	plan.CacheBytes = ratePerBroker * plan.StoredBytes * cacheSeconds
	planDrain(plan, c)
	return plan
}

// planDrain computes how long a backlog takes to drain. It assumes that consumers scale with the brokers.
func planDrain(plan *results.CapacityPlan, c *results.Capacity) {
	plan.OutageBacklog = plan.Target * c.Inputs.Outage
	d := c.Drain
	if d == nil || d.Rate <= 0 || d.PerMessage <= 0 {
		return
	}

	plan.DrainRate = d.Rate / d.PerMessage * float64(plan.Needed) / float64(max(1, c.Brokers))
	spareRate := plan.DrainRate - plan.Target // what remains after new arrivals
	secondsToDrain := func(messages float64) float64 {
		if spareRate <= 0 {
			return -1
		}
		return messages / spareRate
	}

	plan.BacklogIdle = c.Inputs.Backlog / plan.DrainRate
	plan.BacklogBusy = secondsToDrain(c.Inputs.Backlog)
	plan.OutageBusy = secondsToDrain(plan.OutageBacklog)
}

// measureDrain measures the drain rate if the plan needs it. It runs the workload at the rate that was found,
// with the consumers stopped from the reference phase until after the last arrivals.
func (s *Search) measureDrain(ctx context.Context) error {
	c := s.record
	found := slices.Contains([]string{string(Found), string(MaxReached), string(Unmeasurable)}, c.Result.End)
	if !found || c.Drain != nil || !s.needsDrain() || !explainNoPlan(c).IsZero() {
		return nil
	}

	step := Step{Rate: c.Result.Rate, Length: 1}
	if time.Since(s.began)+s.maxStepTime(step) > s.config.MaxTime {
		s.notef("No time is left to measure the drain rate: raise --max-time, and continue with --resume.")
		return nil
	}
	if err := s.config.Run.CheckSameMachine(s.dir, c.Environment); err != nil {
		s.notef("The drain rate is not measured: %v", err)
		return nil
	}

	s.listener.DrainStarting(c.Phase, step.Rate)
	away, back := memberOverrides(s.job.Plan)
	last := s.lastSendingPhase()
	rec, _, err := s.runWorkload(ctx, s.stepOverrides(step), s.thresholdOverrides(s.loosenedDefaults()), setting.List{
		newOverride("limits.interval", "100ms"),
		newOverride("phases."+c.Phase+".members", "{"+strings.Join(away, ", ")+"}"),
		newOverride("phases."+last.Name+".events",
			fmt.Sprintf("[{at: %s, members: {%s}}]", s.unscaleDuration(last.Duration), strings.Join(back, ", "))),
	})
	if err != nil {
		return err
	}
	if rec == nil {
		c.Result.End = string(Interrupted)
		return nil
	}

	c.Drain = drainOf(rec, s.job.Plan)
	switch {
	case c.Drain != nil:
		s.notef("  %.0f deliveries per second", c.Drain.Rate)
	case rec.Run.Verdict.Status == results.Incomplete:
		s.notef("  not measured, because the run did not finish: %s", rec.Run.Verdict.Cause())
	default:
		s.notef("  no backlog was left to drain")
	}

	return nil
}

// needsDrain reports whether the plan needs the drain rate.
func (s *Search) needsDrain() bool {
	away, _ := memberOverrides(s.job.Plan)
	return len(away) > 0 && (s.record.Inputs.Outage > 0 || s.record.Inputs.Backlog > 0)
}

// memberOverrides returns the "group: members" entries that stop and restart the consumer groups. Broadcasting
// groups keep running.
func memberOverrides(plan *workloads.Plan) (away, back []string) {
	for _, c := range plan.Consumers {
		if !c.Broadcast {
			away = append(away, c.Name+": 0")
			back = append(back, fmt.Sprintf("%s: %d", c.Name, max(1, c.Members)))
		}
	}
	return away, back
}

func (s *Search) lastSendingPhase() *workloads.Phase {
	var last *workloads.Phase
	for i := range s.job.Plan.Phases {
		if p := &s.job.Plan.Phases[i]; len(p.Arrivals) > 0 {
			last = p
		}
	}
	return last
}

// unscaleDuration returns a duration as it must be written in the workload, before its scale is applied.
func (s *Search) unscaleDuration(d time.Duration) time.Duration {
	return time.Duration(float64(d) / s.job.Plan.Scale).Truncate(time.Microsecond)
}

// minBacklog is the smallest number of deliveries that counts as a backlog, rather than as messages in flight.
const minBacklog = 100

// drainOf returns how fast the backlog drained in the last phase, in which nothing is sent. It returns nil
// without a backlog, and for an incomplete run, whose consumers may not have restarted. PerMessage excludes
// broadcasting groups, which never stopped.
func drainOf(rec *results.Record, plan *workloads.Plan) *results.CapacityDrain {
	run := &rec.Run
	if run.Verdict.Status == results.Incomplete || len(run.Phases) == 0 || run.Ledger.Acked == 0 {
		return nil
	}

	d := &results.CapacityDrain{Dir: runDirName(rec), Done: run.Ledger.Left == 0}
	var worked []results.Point
	lastPhase := run.Phases[len(run.Phases)-1].Name
	for _, p := range rec.Points {
		if n := p.Ops[results.OpReceive].Count; p.Phase == lastPhase && n > 0 && p.SpanMillis > 0 {
			worked = append(worked, p)
			d.Backlog += n
			d.Seconds += float64(p.SpanMillis) / 1e3
		}
	}

	if d.Backlog < minBacklog {
		return nil
	}

	d.Rate = drainRate(worked, d.Backlog)

	for _, g := range run.Ledger.Groups {
		wanted := g.Expected
		if wanted < 0 { // the expected number is unknown
			wanted = g.Received
		}
		if !slices.ContainsFunc(plan.Consumers, func(c workloads.Consumer) bool { return c.Name == g.Name && c.Broadcast }) {
			d.PerMessage += float64(wanted) / float64(run.Ledger.Acked)
		}
	}

	return d
}

// drainRate returns the mean deliveries per second until 99% of the backlog was drained; the rest may be
// retries that come much later. A median would be wrong for several groups, because deliveries drop when the
// fastest is done, while the backlog lasts until the slowest is.
//
// The first and the last interval are only partly used, so they count only if there are no others. The first
// one also counts if it raises the rate, because a fast group may have done all its work in it.
func drainRate(worked []results.Point, backlog int64) float64 {
	var done, count, millis, totalMillis int64
	for i, p := range worked {
		n := p.Ops[results.OpReceive].Count
		done += n
		totalMillis += p.SpanMillis
		if i > 0 && float64(done) < 0.99*float64(backlog) {
			count += n
			millis += p.SpanMillis
		}
	}

	if millis == 0 {
		return float64(backlog) * 1e3 / float64(totalMillis)
	}

	first := worked[0]
	return 1e3 * max(float64(count)/float64(millis),
		float64(count+first.Ops[results.OpReceive].Count)/float64(millis+first.SpanMillis))
}
