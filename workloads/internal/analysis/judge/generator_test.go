package judge_test

import (
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/sysmon/interference"
)

const (
	wasLate     = "the generator could not keep its schedule"
	droppedLate = "were dropped while the generator was late"
	outOfFiles  = "too many open files"
	flatOut     = "phases: {load: {duration: 10s, arrivals: max}}\n"
	isFlatOut   = "phase load sent as fast as the cluster acknowledged"
	phaseIsLate = "the latencies of phase load include generator lateness"
	wasPaused   = "garbage collection paused the generator"
)

func beLate(w *world)        { w.lateGenerator(0, theEnd, 20*ms) }
func runOutOfFiles(w *world) { w.GeneratorFaults = []i18n.Message{i18n.Plain(outOfFiles)} }

func pauseForGC(w *world) {
	w.Generators[0].Interference.GC = interference.GCPauses{Cycles: 1, Paused: 20 * ms, Longest: 20 * ms}
	w.Generators[0].Interference.Span = seconds(10)
}

func steal(overall, worst float64) func(*world) {
	return func(w *world) {
		times := interference.CPUTimes{Steal: overall, Total: 1}
		w.Generators[0].Interference.CPU = interference.CPUUsage{Times: times, MaxSteal: worst}
	}
}

func saturate(intervals int64) func(*world) {
	return func(w *world) {
		w.Generators[0].Interference.CPU = interference.CPUUsage{Intervals: 10, Saturated: intervals}
	}
}

func TestDisturbedGenerator(t *testing.T) {
	const stolen = "the hypervisor took"
	tell(t, []story{
		{
			name: "the generator is late", happens: beLate,
			want: invalid, says: lines{wasLate + "…0.1% more than…lower the rate", phaseIsLate}, omits: "proven",
		}, {
			name: "a generator with few messages is late",
			happens: func(w *world) {
				beLate(w)
				w.perSecond = 2
			},
			want: invalid, says: lines{wasLate, fewSamples}, omits: "0.1%",
		}, {
			name: "the generator is late in the warm-up", workload: withWarmup,
			happens: func(w *world) { w.lateGenerator(0, 5, 20*ms) },
			want:    pass,
		}, {
			name: "a late official client has a lighter alternative",
			happens: func(w *world) {
				beLate(w)
				pauseForGC(w)
				steal(0.3, 0.3)(w)
				w.Driver = "client-go"
			},
			want: invalid, says: lines{wasLate + "…--driver wire", wasPaused + "…--driver wire", phaseIsLate, stolen},
			omits: stolen + "…--driver",
		}, {
			name: "two of three generators are late",
			happens: func(w *world) {
				late := results.Latency{Max: 50_000}
				w.Generators = []history.GeneratorHealth{{}, {Index: 1, Host: "b", Lateness: late}, {Index: 2, Host: "c", Lateness: late}}
				w.Run.Generators = make([]results.GeneratorShare, 3)
			},
			want: invalid, says: lines{wasLate + "…on generator 1 (b)…2 (c)"},
		}, {
			name:    "the generator drops messages because it is late",
			happens: func(w *world) { w.dropLate(3, 4, 50) },
			want:    invalid, says: lines{"100 of 2000 messages (5.00%) " + droppedLate},
		}, {
			name:    "the generator drops every message",
			happens: func(w *world) { w.dropLate(0, theEnd, 100) },
			want:    invalid, says: lines{droppedLate},
		}, {
			name: "the generator runs out of files, and its sends fail",
			happens: func(w *world) {
				runOutOfFiles(w)
				w.staysDown(brokerA, 3)
			},
			want: invalid, says: lines{outOfFiles},
		}, {
			name: "the clock is stepped, and messages seem early", workload: withDelay,
			happens: func(w *world) {
				w.Generators[0].ClockStep = time.Second
				w.Run.Ledger.Early = 5
			},
			want: invalid, says: lines{"the system clock was stepped by up to 1s"},
		}, {
			name:    "the counts do not add up",
			happens: func(w *world) { w.Run.Ledger.Sent = 1 },
			want:    invalid, says: lines{"2001 sent messages, but 2000 outcomes…a defect of rmqbench"},
		},
		{
			name: "garbage collection pauses the generator", happens: pauseForGC, want: invalid, says: lines{wasPaused},
			omits: "on generator",
		},
		{
			name: "pauses are expected at full speed", workload: flatOut, happens: pauseForGC, want: pass,
			says: lines{wasPaused, isFlatOut},
		},
		{name: "the CPUs are busy once", happens: saturate(1), want: pass},
		{
			name: "the CPUs are often busy", happens: saturate(2), want: pass,
			says: lines{"all CPUs were busy in 2 of 10 intervals"},
		},
		{name: "some CPU time is stolen", happens: steal(0.05, 0.05), want: pass, says: lines{stolen}},
		{name: "CPU time is stolen in a burst", happens: steal(0.01, 0.25), want: pass, says: lines{stolen}},
		{name: "much CPU time is stolen", happens: steal(0.25, 0.25), want: invalid, says: lines{stolen}},
		{
			name: "much CPU time is stolen in a run that does not time", workload: "limits: {lateness: 1s}",
			happens: steal(0.25, 0.25), want: pass, says: lines{stolen},
		}, {
			name: "there is no limit on lateness",
			happens: func(w *world) {
				w.Plan.Limits.LatenessP99 = 0
				beLate(w)
				pauseForGC(w)
			},
			want: pass,
		}, {
			name: "the user limits the generator's lateness", workload: "thresholds: [generator.lateness.p99 <= 1ms]",
			happens: func(w *world) { w.lateGenerator(0, theEnd, 5*ms) },
			want:    invalid,
			says:    lines{"refuted generator.lateness.p99…Blame the generator", "generator.lateness.p99 <= 1ms (it was 5"},
		},
	})
}

// A generator that is late for less than 1% of its messages leaves the run valid, unless a threshold fails because of that.
func TestBrieflyLateGenerator(t *testing.T) {
	const onlyLate = "failed only because the generator was late"
	lateAt := func(w *world, second int, lateness time.Duration) {
		w.change("", second, second+1, func(b *batch) { b.All = 5 })
		w.lateGenerator(second, second+1, lateness)
	}

	tell(t, []story{
		{
			name:     "only the lateness misses the limit",
			workload: "thresholds: [shop.send.max <= 15ms, send@broker-a.max <= 15ms]",
			happens:  func(w *world) { lateAt(w, 3, 20*ms) },
			want:     invalid,
			says: lines{
				"refuted shop.send.max…Blame the generator", "refuted send@broker-a.max…Blame the generator", onlyLate,
			},
		}, {
			name: "the lateness is within its limit", workload: "thresholds: [send.max <= 5ms]",
			happens: func(w *world) { lateAt(w, 3, 8*ms) },
			want:    fail, says: lines{"refuted send.max…It counts"},
		}, {
			name: "there is no limit on lateness", workload: "thresholds: [send.max <= 5ms]",
			happens: func(w *world) {
				lateAt(w, 3, 8*ms)
				w.Plan.Limits.LatenessP99 = 0
			},
			want: fail, says: lines{"refuted send.max…It counts"},
		}, {
			name: "the target misses the limit too", workload: "thresholds: [send.max <= 15ms]",
			happens: func(w *world) {
				lateAt(w, 3, 20*ms)
				w.slowTarget(5, 6, 18*ms)
			},
			want: fail, says: lines{"refuted send.max…It counts"},
		}, {
			name: "the generator spoils one window", workload: "thresholds: [send.max <= 15ms per 1s]",
			happens: func(w *world) { lateAt(w, 3, 20*ms) },
			want:    invalid, says: lines{"refuted send.max…Blame the generator", onlyLate},
		}, {
			name: "the target spoils an earlier window", workload: "thresholds: [send.max <= 15ms per 1s]",
			happens: func(w *world) {
				w.slowTarget(1, 2, 18*ms)
				lateAt(w, 3, 20*ms)
			},
			want: fail, says: lines{"refuted send.max…It counts"},
		},
	})
}

func TestInvalidRunHidesNoFailure(t *testing.T) {
	tell(t, []story{
		{
			name: "messages are lost",
			happens: func(w *world) {
				runOutOfFiles(w)
				lose50(w)
			},
			want: fail, says: lines{outOfFiles, isLost},
		}, {
			name: "messages are early", workload: withDelay,
			happens: func(w *world) {
				pauseForGC(w)
				w.Run.Ledger.Early = 5
			},
			want: fail, says: lines{wasPaused, "refuted early == 0"},
		}, {
			name: "a run without producers receives nothing", workload: consumerOnly, happens: pauseForGC,
			want: fail, says: lines{wasPaused, "refuted receive.count > 0"},
		}, {
			name: "a broker stays down", workload: "thresholds: [outage.unrecovered == 0]",
			happens: func(w *world) {
				pauseForGC(w)
				w.staysDown(brokerA, 3)
			},
			want: fail, says: lines{wasPaused, brokerAIsDown, tooManyErrors},
		}, {
			name:     "the target fails far more sends than the generator drops",
			workload: "thresholds: [send.errorRate <= 1%, failed == 0, unknown == 0]",
			happens: func(w *world) {
				w.dropLate(1, 2, 5)
				w.reject("", 3, 4, 50)
				w.timeOut("", 5, 6, 50)
			},
			want: fail, says: lines{droppedLate, tooManyErrors, "refuted failed == 0", "refuted unknown == 0"},
		}, {
			name: "the default check fails even without the dropped messages",
			happens: func(w *world) {
				w.dropLate(1, 2, 50)
				killA(w, 2, 4)
				w.reject(brokerB, 5, 6, 19)
			},
			want: fail, says: lines{droppedLate, tooManyErrors},
		}, {
			name:     "only the dropped messages miss the limits",
			workload: "thresholds: [send.errorRate <= 2%, send.errorRate <= 9% per 1s, send.max <= 1s, send.rate >= 200/s]",
			happens:  func(w *world) { w.dropLate(1, 2, 50) },
			want:     invalid, says: lines{droppedLate},
		}, {
			name: "the target fails sends in one window", workload: "thresholds: [send.errorRate <= 2% per 1s, send.max <= 1s]",
			happens: func(w *world) {
				pauseForGC(w)
				w.reject("", 3, 4, 5)
			},
			want: fail, says: lines{wasPaused, "refuted send.errorRate <= 2% per 1s", "refuted send.max"},
		}, {
			name: "an outage does not end", workload: "thresholds: [outage.max <= 5s]",
			happens: func(w *world) {
				w.dropLate(1, 2, 5)
				w.Run.OutageTotals = map[string]results.OutageTotals{results.Producers: {Open: true}}
			},
			want: fail, says: lines{droppedLate, "refuted outage.max"},
		}, {
			name: "the pause explains one latency, but not another", workload: "thresholds: [send.p99 <= 40ms, send.p99 <= 10ms]",
			happens: func(w *world) {
				pauseForGC(w)
				w.slowTarget(0, theEnd, 50*ms)
			},
			want: fail, says: lines{wasPaused, "unknown send.p99 <= 40ms", "refuted send.p99 <= 10ms…It counts"},
		},
	})
}
