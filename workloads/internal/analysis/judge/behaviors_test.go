package judge_test

import (
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/history"
)

// behave records what one generator has observed of a client in the group billing, unless b names another.
func (w *world) behave(b history.Behavior) {
	if b.Group == "" {
		b.Group = "billing"
	}
	b.What = i18n.Plain("it keeps its locks")
	b.Advice = i18n.Plain("use another driver")
	w.Behaviors = append(w.Behaviors, b)
}

func waits(from, to int) history.Behavior {
	return history.Behavior{Causes: 1, Wait: seconds(to - from), From: seconds(from), To: seconds(to), IsWaiting: to > 10}
}

func TestClientBehaviors(t *testing.T) {
	const (
		limitsLatency = "thresholds: [receive.p99 <= 1s]\n"

		waited       = "the client kept queues of group billing waiting for up to…: it keeps its locks; use another driver"
		stillWaiting = "the client kept queues of group billing waiting…until the run ended: it keeps its locks"
		isClients    = notConsumed + "the client has left messages of group billing unconsumed, so use another driver"
		refuted      = "refuted…It counts"
	)

	leave := func(behaviors ...history.Behavior) func(*world) {
		return func(w *world) {
			leave50(w)
			for _, b := range behaviors {
				w.behave(b)
			}
		}
	}
	repeat := func(duplicates int64) func(*world) {
		return func(w *world) {
			w.group("billing").Duplicated = duplicates
			w.behave(history.Behavior{Causes: 1, Repeats: 20})
		}
	}

	withoutCause := waits(5, 11)
	withoutCause.Causes = 0
	inOtherGroup := waits(5, 11)
	inOtherGroup.Group = "audit"

	tell(t, []story{
		{
			name: "the client leaves messages unconsumed", workload: limitsLatency, happens: leave(waits(5, 11)),
			want: fail, says: lines{isClients, stillWaiting, refuted}, omits: longerDrain,
		}, {
			name: "queues wait, but no member has caused that", workload: limitsLatency, happens: leave(withoutCause),
			want: fail, says: lines{notConsumed + longerDrain, refuted},
		}, {
			name: "the client's wait is over", workload: limitsLatency, happens: leave(waits(2, 5)),
			want: fail, says: lines{notConsumed + longerDrain, waited, refuted},
		}, {
			name: "another group waits", workload: twoGroups + "thresholds: [billing.receive.p99 <= 1s]", happens: leave(inOtherGroup),
			want: fail, says: lines{notConsumed + longerDrain, "queues of group audit", refuted},
		}, {
			name: "one kind of wait lasts, and another is over", workload: limitsLatency,
			happens: func(w *world) {
				leave(waits(5, 11), waits(2, 5))(w)
				w.Behaviors[1].What = i18n.Plain("it pauses")
			},
			want: fail, says: lines{isClients, stillWaiting, "it pauses", refuted},
		},
		{name: "the client repeats nothing", happens: repeat(0), want: pass},
		{
			name: "the client repeats messages", workload: "thresholds: [duplicated == 0]", happens: repeat(12),
			want: fail, says: lines{"the client can account for 12 of the duplicates in group billing", refuted},
		}, {
			name: "there are more duplicates than the client explains", workload: "thresholds: [duplicated == 0]", happens: repeat(21),
			want: fail, says: lines{"can account for 20 of the duplicates", refuted},
		},
	})
}
