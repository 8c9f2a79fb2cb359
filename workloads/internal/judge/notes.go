package judge

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/arrival"
)

// notes lists remarks that do not affect the result.
func (r *review) notes() (out []i18n.Message) {
	for _, p := range r.Plan.Phases {
		if k := slices.IndexFunc(r.Run.Phases, func(ran results.Phase) bool { return ran.Name == p.Name }); k >= 0 && !p.Warmup {
			out = append(out, r.notesOnPhase(&p, &r.Run.Phases[k])...)
		}
	}

	out = slices.Concat(out, r.oneWayNotes(), r.consumerOnlyNotes(), r.Run.Ledger.FailedChecks())
	if err := r.ReadBackErr; err != nil {
		out = append(out, i18n.Coded("readBack.failed", "the check for missing messages failed: %v", err))
	}

	for g, p := range r.Plan.Producers {
		if !slices.ContainsFunc(r.Plan.Phases, func(ph workloads.Phase) bool { return arrival.InPhase(r.Plan, g, &ph) != nil }) {
			out = append(out, idleProducerNote(p.Name))
		}
	}

	return out
}

// oneWayNotes says what is known of the messages that were sent one-way.
func (r *review) oneWayNotes() []i18n.Message {
	var sent int64
	for i := range r.Run.Phases {
		sent += sendsOf(&r.Run.Phases[i]).OneWay
	}

	if sent == 0 {
		return nil
	}

	note := i18n.Coded("oneWay.sent",
		"%s messages were sent one-way and are unacknowledged, so none of them can count as lost", i18n.Count(sent))
	if l := &r.Run.Ledger; len(r.Plan.Consumers) > 0 {
		note = note.And(i18n.Coded("oneWay.received", "consumers received %s of the %s messages without a response",
			i18n.Count(l.UnknownReceived), i18n.Count(l.Unknown)))
	}
	return []i18n.Message{note}
}

// consumerOnlyNotes says what a run without producers could not measure.
func (r *review) consumerOnlyNotes() (out []i18n.Message) {
	l := &r.Run.Ledger
	if n := l.Received - l.Identified; l.ConsumesOnly && n > 0 {
		out = append(out, i18n.Coded("consumerOnly.untimed",
			"%s of the %s messages were not sent by rmqbench, so they have no latency and are not checked for gaps",
			i18n.Count(n), i18n.Count(l.Received)))
	}

	if l.Identified > 0 {
		out = append(out, i18n.Coded("consumerOnly.clocks",
			"latencies count from the sender's clock, and include the time that messages were stored before the run"))
	}
	if r.Run.Profile.Unknown.Backlog {
		out = append(out, i18n.Coded("consumerOnly.backlog", "the backlog and the time to drain it were not measured, "+
			"because this driver's protocol does not show where the queues end"))
	}
	return out
}

// timingNotes says what was not checked because the run could not read the target's timers.
func (r *review) timingNotes() (out []i18n.Message) {
	unknown := r.Run.Profile.Unknown
	if unknown.DelayLevels {
		out = append(out,
			i18n.Coded("unknown.delayLevels", "delays were not checked: the delay table is unknown, or differs between brokers; "+
				"give it with --set 'broker.messageDelayLevel=1s 5s …'"))
	}

	if unknown.Clock {
		out = append(out, i18n.Coded("unknown.clock", "the brokers' clocks could not be read, so the lateness of delayed messages "+
			"includes their offset, and no message counts as early"))
	}
	return out
}

// backlogNotes names the phases whose latencies include the wait for earlier messages.
func (r *review) backlogNotes() (out []i18n.Message) {
	for i, behind := range r.Backlogs {
		p := &r.Run.Phases[i]
		if p.Warmup || sendsOf(p).Planned == 0 {
			continue
		}

		if behind.Sends > 0 {
			out = append(out, i18n.Coded("phase.sendBacklog",
				"phase %s started while %s earlier messages were still being sent, and its latencies include waiting for them",
				p.Name, i18n.Count(behind.Sends)))
		}

		if behind.Deliveries > 0 {
			out = append(out, i18n.Coded("phase.backlog",
				"phase %s started behind a backlog of %s earlier messages, and its end-to-end latency includes waiting for them",
				p.Name, i18n.Count(behind.Deliveries)))
		}
	}

	return out
}

// notesOnPhase lists caveats on the latencies of a phase.
func (r *review) notesOnPhase(p *workloads.Phase, ran *results.Phase) (out []i18n.Message) {
	sends := sendsOf(ran)
	byCount := p.OpenEnded() && r.Abort.Reason.IsZero()
	if saturatesTarget(*p) {
		out = append(out, i18n.Coded("phase.max", "phase %s sent as fast as the target acknowledged, so its result is "+
			"the throughput; its latencies are closed-loop and depend on the number of sends in flight", p.Name))
	}
	if n := sends.Count; n > 0 && sends.Planned < results.MinSamples(99) {
		out = append(out, i18n.Coded("phase.fewSamples",
			"phase %s has only %d acknowledged messages, too few for p99 and above", p.Name, n))
	}

	late := results.LatencyOf(r.Samples(results.LogLateness, "", "", func(phase string) bool { return phase == p.Name }))
	if late.P99 != nil && !tooLate(late, r.Plan.Limits.LatenessP99).IsZero() {
		out = append(out, i18n.Coded("phase.generatorLate",
			"the latencies of phase %s include generator lateness: 1%% of its messages were sent more than %s late (limit %s)",
			p.Name, i18n.Micros(*late.P99), formatTime(r.Plan.Limits.LatenessP99)))
	}

	if missed := slices.IndexFunc(p.Events, func(ev workloads.Event) bool { return ev.At > ran.Length() }); byCount && missed >= 0 {
		out = append(out,
			i18n.Coded("phase.eventsSkipped", "phase %s had sent its messages after %s, so %d of its events did not happen",
				p.Name, i18n.Tenths(ran.Length()), len(p.Events)-missed))
	}

	if byCount && sends.Planned < p.Messages {
		out = append(out, i18n.Coded("phase.countNotReached", "phase %s reached its duration after %d of %d messages",
			p.Name, sends.Planned, p.Messages))
	}

	if slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool { return a.Process == workloads.Closed && !a.Max }) {
		out = append(out, i18n.Coded("phase.closedLoop",
			"phase %s is a closed loop: its senders wait while the target stalls, so its latencies omit queueing "+
				"delay; use arrivals with a rate to measure it", p.Name))
	}

	return out
}

func saturatesTarget(p workloads.Phase) bool {
	return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool { return a.Max })
}

func idleProducerNote(producer string) i18n.Message {
	return i18n.Coded("producer.idle", "producer %s sent nothing: no phase has arrivals for it", producer)
}
