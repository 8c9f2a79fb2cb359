package judge_test

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// behave records what one generator has observed of a client in the group billing, unless b names another.
func (w *world) behave(b driver.Behavior) {
	if b.Group == "" {
		b.Group = "billing"
	}
	b.What = driver.PlainText("it keeps its locks")
	b.Advice = driver.PlainText("use another driver")
	w.Behaviors = append(w.Behaviors, b)
}

func waits(from, to int) driver.Behavior {
	return driver.Behavior{Causes: 1, Wait: seconds(to - from), From: seconds(from), To: seconds(to), IsWaiting: to > 10}
}

func TestClientBehaviors(t *testing.T) {
	const (
		limitsLatency = "thresholds: [receive.p99 <= 1s]\n"
		limitsOutages = "thresholds: [outage.consumers.max <= 1s]\n"
		twoPhases     = "phases: {a: {duration: 5s, arrivals: 200/s}, b: {duration: 5s, arrivals: 200/s}}\n"

		waited       = "the client kept queues of group billing waiting for up to…: it keeps its locks; use another driver"
		stillWaiting = "the client kept queues of group billing waiting…until the run ended: it keeps its locks"
		isClients    = notConsumed + "the client has left messages of group billing unconsumed, so use another driver"
		ofClient     = "refuted…Blame the client"
		ofTarget     = "refuted…Blame the target"
	)

	leave := func(behaviors ...driver.Behavior) func(*world) {
		return func(w *world) {
			leave50(w)
			for _, b := range behaviors {
				w.behave(b)
			}
		}
	}
	slow := func(latency time.Duration, b driver.Behavior) func(*world) {
		return func(w *world) {
			w.slowTarget(0, 10, latency)
			w.behave(b)
		}
	}
	repeat := func(duplicates int64) func(*world) {
		return func(w *world) {
			w.group("billing").Duplicated = duplicates
			w.behave(driver.Behavior{Causes: 1, Repeats: 20})
		}
	}
	stall := func(from, to int) func(*world) {
		return func(w *world) {
			w.outage(results.Producers, brokerA, 0, 9)
			w.outage(results.Consumers, brokerA, 0, 1)
			w.outage(results.Consumers, brokerA, from, to)
			millis := 1000 * int64(to-from)
			w.Run.OutageTotals = map[string]results.OutageTotals{results.Consumers: {MaxMillis: millis, TotalMillis: millis}}
			w.behave(waits(4, 7))
		}
	}

	withoutCause := waits(5, 11)
	withoutCause.Causes = 0
	inOtherGroup := waits(5, 11)
	inOtherGroup.Group = "audit"

	tell(t, []story{
		{
			name: "the client leaves messages unconsumed", workload: limitsLatency, happens: leave(waits(5, 11)),
			want: fail, says: lines{isClients, stillWaiting, ofClient}, omits: longerDrain,
		}, {
			name: "one generator sees the cause, and another the effect", happens: leave(driver.Behavior{Causes: 1}, withoutCause),
			want: inconclusive, says: lines{isClients, stillWaiting},
		}, {
			name: "queues wait, but no member has caused that", workload: limitsLatency, happens: leave(withoutCause),
			want: fail, says: lines{notConsumed + longerDrain, ofTarget},
		}, {
			name: "the client's wait is over", workload: limitsLatency, happens: leave(waits(2, 5)),
			want: fail, says: lines{notConsumed + longerDrain, waited, ofTarget},
		}, {
			name: "another group waits", workload: twoGroups + "thresholds: [billing.receive.p99 <= 1s]", happens: leave(inOtherGroup),
			want: fail, says: lines{notConsumed + longerDrain, "queues of group audit", ofTarget},
		}, {
			name: "the wait explains the latency", workload: limitsLatency, happens: slow(2900*ms, waits(2, 4)),
			want: fail, says: lines{waited, ofClient},
		}, {
			name: "the latency is too high even without the wait", workload: limitsLatency, happens: slow(2900*ms, driver.Behavior{
				Causes: 1, Wait: 500 * ms, To: 500 * ms,
			}),
			want: fail, says: lines{waited, ofTarget},
		}, {
			name: "the wait is after the phase", workload: twoPhases + "thresholds: [a.receive.p99 <= 1s]",
			happens: slow(2*time.Second, waits(6, 9)), want: fail, says: lines{waited, ofTarget},
		}, {
			name: "the wait is before the phase", workload: twoPhases + "thresholds: [b.receive.p99 <= 1s]",
			happens: slow(2*time.Second, waits(1, 4)), want: fail, says: lines{waited, ofTarget},
		}, {
			name: "sends are slow", workload: "thresholds: [send.p99 <= 1s]", happens: slow(2*time.Second, waits(2, 9)),
			want: fail, says: lines{waited, ofTarget},
		}, {
			name: "a fault may explain the latency too", workload: limitsLatency,
			happens: func(w *world) {
				slow(2*time.Second, waits(2, 9))(w)
				w.fault(brokerA, 2, 3)
			},
			want: fail, says: lines{waited, ofTarget},
		}, {
			name: "a long wait lowers the rate", workload: "thresholds: [receive.rate >= 1000/s]",
			happens: slow(ms, waits(1, 9)), want: fail, says: lines{waited, ofClient},
		}, {
			name: "a wait until the end lowers the rate", workload: "thresholds: [receive.rate >= 1000/s]",
			happens: slow(ms, waits(9, 11)), want: fail, says: lines{stillWaiting, ofClient},
		}, {
			name: "every outage counts, and a short one is not explained", workload: "thresholds: [outage.consumers.total <= 1s]",
			happens: stall(4, 7), want: fail, says: lines{waited, ofTarget},
		}, {
			name: "an outage that is not explained has not ended", workload: limitsOutages,
			happens: func(w *world) {
				stall(4, 7)(w)
				w.Run.Outages[1].Open = true
			},
			want: fail, says: lines{waited, ofTarget},
		}, {
			name: "one kind of wait lasts, and another is over", workload: limitsLatency,
			happens: func(w *world) {
				leave(waits(5, 11), waits(2, 5))(w)
				w.Behaviors[1].What = driver.PlainText("it pauses")
			},
			want: fail, says: lines{isClients, stillWaiting, "it pauses", ofClient},
		}, {
			name: "a short wait does not explain the rate", workload: "thresholds: [receive.rate >= 1000/s]",
			happens: slow(ms, waits(1, 2)), want: fail, says: lines{waited, ofTarget},
		},
		{name: "the wait is the outage", workload: limitsOutages, happens: stall(4, 7), want: fail, says: lines{waited, ofClient}},
		{name: "the outage is longer", workload: limitsOutages, happens: stall(2, 9), want: fail, says: lines{waited, ofTarget}},
		{name: "the outage is earlier", workload: limitsOutages, happens: stall(1, 4), want: fail, says: lines{waited, ofTarget}},
		{name: "the outage is later", workload: limitsOutages, happens: stall(7, 10), want: fail, says: lines{waited, ofTarget}},
		{name: "the client repeats nothing", happens: repeat(0), want: pass},
		{
			name: "the client repeats messages", workload: "thresholds: [duplicated == 0]", happens: repeat(12),
			want: fail, says: lines{"the client can account for 12 of the duplicates in group billing", ofClient},
		}, {
			name: "there are more duplicates than the client explains", workload: "thresholds: [duplicated == 0]", happens: repeat(21),
			want: fail, says: lines{"can account for 20 of the duplicates", ofTarget},
		},
	})
}
