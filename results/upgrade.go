package results

import "strings"

// upgrade converts a run that was decoded from a schema version to the current meaning of its fields.
func upgrade(run *Run, version int) {
	if version < 2 {
		markRatesByDueTime(run)
		extractIgnoredSettings(&run.Profile)
	}
	dropMiscounted(run)
	dropFailedPercentiles(run)
}

// extractIgnoredSettings moves the remarks that schema v1 appended to the values of settings into p.Ignored.
func extractIgnoredSettings(p *Profile) {
	for _, key := range sortedKeys(p.Settings) {
		value := p.Settings[key]
		if requested, ok := strings.CutSuffix(value, " (not known to the broker)"); ok {
			p.Ignored = append(p.Ignored, IgnoredSetting{Key: key, Requested: requested, Unknown: true})
			delete(p.Settings, key)
		} else if effective, requested, ok := strings.Cut(value, " (asked for: "); ok {
			p.Ignored = append(p.Ignored, IgnoredSetting{Key: key, Requested: strings.TrimSuffix(requested, ")"), Effective: effective})
			p.Settings[key] = effective
		}
	}
}

// markRatesByDueTime upgrades a run of schema v1, which did not record in which phase an
// operation completed. Its rates stay as they were, and are marked as not being throughput.
func markRatesByDueTime(run *Run) {
	run.RatesByDueTime = !run.Finished.IsZero() // the phases of a killed run are recovered from its timeline
	for i := range run.Phases {
		p := &run.Phases[i]
		for k := range p.Operations {
			o := &p.Operations[k]
			o.Completed, o.OfferedRate = o.Count, PerSecond(o.Planned, p.Length())
		}
	}
}

// dropFailedPercentiles upgrades runs of early versions, which took percentiles over successful messages only.
// It removes those that fall among failed messages; the others may be slightly low.
func dropFailedPercentiles(run *Run) {
	for _, p := range run.Phases {
		for o, m := range p.TimedOperations {
			if m.Of(o).Failed == 0 {
				m.Of(o).dropFailedPercentiles(p.FailedCount(o, m.From))
			}
		}
	}
}

// dropMiscounted removes wrong values from runs of early versions, recognizable by not counting Sends. They
// took the delayed messages that arrived for all that were expected. They also counted delayed messages that
// were not yet due, and messages in flight, as backlog.
func dropMiscounted(run *Run) {
	var acked, sends int64
	delayed := false
	for _, p := range run.Phases {
		for _, o := range p.Operations {
			sends += o.Sends
			delayed = delayed || o.Name == OpDelivery
			if o.Name == OpSend {
				acked += o.Count
			}
		}
	}
	if acked == 0 || sends > 0 {
		return
	}
	for i := range run.Phases {
		p := &run.Phases[i]
		if c := p.CatchUp; c != nil && (delayed || c.Millis == 0 && c.Received == 0) {
			p.CatchUp = nil
		}
		for k := range p.Operations {
			if p.Operations[k].Name == OpDelivery {
				p.Operations[k].Planned = 0
			}
		}
	}
}

// dropFailedPercentiles adds the failures to a latency that was summarized without them, and removes the
// percentiles that fall among them.
func (l *Latency) dropFailedPercentiles(failed int64) {
	l.Failed = failed
	for _, p := range l.quantiles() {
		if l.AmongFailures(p.name) {
			*p.us = nil
		}
	}
}
