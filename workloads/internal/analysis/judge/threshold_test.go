package judge_test

import (
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/analysis/judge"
)

const (
	withKill = "phases: {load: {duration: 10s, arrivals: 200/s, events: [{at: 2s, fault: {kill: master of broker-a, " +
		"for: 1s}}]}}\n"
	withDrain    = "phases: {load: {duration: 10s, arrivals: 200/s}, drain: {duration: 10s}}\n"
	twoProducers = "producers: {shop: , app: }\nphases: {load: {duration: 10s, arrivals: {shop: 200/s, app: 200/s}}}\n"
	fewSamples   = "too few for p99 and above"
)

func TestThresholds(t *testing.T) {
	tell(t, []story{
		{
			name:     "the target is slow in one phase",
			workload: twoPhases + "thresholds: [calm.send.p99 <= 5ms, rush.send.p99 <= 5ms, calm.send.count == 1000]",
			happens:  func(w *world) { w.slowTarget(5, theEnd, 20*ms) },
			want:     fail, says: lines{"refuted rush.send.p99 <= 5ms: 20.0 ms. It counts"},
		}, {
			name:     "the warm-up counts only where it is named",
			workload: withWarmup + "thresholds: [send.p99 <= 5ms, send.count == 1000]",
			happens:  func(w *world) { w.slowTarget(0, 5, 20*ms) },
			want:     pass,
		}, {
			name:     "a rate leaves out the drain",
			workload: withDrain + "thresholds: [send.rate >= 200/s]",
			want:     pass, says: lines{"proven send.rate >= 200/s: 200…/s of 200…/s offered", "proven send.count > 0: 2000."},
		}, {
			name: "a rate names the drain", workload: consumerOnly + "thresholds: [drain.receive.rate >= 50/s]",
			happens: func(w *world) { w.backlog = 50 },
			want:    pass, says: lines{"were not sent by rmqbench"},
		}, {
			name: "the rate is too low", workload: "thresholds: [send.rate >= 200/s, receive.rate >= 200/s per 5s]",
			happens: func(w *world) { w.reject("", 0, theEnd, 1) },
			want:    fail, says: lines{"refuted send.rate >= 200/s: 198…offered", "refuted receive.rate…: 198/s in the 5s until"},
		}, {
			name:     "one producer group has errors",
			workload: twoProducers + "thresholds: [shop.send.errorRate <= 0%, app.send.errorRate <= 0%]",
			happens: func(w *world) {
				w.change("", 0, 1, func(b *batch) { b.Failed = map[string]int64{"app": 1}[b.Group] })
			},
			want: fail, says: lines{"refuted app.send.errorRate <= 0%"},
		}, {
			name:     "the only producer group is named",
			workload: twoGroups + "thresholds: [shop.send.count == 2000, audit.receive.count == 2000]",
			want:     pass,
		}, {
			name: "one broker has errors", workload: "thresholds: [send@broker-a.errorRate <= 0%, send@broker-b.errorRate <= 0%]",
			happens: func(w *world) { w.reject(brokerB, 0, 1, 1) },
			want:    fail, says: lines{"refuted send@broker-b.errorRate"},
		}, {
			name: "there is no such broker", workload: "thresholds: [send@broker-c.p99 <= 1s, send@broker-c.p99 <= 1s per 5s]",
			want: inconclusive, says: lines{"unknown send@broker-c.p99…(measured: broker-a, broker-b). Advice: name a broker"},
		}, {
			name: "failed messages rank slowest", workload: "thresholds: [send.max <= 1s, send.p50 <= 1s]",
			happens: func(w *world) { w.reject("", 0, 1, 1) },
			want:    fail, says: lines{"refuted send.max <= 1s: n/a: 0.1…% of the messages had errors"},
		}, {
			name:     "messages that never arrive rank slowest",
			workload: "thresholds: [receive.p99 <= 1s per 5s, receive.errorRate <= 1%]",
			happens:  lose50,
			want:     fail, says: lines{isLost, "refuted receive.p99…not received: 2.", "refuted receive.errorRate <= 1%: 2.5"},
		}, {
			name: "delayed messages never arrive", workload: withDelay + "thresholds: [delivery.errorRate <= 1%]",
			happens: func(w *world) {
				w.delayed = true
				lose50(w)
			},
			want: fail, says: lines{isLost, "refuted delivery.errorRate <= 1%: 2.5"},
		}, {
			name: "there are too few samples for the percentile", workload: "thresholds: [send.p99.9 <= 1s]",
			happens: func(w *world) { w.perSecond = 10 },
			want:    inconclusive, says: lines{"p99.9 needs 1000 samples, and there are 200. Advice: send more messages"},
		}, {
			name: "no operation has samples", workload: withDelay + "thresholds: [delivery.p99 <= 1s, delivery.max <= 1s]",
			happens: func(w *world) { w.reject("", 0, theEnd, 100) },
			want:    fail,
			says: lines{
				tooManyErrors, "refuted send.count > 0", "unknown delivery.p99 <= 1s: not measured",
				"unknown delivery.max <= 1s: not measured",
			},
		}, {
			name: "a tenth of the deliveries have no valid time",
			workload: "thresholds: [receive.p50 <= 1s, receive.p99 <= 1s, receive.p99 <= 1s per 5s, receive.count > 5, " +
				"send.p99 <= 1s]",
			happens: func(w *world) { w.untimed = 200 },
			want:    inconclusive,
			says: lines{
				"proven receive.p50", "unknown receive.p99 <= 1s: …200 messages have no valid time. Advice: synchronize",
				"unknown receive.p99 <= 1s per 5s…synchronize", "proven receive.count", "proven send.p99",
			},
		}, {
			name: "the deliveries that have a valid time are slow", workload: "thresholds: [receive.p99 <= 5ms]",
			happens: func(w *world) {
				w.untimed = 200
				w.slowTarget(0, theEnd, 20*ms)
			},
			want: fail, says: lines{"refuted receive.p99 <= 5ms: 20.0 ms"},
		}, {
			name:     "the consumers have kept up, so there is no backlog",
			workload: withDrain + "thresholds: [drain.catchUp <= 1s, drain.drainRate >= 1000/s]",
			want:     pass, says: lines{"proven drain.catchUp <= 1s: 0", "proven drain.drainRate >= 1000/s: no backlog"},
		}, {
			name:     "the consumers have received nothing, and no backlog was seen",
			workload: withDrain + "thresholds: [drain.catchUp <= 1s]",
			happens:  func(w *world) { w.group("billing").Left = 2000 },
			want:     inconclusive, says: lines{"unknown drain.catchUp <= 1s: not measured", "unknown lost == 0"},
		}, {
			name:     "the consumers have received nothing of their backlog",
			workload: withDrain + "thresholds: [drain.catchUp <= 1s]",
			happens: func(w *world) {
				w.group("billing").Left = 2000
				w.catchUp["drain"] = &results.CatchUp{Millis: -1}
			},
			want: fail, says: lines{"refuted drain.catchUp <= 1s: not within the phase", "unknown lost == 0"},
		}, {
			name:     "the run is interrupted before the phase",
			workload: withDrain + "thresholds: [drain.catchUp <= 1s]",
			happens:  func(w *world) { w.stopAt = 5 },
			want:     incomplete, says: lines{"interrupted", "unknown drain.catchUp <= 1s: not measured"},
		}, {
			name: "the service time leaves out the generator", workload: "thresholds: [send.serviceTime.max <= 2ms]",
			happens: func(w *world) {
				w.lateGenerator(0, theEnd, 5*ms)
				w.dropLate(0, 1, 1)
			},
			want: pass,
		}, {
			name:     "the run has not measured a metric",
			workload: "thresholds: [nodes.cpuPerMessage <= 1ms]",
			want:     inconclusive, says: lines{"unknown nodes.cpuPerMessage <= 1ms: not measured. Advice: remove the threshold"},
		}, {
			name: "an outage does not end", workload: "thresholds: [outage.max <= 5s, outage.count <= 5]",
			happens: func(w *world) {
				w.Run.OutageTotals = map[string]results.OutageTotals{results.Producers: {Count: 1, Open: true}}
			},
			want: fail, says: lines{"refuted outage.max <= 5s: an outage that did not end. It counts"},
		}, {
			name: "the run is interrupted in an outage", workload: "thresholds: [outage.max <= 5s, outage.max <= 9s]",
			happens: func(w *world) {
				w.Run.OutageTotals = map[string]results.OutageTotals{results.Producers: {Count: 1, MaxMillis: 6000, Open: true}}
				w.Abort.Reason = i18n.Plain("interrupted")
			},
			want: fail, says: lines{"interrupted", "refuted outage.max <= 5s", "unknown outage.max <= 9s"},
		},
	})
}

// A run stores the replies to its only producer group as the totals, however many consumer groups it has.
func TestGroupNameOfReplies(t *testing.T) {
	if got := judge.GroupName(newWorld(t, twoGroups).Plan, results.OpReply, "shop"); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestWindows(t *testing.T) {
	const perSecond = "thresholds: [send.p90 <= 10ms per 1s]"
	tell(t, []story{
		{name: "every window is fast", workload: perSecond, want: pass},
		{
			name: "two windows are slow", workload: perSecond,
			happens: func(w *world) {
				w.slowTarget(3, 4, 30*ms)
				w.slowTarget(6, 7, 20*ms)
			},
			want: fail, says: lines{"refuted send.p90 <= 10ms per 1s: 30.0 ms in the 1s until 4s. It counts"},
		}, {
			name: "the worst window has the lowest rate", workload: "thresholds: [send.rate >= 100/s per 1s]",
			want: pass, says: lines{"proven send.rate >= 100/s per 1s: 200"},
		}, {
			name: "the window with errors is named", workload: "thresholds: [send.max <= 10ms per 1s]",
			happens: func(w *world) { w.reject("", 3, 4, 1) },
			want:    fail, says: lines{"had errors in the 1s until 4s"},
		}, {
			name: "the window with slow deliveries is named", workload: "thresholds: [receive.p90 <= 10ms per 1s]",
			happens: func(w *world) { w.slowTarget(3, 4, 30*ms) },
			want:    fail, says: lines{"30.0 ms in the 1s until 4s"},
		}, {
			name: "no window has enough samples", workload: perSecond,
			happens: func(w *world) { w.perSecond = 4 },
			want:    inconclusive, says: lines{"per 1s: no samples. Advice: use longer windows", fewSamples},
		}, {
			name: "a window has few messages, which are fast", workload: perSecond,
			happens: func(w *world) { w.change("", 3, 4, func(b *batch) { b.All = 2 }) },
			want:    pass,
		}, {
			name: "a window has few messages, which are slow", workload: perSecond,
			happens: func(w *world) {
				w.change("", 3, 4, func(b *batch) { b.All = 2 })
				w.slowTarget(3, 4, 30*ms)
			},
			want: inconclusive, says: lines{"too few samples: 1. Advice: use longer windows"},
		}, {
			name: "a sparse window does not hide a slow one", workload: perSecond,
			happens: func(w *world) {
				w.change("", 3, 4, func(b *batch) { b.All = 2 })
				w.slowTarget(3, 5, 30*ms)
			},
			want: fail, says: lines{"refuted send.p90…until 5s. It counts"},
		},
	})
}
