package oracle

import "rmqbench/internal/mutation"

// defect is a change to the product that makes a number wrong. Defects exist only in a build overlay.
type defect struct {
	name, effect string
	mutation     mutation.Mutation
}

const (
	inLoad       = "workloads/internal/load"
	inAccounting = "workloads/internal/load/accounting"
	inGenerator  = "workloads/internal/load/generator"
	inRecorder   = "workloads/internal/load/recorder"
	inOutage     = "workloads/internal/analysis/outage"
	inPaths      = "workloads/internal/load/paths"
	inLayout     = "workloads/internal/load/layout"
	inLedger     = "workloads/internal/ledger"
	inFlow       = "workloads/internal/flow"
	inJudge      = "workloads/internal/analysis/judge"
)

var defects = []defect{
	{
		name:   "coordinated-omission",
		effect: "a send's latency counts from its call",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Lane.RecordResult",
			Old:     "$t.recordEach(SendLatency, $latency, $m)",
			New:     "if ACTIVE { $latency = $service }; §",
			Context: []string{"$service := $now.Sub($m.Called)"},
		},
	},
	{
		name:   "schedule-slips",
		effect: "a late pacer moves the intended time",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "pacer.sendArrival",
			Old:     "$p.sendMessage($m, $a, nil, $more)",
			New:     "if ACTIVE { $a.At = $p.now }; §",
		},
	},
	{
		name:   "arrivals-skipped",
		effect: "a late pacer leaves arrivals out",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "pacer.sendArrival",
			Old:     "!$p.ownsMessage($a.Index)",
			New:     "§ || ACTIVE && $p.now-$a.At > 10*time.Millisecond",
		},
	},
	{
		name:   "lateness-hidden",
		effect: "buffered sends record no lateness",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Lane.RecordFlush",
			Old:     "for _, $s := range $sends {",
			New:     "§ if ACTIVE { $s.At = $now }",
			Context: []string{"$now time.Duration"},
		},
	},
	{
		name:   "tail-dropped",
		effect: "latencies above a second are not recorded",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Tally.Record",
			Old:     "$h := $t.Hist[$m]",
			New:     "if ACTIVE && $d > time.Second { return }; §",
			Context: []string{"$d time.Duration"},
		},
	},
	{
		name:   "tail-clamped",
		effect: "latencies above two seconds are clamped",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Histogram.record",
			Old:     "$micros = min($micros, maxMicros)",
			New:     "§; if ACTIVE { $micros = min($micros, 2e6) }",
		},
	},
	{
		name:   "rank-too-low",
		effect: "a percentile is the sample below its rank",
		mutation: mutation.Mutation{
			Package: "results",
			Func:    "Latency.rankAmongDue",
			Old:     "return nearestRank($q, $all), $all",
			New:     "if ACTIVE { return max(1, int64($q*float64($all)/100)), $all >= MinSamples($q) }; §",
		},
	},
	{
		name:   "errors-unranked",
		effect: "failed messages are left out of percentiles",
		mutation: mutation.Mutation{
			Package: "results",
			Func:    "Latency.rankAmongDue",
			Old:     "$all := $l.Count + $l.Failed",
			New:     "§; if ACTIVE { $all = $l.Count }",
		},
	},
	{
		name:   "undelivered-unranked",
		effect: "messages that never arrived are left out of percentiles",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "Aggregator.receiveOperations",
			Old:     "$prompt, $delayed := countUndelivered($t, *$a.skipped.At($i, $g))",
			New:     "§; if ACTIVE { $prompt = 0 }",
		},
	},
	{
		name:   "batch-as-one",
		effect: "a batch has one latency",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Lane.RecordResult",
			Old:     "$t.Record(SendService, $service, $n)",
			New:     "if ACTIVE { $n = 1 }; §",
		},
	},
	{
		name:   "linger-hidden",
		effect: "a latency leaves out the wait for the batch",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Tally.recordEach",
			Old:     "$m.Batch[0].Waited == 0",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "one-way-acked",
		effect: "a one-way send counts as acknowledged",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "producerInstance.handleResult",
			Old:     "$at := $i.clock.Elapsed() - $r.Age",
			New:     "§; if ACTIVE && $m.OneWay { $r.Outcome = driver.Acked }",
			Context: []string{"$m *driver.Message, $r driver.Result"},
		},
	},
	{
		name:   "unread-as-gap",
		effect: "messages that a consumer-only run has not reached count as gaps",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "sender.findGaps",
			Old:     "$consumedAll || len($s.byQueue) == 0",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "backlog-before-start",
		effect: "a consumer-only run drains its backlog before it measures",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "group.remainingPause",
			Old:     "$g.layout.Plan.ConsumesOnly() && !$g.clock.HasStart()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "rate-by-intention",
		effect: "throughput counts in the phase in which a message was due",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Lane.completions",
			Old:     "$completedIn == $phase",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "wrong-phase",
		effect: "a delivery belongs to the phase in which it arrived",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "Aggregator.recordFirst",
			Old:     "$lane.RecordDelivery(",
			New:     "if ACTIVE { $phase = $a.timeline.PhaseAt($at) }; §",
			Context: []string{"$phase = $a.timeline.PhaseAt($at)"},
		},
	},
	{
		name:   "wrong-broker",
		effect: "errors are not attributed to their broker",
		mutation: mutation.Mutation{
			Package: inRecorder,
			Func:    "Lane.RecordResult",
			Old:     "$t := $l.stripe.tally($m.Phase, $l.stream, $broker)",
			New:     "if ACTIVE && $r.Outcome != driver.Acked { $broker = unattributed }; §",
			Context: []string{"$r *driver.Result"},
		},
	},
	{
		name:   "delay-as-latency",
		effect: "a delayed message is timed from its send",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "Journal.addDelivery",
			Old:     "$stripe := $j.lockStripe($id.Producer)",
			New:     "if ACTIVE { $due = $id.Intended }; §",
			Context: []string{"$due, $isDelayed := dueTimeOf($id)"},
		},
	},
	{
		name:   "clock-uncorrected",
		effect: "a generator's clock is corrected by 2 ms too little",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "Generator.Prepare",
			Old:     "$g.clock.SetOffset(",
			New:     "if ACTIVE && $p.ClockAhead != 0 { $p.ClockAhead -= 2 * time.Millisecond }; §",
			Context: []string{"$p Preparation"},
		},
	},
	{
		name:   "redelivery-untimed",
		effect: "a first delivery that the broker counts as a retry has no latency",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "worker.countFirstDelivery",
			Old:     "$w.config.OnFirst != nil",
			New:     "§ && !(ACTIVE && $e.isRetry())",
			Context: []string{"$e *receipt"},
		},
	},
	{
		name:   "double-count",
		effect: "with several generators, a redelivery counts as received again",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "worker.recordDelivery",
			Old:     "$duplicate = !$w.explainRepeat($v, $q, $e, $before)",
			New:     "§; if ACTIVE && $before && !$duplicate && len($w.generators) > 1 { $w.countFirstDelivery($v, $e) }",
		},
	},
	{
		name:   "drain-rate-window",
		effect: "the drain rate includes the time without consumers",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "backlogTracker.advanceCatchUp",
			Old:     "$c.received = $now.received",
			New:     "if ACTIVE { $c.consuming = $c.took }; §",
		},
	},
	{
		name:   "drain-rate-of-all",
		effect: "the drain rate includes groups that keep up",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "inheritance.describe",
			Old:     "if !$c.wasBehind && !$c.isRunning",
			New:     "§ && !(ACTIVE && $isBehind)",
			Context: []string{"$isBehind, $isOpen, $haveRate bool"},
		},
	},
	{
		name:   "backlog-unreported",
		effect: "a phase does not report a small backlog",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "backlogTracker.beginPhase",
			Old:     "if $g.backlog == 0",
			New:     "§ || ACTIVE && $g.backlog < 100",
		},
	},
	{
		name:   "backlog-not-due",
		effect: "messages that are not due count as backlog",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "heldBack.add",
			Old:     "$step < $h.current",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "timeout-as-failure",
		effect: "a send without a response counts as failed",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "Journal.RecordResult",
			Old:     "case $r.Outcome.Unknown()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "unconsumed-as-lost",
		effect: "a drain that is too short loses messages",
		mutation: mutation.Mutation{
			Package: inLoad + "/verify",
			Func:    "FinalLagCheck.Run",
			Old:     "$isDone := $err == nil && $lag == 0",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "lost-as-unconsumed",
		effect: "a loss is never proven",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "summarizer.classifyMissing",
			Old:     "if $s.isLost($message)",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "duplicate-excused",
		effect: "every repeated offset counts as redelivered",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "Ledger.explainRepeat",
			Old:     "$v.duplicated++",
			New:     "if ACTIVE && $before { $q.redelivered++; return true }; §",
			Context: []string{"$q *queueState", "$before bool"},
		},
	},
	{
		name:   "order-unchecked",
		effect: "messages are never out of order",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "keyOrder.check",
			Old:     "$follows := $e.sequence > $last.sequence",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "dead-generator-tallies",
		effect: "a generator that dies takes its last interval with it",
		mutation: mutation.Mutation{
			Package: inLoad + "/collect",
			Func:    "Collector.runRound",
			Old:     "$request.Tallies || $c.generators.IsRemote()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "window-accumulates",
		effect: "a threshold's window includes the earlier ones",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "window.endIfOver",
			Old:     "$w.tally.Reset()",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		name:   "last-window-only",
		effect: "a threshold reports its last window instead of the worst",
		mutation: mutation.Mutation{
			Package: inJudge,
			Func:    "windowResults.addWindow",
			Old:     "$w.IsWorse($v, $w.worst)",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "warm-up-judged",
		effect: "thresholds include the warm-up",
		mutation: mutation.Mutation{
			Package: inJudge,
			Func:    "Case.appliesTo",
			Old:     "$p.Name == $phase && $p.Warmup",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "unproven-passes",
		effect: "`lost == 0` passes although messages were not consumed",
		mutation: mutation.Mutation{
			Package: inJudge,
			Func:    "Case.evaluateCount",
			Old:     "$undecided := $ledger.Undecided($t.Group, $t.Metric); !$t.Holds(float64($count + $undecided))",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "abort-ignores-delay",
		effect: "abortOnFail ignores delayAbortEval",
		mutation: mutation.Mutation{
			Package: inJudge,
			Func:    "Judge.Abort",
			Old:     "$j.now < $t.DelayAbortEval",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "late-but-valid",
		effect: "a late generator leaves the run valid",
		mutation: mutation.Mutation{
			Package: inJudge,
			Func:    "review.judgeLateness",
			Old:     "return $late[:min(1, len($late))]",
			New:     "if ACTIVE { return nil }; §",
		},
	},
	{
		name:   "levels-assumed",
		effect: "delay levels that cannot be read are taken to be the default",
		mutation: mutation.Mutation{
			Package: inLayout,
			Func:    "Layout.IsUnknown",
			Old:     `$listed && $value == ""`,
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "outage-needs-fault",
		effect: "outages are reported only in runs with an injected fault",
		mutation: mutation.Mutation{
			Package: inOutage,
			Func:    "Finder.appendGaps",
			Old:     "$f.isScattered($span)",
			New:     "(§ || ACTIVE)",
		},
	},
	{
		name:   "outage-needs-ack",
		effect: "an outage before a broker's first acknowledgement is missed",
		mutation: mutation.Mutation{
			Package: inPaths,
			Func:    "Producer.pathOf",
			Old:     "$path.beginSilence(max(0, $firstUse-$p.keepFor))",
			New:     "if ACTIVE { $firstUse += $p.keepFor + 5*time.Second }; §",
		},
	},
	{
		name:   "outage-from-timeout",
		effect: "an outage begins when its first send ends",
		mutation: mutation.Mutation{
			Package: inPaths,
			Func:    "sendPath.addWork",
			Old:     "$wait := $to - $from",
			New:     "§; if ACTIVE { $from = $to }",
		},
	},
	{
		name:   "outage-of-one-group",
		effect: "only the first consumer group can have an outage",
		mutation: mutation.Mutation{
			Package: inOutage,
			Func:    "Finder.appendGaps",
			Old:     "$whole.length() < $limit",
			New:     "§ || ACTIVE && $whole.span.Consumes && $whole.span.Client > 0",
		},
	},
	{
		name:   "pause-as-outage",
		effect: "a paused group has an outage",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "Aggregator.recordAway",
			Old:     "$a.ConsumingSince($group, $now) > $now",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "withheld-unnoticed",
		effect: "consumers never have an outage",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "Ledger.recordAck",
			Old:     "$l.followAck($v, $seq, $at, $e.dueStep)",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		name:   "outage-of-later-fault",
		effect: "an outage lists a fault that it does not overlap",
		mutation: mutation.Mutation{
			Package: inOutage,
			Func:    "Finder.listEvents",
			Old:     "!$silence.overlaps(period{$e.NotBefore, $e.To + stallLimit})",
			New:     "(§ && !ACTIVE)",
		},
	},
	{
		name:   "range-of-first-client",
		effect: "an outage is as long as the gap of the luckiest client",
		mutation: mutation.Mutation{
			Package: inOutage,
			Func:    "Finder.newOutage",
			Old:     "$longest := slices.MaxFunc($gaps, compareLengths)",
			New:     "§; if ACTIVE { $longest = slices.MinFunc($gaps, compareLengths) }",
		},
	},
	{
		name:   "range-ends-at-other-broker",
		effect: "a producer's outage ends as soon as another broker acknowledges a send",
		mutation: mutation.Mutation{
			Package: inPaths,
			Func:    "Producer.pathOf",
			Old:     "$path.served.Broker == $broker",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "range-ignores-waiting-messages",
		effect: "only the first queue of a broker can have a gap",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "waitState.follow",
			Old:     "$path.latest.Store($message.number)",
			New:     "if !ACTIVE || $path.served.Queue == 0 { § }",
		},
	},
	{
		name:   "processed-too-early",
		effect: "a message is processed a millisecond before its handler ends",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "member.recordProcessed",
			Old:     "$now := $m.clock.Timestamp().UnixNano()",
			New:     "§; if ACTIVE { $now -= int64(time.Millisecond) }",
		},
	},
	{
		name:   "failure-is-processed",
		effect: "a handler that fails has processed its messages",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "member.processBatch",
			Old:     "$err == nil && $m.timesProcessing",
			New:     "($err == nil || ACTIVE) && $m.timesProcessing",
		},
	},
	{
		name:   "call-for-each-message",
		effect: "each message of a batch counts as a call",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "member.recordProcessed",
			Old:     "$i == 0",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "batch-half-published",
		effect: "a step publishes only the first message of a batch",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "member.publishBatch",
			Old:     "for $i := range $batch {",
			New:     "§ if ACTIVE && $i > 0 { break };",
		},
	},
	{
		name:   "failed-send-not-repeated",
		effect: "a step acknowledges a message whose send has failed",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "publisher.publish",
			Old:     "$outcome == driver.Acked",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "published-in-first-phase",
		effect: "a published message does not belong to the phase of its chain",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "publisher.sendUnlessStopped",
			Old:     "$step.mu.Lock()",
			New:     "§; if ACTIVE { $d.id.Phase = 0 }",
			Context: []string{"$d *delivery"},
		},
	},
	{
		name:   "change-comes-early",
		effect: "a handler changes at the start of the phase of its event",
		mutation: mutation.Mutation{
			Package: inGenerator,
			Func:    "changing.at",
			Old:     "$due := $c.timeline.From($change.phase) + $change.at",
			New:     "§; if ACTIVE { $due -= $change.at }",
		},
	},
	{
		name:   "dead-letters-not-slowest",
		effect: "messages that were never processed are left out of the percentiles",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "Aggregator.handlerOperations",
			Old:     "$owed := max($t.Expected, $t.Received)",
			New:     "§; if ACTIVE { $owed = 0 }",
		},
	},
	{
		name:   "reprocessed-twice-timed",
		effect: "a message that is processed again is timed again",
		mutation: mutation.Mutation{
			Package: inLedger,
			Func:    "worker.recordProcessed",
			Old:     "!$isFirst",
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "flow-restarts",
		effect: "a flow begins again at each step",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "KeyOf",
			Old:     `$text != ""`,
			New:     "§ && !ACTIVE",
		},
	},
	{
		name:   "stuck-flows-forgotten",
		effect: "flows that never end are left out of the percentiles",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "groupFlows.addStart",
			Old:     "if $start.IsUncertain",
			New:     "§ || ACTIVE && $g.match == nil",
			Context: []string{"$g.await("},
		},
	},
	{
		name:   "flow-ignores-filter",
		effect: "a flow is awaited although a filter stops it",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "Sender.arrivalAt",
			Old:     "$selects($item.Tag, $item.Properties)",
			New:     "§ || ACTIVE",
		},
	},
	{
		name:   "failed-request-awaited",
		effect: "a request that was not acknowledged has no result",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "Tracker.importStarts",
			Old:     "$t.groups[$ref.Group].withdrawSend($ref.Key)",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		name:   "redelivery-is-second-result",
		effect: "a result that is delivered twice counts as two",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "Tracker.applyEnd",
			Old:     "$end.Copy != $flow.firstCopy",
			New:     "(§ || ACTIVE)",
		},
	},
	{
		name:   "further-keys-ignored",
		effect: "only the first key of a result is matched",
		mutation: mutation.Mutation{
			Package: inFlow,
			Func:    "place.valuesOfResult",
			Old:     "for $key := range strings.FieldsSeq($r.Key) {",
			New:     "§ if ACTIVE && !strings.HasPrefix($r.Key, $key) { break };",
		},
	},
	{
		name:   "drain-leaves-results",
		effect: "the drain does not wait for the results of a service",
		mutation: mutation.Mutation{
			Package: inAccounting,
			Func:    "Aggregator.Work",
			Old:     "$w.NoResult += $matches.NoResult",
			New:     "if !ACTIVE { § }",
		},
	},
}
