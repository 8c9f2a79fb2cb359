package judge_test

import (
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

func TestNotes(t *testing.T) {
	const (
		closedLoop = "phase load is a closed loop"
		oneWay     = "2,000 messages were sent one-way"
		byCount    = "phases: {load: {messages: 2000, duration: 10s, arrivals: {closedLoop: {concurrency: 4}}, events: " +
			"[{at: 8s, members: {billing: 2}}]}}\n"
	)

	sendOneWay := func(w *world) {
		w.oneWay = true
		w.Plan.Thresholds = nil
	}

	tell(t, []story{
		{name: "one-way sends", happens: sendOneWay, want: pass, says: lines{oneWay + "…consumers received 0 of the 2,000"}},
		{
			name: "one-way sends without consumers", workload: noConsumers, happens: sendOneWay,
			want: pass, says: lines{oneWay, "for sends only"}, omits: "consumers received",
		}, {
			name:     "a producer group gets none of a few messages",
			workload: "producers: {shop: , app: }\nphases: {load: {messages: 10, arrivals: {shop: 100/s, app: 1/s}}}",
			want:     pass, says: lines{"producer app sent nothing"},
		}, {
			name: "two producer groups have enough messages together", workload: twoProducers,
			happens: func(w *world) { w.perSecond = 3 },
			want:    pass,
		}, {
			name: "a closed loop", workload: "phases: {load: {duration: 5s, arrivals: {closedLoop: {concurrency: 4}}}}",
			want: pass, says: lines{closedLoop},
		}, {
			name: "only the warm-up has few messages", workload: withWarmup,
			happens: func(w *world) { w.change("", 0, 5, func(b *batch) { b.All = 1 }) },
			want:    pass,
		}, {
			name:    "the brokers' clocks cannot be read",
			happens: func(w *world) { w.Run.Profile.Unknown = results.UnknownTiming{Clock: true} },
			want:    pass, says: lines{"the brokers' clocks could not be read"},
		}, {
			name: "phases wait for earlier messages",
			workload: "phases: {warm-up: {duration: 1s, arrivals: 200/s}, calm: {duration: 1s, arrivals: 200/s},\n" +
				"  rush: {duration: 1s, arrivals: 200/s}, drain: {duration: 1s}}",
			happens: func(w *world) {
				w.Backlogs = []history.Backlog{{Sends: 1}, {Sends: 20}, {Deliveries: 30}, {Deliveries: 4}}
			},
			want: pass, says: lines{"phase calm started while 20 earlier messages", "phase rush started behind a backlog of 30"},
		},
		{name: "a phase sends its number of messages", workload: byCount, want: pass, says: lines{closedLoop}},
		{
			name: "a phase reaches its duration first", workload: byCount,
			happens: func(w *world) { w.perSecond = 50 },
			want:    pass, says: lines{closedLoop, "phase load reached its duration after 1000 of 2000 messages"},
		}, {
			name: "a phase has sent its messages before an event", workload: byCount,
			happens: func(w *world) {
				w.perSecond = 200
				w.Plan.Phases[0].Duration = seconds(5)
			},
			want: pass,
			says: lines{closedLoop, "phase load had sent its messages after 5s, so 1 of its events did not happen"},
		}, {
			name: "the user stops a phase with a number of messages", workload: byCount,
			happens: func(w *world) { w.stopAt = 3 },
			want:    incomplete, says: lines{closedLoop, interrupted},
		}, {
			name: "the user stops a phase before an event", workload: withRewind,
			happens: func(w *world) { w.Plan.Phases[0].Duration = seconds(3) },
			want:    pass,
		},
	})
}

func TestNotesOnClientErrors(t *testing.T) {
	const noted = "failed client requests"
	failing := func(op history.Op, from, to int, isPermanent bool) func(*world) {
		return func(w *world) { w.ClientErrors = failingRequests(op, from, to, isPermanent) }
	}

	tell(t, []story{
		{name: "requests fail before the load", happens: failing("pull", -5, -1, true), want: pass},
		{name: "the client retries sends", happens: failing(history.OpRetriedSend, 3, 4, false), want: pass, says: lines{noted}},
		{name: "sends fail in the client", happens: failing(history.OpSend, 3, 4, false), want: pass, says: lines{noted}},
		{
			name: "requests are rejected from the start, before a fault",
			happens: func(w *world) {
				killA(w, 5, 6)
				failing("commit offset", 0, 4, true)(w)
			},
			want: pass, says: lines{noted},
		}, {
			name: "requests fail until the end, and a node has died",
			happens: func(w *world) {
				w.End.Down = []string{brokerA}
				failing("pull", 3, 10, false)(w)
			},
			want: fail, says: lines{brokerAIsDown, noted},
		}, {
			name: "requests have failed long before messages were left",
			happens: func(w *world) {
				leave50(w)
				failing("pull", 1, 4, false)(w)
			},
			want: inconclusive, says: lines{notConsumed + longerDrain},
		},
	})
}
