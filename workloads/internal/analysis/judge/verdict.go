package judge

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// Measurement is a run that has ended, with everything that its verdict depends on.
type Measurement struct {
	Case
	history.Evidence
	Judge *Judge // that has read the history
}

// review is a measurement that is being judged.
type review struct {
	*Case
	*history.Evidence
	judge *Judge

	excuses        []excuse
	unknownServing []string // the brokers of which it is not known whether they serve at the end
	isDisturbed    bool     // a generator has disturbed the whole measurement
}

// Conclude sets the thresholds and the verdict of the run. It may be called again after evidence has been added.
func (m *Measurement) Conclude() {
	r := &review{Case: &m.Case, Evidence: &m.Evidence, judge: m.Judge}
	run := r.Run
	run.Verdict = results.Verdict{Status: results.Valid}
	run.Verdict.SendsOnly = !r.Plan.ObservesOnly() && !r.Plan.ReceivesOwnMessages() && (r.CannotRead || run.Ledger.Acked == 0)
	run.Ledger.NotReadBack = r.whyNotReadBack()

	// The thresholds depend on all of these: the errors that faults excuse, the losses that settings permit, the brokers
	// that serve, and the disturbances.
	r.excuses = r.listExcuses()
	prices := r.applyPermits()
	r.recordPermitted()
	r.recordServing()
	machineFaults, machineNotes := r.judgeMachines()
	disturbances := slices.Concat(
		r.GeneratorFaults, r.judgeBalance(), r.judgeLateness(), r.judgeDrops(), r.judgeFaults(), machineFaults)
	r.isDisturbed = len(disturbances) > 0

	thresholds, missedByLag := r.judgeThresholds()
	run.Thresholds = thresholds

	matchFailures, matchNotes := r.judgeMatches()

	// The gravest reasons come first.
	r.addReasons(results.Incomplete, slices.Concat([]i18n.Message{r.Abort.Reason}, r.Failures, matchFailures))
	r.addReasons(results.Invalid, slices.Concat(disturbances, missedByLag))
	r.addReasons(results.Valid, slices.Concat(prices, matchNotes))
	r.addReasons(results.Valid, slices.Concat(r.TargetNotes, r.probeNotes(), r.backlogNotes(), machineNotes, r.clientErrorNotes()))
	r.addReasons(results.Valid, slices.Concat(r.behaviorNotes(), r.timingNotes(), r.watchNotes(), r.workloadNotes(), r.Notes))

	withdrawProofs(run)
}

// whyNotReadBack returns results.Ledger.NotReadBack.
func (r *review) whyNotReadBack() string {
	switch {
	case !r.ReadBackErr.IsZero():
		return results.ReadBackFailed
	case (r.Expired || r.CannotRead) && r.countSkipped("") > 0:
		return results.ReadBackUnavailable
	}
	return ""
}

// recordServing sets the run's list of the brokers that do not serve at the end.
func (r *review) recordServing() {
	down, unknown := r.judgeServing()
	r.unknownServing = displayNames(unknown)
	r.Run.Unrecovered = displayNames(down)

	// An empty list says that all brokers serve, and nil that this is not known.
	if len(down) == 0 && len(unknown) > 0 {
		r.Run.Unrecovered = nil
	}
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

	for i, threshold := range run.Thresholds {
		if threshold.State() != results.Refuted {
			run.Thresholds[i] = withoutProof(threshold)
		}
	}
}

func withoutProof(threshold results.Threshold) results.Threshold {
	threshold.Passed = false
	threshold.Open = true
	threshold.ByGenerator = false
	threshold.Advice = i18n.None
	return threshold
}

// addReasons adds reasons to the verdict, and lowers its status if there are any.
func (r *review) addReasons(status results.Status, reasons []i18n.Message) {
	verdict := &r.Run.Verdict
	for _, reason := range slices.DeleteFunc(reasons, i18n.Message.IsZero) {
		verdict.AddReasons(adviseDriver(reason, r.Driver))
		if status.WorseThan(verdict.Status) {
			verdict.Status = status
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

// judgeThresholds evaluates the thresholds that apply to the run. missedByLag explains the thresholds that a briefly late
// generator has made fail.
func (r *review) judgeThresholds() (judged []results.Threshold, missedByLag []i18n.Message) {
	judged = []results.Threshold{}

	// The threshold that has stopped the run comes first, with the value that it had then.
	aborting := r.Abort.Threshold
	if aborting != nil {
		judged = append(judged, *aborting)
		judged[0].ByGenerator = len(r.GeneratorFaults) > 0
	}

	for i, threshold := range r.Plan.Thresholds {
		evaluation := r.evaluateThreshold(i, threshold)
		if sends := r.judge.measured; evaluation.Open && sends.All > 0 && sends.Successes() == 0 {
			evaluation.Advice = i18n.Coded("advice.sendErrors", "every send has failed, so fix that first")
		}

		switch {
		case threshold.Default && evaluation.inapplicable:
			// The user has not asked for this check, so it must not keep the run from passing.
		case aborting != nil && aborting.Expression == threshold.Text:
			judged[0].ByGenerator = r.mayBeDueToDisturbance(threshold, evaluation.value)
		default:
			result := r.judgeFailure(threshold, evaluation)
			result.Default = threshold.Default
			judged = append(judged, result)
			if result.ByGenerator {
				missedByLag = append(missedByLag, evaluation.generatorLag)
			}
		}
	}

	return judged, missedByLag
}

// judgeFailure returns the result of a threshold. A failure that the run itself may have caused loses its proof.
func (r *review) judgeFailure(threshold workloads.Threshold, evaluation evaluation) results.Threshold {
	result := evaluation.Threshold
	if result.State() != results.Refuted {
		return result
	}

	mayBeDueToStop := r.wasStopped() && !survivesInterruption(threshold, r.valueSoFar(threshold, evaluation.value))
	if mayBeDueToStop || r.mayBeDueToDisturbance(threshold, evaluation.value) {
		return withoutProof(result)
	}

	result.ByGenerator = !evaluation.generatorLag.IsZero()
	if threshold.Op != "" {
		result.Operation = threshold.Op
		result.Phase = threshold.Phase
	}
	return result
}

// evaluateThreshold evaluates the threshold with an index in the plan.
func (r *review) evaluateThreshold(index int, threshold workloads.Threshold) evaluation {
	switch {
	case threshold.Default && threshold.Metric == "errorRate":
		return r.evaluateErrors(threshold)
	case threshold.Default && threshold.Metric == results.MetricConsumeRate:
		return r.evaluateConsumption(threshold)
	case threshold.Metric == results.MetricUnrecovered:
		return r.evaluateServing(threshold)
	case threshold.Metric == "dead":
		return r.evaluateDeadLetters(threshold)
	case threshold.Metric == results.KindLost:
		return r.evaluateLoss(threshold)
	case threshold.Metric == results.CountNoResult:
		return r.evaluateNoResult(threshold)
	case r.Run.LacksReadBack(threshold.Group, threshold.Metric):
		return r.evaluateWithoutReadBack(threshold)
	case threshold.Metric == results.KindEarly && r.Run.CannotTellEarly() && !r.ClockErr.IsZero():
		return unknownEvaluation(threshold, i18n.Coded("actual.notKnown", "not known"),
			i18n.Coded("advice.readClocks", "make sure that the brokers' clocks can be read, which failed: %v", r.ClockErr))
	}

	result := r.evaluateWhole(threshold)
	switch {
	case threshold.Metric == "generator.lateness.p99":
		// Nobody but the generator can miss this threshold.
		result.generatorLag = result.Miss()
	case threshold.Window > 0 && r.canUseWindows(threshold):
		return r.allowForOmitted(threshold, r.judge.windows[index].evaluateWorst())
	case threshold.Op != "":
		windows := &r.judge.windows[index]
		result.generatorLag = windows.explainGeneratorLag(windows.measure(r.asWindow(threshold)))
	}
	return result
}

// evaluateLoss evaluates a threshold on lost messages. It adds what the ledger's counts do not show: whether the read-back
// has worked, and why messages are unaccounted for.
func (r *review) evaluateLoss(threshold workloads.Threshold) evaluation {
	result := r.evaluateWhole(threshold)
	if result.Open && !result.inapplicable {
		result.Advice = r.adviseOnLoss(threshold.Group)
	}

	if result.Passed && r.Run.LacksReadBack(threshold.Group, threshold.Metric) {
		skipped := r.countSkipped(threshold.Group)
		return unknownEvaluation(threshold, describeUnaccounted(result.Actual, skipped), r.adviseOnLoss(threshold.Group))
	}
	return result
}

// evaluateWithoutReadBack evaluates a threshold on a count that a failed read-back has left as a lower bound.
func (r *review) evaluateWithoutReadBack(threshold workloads.Threshold) evaluation {
	result := r.evaluateWhole(threshold)
	if result.State() == results.Refuted && survivesInterruption(threshold, result.value) {
		return result
	}

	actual := i18n.Coded("actual.notReadBack", "not known: the read-back failed")
	result = unknownEvaluation(threshold, actual, r.adviseOnReadBack())
	result.inapplicable = threshold.Metric == results.KindDisappeared && r.hasRetiredBroker()
	return result
}

// hasRetiredBroker reports whether a broker is down at the end, and the workload wants or allows that. The delivered messages
// of that broker are then meant to be out of reach.
func (r *review) hasRetiredBroker() bool {
	isDown := func(broker string) bool { return slices.Contains(r.Run.Unrecovered, broker) }
	forbids := func(t workloads.Threshold) bool {
		return t.Metric == results.MetricUnrecovered && !t.Holds(float64(len(r.Run.Unrecovered)))
	}

	hasBrokerDown := len(r.End.LeftDown) > 0 || slices.ContainsFunc(r.judge.listUsedBrokers(&r.End), isDown)
	return hasBrokerDown && !slices.ContainsFunc(r.Plan.Thresholds, forbids)
}

// adviseOnReadBack returns the step that would let a failed read-back succeed.
func (r *review) adviseOnReadBack() i18n.Message {
	if r.judge.hasLastingFault(results.Unattributed) {
		return adviseShorterFault()
	}
	return i18n.Coded("advice.readBack", "make sure that all brokers can be read after the load, which failed: %v", r.ReadBackErr)
}

// evaluateDeadLetters evaluates a threshold on dead letters. A message that may be one is also unaccounted for, so the same
// step settles both checks.
func (r *review) evaluateDeadLetters(threshold workloads.Threshold) evaluation {
	result := r.evaluateWhole(threshold)
	if result.Open && !result.inapplicable {
		result.Advice = r.adviseOnLoss(threshold.Group)
	}
	return result
}

// countSkipped returns how many messages rewinds have skipped for a group, or for all groups ("").
func (r *review) countSkipped(named string) (skipped int64) {
	for _, group := range r.Run.Ledger.Groups {
		if covers(named, group.Name) {
			skipped += group.Skipped
		}
	}
	return skipped
}

// evaluateErrors evaluates the default check on errors, which leaves out what faults excuse.
func (r *review) evaluateErrors(threshold workloads.Threshold) evaluation {
	sends, excused := r.countUnexcused()
	if sends.All == 0 {
		return nothingToCheck(threshold)
	}

	actual := FormatValue(threshold, sends.ErrorRate())
	if excused > 0 {
		actual = i18n.Coded("actual.withoutFaults", "%s, not counting the errors during faults (%s)", actual, i18n.Count(excused))
	}

	// The threshold is refuted only if it also fails without the drops of a late generator.
	ofTarget := history.SendCount{All: sends.All, Failed: sends.Failed - sends.LateDrops}
	if threshold.Holds(ofTarget.ErrorRate()) && !threshold.Holds(sends.ErrorRate()) {
		return unknownEvaluation(threshold, actual, i18n.Coded("advice.generator", "lower the rate, or give the generator more CPU"))
	}
	return newEvaluation(threshold, sends.ErrorRate(), actual)
}

// evaluateConsumption evaluates the default check of an observation. A group for which nothing has arrived
// is not at fault, but a run in which that is true of all groups has shown nothing.
func (r *review) evaluateConsumption(threshold workloads.Threshold) evaluation {
	// One commit is proof, however much of the run the offsets have not shown.
	if rate, _ := r.groupValue(threshold); rate > 0 {
		if rate <= results.OffsetRateError*r.failureRate(threshold) { // the rest of a subtraction, and no message
			rate = 0
		}
		return newEvaluation(threshold, rate, FormatValue(threshold, rate))
	}

	result := r.evaluateWhole(threshold)
	if result.State() != results.Refuted || !r.lacksInflow(threshold, threshold.Group) {
		return result
	}

	result = unknownEvaluation(threshold,
		i18n.Coded("actual.noInflow", "not measured: no message arrived for %s", threshold.Group),
		i18n.Coded("advice.noInflow", "check the group's `topic`, and that the service that sends to it is running"))
	result.inapplicable = r.Run.HasConsumed("")
	return result
}

// evaluateServing evaluates a threshold on the brokers that do not serve at the end.
func (r *review) evaluateServing(threshold workloads.Threshold) evaluation {
	down := float64(len(r.Run.Unrecovered))
	actual := FormatValue(threshold, down)
	if down > 0 {
		actual = i18n.Coded("actual.unrecovered", "%s; %s did not serve at the end", actual, listBrokers(r.Run.Unrecovered))
	}
	if probe := r.probeOf(results.Unattributed); down > 0 && probe.Failed > 0 {
		actual = i18n.Coded("actual.probeErrors", "%s (%d of the %d {send|sends} of a new producer failed)",
			actual, probe.Failed, probe.All)
	}

	if threshold.Holds(down) && !threshold.Holds(down+float64(len(r.unknownServing))) {
		actual = i18n.Coded("actual.servingUnknown", "not known whether %s served at the end", listBrokers(r.unknownServing))
		return unknownEvaluation(threshold, r.withFailedQueue(actual, r.unknownServing), r.adviseOnServing())
	}
	return newEvaluation(threshold, down, r.withFailedQueue(actual, r.Run.Unrecovered))
}

func listBrokers(names []string) i18n.Message {
	if names[0] == results.Unattributed {
		return i18n.Term("the cluster")
	}
	return i18n.Plain(results.ListNames(names))
}

// adviseOnLoss returns the one step that would show whether the messages of a group, or of all groups (""), are lost.
func (r *review) adviseOnLoss(named string) i18n.Message {
	// An obstacle in a group comes first, because no change to the run as a whole would remove it.
	for i, group := range r.Run.Ledger.Groups {
		switch onClient := r.adviseOnWaitingClient(group.Name); {
		case !covers(named, group.Name):
		case group.Expected < 0:
			return i18n.Coded("advice.ownProperties",
				"let consumer group %s filter only on TAGS and the producers' own properties", group.Name)
		case group.Left == group.LeftAsPlanned:
			// All messages of this group are accounted for.
		case r.Groups[i].Shared:
			return i18n.Coded("advice.ownGroup", "stop the other members of consumer group %s, or use another group", group.Name)
		case r.Groups[i].DeadLettersUnread:
			return i18n.Coded("advice.deadLetters",
				"use an account that may read the dead letter queue of consumer group %s", group.Name)
		case !onClient.IsZero():
			return onClient
		}
	}

	awaitsDeliveries := r.Run.Ledger.Left > r.Run.Ledger.LeftAsPlanned
	failure := r.consumerFailure()
	switch {
	case awaitsDeliveries && r.Receiving:
		// The consumers were making progress, so they need only more time.
	case r.judge.hasLastingFault(results.Unattributed), !r.ReadBackErr.IsZero():
		return r.adviseOnReadBack()
	case r.Expired:
		return i18n.Coded("advice.retention", "let the brokers keep the messages until the run has ended")
	case failure != nil && !r.hadFaults() && !r.Plan.Uses(workloads.ConsumerCrashes):
		// After a fault, the next heartbeat of the consumers would end their errors. The locks of a crashed member expire.
		return i18n.Coded("advice.clientFailure", "remove the cause of this error: %s", DescribeFailure(failure))
	case r.CannotRead:
		return i18n.Coded("advice.canRead", "let the run read its messages back, which needs --namesrv and the right to "+
			"subscribe, or give each message a consumer group and time to arrive")
	}

	return r.adviseLongerDrain(r.LongestDelay)
}

// judgeBalance lists the counts that do not add up. No behaviour of a target can cause that.
func (r *review) judgeBalance() (reasons []i18n.Message) {
	if r.IsKilled {
		return nil
	}

	for _, imbalance := range r.Run.Imbalances() {
		reasons = append(reasons, imbalance.Advise("advice.bug", "this is a defect of rmqbench: please report it, and attach run.json"))
	}
	return reasons
}

// judgeLateness returns a reason if a generator was too late. Each of several generators must keep its own schedule.
func (r *review) judgeLateness() []i18n.Message {
	late := r.generatorReasons(func(g *history.GeneratorHealth) []i18n.Message {
		return []i18n.Message{latenessReason(g.Lateness, r.Plan.Limits.LatenessP99)}
	})

	// The message has two forms, which generatorReasons takes for two reasons.
	return late[:min(1, len(late))]
}

// judgeDrops returns a reason if the generator has dropped too many messages because it was late. Any other message is
// dropped because the target has not responded to earlier ones, and counts as an error of the target.
func (r *review) judgeDrops() []i18n.Message {
	drops := r.countLateDrops()
	share := float64(drops) / float64(max(1, r.judge.measured.All))
	limit := r.Plan.Limits.DropShare
	if share <= limit {
		return nil
	}

	reason := i18n.Coded("generator.droppedLate",
		"%d of %d {message|messages} (%.2f%%) were dropped while the generator was late (limit %.2f%%)",
		drops, r.judge.measured.All, 100*share, 100*limit)
	return []i18n.Message{reason.Advise("advice.generator", "lower the rate, or give the generator more CPU")}
}

func (r *review) countLateDrops() int64 { return r.judge.measured.LateDrops }

// judgeFaults lists the faults that could not be injected, so that the load was not the planned one. A fault that was
// due after the run had stopped has changed nothing.
func (r *review) judgeFaults() (reasons []i18n.Message) {
	for _, event := range r.Run.Events {
		isFault := event.Group == "" // The other events act on a group of clients.
		if event.Failed && isFault && fromMillis(event.AtMillis) < r.Stopped {
			reasons = append(reasons, describeFailure(&event))
		}
	}
	return reasons
}

func describeFailure(event *results.Event) i18n.Message {
	return i18n.Coded("event.failed", "event \"%s\" on %s at %s failed: %s",
		i18n.Term(event.What), i18n.Term(event.Group+event.Target), i18n.Tenths(fromMillis(event.AtMillis)), event.Result)
}

// sendsOf returns the sends of all producer groups in a phase. They are zero in a drain.
func sendsOf(phase *results.Phase) *results.Operation {
	isAllSends := func(o results.Operation) bool { return o.Name == results.OpSend && o.Group == "" }
	if i := slices.IndexFunc(phase.Operations, isAllSends); i >= 0 {
		return &phase.Operations[i]
	}
	return new(results.Operation)
}

func formatTime(d time.Duration) string { return i18n.Micros(d.Microseconds()) }

// latenessReason returns the reason that a generator was too late, or the zero message. A limit of 0 allows any lateness.
func latenessReason(lateness results.Latency, limit time.Duration) i18n.Message {
	// Of fewer than 100 samples, the highest has the rank of p99.
	p99 := *cmp.Or(lateness.P99, &lateness.Max)
	if limit <= 0 || time.Duration(p99)*time.Microsecond <= limit {
		return i18n.Message{}
	}

	late := i18n.Coded("generator.late",
		"the generator could not keep its schedule: 1%% of the messages were sent more than %s late, the worst %s (limit %s)",
		i18n.Micros(p99), i18n.Micros(lateness.Max), formatTime(limit))
	if lateness.P999 != nil {
		late = i18n.Coded("generator.lateTail", "the generator could not keep its schedule: "+
			"1%% of the messages were sent more than %s late, 0.1%% more than %s, the worst %s (limit %s)",
			i18n.Micros(p99), i18n.Micros(*lateness.P999), i18n.Micros(lateness.Max), formatTime(limit))
	}
	return late.Advise("advice.generator", "lower the rate, or give the generator more CPU")
}
