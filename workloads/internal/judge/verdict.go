package judge

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// Evidence is what the verdict depends on besides a Case.
type Evidence struct {
	Driver  string // name of the run's driver
	Abort   Abort
	Stopped time.Duration // when the drain ended, or the run was aborted
	// Failures say what went wrong around the measurement, such as results that could not be written. They make the run
	// incomplete.
	Failures []i18n.Message

	End EndState
	// CannotRead means that the run has no means or no right to read its topics back.
	CannotRead bool
	// ReadBackErr says why the target did not serve the read-back, and Expired that retention has deleted messages first.
	ReadBackErr error
	Expired     bool

	Groups []GroupEvidence // by consumer group
	// Receiving means that messages were still arriving when the drain ended, and LongestDelay is how long the brokers may
	// hold back a message. Both affect only the advice.
	Receiving    bool
	LongestDelay time.Duration

	Backlogs     []Backlog // by phase of the run
	ClientErrors []ClientError

	Generators []GeneratorHealth // without those that have died
	// GeneratorFaults say that requests failed because a generator lacked files or ports. Such errors are not the target's.
	GeneratorFaults []i18n.Message

	// TargetNotes are about the target, and Notes about the run and what it could not see. Neither affects the result.
	TargetNotes, Notes []i18n.Message
}

// GroupEvidence says why messages of a consumer group may be unaccounted for.
type GroupEvidence struct {
	Shared            bool // the group had members outside the run
	DeadLettersUnread bool // its handlers fail, and its dead letter queue could not be read
}

// Backlog is the work of earlier phases that a phase had to wait for. A count is 0 if it was no more than what is normally
// in transit.
type Backlog struct{ Sends, Deliveries int64 }

// Measurement is a run that has ended, with everything that its verdict depends on.
type Measurement struct {
	Case
	Evidence
	Judge *Judge // that has followed the run
}

// review is a measurement that is being judged.
type review struct {
	*Case
	*Evidence
	judge *Judge

	errors         errorAccount
	unknownServing []string // the brokers of which it is not known whether they serve at the end
}

// Conclude sets the thresholds and the verdict of the run. It may be called again after evidence has been added.
func (m *Measurement) Conclude() {
	r := &review{Case: &m.Case, Evidence: &m.Evidence, judge: m.Judge}
	run := r.Run
	run.Verdict = results.Verdict{Status: results.Valid}
	run.Verdict.SendsOnly = len(r.Plan.Consumers) == 0 && (r.CannotRead || run.Ledger.Acked == 0)

	r.errors = r.judge.accountErrors(r.judge.expectedFaults(run.Outages))
	down, unknown := r.judgeServing()
	r.unknownServing = displayNames(unknown)
	run.Unrecovered = displayNames(down)
	if len(down) == 0 && len(unknown) > 0 {
		run.Unrecovered = nil
	}

	machineFaults, machineNotes := r.judgeMachines()
	disturbances := slices.Concat(r.GeneratorFaults, r.imbalances(), r.judgeLateness(), r.judgeDrops(), r.failedFaults(),
		machineFaults)
	thresholds, missedByLag := r.judgeThresholds(len(disturbances) > 0)
	run.Thresholds = thresholds

	r.addReasons(results.Incomplete, append([]i18n.Message{r.Abort.Reason}, r.Failures...))
	r.addReasons(results.Invalid, slices.Concat(disturbances, missedByLag))
	r.addReasons(results.Valid, slices.Concat(r.TargetNotes, r.probeNotes(), r.backlogNotes(), machineNotes, r.clientErrorNotes()))
	r.addReasons(results.Valid, slices.Concat(r.timingNotes(), r.notes(), r.Notes))
	withdrawProofs(run)
}

// Unfinished gives its verdict to a run without a Measurement: one that could not begin, or whose coordinator was lost.
// cause becomes the first reason.
func Unfinished(run *results.Run, cause i18n.Message) {
	reasons := run.Verdict.Reasons
	run.Verdict = results.Verdict{Status: results.Incomplete, SendsOnly: run.Verdict.SendsOnly}
	run.Verdict.AddReasons(cause)
	run.Verdict.AddReasons(reasons...)
	withdrawProofs(run)
}

// withdrawProofs makes the proven thresholds of a run that is not valid unknown. The step that settles them is to remove the
// cause in the verdict, so they have no advice of their own.
func withdrawProofs(run *results.Run) {
	if run.Verdict.Status == results.Valid {
		return
	}

	for i, t := range run.Thresholds {
		if t.State() != results.Refuted {
			run.Thresholds[i] = withoutProof(t)
		}
	}
}

func withoutProof(t results.Threshold) results.Threshold {
	t.Passed = false
	t.Open = true
	t.Blame = ""
	t.Advice = i18n.None
	return t
}

// addReasons adds reasons to the verdict, and lowers its status if there are any.
func (r *review) addReasons(status results.Status, reasons []i18n.Message) {
	v := &r.Run.Verdict
	for _, reason := range slices.DeleteFunc(reasons, i18n.Message.IsZero) {
		v.AddReasons(adviseDriver(reason, r.Driver))
		if status.WorseThan(v.Status) {
			v.Status = status
		}
	}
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

// wasStopped reports whether the run ended before its drain was over.
func (r *review) wasStopped() bool { return !r.Abort.Reason.IsZero() }

// judgeThresholds evaluates the thresholds that apply to the run. disturbed says that the generator has disturbed the whole
// measurement. missedByLag explains the thresholds that a briefly late generator has made fail.
func (r *review) judgeThresholds(disturbed bool) (all []results.Threshold, missedByLag []i18n.Message) {
	all = []results.Threshold{}
	if failed := r.Abort.Threshold; failed != nil { // it comes first, with the value that stopped the run
		all = append(all, *failed)
		all[0].Blame = results.PartyTarget
		if len(r.GeneratorFaults) > 0 {
			all[0].Blame = results.PartyGenerator
		}
	}

	for i, t := range r.Plan.Thresholds {
		e := r.evaluate(i, t)
		if t.Default && e.inapplicable {
			continue
		}
		if r.Abort.Threshold != nil && r.Abort.Threshold.Expression == t.Text {
			all[0].Blame = r.blame(t)
			if disturbed && !r.survivesDisturbance(t, e.value) {
				all[0].Blame = results.PartyGenerator
			}
			continue
		}

		result := e.Threshold
		result.Default = t.Default
		switch {
		case result.State() != results.Refuted:
		case r.wasStopped() && !survivesInterruption(t, e.value), disturbed && !r.survivesDisturbance(t, e.value):
			result = withoutProof(result)
		case !e.generatorLag.IsZero():
			result.Blame = results.PartyGenerator
			missedByLag = append(missedByLag, e.generatorLag)
		default:
			result.Blame = r.blame(t)
		}
		all = append(all, result)
	}
	return all, missedByLag
}

// evaluate evaluates the threshold with an index in the plan.
func (r *review) evaluate(index int, t workloads.Threshold) evaluation {
	switch {
	case t.Default && t.Metric == "errorRate":
		return r.evaluateErrors(t)
	case t.Metric == results.MetricUnrecovered:
		return r.evaluateServing(t)
	}

	whole := r.evaluateWhole(t)
	switch {
	case t.Metric == results.KindLost && whole.Open && !whole.inapplicable:
		whole.Advice = r.adviseOnLoss(t.Group)
	case t.Metric == results.KindLost && whole.Passed && r.unreadSkips(t.Group) > 0:
		return unknown(t, describeUnaccounted(whole.Actual, r.unreadSkips(t.Group)), r.adviseOnLoss(t.Group))
	case t.Metric == "generator.lateness.p99":
		whole.generatorLag = whole.Miss()
	case t.Window > 0 && r.canUseWindows(t):
		return r.allowForOmitted(t, r.judge.windows[index].result())
	case t.Op != "":
		whole.generatorLag = r.judge.windows[index].explainGeneratorLag(r.asWindow(t))
	}
	return whole
}

// unreadSkips returns how many messages rewinds have skipped for a group, or for all groups (""), unless a read-back has
// accounted for them.
func (r *review) unreadSkips(group string) (n int64) {
	if r.ReadBackErr == nil && !r.Expired && !r.CannotRead {
		return 0
	}

	for _, g := range r.Run.Ledger.Groups {
		if cmp.Or(group, g.Name) == g.Name {
			n += g.Skipped
		}
	}
	return n
}

// evaluateErrors evaluates the default check on errors, which leaves out what planned faults have caused.
func (r *review) evaluateErrors(t workloads.Threshold) evaluation {
	// Errors that lasted until the end of the load may be a part of the fault only if the broker has recovered since.
	possible := r.errors.count(notExcused, awaitingRecovery)
	certain := possible
	if r.probeIsHealthy() {
		certain = r.errors.count(notExcused)
	}
	if possible.All == 0 {
		return nothingToCheck(t)
	}

	actual := FormatValue(t, possible.errorRate())
	if n := r.errors.byExcuse[excused].Failed; n > 0 {
		actual = i18n.Coded("actual.withoutFaults", "%s, not counting the errors during faults (%s)", actual, i18n.Count(n))
	}

	certain.Failed -= certain.LateDrops
	if t.Holds(certain.errorRate()) && !t.Holds(possible.errorRate()) {
		return unknown(t, actual, i18n.Coded("advice.longerLoad", "let the load go on for longer, so that the clients can recover"))
	}
	return evaluated(t, possible.errorRate(), actual)
}

// evaluateServing evaluates a threshold on the brokers that do not serve at the end.
func (r *review) evaluateServing(t workloads.Threshold) evaluation {
	down := float64(len(r.Run.Unrecovered))
	actual := FormatValue(t, down)
	if down > 0 {
		actual = i18n.Coded("actual.unrecovered", "%s; %s did not serve at the end", actual, listBrokers(r.Run.Unrecovered))
	}
	if probe := r.probeOf(results.Unattributed); down > 0 && probe.Failed > 0 {
		actual = i18n.Coded("actual.probeErrors", "%s (%d of the %d sends of a new producer failed)", actual, probe.Failed, probe.All)
	}

	if t.Holds(down) && !t.Holds(down+float64(len(r.unknownServing))) {
		actual = i18n.Coded("actual.servingUnknown", "not known whether %s served at the end", listBrokers(r.unknownServing))
		return unknown(t, actual, r.adviseOnServing())
	}
	return evaluated(t, down, actual)
}

func listBrokers(names []string) i18n.Message {
	if names[0] == results.Unattributed {
		return i18n.Term("the target")
	}
	return i18n.Plain(results.ListNames(names))
}

// adviseOnLoss returns the one step that would show whether the messages of a group, or of all groups (""), are lost.
func (r *review) adviseOnLoss(group string) i18n.Message {
	for i, g := range r.Run.Ledger.Groups {
		switch {
		case group != "" && group != g.Name:
		case g.Expected < 0:
			return i18n.Coded("advice.ownProperties",
				"let consumer group %s filter only on TAGS and the producers' own properties", g.Name)
		case g.Left == g.LeftAsPlanned:
		case r.Groups[i].Shared:
			return i18n.Coded("advice.ownGroup", "stop the other members of consumer group %s, or use another group", g.Name)
		case r.Groups[i].DeadLettersUnread:
			return i18n.Coded("advice.deadLetters", "use an account that may read the dead letter queue of consumer group %s", g.Name)
		}
	}

	isOwed := r.Run.Ledger.Left > r.Run.Ledger.LeftAsPlanned
	failure := r.consumerFailure()
	switch {
	case isOwed && r.Receiving:
	case r.judge.hasLastingFault(results.Unattributed):
		return adviseShorterFault()
	case r.ReadBackErr != nil:
		return i18n.Coded("advice.readBack", "make sure that all brokers can be read after the load, which failed: %v", r.ReadBackErr)
	case r.Expired:
		return i18n.Coded("advice.retention", "let the brokers keep the messages until the run has ended")
	case failure != nil && !r.hadFaults(): // after a fault, the next heartbeat of the consumers ends their errors
		return i18n.Coded("advice.clientFailure", "remove the cause of this error: %s", failure.Failure())
	case r.CannotRead:
		return i18n.Coded("advice.canRead", "let the run read its messages back, which needs --namesrv and the right to "+
			"subscribe, or give each message a consumer group and time to arrive")
	}
	return r.adviseLongerDrain(r.LongestDelay)
}

// imbalances lists the counts that do not add up. No behaviour of a target can cause that.
func (r *review) imbalances() (out []i18n.Message) {
	for _, m := range r.Run.Imbalances() {
		out = append(out, m.Advise("advice.bug", "this is a defect of rmqbench: please report it, and attach run.json"))
	}
	return out
}

// judgeLateness returns a reason if a generator was too late. Each of several generators must keep its own schedule.
func (r *review) judgeLateness() []i18n.Message {
	late := r.generatorReasons(func(g *GeneratorHealth) []i18n.Message {
		return []i18n.Message{tooLate(g.Lateness, r.Plan.Limits.LatenessP99)}
	})
	return late[:min(1, len(late))]
}

// judgeDrops returns a reason if the generator has dropped too many messages because it was late. Any other message is
// dropped because the target has not responded to earlier ones, and counts as an error of the target.
func (r *review) judgeDrops() []i18n.Message {
	drops := r.lateDrops()
	share := float64(drops) / float64(max(1, r.judge.measured.All))
	limit := r.Plan.Limits.DropShare
	if share <= limit {
		return nil
	}

	reason := i18n.Coded("generator.droppedLate",
		"%d of %d messages (%.2f%%) were dropped while the generator was late (limit %.2f%%)",
		drops, r.judge.measured.All, 100*share, 100*limit)
	return []i18n.Message{reason.Advise("advice.generator", "lower the rate, or give the generator more CPU")}
}

func (r *review) lateDrops() int64 { return r.judge.measured.LateDrops }

// failedFaults lists the faults that could not be injected, so that the load was not the planned one. A fault that was
// due after the run had stopped has changed nothing.
func (r *review) failedFaults() (out []i18n.Message) {
	for _, ev := range r.Run.Events {
		if ev.Failed && ev.Group == "" && millis(ev.AtMillis) < r.Stopped {
			out = append(out, describeFailure(&ev))
		}
	}
	return out
}

func describeFailure(ev *results.Event) i18n.Message {
	return i18n.Coded("event.failed", "event \"%s\" on %s at %s failed: %s",
		i18n.Term(ev.What), i18n.Term(ev.Group+ev.Target), i18n.Tenths(millis(ev.AtMillis)), ev.Result)
}

// sendsOf returns the sends of all producer groups in a phase. They are zero in a drain.
func sendsOf(p *results.Phase) *results.Operation {
	if i := slices.IndexFunc(p.Operations,
		func(o results.Operation) bool { return o.Name == results.OpSend && o.Group == "" }); i >= 0 {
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
