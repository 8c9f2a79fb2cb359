package judge

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/arrival"
)

// workloadNotes lists remarks on the workload that do not affect the result.
func (r *review) workloadNotes() (notes []i18n.Message) {
	for _, planned := range r.Plan.Phases {
		if ran := r.findPhase(planned.Name); ran != nil && !planned.Warmup && !planned.Steered {
			notes = append(notes, r.notesOnPhase(&planned, ran)...)
		}
	}

	notes = slices.Concat(notes, r.oneWayNotes(), r.consumerOnlyNotes(), r.orderNotes(), r.Run.Ledger.FailedChecks())
	if err := r.ReadBackErr; !err.IsZero() {
		notes = append(notes, i18n.Coded("readBack.failed", "the topics could not be read back after the load: %v", err))
	}

	for group, producer := range r.Plan.Producers {
		hasArrivals := func(phase workloads.Phase) bool { return arrival.InPhase(r.Plan, group, &phase) != nil }
		if !producer.IsStep && !slices.ContainsFunc(r.Plan.Phases, hasArrivals) {
			notes = append(notes, idleProducerNote(producer.Name))
		}
	}

	return notes
}

// orderNotes explains messages that were out of order although each queue may have kept its order.
func (r *review) orderNotes() []i18n.Message {
	if r.Run.Ledger.OutOfOrderAcrossQueues("") == 0 {
		return nil
	}
	return []i18n.Message{i18n.Coded("order.keysMoved", "keys changed their queue, and their later messages overtook earlier ones; "+
		"producers choose another queue for a key when a broker leaves or joins the route")}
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
		"%s {message was|messages were} sent one-way and are unacknowledged, so none of them can count as lost", i18n.Count(sent))
	if r.Plan.ReceivesOwnMessages() {
		ledger := &r.Run.Ledger
		note = note.And(i18n.Coded("oneWay.received", "consumers received %s of the %s {message|messages} without a response",
			i18n.Count(ledger.UnknownReceived), i18n.Count(ledger.Unknown)))
	}
	return []i18n.Message{note}
}

// consumerOnlyNotes says what a run without producers could not measure.
func (r *review) consumerOnlyNotes() (notes []i18n.Message) {
	ledger := &r.Run.Ledger
	if unidentified := ledger.Received - ledger.Identified; ledger.ConsumesOnly && unidentified > 0 {
		notes = append(notes, i18n.Coded("consumerOnly.untimed",
			"%s of the %s {message|messages} {1:was|were} not sent by rmqbench, so they have no latency and are not checked for gaps",
			i18n.Count(unidentified), i18n.Count(ledger.Received)))
	}

	if ledger.Identified > 0 {
		notes = append(notes, i18n.Coded("consumerOnly.clocks",
			"latencies count from the sender's clock, and include the time that messages were stored before the run"))
	}
	if r.Run.Profile.Unknown.Backlog {
		notes = append(notes, i18n.Coded("consumerOnly.backlog", "the backlog and the time to drain it were not measured, "+
			"because this driver's protocol does not show where the queues end"))
	}
	return notes
}

// timingNotes says what was not checked because the run could not read the target's timers.
func (r *review) timingNotes() (notes []i18n.Message) {
	unknown := r.Run.Profile.Unknown
	if unknown.DelayLevels {
		notes = append(notes,
			i18n.Coded("unknown.delayLevels", "delays were not checked: the delay table is unknown, or differs between brokers; "+
				"give it with --set 'broker.messageDelayLevel=1s 5s …'"))
	}

	if unknown.Clock {
		notes = append(notes, i18n.Coded("unknown.clock", "the brokers' clocks could not be read, so the lateness of delayed messages "+
			"includes their offset, and no message counts as early"))
	}
	return notes
}

// backlogNotes names the phases whose latencies include the wait for earlier messages.
func (r *review) backlogNotes() (notes []i18n.Message) {
	for i, behind := range r.Backlogs {
		phase := &r.Run.Phases[i]
		if phase.Warmup || sendsOf(phase).Planned == 0 {
			continue
		}

		if behind.Sends > 0 {
			notes = append(notes, i18n.Coded("phase.sendBacklog",
				"phase %s started while %s earlier {message was|messages were} still being sent, and its latencies include waiting for them",
				phase.Name, i18n.Count(behind.Sends)))
		}

		if behind.Deliveries > 0 {
			notes = append(notes, i18n.Coded("phase.backlog",
				"phase %s started behind a backlog of %s earlier {message|messages}, and its end-to-end latency includes waiting for them",
				phase.Name, i18n.Count(behind.Deliveries)))
		}
	}

	return notes
}

// notesOnPhase lists caveats on the latencies of a phase.
func (r *review) notesOnPhase(planned *workloads.Phase, ran *results.Phase) (notes []i18n.Message) {
	sends := sendsOf(ran)
	if saturatesTarget(*planned) {
		notes = append(notes, i18n.Coded("phase.max", "phase %s sent as fast as the cluster acknowledged, so its result is "+
			"the throughput; its latencies are closed-loop and depend on the number of sends in flight", planned.Name))
	}

	if sends.Count > 0 && sends.Planned < results.MinSamples(99) {
		notes = append(notes, i18n.Coded("phase.fewSamples",
			"phase %s has only %d acknowledged {message|messages}, too few for p99 and above", planned.Name, sends.Count))
	}

	late := results.LatencyOf(r.Samples(results.LogLateness, "", "", func(phase string) bool { return phase == planned.Name }))
	if late.P99 != nil && !latenessReason(late, r.Plan.Limits.LatenessP99).IsZero() {
		notes = append(notes, i18n.Coded("phase.generatorLate",
			"the latencies of phase %s include generator lateness: 1%% of its messages were sent more than %s late (limit %s)",
			planned.Name, i18n.Micros(*late.P99), formatTime(r.Plan.Limits.LatenessP99)))
	}

	// A phase with a number of messages ends when they are sent, which may be before its events, or at its duration.
	endedByItself := planned.OpenEnded() && !r.wasStopped()
	firstMissed := slices.IndexFunc(planned.Events, func(event workloads.Event) bool { return event.At > ran.Length() })
	if endedByItself && firstMissed >= 0 {
		notes = append(notes, i18n.Coded("phase.eventsSkipped",
			"phase %s had sent its messages after %s, so %d of its events did not happen",
			planned.Name, i18n.Tenths(ran.Length()), len(planned.Events)-firstMissed))
	}
	if endedByItself && sends.Planned < planned.Messages {
		notes = append(notes, i18n.Coded("phase.countNotReached", "phase %s reached its duration after %d of %d {message|messages}",
			planned.Name, sends.Planned, planned.Messages))
	}

	isClosedLoop := func(a workloads.Arrivals) bool { return a.Process == workloads.Closed && !a.Max }
	if slices.ContainsFunc(planned.Arrivals, isClosedLoop) {
		notes = append(notes, i18n.Coded("phase.closedLoop",
			"phase %s is a closed loop: its senders wait while the cluster stalls, so its latencies omit queueing "+
				"delay; use arrivals with a rate to measure it", planned.Name))
	}

	return notes
}

func saturatesTarget(p workloads.Phase) bool {
	return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool { return a.Max })
}

func idleProducerNote(producer string) i18n.Message {
	return i18n.Coded("producer.idle", "producer %s sent nothing: no phase has arrivals for it", producer)
}
