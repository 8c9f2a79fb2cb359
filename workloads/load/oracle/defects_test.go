package oracle

// defect is a change to the product that makes a number wrong. Defects exist only in a build overlay.
type defect struct {
	name, effect string
	file         string // from the top of the repository
	old          string // occurs once in file
	new          string // § stands for old, and ACTIVE for the condition; if that is false, it must do what old does
}

const (
	inLoad       = "workloads/load/"
	inAccounting = inLoad + "internal/accounting/"
	inGenerator  = inLoad + "internal/generator/"
	inRecorder   = inLoad + "internal/recorder/"
	inLedger     = "workloads/ledger/"
	inJudge      = "workloads/judge/"
)

var defects = []defect{
	{"coordinated-omission", "a send's latency counts from its call", inRecorder + "recorder.go",
		"t.recordEach(SendLatency, latency, m)", "if ACTIVE { latency = service }; §"},
	{"schedule-slips", "a late pacer moves the intended time", inGenerator + "pacer.go",
		"p.transmit(m, a, nil, more)", "if ACTIVE { a.At = p.now }; §"},
	{"arrivals-skipped", "a late pacer leaves arrivals out", inGenerator + "pacer.go",
		"!p.ownsMessage(a.Index)", "§ || ACTIVE && p.now-a.At > 10*time.Millisecond"},
	{"lateness-hidden", "buffered sends record no lateness", inRecorder + "recorder.go",
		"for _, s := range sends {", "§ if ACTIVE { s.At = now }"},
	{"tail-dropped", "latencies above a second are not recorded", inRecorder + "tally.go",
		"h := t.Hist[m]\n", "if ACTIVE && d > time.Second { return }; §"},
	{"tail-clamped", "latencies above two seconds are clamped", inRecorder + "tally.go",
		"micros = min(micros, maxMicros)", "§; if ACTIVE { micros = min(micros, 2e6) }"},
	{"rank-too-low", "a percentile is the sample below its rank", "results/latency.go",
		"return nearestRank(q, all), all", "if ACTIVE { return max(1, int64(q*float64(all)/100)), all >= MinSamples(q) }; §"},
	{"errors-unranked", "failed messages are left out of percentiles", "results/latency.go",
		"all := l.Count + l.Failed", "§; if ACTIVE { all = l.Count }"},
	{"undelivered-unranked", "messages that never arrived are left out of percentiles", inAccounting + "summary.go",
		"allPrompt, allDelayed = allPrompt", "if ACTIVE { prompt = 0 }; §"},
	{"batch-as-one", "a batch has one latency", inRecorder + "recorder.go",
		"t.Record(SendService, service, n)", "if ACTIVE { n = 1 }; §"},
	{"linger-hidden", "a latency leaves out the wait for the batch", inRecorder + "recorder.go",
		"m.Batch[0].Waited == 0", "§ || ACTIVE"},
	{"one-way-acked", "a one-way send counts as acknowledged", inGenerator + "producer.go",
		"at := i.clock.Elapsed()", "§; if ACTIVE && m.OneWay { r.Outcome = driver.Acked }"},
	{"unread-as-gap", "messages that a consumer-only run has not reached count as gaps", inLedger + "consumeonly.go",
		"consumedAll || len(s.byQueue) == 0", "§ || ACTIVE"},
	{"backlog-before-start", "a consumer-only run drains its backlog before it measures", inGenerator + "group.go",
		"g.layout.Plan.ConsumesOnly() && !g.clock.HasStart()", "§ && !ACTIVE"},
	{"rate-by-intention", "throughput counts in the phase in which a message was due", inRecorder + "recorder.go",
		"completedIn == phase", "§ || ACTIVE"},
	{"wrong-phase", "a delivery belongs to the phase in which it arrived", inAccounting + "aggregator.go",
		"lane.RecordDelivery(", "if ACTIVE { phase = a.timeline.PhaseAt(at) }; §"},
	{"wrong-broker", "errors are not attributed to their broker", inRecorder + "recorder.go",
		"t := l.stripe.tally(m.Phase, l.stream, broker)", "if ACTIVE && r.Outcome != driver.Acked { broker = unattributed }; §"},
	{"delay-as-latency", "a delayed message is timed from its send", inLedger + "journal.go",
		"s := j.lockStripe(id.Producer)\n\ts.receipts", "if ACTIVE { due = id.Intended }; §"},
	{"clock-uncorrected", "a generator's clock is corrected by 2 ms too little", inGenerator + "generator.go",
		"g.clock.SetOffset(", "if ACTIVE && p.ClockAhead != 0 { p.ClockAhead -= 2 * time.Millisecond }; §"},
	{"redelivery-untimed", "a first delivery that the broker counts as a retry has no latency", inLedger + "receive.go",
		"w.config.OnFirst != nil", "§ && !(ACTIVE && e.flags.has(isRetry))"},
	{"double-count", "with several generators, a redelivery counts as received again", inLedger + "receive.go",
		"duplicate = !w.explainRepeat(v, q, e, before)", "§; if ACTIVE && before && !duplicate && len(w.generators) > 1 { w.countFirst(v, e) }"},
	{"drain-rate-window", "the drain rate includes the time without consumers", inAccounting + "backlog.go",
		"c.received = now.received", "if ACTIVE { c.consuming = c.took }; §"},
	{"drain-rate-of-all", "the drain rate includes groups that keep up", inAccounting + "backlog.go",
		"if !c.wasBehind && !c.isRunning", "§ && !(ACTIVE && isBehind)"},
	{"backlog-unreported", "a phase does not report a small backlog", inAccounting + "backlog.go",
		"if g.backlog == 0", "§ || ACTIVE && g.backlog < 100"},
	{"backlog-not-due", "messages that are not due count as backlog", inLedger + "backlog.go",
		"step >= h.current", "§ && !ACTIVE"},
	{"timeout-as-failure", "a send without a response counts as failed", inLedger + "journal.go",
		"case r.Outcome.Unknown()", "§ && !ACTIVE"},
	{"unconsumed-as-lost", "a drain that is too short loses messages", inLoad + "drain.go",
		"all := lag == 0", "§ || ACTIVE"},
	{"lost-as-unconsumed", "a loss is never proven", inLoad + "drain.go",
		"consumedAll[g] = err == nil", "§ && !ACTIVE"},
	{"duplicate-excused", "every repeated offset counts as redelivered", inLedger + "receive.go",
		"v.duplicated++", "if ACTIVE && before { q.redelivered++; return true }; §"},
	{"order-unchecked", "messages are never out of order", inLedger + "receive.go",
		"follows := e.sequence > last.sequence", "§ || ACTIVE"},
	{"dead-generator-tallies", "a generator that dies takes its last interval with it", inLoad + "collector.go",
		"request.Tallies || c.generators.isRemote()", "§ && !ACTIVE"},
	{"window-accumulates", "a threshold's window includes the earlier ones", inAccounting + "window.go",
		"w.tally.Reset()", "if !ACTIVE { § }"},
	{"last-window-only", "a threshold reports its last window instead of the worst", inJudge + "window.go",
		"w.IsWorse(v, w.worst)", "§ || ACTIVE"},
	{"warm-up-judged", "thresholds include the warm-up", inJudge + "judge.go",
		"p.Name == phase && p.Warmup", "§ && !ACTIVE"},
	{"unproven-passes", "`lost == 0` passes although messages were not consumed", inJudge + "judge.go",
		"notReached, _ :=", "if ACTIVE { left = 0 }; §"},
	{"abort-ignores-delay", "abortOnFail ignores delayAbortEval", inJudge + "progress.go",
		"j.now < t.DelayAbortEval", "§ && !ACTIVE"},
	{"late-but-valid", "a late generator leaves the run valid", inJudge + "verdict.go",
		"if len(late) > 0", "§ && !ACTIVE"},
	{"levels-assumed", "delay levels that cannot be read are taken to be the default", inLoad + "internal/layout/layout.go",
		"listed && value == \"\"", "§ && !ACTIVE"},
	{"outage-needs-fault", "outages are reported only in runs with an injected fault", inAccounting + "outages.go",
		"return all, totals", "if ACTIVE && len(a.plan.Faults()) == 0 { all = nil }; §"},
	{"outage-needs-ack", "an outage before a broker's first acknowledgement is missed", inLoad + "internal/outage/silence.go",
		"gap < minDeliveryGap && !s.hasFailure", "§ || ACTIVE && v.served == 0"},
	{"outage-from-timeout", "an outage begins when its first send ends", inLoad + "internal/outage/silence.go",
		"s.demand.from = min(s.demand.from, wait.from)", "if ACTIVE { s.demand.from = min(s.demand.from, wait.to) } else { § }"},
}
