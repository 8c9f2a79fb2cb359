package judge_test

import (
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
)

const interrupted = "interrupted"

func TestIncompleteRun(t *testing.T) {
	tell(t, []story{
		{
			name:     "the rest of the run might have met the thresholds",
			workload: twoPhases + "thresholds: [send.p50 <= 5ms, acked == 2000, acked > 600, rush.send.p99 <= 5ms]",
			happens: func(w *world) {
				w.stopAt = 3
				w.slowTarget(0, 3, 20*ms)
				w.staysDown(brokerA, theEnd)
			},
			want: incomplete, says: lines{interrupted}, omits: "has unrecovered",
		}, {
			name: "a broker is down when the user stops the run",
			happens: func(w *world) {
				w.stopAt = 5
				w.staysDown(brokerA, 3)
				w.outage(results.Producers, brokerA, 3, theEnd)
			},
			want: incomplete, says: lines{interrupted},
		}, {
			name: "messages were lost, and a node has died",
			happens: func(w *world) {
				w.stopAt = 3
				lose50(w)
				w.End.Down = []string{brokerA}
			},
			want: fail, says: lines{interrupted, isLost, brokerAIsDown},
		}, {
			name: "the results of a disturbed run cannot be saved",
			happens: func(w *world) {
				w.Failures = []i18n.Message{i18n.Plain("disk full")}
				pauseForGC(w)
			},
			want: incomplete, says: lines{"disk full", wasPaused}, omits: "proven",
		},
	})
}

func TestUnfinished(t *testing.T) {
	for want, happens := range map[results.Result]func(*world){incomplete: leave50, fail: lose50} {
		w := newWorld(t, "")
		happens(w)
		w.run()

		judge.Unfinished(w.Run, i18n.Plain("the coordinator was lost"))
		_, details := describe(w)
		if w.Run.Result() != want || w.Run.Verdict.Cause().Text != "the coordinator was lost" || details.has("proven") {
			t.Errorf("%s, want %s: %q, %q", w.Run.Result(), want, w.Run.Verdict.Reasons, details)
		}
	}
}

func TestAbortAfter(t *testing.T) {
	const stopped = "refuted send.errorRate <= 50% per 4s"
	stories := []story{
		{
			name:    "most sends fail for long enough",
			happens: func(w *world) { w.reject("", 2, theEnd, 60) },
			want:    fail,
			says:    lines{stopped + ": 60…It counts", "stopped after 6s because most sends had failed for 4s"},
		}, {
			name:    "most sends fail only briefly",
			happens: func(w *world) { w.reject("", 2, 5, 100) },
			want:    fail, says: lines{tooManyErrors},
		}, {
			name: "most sends fail in two seconds that are far apart",
			happens: func(w *world) {
				w.reject("", 2, 3, 60)
				w.reject("", 6, 7, 60)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a frozen broker lets sends time out in waves",
			happens: func(w *world) {
				w.timeOut("", 1, theEnd, 100)
				w.silence("", 2, 8)
			},
			want: fail, says: lines{stopped, "stopped after 9s"},
		}, {
			name: "few sends succeed for five seconds between two bursts of errors",
			happens: func(w *world) {
				w.reject("", 1, 2, 100)
				w.change("", 2, 8, func(b *batch) { b.All = 1 })
				w.reject("", 8, 9, 100)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a planned fault explains the errors",
			happens: func(w *world) {
				w.fault(noBroker, 2, 8)
				w.reject("", 2, 8, 100)
			},
			want: pass,
		}, {
			name:    "the generator drops most messages",
			happens: func(w *world) { w.dropLate(2, theEnd, 60) },
			want:    invalid, says: lines{droppedLate},
		}, {
			name: "the generator runs out of files",
			happens: func(w *world) {
				runOutOfFiles(w)
				w.reject("", 2, theEnd, 100)
			},
			want: incomplete, says: lines{stopped + "…Blame the generator", "stopped after 6s", outOfFiles},
		},
	}
	for i, s := range stories {
		stories[i].happens = func(w *world) {
			w.abortAfter = seconds(4)
			s.happens(w)
		}
	}

	tell(t, stories)
}

func TestAbortOnFail(t *testing.T) {
	abortOn := func(threshold string) string {
		return "thresholds: [{threshold: " + threshold + ", abortOnFail: true}]"
	}

	// suspect lets each ledger of the run in progress have one violation.
	suspect := func(violation func(second int) results.Violation) func(*world) {
		return func(w *world) {
			w.interim = func(second int) results.Ledger {
				return results.Ledger{Lost: 1, Violations: []results.Violation{violation(second)}}
			}
		}
	}

	tell(t, []story{
		{name: "the threshold holds", workload: abortOn("send.p99 <= 5ms"), want: pass},
		{
			name: "the target becomes slow", workload: abortOn("send.p99 <= 5ms"),
			happens: func(w *world) { w.slowTarget(3, theEnd, 20*ms) },
			want:    fail, says: lines{"refuted send.p99 <= 5ms: 20.0 ms. It counts", "stopped after 4s"},
			omits: "unknown send.p99",
		}, {
			name: "the evaluation is delayed", workload: abortOn("send.p99 <= 5ms per 1s, delayAbortEval: 6s"),
			happens: func(w *world) { w.slowTarget(3, 4, 20*ms) },
			want:    fail, says: lines{"refuted send.p99…until 4s. It counts", "stopped after 6s"},
		}, {
			name: "the first seconds have too few samples", workload: abortOn("send.p99 >= 1ms"),
			happens: func(w *world) { w.perSecond = 10 },
			want:    pass,
		}, {
			name: "only the generator is late", workload: abortOn("send.p99 <= 5ms"), happens: beLate,
			want: invalid, says: lines{wasLate, phaseIsLate},
		}, {
			name: "the generator's drops lower the rate", workload: abortOn("send.rate >= 190/s"),
			happens: func(w *world) { w.dropLate(3, 4, 50) },
			want:    incomplete, says: lines{"refuted send.rate…Blame the generator", "stopped after 4s", droppedLate},
		}, {
			name: "the target lowers the rate", workload: abortOn("send.rate >= 190/s"),
			happens: func(w *world) { w.reject("", 3, 4, 50) },
			want:    fail, says: lines{"refuted send.rate…It counts", "stopped after 4s"},
		}, {
			name: "a message stays lost in a disturbed run", workload: abortOn("lost == 0"),
			happens: func(w *world) {
				pauseForGC(w)
				suspect(func(int) results.Violation { return results.Violation{Kind: results.KindLost} })(w)
			},
			want: fail, says: lines{"refuted lost == 0: 1. It counts", "stopped after 2s", wasPaused},
		}, {
			name: "a message stays lost, which the threshold allows", workload: abortOn("lost <= 1"),
			happens: suspect(func(int) results.Violation { return results.Violation{Kind: results.KindLost} }),
			want:    pass,
		}, {
			name: "another message seems lost each time", workload: abortOn("lost == 0"),
			happens: suspect(func(second int) results.Violation {
				return results.Violation{Kind: results.KindLost, Producer: second / 2, Sequence: int64(second+1) / 2}
			}),
			want: pass,
		}, {
			name: "a duplicated message seems lost once", workload: abortOn("lost == 0"),
			happens: suspect(func(second int) results.Violation {
				if second == 3 {
					return results.Violation{Kind: results.KindLost}
				}
				return results.Violation{Kind: results.KindDuplicated}
			}),
			want: pass,
		}, {
			name: "the client resends", workload: abortOn("resent == 0"),
			happens: func(w *world) { w.interim = func(int) results.Ledger { return results.Ledger{Resent: 1} } },
			want:    fail, says: lines{"refuted resent == 0: 1. It counts", "stopped after 1s"},
		},
	})
}

// The ledger so far and the open windows are expensive, so the judge asks for them only where it uses them.
func TestAsksOnlyForWhatItUses(t *testing.T) {
	w := newWorld(t, "thresholds: [lost == 0, {threshold: send.p99 <= 5ms, abortOnFail: true}]")
	if judge.New(&history.Setup{Plan: w.Plan}).NeedsLedger() {
		t.Error("the judge asks for the ledger")
	}

	for _, threshold := range w.Plan.Thresholds {
		if threshold.Default && threshold.HasRunningValue() {
			t.Errorf("the judge asks for the open window of %s", threshold.Text)
		}
	}
}

func TestDisplayOfARunInProgress(t *testing.T) {
	tell(t, []story{
		{
			name: "operations",
			workload: "thresholds: [send.p99 <= 5ms, send.p99 <= 5ms per 1s, send.p99 <= 5ms per 5s, send.p99.9 <= 1s, " +
				"send.rate >= 300/s,\n" +
				"  send.count >= 1000, send.count >= 100, send.count <= 100, send.serviceTime.p99 <= 5ms, " +
				"receive.errorRate <= 1%]",
			happens: func(w *world) {
				w.stopAt = 3
				w.slowTarget(1, 2, 20*ms)
			},
			want: incomplete, omits: "so far … send.count > 0",
			says: lines{
				interrupted,
				"so far refuted send.p99 <= 5ms: 20.0 ms.", "so far refuted send.p99 <= 5ms per 1s: 20.0 ms in the 1s until 2s.",
				"so far unknown send.p99.9 <= 1s: no value yet.", "so far refuted send.rate >= 300/s",
				"so far unknown send.count >= 1000: 600.", "so far proven send.count >= 100:",
				"so far refuted send.count <= 100:",
				"so far unknown send.serviceTime.p99 <= 5ms: at the end.", "so far unknown receive.errorRate <= 1%: at the end.",
			},
		}, {
			name:     "counts",
			workload: "thresholds: [duplicated == 0, billing.duplicated == 0, acked >= 100, lost <= 0, send.p99 <= 1s]",
			happens: func(w *world) {
				w.stopAt = 3
				w.silence("", 0, theEnd)
			},
			want: incomplete,
			says: lines{
				interrupted,
				"so far refuted duplicated == 0: 2.", "so far unknown billing.duplicated == 0: at the end.",
				"so far unknown acked >= 100: at the end.", "so far unknown lost <= 0: at the end.",
				"so far unknown send.p99 <= 1s: no value yet.",
			},
		},
	})
}
