package judge_test

import (
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const orderedKeys = "producers: {shop: {keys: uniform, ordered: true}}\nconsumers: {billing: {mode: orderly}}\n" +
	"thresholds: [outOfOrder == 0]"

const (
	twoGroups   = "consumers: {billing: , audit: }\n"
	noConsumers = "consumers:\n"
	withDelay   = "producers: {shop: {delay: {level: 1}}}\n"
	withRewind  = "phases: {load: {duration: 10s, arrivals: 200/s, events: [{at: 5s, rewind: {group: billing, back: 2s}}]}}\n"

	isLost      = "refuted lost == 0: 50. It counts"
	notConsumed = "unknown lost == 0: 0, but 50 not accounted for. Advice: "
	longerDrain = "give the drain phase more time"
)

func lose50(w *world)  { w.group("billing").Lost = 50 }
func leave50(w *world) { w.group("billing").Left = 50 }
func skip50(w *world)  { w.group("billing").Skipped = 50 }

func TestLoss(t *testing.T) {
	tell(t, []story{
		{name: "acknowledged messages are discarded", happens: lose50, want: fail, says: lines{isLost}},
		{name: "messages have not arrived yet", happens: leave50, want: inconclusive, says: lines{notConsumed + longerDrain}},
		{
			name: "the messages are not due yet", workload: "phases: {load: {duration: 9s, arrivals: 200/s}, rest: {drain: true}}",
			happens: func(w *world) {
				leave50(w)
				w.LongestDelay = time.Minute
			},
			want: inconclusive, says: lines{notConsumed + longerDrain + "…--set phases.rest.duration=120s"},
		}, {
			name: "a request fails in the last moment, which does not explain the missing messages",
			happens: func(w *world) {
				leave50(w)
				w.ClientErrors = failingRequests("pull", 9, 10, false)
			},
			want: inconclusive, says: lines{notConsumed + longerDrain, "failed client requests (pull)"},
		}, {
			name: "all deliveries have just arrived, and messages without a subscriber cannot be read back",
			happens: func(w *world) {
				w.Run.Ledger.Unchecked = 50
				w.Receiving = true
				w.CannotRead = true
			},
			want: inconclusive, says: lines{notConsumed + "let the run read its messages back"},
		}, {
			name: "messages wait for a broker that the plan leaves down",
			happens: func(w *world) {
				leave50(w)
				w.fault(brokerA, 5, theEnd)
			},
			want: inconclusive, says: lines{notConsumed + "let each fault end before the run does"},
		}, {
			name: "a restarted broker rejects the consumers until their next heartbeat",
			happens: func(w *world) {
				leave50(w)
				w.fault(brokerA, 2, 4)
				w.ClientErrors = failingRequests("pull", 4, 10, true)
			},
			want: inconclusive, says: lines{notConsumed + longerDrain, "failed client requests (pull)"},
		}, {
			name: "some messages are lost, and others have not arrived",
			happens: func(w *world) {
				lose50(w)
				leave50(w)
			},
			want: fail, says: lines{isLost},
		}, {
			name: "messages are left as planned, and were read back",
			happens: func(w *world) {
				leave50(w)
				w.group("billing").LeftAsPlanned = 50
			},
			want: pass,
		}, {
			name:     "the threshold would hold even if all missing messages were lost",
			workload: "thresholds: [{threshold: lost <= 50, replacesDefault: true}]",
			happens:  leave50, want: pass,
		}, {
			name: "missing messages leave other counts proven", workload: "thresholds: [duplicated == 0]",
			happens: func(w *world) {
				leave50(w)
				w.group("billing").NotReached = 5
			},
			want: inconclusive, says: lines{notConsumed, "proven duplicated == 0: 0."},
		}, {
			name:     "only the broker can evaluate the filter of one group",
			workload: twoGroups + "thresholds: [billing.lost == 0, audit.lost <= 1, duplicated == 0]",
			happens:  func(w *world) { w.group("audit").Expected = -1 },
			want:     inconclusive,
			says: lines{
				"unknown lost == 0: not known…Advice: let consumer group audit filter only", "unknown audit.lost <= 1: not known",
				"proven billing.lost == 0", "proven duplicated == 0",
			},
		}, {
			name:     "one group has other members, and the other is slow",
			workload: twoGroups + "thresholds: [audit.lost == 0, billing.lost == 0]",
			happens: func(w *world) {
				leave50(w)
				w.Groups[0].Shared = true
				w.group("audit").Left = 7
			},
			want: inconclusive,
			says: lines{
				"unknown lost == 0…stop the other members of consumer group billing",
				"unknown billing.lost == 0…stop the other members",
				"unknown audit.lost == 0…" + longerDrain,
			},
		}, {
			name: "the group with other members has received everything", workload: twoGroups,
			happens: func(w *world) {
				leave50(w)
				w.Groups[1].Shared = true
			},
			want: inconclusive, says: lines{notConsumed + longerDrain},
		}, {
			name: "the messages may be in the dead letter queue",
			happens: func(w *world) {
				leave50(w)
				w.Groups[0].DeadLettersUnread = true
			},
			want: inconclusive, says: lines{notConsumed + "use an account that may read the dead letter queue"},
		}, {
			name: "nothing was acknowledged, so nothing could be lost", workload: "thresholds: [lost == 0]",
			happens: func(w *world) { w.reject("", 0, theEnd, 100) },
			want:    fail,
			says: lines{
				tooManyErrors, "refuted send.count > 0", "unknown lost == 0: not measured. Advice: every send has failed",
			},
		}, {
			name: "the read-back fails",
			happens: func(w *world) {
				leave50(w)
				w.ReadBackErr = i18n.Plain("timeout")
			},
			want: inconclusive,
			says: lines{
				notConsumed + "make sure that all brokers can be read", "read back after the load: timeout",
				"unknown corrupt == 0", "unknown disappeared == 0",
			},
		}, {
			name:    "all messages are delivered, and the read-back fails",
			happens: func(w *world) { w.ReadBackErr = i18n.Plain("timeout") },
			want:    inconclusive,
			says: lines{
				"unknown disappeared == 0…make sure that all brokers can be read", "read back after the load: timeout",
				"proven lost == 0", "proven corrupt == 0",
			},
		}, {
			name: "a rewind skips messages, which are read back", happens: skip50, want: pass,
		}, {
			name:     "a rewind skips messages, and the read-back fails",
			workload: twoGroups + "thresholds: [audit.lost == 0, duplicated == 0]",
			happens: func(w *world) {
				skip50(w)
				w.ReadBackErr = i18n.Plain("timeout")
			},
			want: inconclusive,
			says: lines{
				notConsumed + "make sure that all brokers can be read", "read back after the load: timeout", "proven audit.lost == 0",
				"proven duplicated == 0", "unknown disappeared == 0",
			},
		}, {
			name: "a rewind skips messages, and retention deletes them",
			happens: func(w *world) {
				skip50(w)
				w.Expired = true
			},
			want: inconclusive, says: lines{notConsumed + "let the brokers keep the messages"},
		}, {
			name: "a rewind skips messages, and the run may not read back",
			happens: func(w *world) {
				skip50(w)
				w.CannotRead = true
			},
			want: inconclusive, says: lines{notConsumed + "let the run read its messages back"},
		}, {
			name: "a rewind skips messages that were not read back, and others are lost",
			happens: func(w *world) {
				skip50(w)
				lose50(w)
				w.CannotRead = true
			},
			want: fail, says: lines{isLost},
		}, {
			name: "retention has deleted messages",
			happens: func(w *world) {
				leave50(w)
				w.Expired = true
			},
			want: inconclusive, says: lines{notConsumed + "let the brokers keep the messages"},
		}, {
			name: "the consumers' requests keep failing",
			happens: func(w *world) {
				leave50(w)
				w.ClientErrors = failingRequests("pull", 3, 10, false)
			},
			want: inconclusive,
			says: lines{notConsumed + "remove the cause…(pull) keep failing", "failed client requests (pull)"},
		}, {
			name: "the run may not read back",
			happens: func(w *world) {
				leave50(w)
				w.CannotRead = true
			},
			want: inconclusive, says: lines{notConsumed + "let the run read its messages back"},
		}, {
			name: "the run may not read back, but messages were still arriving",
			happens: func(w *world) {
				leave50(w)
				w.CannotRead = true
				w.Receiving = true
			},
			want: inconclusive, says: lines{notConsumed + longerDrain},
		}, {
			name: "messages without a subscriber were not read back",
			happens: func(w *world) {
				w.Run.Ledger.Unchecked = 50
				w.Receiving = true
			},
			want: inconclusive, says: lines{notConsumed + longerDrain},
		},
		{name: "a run without consumers reads back", workload: noConsumers, want: pass, says: lines{"proven lost == 0"}},
		{
			name: "a run without consumers finds messages missing", workload: noConsumers,
			happens: func(w *world) { w.Run.Ledger.LostUnsubscribed = 50 },
			want:    fail, says: lines{isLost},
		}, {
			name: "a run without consumers may not read", workload: noConsumers,
			happens: func(w *world) {
				w.CannotRead = true
				w.Run.Ledger.Unchecked = 2000
			},
			want: pass, says: lines{"for sends only"}, omits: "lost == 0",
		},
	})
}

func TestOtherAnomalies(t *testing.T) {
	compareOffsets := func(n int64) func(*world) {
		return func(w *world) {
			w.Run.Ledger.OffsetMismatches = results.Counted(0)
			w.Run.Ledger.OffsetsCompared = n
		}
	}

	tell(t, []story{
		{
			name:    "a body is altered",
			happens: func(w *world) { w.Run.Ledger.Corrupt = 1 },
			want:    fail, says: lines{"refuted corrupt == 0: 1. It counts"},
		}, {
			name:    "a group receives a message that it has not subscribed to",
			happens: func(w *world) { w.Run.Ledger.Misrouted = 1 },
			want:    fail, says: lines{"refuted misrouted == 0: 1. It counts"},
		}, {
			name: "messages overtake each other in both an orderly and a concurrent group",
			workload: "producers: {shop: {keys: {kind: uniform, count: 10}, ordered: true}}\n" +
				"consumers: {billing: {mode: orderly}, audit: }\n" +
				"thresholds: [billing.outOfOrder == 0, audit.outOfOrder == 0]",
			happens: func(w *world) {
				w.group("billing").OutOfOrder = 1
				w.group("audit").OutOfOrder = 2
			},
			want: fail,
			says: lines{"refuted billing.outOfOrder == 0: 1. It counts", "refuted audit.outOfOrder == 0: 2. It counts"},
		}, {
			name: "messages overtake each other only in the concurrent group",
			workload: "producers: {shop: {keys: uniform, ordered: true}}\nconsumers: {billing: {mode: orderly}, audit: }\n" +
				"thresholds: [outOfOrder == 0]",
			happens: func(w *world) { w.group("audit").OutOfOrder = 2 },
			want:    fail, says: lines{"refuted outOfOrder == 0: 2. It counts"},
		}, {
			name: "keys change their queue", workload: orderedKeys,
			happens: func(w *world) {
				w.group("billing").OutOfOrder = 5
				w.group("billing").OutOfOrderAcrossQueues = 4
			},
			want: fail, says: lines{"refuted outOfOrder == 0: 5 (4 because their keys changed their queue)", "leaves or joins the route"},
		}, {
			name:     "the run ends before a transaction check",
			workload: "producers: {shop: {transaction: {commit: 90%, unknown: 10%, check: {rollback: 100%}}}}\nconsumers: {billing: }",
			happens: func(w *world) {
				w.Run.Ledger.Acked = -5 // phases count rolled-back messages as acknowledged
				w.Run.Ledger.RolledBack = 5
				w.Run.Ledger.RollbacksPending = true
			},
			want: inconclusive, says: lines{"unknown visible == 0: 0, but the run ended before the last transaction check"},
		}, {
			name: "the order check has forgotten keys", workload: orderedKeys,
			happens: func(w *world) { w.group("billing").OrderUnknown = 3 },
			want:    inconclusive, says: lines{"unknown outOfOrder == 0: 0, but the order of 3 is not known"},
		}, {
			name:     "failed messages may be in a dead letter queue that was not read",
			workload: "consumers: {billing: {fail: {share: 1%}}}\nthresholds: [dead == 0, lost <= 10]",
			happens: func(w *world) {
				w.group("billing").Unretried = 2
				w.group("billing").Left = 2
				w.Groups[0].DeadLettersUnread = true
			},
			want: inconclusive, says: lines{"unknown dead == 0: 0, but 2 not accounted for", "may read the dead letter queue"},
		}, {
			name:    "two messages have the same offset",
			happens: func(w *world) { w.Run.Ledger.OffsetConflicts = results.Counted(1) },
			want:    fail, says: lines{"refuted offsetConflicts == 0: 1. It counts", "consistency check failed"},
		},
		{
			name: "all offsets are compared", happens: compareOffsets(2000), want: pass,
			says: lines{"proven offsetMismatches == 0: 0."},
		},
		{
			name: "some offsets are compared", happens: compareOffsets(500), want: pass,
			says: lines{"0 in 500 of 2,000 deliveries"},
		},
		{
			name: "the client resends messages", workload: "thresholds: [resent == 0, copies == 0]",
			happens: func(w *world) {
				w.Run.Ledger.Resent = 3
				w.group("billing").Copies = 2
			},
			want: fail, says: lines{"refuted resent == 0: 3. It counts", "refuted copies == 0: 2. It counts"},
		}, {
			name: "a rewind is replayed", workload: withRewind + "thresholds: [notReplayed == 0]",
			happens: func(w *world) {
				w.group("billing").Replayed = 400
				w.Run.Events = []results.Event{{Group: "billing"}}
			},
			want: pass, says: lines{"proven events.failed == 0: 0."},
		}, {
			name: "the run ends during the replay", workload: withRewind + "thresholds: [notReplayed == 0]",
			happens: func(w *world) { w.group("billing").NotReached = 40 },
			want:    inconclusive, says: lines{"unknown notReplayed == 0: 0, but 40 had not been replayed…" + longerDrain},
		}, {
			name: "the target rejects a rewind", workload: withRewind,
			happens: func(w *world) {
				w.Run.Events = []results.Event{{What: "rewind", Group: "billing", Failed: true, Result: i18n.Plain("NO_PERMISSION")}}
			},
			want: fail, says: lines{`refuted events.failed == 0: 1; event "rewind" on billing…NO_PERMISSION. It counts`},
		}, {
			name: "delayed messages are punctual", workload: withDelay + "thresholds: [delivery.p99 <= 1s]",
			happens: func(w *world) { w.delayed = true },
			want:    pass, says: lines{"proven early == 0"},
		}, {
			name: "the brokers fail to show their clocks", workload: withDelay,
			happens: func(w *world) {
				w.delayed = true
				w.Run.Profile.Unknown = results.UnknownTiming{DelayLevels: true, Clock: true}
				w.ClockErr = i18n.Plain("timeout")
			},
			want: inconclusive, says: lines{"unknown early == 0…clocks can be read", "delays were not", "clocks could not"},
		}, {
			name: "the ledger is that of a killed run", workload: "thresholds: [duplicated == 0]",
			happens: func(w *world) {
				w.Run.Ledger.Partial = true
				w.group("billing").Duplicated = 2
			},
			want: fail, says: lines{"refuted duplicated == 0: at least 2", "unknown corrupt == 0: not known", "unknown lost"},
		}, {
			name:     "the delay table is unknown",
			workload: withDelay + "thresholds: [early == 0, delivery.p99 <= 1s per 5s, delivery.count > 0, send.p99 <= 1s]",
			happens: func(w *world) {
				w.delayed = true
				w.Run.Profile.Unknown.DelayLevels = true
			},
			want: inconclusive,
			says: lines{
				"unknown early == 0…give the table", "unknown delivery.p99…give the table", "delays were not checked",
			},
		}, {
			name: "dead letters cannot be counted without admin rights", workload: "thresholds: [dead == 0]",
			happens: func(w *world) { w.Run.Profile.ClientOnly = true },
			want:    inconclusive, says: lines{"unknown dead == 0…Advice: use an account with admin rights"},
			omits: "disappeared",
		},
	})
}
