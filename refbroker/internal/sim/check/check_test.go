package check

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/sim/history"
)

var queue = history.Queue{Topic: "t", Broker: "g"}

// run is a hand-made history of the brokers a, b and c, with times in seconds. The faults end at 100.
type run struct{ history.History }

func seconds(s float64) history.Time { return history.Time(s * float64(time.Second)) }

func at(id, offset int64) history.Message {
	return history.Message{ID: id, Queue: queue, Offset: offset}
}

// newRun returns a correct history under controllers: a acknowledges #1 at 10 and #2 at 101, all brokers have both,
// and group "app" processes them.
func newRun() *run {
	r := &run{history.History{Healed: seconds(100), End: seconds(110), Config: history.Config{
		Replication: history.Controller, AllAck: true, InSyncReplicas: 1, MinInSyncReplicas: 1,
		FlushInterval: time.Second, CatchUpTime: 5 * time.Second, OffsetInterval: 5 * time.Second,
		Nodes:         []history.Node{{Name: "controller"}},
		Subscriptions: []history.Subscription{{Group: "app", Topic: "t", Orderly: true}},
	}}}

	for _, name := range []string{"a", "b", "c"} {
		r.Config.Nodes = append(r.Config.Nodes, history.Node{Name: name, Addr: name, Broker: "g"})
		r.Replicas = append(r.Replicas, history.Replica{Addr: name, Master: name == "a"})
	}

	r.elect(0, "a", "abc")
	r.op(history.Send, 10, "a", at(1, 0))
	r.op(history.Send, 101, "a", at(2, 1))
	r.op(history.Consume, 102, "", at(1, 0))
	r.op(history.Consume, 103, "", at(2, 1))
	r.hold("abc", 1, 2)
	return r
}

func (r *run) op(kind history.OpKind, start float64, addr string, messages ...history.Message) *history.Op {
	r.Ops = append(r.Ops, history.Op{
		Kind: kind, Start: seconds(start), End: seconds(start + 0.1), Outcome: history.OK,
		Addr: addr, Group: "app", Queue: queue, Invisible: 5 * time.Second, Messages: messages,
	})
	op := &r.Ops[len(r.Ops)-1]
	if len(messages) > 0 {
		op.Offset = messages[0].Offset
	}

	return op
}

func (r *run) fault(kind history.FaultKind, start float64, nodes string) {
	r.Faults = append(r.Faults,
		history.Fault{Kind: kind, Start: seconds(start), End: seconds(start + 2), Nodes: strings.Split(nodes, "")})
}

func (r *run) damage(kind history.FaultKind, part history.StorePart, start float64, node string) {
	r.fault(kind, start, node)
	r.Faults[len(r.Faults)-1].Part = part
}

func (r *run) elect(start float64, master, inSync string) {
	r.SyncStates = append(r.SyncStates, history.SyncState{
		At: seconds(start), Broker: "g", Master: master, MasterEpoch: int32(len(r.SyncStates) + 1), InSync: strings.Split(inSync, ""),
	})
}

// hold sets the final log of some brokers.
func (r *run) hold(brokers string, ids ...int64) {
	for _, name := range brokers {
		replica := &r.Replicas[name-'a']
		replica.Messages = nil
		for offset, id := range ids {
			replica.Messages = append(replica.Messages, at(id, int64(offset)))
		}
	}
}

// dropFirst removes #1 from a broker, and leaves #2 at its offset.
func (r *run) dropFirst(broker string) {
	replica := &r.Replicas[broker[0]-'a']
	replica.Messages = replica.Messages[1:]
}

// lose removes #1 from some brokers, so that #2 takes its offset.
func (r *run) lose(brokers string) {
	r.hold(brokers, 2)
	r.Ops[1].Messages[0].Offset = 0
}

// configure replaces the controllers by a as the configured master.
func (r *run) configure(replication history.Replication, copies int) {
	r.Config.Replication = replication
	r.Config.InSyncReplicas = copies
	r.SyncStates = nil
	r.Config.Nodes[2].Slave = true
	r.Config.Nodes[3].Slave = true
}

// sendIndirect sends #3 as a timer or a transaction.
func (r *run) sendIndirect(due float64, transactional bool) {
	r.op(history.Send, 20, "a", history.Message{ID: 3, Offset: history.NoOffset, Due: seconds(due), Transactional: transactional})
}

func (r *run) deliverIndirect(start float64) {
	r.hold("abc", 1, 2, 3)
	r.op(history.Pull, start, "a", at(3, 2))
	r.op(history.Consume, start, "", at(3, 2))
}

// wantKinds checks which kinds of anomalies a history has.
func wantKinds(t *testing.T, r *run, violated, excused []Kind) {
	t.Helper()

	report := Run(&r.History)
	var got []Kind
	for _, v := range report.Violations {
		got = append(got, v.Kind)
	}

	var gotExcused []Kind
	for _, e := range slices.Sorted(maps.Keys(report.Excused)) {
		kind, _, _ := strings.Cut(string(e), " ")
		gotExcused = append(gotExcused, Kind(kind))
	}

	if !slices.Equal(slices.Compact(got), violated) || !slices.Equal(slices.Compact(gotExcused), excused) {
		t.Errorf("got %v, excused %v; want %v, excused %v\n%s", report.Violations, report.Excused, violated, excused, r.Timeline())
	}
}

func TestFailedWrite(t *testing.T) {
	for _, row := range []struct {
		writeFailed       bool
		diskFailure, kill float64
		want              []Kind
	}{
		{true, 19, 22, nil},
		{false, 19, 22, []Kind{AbortedRead}},
		{true, 30, 32, []Kind{AbortedRead}},
		{true, 19, 105, []Kind{AbortedRead}}, // after the next acknowledged send
	} {
		r := newRun()
		send := r.op(history.Send, 20, "a", at(3, 2))
		send.Outcome = history.Fail
		send.WriteFailed = row.writeFailed
		r.hold("abc", 1, 2, 3)
		r.fault(history.DiskFailure, row.diskFailure, "a")
		r.fault(history.Kill, row.kill, "a")
		wantKinds(t, r, row.want, nil)
	}
}

func TestCorrectHistory(t *testing.T) {
	r := newRun()
	r.fault(history.PowerCut, 10.5, "abc")
	wantKinds(t, r, nil, nil)
	if report := Run(&r.History); report.Acknowledged != 2 || report.Protected != 1 {
		t.Errorf("%d of %d messages are protected, want 1 of 2", report.Protected, report.Acknowledged)
	}
}

func TestPromises(t *testing.T) {
	const powerCut, kill = history.PowerCut, history.Kill
	for _, c := range []struct {
		name    string
		excused bool
		prepare func(r *run)
	}{
		{"no fault", false, func(*run) {}},
		{"kill of all", false, func(r *run) { r.fault(kill, 10.5, "abc") }},
		{"kill of all with a transient pool", true, func(r *run) {
			r.Config.TransientPool = true
			r.fault(kill, 10.5, "abc")
		}},
		{"power cut of all", true, func(r *run) { r.fault(powerCut, 10.5, "abc") }},
		{"power cut of all before the send", false, func(r *run) { r.fault(powerCut, 7, "abc") }},
		{"power cut of all after the flush", false, func(r *run) { r.fault(powerCut, 12, "abc") }},
		{"a pause delays the flush", true, func(r *run) {
			r.fault(history.Pause, 10.5, "abc")
			r.fault(powerCut, 13, "abc")
		}},
		{"power cut of all with SYNC_FLUSH", false, func(r *run) {
			r.Config.SyncFlush = true
			r.fault(powerCut, 10.5, "abc")
		}},
		{"one member is spared", false, func(r *run) { r.fault(powerCut, 10.5, "ab") }},
		{"all members are erased", true, func(r *run) {
			r.elect(5, "a", "ab")
			r.fault(powerCut, 10.5, "a")
			r.damage(history.BitFlip, history.CommitLog, 50, "b")
		}},
		{"too few members", false, func(r *run) {
			r.Config.MinInSyncReplicas = 2
			r.elect(5, "a", "a")
			r.fault(powerCut, 10.5, "a")
		}},
		{"failover with all acks", false, func(r *run) {
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"failover with one ack", true, func(r *run) {
			r.Config.AllAck = false
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"late failover with one ack", false, func(r *run) {
			r.Config.AllAck = false
			r.elect(20, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"unclean election", true, func(r *run) {
			r.Config.UncleanElection = true
			r.elect(5, "a", "a")
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"unclean election that nobody allowed", false, func(r *run) {
			r.elect(5, "a", "a")
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"unclean election by the operator", true, func(r *run) {
			r.fault(history.ElectUnclean, 10.5, "abc")
			r.elect(5, "a", "a")
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"unclean election after the operator's", false, func(r *run) {
			r.fault(history.ElectUnclean, 1, "abc")
			r.elect(2, "a", "a")
			r.elect(5, "a", "a")
			r.elect(11, "b", "b")
			r.elect(50, "a", "abc")
		}},
		{"clean election where unclean ones are allowed", false, func(r *run) {
			r.Config.UncleanElection = true
			r.elect(11, "b", "ab")
			r.elect(50, "a", "abc")
		}},
		{"ASYNC_MASTER is erased", true, func(r *run) {
			r.configure(history.AsyncMaster, 1)
			r.fault(powerCut, 10.5, "a")
		}},
		{"its slaves are erased", false, func(r *run) {
			r.configure(history.AsyncMaster, 1)
			r.fault(powerCut, 10.5, "bc")
		}},
		{"SYNC_MASTER is erased", false, func(r *run) {
			r.configure(history.SyncMaster, 2)
			r.fault(powerCut, 10.5, "a")
		}},
		{"with a slave", true, func(r *run) {
			r.configure(history.SyncMaster, 2)
			r.fault(powerCut, 10.5, "ac")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRun()
			r.lose("abc")
			c.prepare(r)
			if c.excused {
				wantKinds(t, r, nil, []Kind{Lost})
			} else {
				wantKinds(t, r, []Kind{Lost}, nil)
			}
		})
	}
}

// TestRules breaks each rule, and then adds the fault that excuses it, if there is one.
func TestRules(t *testing.T) {
	fault := func(kind history.FaultKind, start float64, nodes string) func(*run) {
		return func(r *run) { r.fault(kind, start, nodes) }
	}

	flip := func(part history.StorePart, start float64, node string) func(*run) {
		return func(r *run) { r.damage(history.BitFlip, part, start, node) }
	}

	unknownSend := func(r *run) { r.op(history.Send, 20, "a", at(3, history.NoOffset)).Outcome = history.Unknown }
	offsets := func(r *run, response int64) {
		r.op(history.CommitOffset, 20, "a").Offset = 1
		r.op(history.CommitOffset, 30, "a").Offset = 2
		r.op(history.QueryOffset, 50, "a").Offset = response
	}

	for _, c := range []struct {
		name           string
		kind           Kind
		breach, excuse func(r *run)
	}{
		{"only on slaves", Conflict, func(r *run) {
			r.dropFirst("a")
			r.configure(history.SyncMaster, 2)
		}, flip(history.CommitLog, 50, "a")},
		{"two messages at one offset", Conflict, func(r *run) {
			unknownSend(r)
			r.op(history.Pull, 21, "a", at(3, 1))
		}, fault(history.PowerCut, 21.5, "abc")},
		{"read before a failover", Conflict, func(r *run) {
			unknownSend(r)
			r.op(history.Pull, 21, "a", at(3, 1))
			r.elect(22, "b", "b")
			r.elect(50, "a", "abc")
		}, func(r *run) { r.Config.AllAck = false }},
		{"on a slave", Divergent, func(r *run) {
			unknownSend(r)
			r.configure(history.AsyncMaster, 1)
			r.hold("b", 1, 3, 2)
		}, fault(history.PowerCut, 21, "a")},
		{"stored twice", Duplicate, func(r *run) {
			r.hold("abc", 1, 2, 1)
			flip(history.CommitLog, 50, "a")(r)
		}, nil},
		{"in a queue", Reordered, func(r *run) {
			r.hold("abc", 2, 1)
			r.Ops[0].Messages[0].Offset = 1
			r.Ops[1].Messages[0].Offset = 0
		}, nil},
		{"for a group", Reordered, func(r *run) {
			r.Ops[0].Messages[0].Key = "k"
			r.Ops[1].Messages[0].Key = "k"
			r.Ops[2].Start = seconds(104)
		}, nil},
		{"never elected", TwoMasters, func(r *run) { r.Ops[0].Addr = "b" }, nil},
		{"deposed", TwoMasters, func(r *run) {
			r.elect(5, "b", "abc")
			r.Ops[0].Addr = "b"
		}, nil},
		{"deposed by the operator", TwoMasters, func(r *run) {
			r.fault(history.ElectMaster, 97, "b")
			r.elect(98, "b", "abc")
			r.Ops[0].Addr = "b"
			r.Ops[0].Start = seconds(99)
			r.Ops[0].End = seconds(99.1)
		}, func(r *run) { r.Config.AllAck = false }},
		{"never sent", AbortedRead, func(r *run) { r.op(history.Pull, 21, "a", at(3, 1)) }, nil},
		{"rejected", AbortedRead, func(r *run) {
			r.op(history.Send, 20, "a", at(3, 2)).Outcome = history.Fail
			r.hold("abc", 1, 2, 3)
		}, nil},
		{"rolled back", Uncommitted, func(r *run) {
			r.sendIndirect(0, true)
			r.op(history.Rollback, 21, "a", at(3, 0))
			r.deliverIndirect(105)
		}, nil},
		{"before the commit", Uncommitted, func(r *run) {
			r.sendIndirect(0, true)
			r.op(history.Commit, 106, "a", at(3, 0))
			r.deliverIndirect(105)
		}, nil},
		{"timer", Early, func(r *run) {
			r.sendIndirect(107, false)
			r.deliverIndirect(105)
		}, func(r *run) {
			r.fault(history.ClockJump, 50, "a")
			r.Faults[0].Jump = time.Minute
		}},
		{"body", Corrupt, func(r *run) {
			r.op(history.Pull, 21, "a", at(1, 0)).Messages[0].Corrupt = true
			flip(history.CommitLog, 15, "a")(r)
		}, nil},
		{"in a pull", Skipped, func(r *run) { r.op(history.Pull, 102, "a", at(2, 1)).Offset = 0 }, flip(history.CommitLog, 15, "a")},
		{"in a log", Skipped, func(r *run) {
			unknownSend(r)
			r.Replicas[1].Messages = append(r.Replicas[1].Messages, at(3, 5))
		}, nil},
		{"invisible", Redelivered, func(r *run) {
			r.op(history.Pop, 20, "a", at(1, 0))
			r.op(history.Pop, 24, "a", at(1, 0))
		}, fault(history.Kill, 21, "a")},
		{"acknowledged", Redelivered, func(r *run) {
			r.op(history.Pop, 20, "a", at(1, 0))
			r.op(history.Ack, 21, "a", at(1, 0))
			r.op(history.Pop, 40, "a", at(1, 0))
		}, fault(history.Kill, 22, "a")},
		{"and its retry at once", Redelivered, func(r *run) {
			r.op(history.Pop, 40, "a", at(1, 0), history.Message{ID: 1, Queue: queue, Offset: history.NoOffset, Retry: true})
		}, fault(history.Kill, 11, "a")},
		{"went back", StaleOffset, func(r *run) { offsets(r, 1) }, fault(history.Kill, 31, "a")},
		{"deleted tables", StaleOffset, func(r *run) { offsets(r, 1) }, func(r *run) {
			r.damage(history.DeleteFile, history.Tables, 48, "a")
		}},
		{"too high", InventedOffset, func(r *run) { offsets(r, 3) }, nil},
		{"no send", Unavailable, func(r *run) { r.Ops[1].Outcome = history.Unknown }, nil},
		{"late send", Unavailable, func(r *run) { r.Ops[1].End += RecoveryTime }, nil},
		{"two masters at the end", Unavailable, func(r *run) { r.Replicas[1].Master = true }, nil},
		{"dead slave", Unavailable, func(r *run) { r.Replicas[1] = history.Replica{Addr: "b", Error: "refused"} }, nil},
		{"timer", Undelivered, func(r *run) { r.sendIndirect(30, false) }, fault(history.PowerCut, 20.5, "abc")},
		{"unchecked transaction", Undelivered, func(r *run) { r.sendIndirect(0, true) }, nil},
		{"to a group", Undelivered, func(r *run) {
			r.Ops[2].Outcome = history.Fail
			r.op(history.SendBack, 20, "a", at(1, 0))
		}, fault(history.PowerCut, 20.5, "abc")},
		{"to a group after its delay", Undelivered, func(r *run) {
			r.Ops[2].Outcome = history.Fail
			r.op(history.SendBack, 20, "a", at(1, 0))
		}, func(r *run) { r.GivenUp = []history.Event{{At: 50 * time.Second, Node: "a"}} }},
		{"to a group that has skipped a damaged record", Undelivered, func(r *run) {
			r.Ops[3].Outcome = history.Fail
			r.GivenUp = []history.Event{{At: 20 * time.Second, Node: "a"}}
			r.op(history.CommitOffset, 30, "a").Offset = 2
		}, flip(history.CommitLog, 50, "a")},
		{"ahead of its master", Lagging, func(r *run) {
			r.configure(history.AsyncMaster, 1)
			r.Replicas[2].Messages = r.Replicas[2].Messages[1:]
		}, flip(history.CommitLog, 50, "a")},
		{"starts at the last file", Lagging, func(r *run) {
			r.configure(history.AsyncMaster, 1)
			r.Replicas[2].Messages = r.Replicas[2].Messages[1:]
			flip(history.WholeStore, 50, "c")(r)
		}, func(r *run) { r.Config.SyncFromLastFile = true }},
		{"after damage", Lagging, func(r *run) {
			r.dropFirst("c")
			flip(history.CommitLog, 50, "c")(r)
		}, nil},
	} {
		t.Run(string(c.kind)+"/"+c.name, func(t *testing.T) {
			r := newRun()
			c.breach(r)
			wantKinds(t, r, []Kind{c.kind}, nil)
			if c.excuse != nil {
				c.excuse(r)
				wantKinds(t, r, nil, []Kind{c.kind})
			}
		})
	}
}

// A commit to a slave may be undone, but does not excuse the loss of an earlier commit to the master.
func TestCommitToSlave(t *testing.T) {
	r := newRun()
	r.op(history.CommitOffset, 20, "a").Offset = 1
	r.op(history.CommitOffset, 30, "b").Offset = 2
	query := r.op(history.QueryOffset, 50, "a")
	query.Offset = 1
	wantKinds(t, r, nil, nil)
	query.Offset = 0
	wantKinds(t, r, []Kind{StaleOffset}, nil)
}

func TestLease(t *testing.T) {
	r := newRun()
	r.Config.AllAck = false
	r.elect(9, "b", "b")
	r.elect(50, "a", "abc")
	wantKinds(t, r, nil, nil)
	r.lose("abc")
	wantKinds(t, r, []Kind{TwoMasters}, []Kind{Lost})
	r.fault(history.ElectMaster, 8, "b")
	wantKinds(t, r, nil, []Kind{Lost, TwoMasters})
}

// TestRecommendedSettingsExcuseNothing loses a message to faults that excuse the loss with any other settings.
func TestRecommendedSettingsExcuseNothing(t *testing.T) {
	r := newRun()
	r.lose("abc")

	for _, node := range []string{"a", "b", "c"} {
		r.damage(history.DeleteFile, history.WholeStore, 50, node)
	}

	r.Config.SyncFlush = true
	wantKinds(t, r, nil, []Kind{Lost})
	r.Config.MinInSyncReplicas = 2
	wantKinds(t, r, []Kind{Lost}, nil)
}

func TestDocumentedPromises(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}

	table := "| configuration | an acknowledged message is lost only if |\n|---|---|\n"
	for _, p := range promises {
		var hazards []string
		for _, h := range p.lostBy {
			hazards = append(hazards, h.text)
		}
		table += "| " + p.config + " | " + strings.Join(hazards, "; or ") + " |\n"
	}

	for _, want := range []string{table + "\n", "Within " + strings.TrimSuffix(RecoveryTime.String(), "m0s") + " minutes"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/reference/guarantees.md lacks:\n%s", want)
		}
	}
}
