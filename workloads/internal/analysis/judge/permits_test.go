package judge_test

import (
	"maps"
	"testing"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

type settings = map[string]string

const longLoad = "phases: {load: {duration: 120s, arrivals: 200/s}}"

// configure gives broker-a two nodes and broker-b one, with Java's defaults except for some settings.
func (w *world) configure(changed settings) {
	for node, broker := range map[string]string{brokerA: brokerA, "broker-a-2": brokerA, brokerB: brokerB} {
		all := settings{"brokerName": broker, "flushDiskType": "ASYNC_FLUSH", "allAckInSyncStateSet": "false"}
		maps.Copy(all, changed)
		w.Run.Nodes = append(w.Run.Nodes, results.Node{Name: node, Role: "broker", Settings: all})
	}
}

// lose makes billing lose messages that the ledger has traced to a write.
func (w *world) lose(count int64, write history.LogWrite) {
	w.group("billing").Lost += count
	w.Losses = append(w.Losses,
		history.Loss{Kind: results.KindLost, Group: "billing", LogWrite: write, Count: count},
		history.Loss{Kind: results.KindMissing, LogWrite: write, Count: count})
}

func inSecond(second int) history.Period {
	return history.Period{From: seconds(second), To: seconds(second) + 900*ms}
}

func storedAt(broker string, second int) history.LogWrite {
	return history.LogWrite{Broker: broker, Stored: inSecond(second)}
}

// lossAt is a fault of broker-a from 1:10 to 1:15, and the loss of 37 messages.
func lossAt(action string, changed settings, write history.LogWrite, more ...func(*world)) func(*world) {
	return func(w *world) {
		w.configure(changed)
		w.action = action
		w.fault(brokerA, 70, 75)
		w.lose(37, write)
		for _, change := range more {
			change(w)
		}
	}
}

func TestPermittedLosses(t *testing.T) {
	t.Parallel()

	const (
		cut       = "power-cut"
		priceOf37 = "37 acknowledged messages were lost in the power cut at 1:10. " +
			"flushDiskType=ASYNC_FLUSH permits that; SYNC_FLUSH prevents it"
	)

	recent := storedAt(brokerA, 69)
	delayed := func(due int, fate history.Fate) history.LogWrite {
		return history.LogWrite{Broker: brokerA, Stored: inSecond(10), Released: inSecond(due), Fate: fate}
	}
	elect := func(w *world) {
		w.Run.Events = append(w.Run.Events, results.Event{AtMillis: 73_000, What: "master", Target: brokerA})
	}
	hasSuccessor := func(w *world) {
		w.Run.Profile.Durability = &results.Durability{Level: "replicated"}
		w.Run.Faults = []results.Fault{{Action: cut, Node: brokerA, AtMillis: 70_000, Role: "master", Ready: 1}}
	}
	timer := func(due int) history.LogWrite {
		write := delayed(due, "")
		write.IsTimer = true
		return write
	}
	discards := settings{"timerEnableRetryUntilSuccess": "false"}
	madeSynchronous := func(w *world) {
		restart := &faults.RollingRestart{Broker: settings{"flushDiskType": "SYNC_FLUSH"}}
		w.Plan.Phases[0].Events = append(w.Plan.Phases[0].Events, workloads.Event{RollingRestart: restart})
		w.Run.Events = append(w.Run.Events, results.Event{AtMillis: 1000, TookMillis: 9000, What: "rollingRestart", Target: "all nodes"})
	}
	pool := settings{"transientStorePoolEnable": "true"}
	controlled := settings{"enableControllerMode": "true"}
	replicated := settings{"enableControllerMode": "true", "allAckInSyncStateSet": "true"}

	permitted := func(name, price string, happens func(*world)) story {
		says := lines{price, "lost == 0: 0, not counting what the settings permit (37)"}
		return story{name: name, workload: longLoad, happens: happens, want: pass, says: says}
	}
	defect := func(name string, happens func(*world)) story {
		return story{name: name, workload: longLoad, happens: happens, want: fail, says: lines{"lost == 0: 37"}, omits: "permit"}
	}

	tell(t, []story{
		permitted("unflushed at a power cut", priceOf37, lossAt(cut, nil, recent)),
		permitted("left for the thorough flush", priceOf37, lossAt(cut, nil, storedAt(brokerA, 60))),
		permitted("due just before the power cut", priceOf37, lossAt(cut, nil, delayed(69, ""))),
		permitted("due while consumers are ahead of the queue", priceOf37, lossAt(cut, nil, delayed(80, history.Unlocated))),
		permitted("an earlier fault has kept the broker from flushing", priceOf37,
			lossAt(cut, nil, storedAt(brokerA, 45), func(w *world) {
				slowDisk := history.Event{Kind: history.Fault, Action: "slowDisk", Subject: brokerA, From: seconds(50), To: seconds(68)}
				w.events = append(w.events, slowDisk)
			})),
		permitted("in the transient pool at a kill", "when broker-a was killed at 1:10. transientStorePoolEnable=true permits",
			lossAt("kill", pool, recent)),
		permitted("not replicated at an election", "when broker-a got a new master at 1:13. allAckInSyncStateSet=false permits",
			lossAt("kill", controlled, recent, elect)),
		permitted("a timer is due while the disk is full", "while the disk of broker-a was full at 1:10. timerEnableRetryUntilSuccess=false",
			lossAt("fullDisk", discards, timer(72))),

		defect("a delay level is due while the disk is full", lossAt("fullDisk", discards, delayed(72, ""))),
		defect("a timer is due long after the disk was full", lossAt("fullDisk", discards, timer(100))),
		defect("the timer is to retry", lossAt("fullDisk", settings{"timerEnableRetryUntilSuccess": "true"}, timer(72))),
		defect("SYNC_FLUSH since a rolling restart", lossAt(cut, nil, recent, madeSynchronous)),
		defect("SYNC_FLUSH", lossAt(cut, settings{"flushDiskType": "SYNC_FLUSH"}, recent)),
		defect("flushed long before", lossAt(cut, nil, storedAt(brokerA, 55))),
		defect("every flush is thorough", lossAt(cut, settings{"flushCommitLogLeastPages": "0"}, storedAt(brokerA, 65))),
		defect("stored after the restart", lossAt(cut, nil, storedAt(brokerA, 76))),
		defect("on another broker", lossAt(cut, nil, storedAt(brokerB, 69))),
		defect("due during the outage, and in no queue", lossAt(cut, nil, delayed(72, ""))),
		defect("skipped long after the restart", lossAt(cut, nil, delayed(100, history.Unlocated))),
		defect("the power of a slave", lossAt(cut, settings{"brokerRole": "SLAVE"}, recent)),
		defect("a replica with every message takes over", lossAt(cut, replicated, recent, hasSuccessor, elect)),
		defect("a kill leaves the page cache", lossAt("kill", nil, recent)),
		defect("a stop empties the transient pool", lossAt("stop", pool, recent)),
		defect("committed from the transient pool", lossAt("kill", pool, storedAt(brokerA, 65))),
		defect("no election", lossAt("kill", controlled, recent)),
		defect("acknowledged by the new master", lossAt("kill", controlled, storedAt(brokerA, 74), elect)),
		defect("replicated before the election", lossAt("kill", replicated, recent, elect)),

		{
			name:     "one more is lost",
			workload: longLoad,
			happens:  lossAt(cut, nil, recent, func(w *world) { w.lose(1, storedAt(brokerA, 20)) }),
			want:     fail,
			says:     lines{priceOf37, "lost == 0: 1, not counting what the settings permit (37)"},
		},
		{
			name:     "the user's threshold counts every loss",
			workload: longLoad + "\nthresholds: [lost == 0]",
			happens:  lossAt(cut, nil, recent),
			want:     fail,
			says:     lines{priceOf37, "lost == 0: 37."},
		},
	})
}

func TestGroupSaysHowManyLossesArePermitted(t *testing.T) {
	t.Parallel()

	w := newWorld(t, longLoad)
	lossAt("power-cut", nil, storedAt(brokerA, 69))(w)
	w.lose(1, storedAt(brokerA, 20))
	w.run()

	if group := w.group("billing"); group.Lost != 38 || group.LostAsPermitted != 37 {
		t.Errorf("%d lost, %d of them as permitted", group.Lost, group.LostAsPermitted)
	}
}
