package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

var asyncMaster = map[string]string{"flushDiskType": "ASYNC_FLUSH", "brokerRole": "ASYNC_MASTER"}

// everyThirdSecond returns a change of broker b in the seconds 2, 5 and 8.
func everyThirdSecond(change func(*brokerModel)) func(int, *brokerModel) {
	return func(second int, b *brokerModel) {
		if second%3 == 2 {
			change(b)
		}
	}
}

func rejectAll(m *model, rejection results.Rejection) {
	m.b.rejected = 100
	m.b.rejection = rejection
}

func TestSymptomsAndTheirCauses(t *testing.T) {
	t.Parallel()

	noSlave := results.Rejection{Code: 1, Name: "SYSTEM_ERROR", Remark: "in-sync replicas not enough"}
	pause := func(b *brokerModel) { b.stalls = []int64{180_000, 130_000, 80_000, 30_000} }

	for name, c := range map[string]struct {
		change     func(*model)
		want, says string
	}{
		"all sends fail, because the slave is gone": {func(m *model) {
			rejectAll(m, noSlave)
			m.b.slave = results.NodeSample{Unanswered: 2, Refused: 2, Unlisted: true}
		}, "failingSends 0-10: slaveDown b b/1", "1,000 sends fail"},
		"the slave runs, but does not replicate": {func(m *model) { rejectAll(m, noSlave) },
			"failingSends 0-10: replication b b/1", "its slaves respond"},
		"a full disk": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 14, Name: "SERVICE_NOT_AVAILABLE"})
			m.b.diskUsed = 0.93
		}, "failingSends 0-10: diskFull b", "93.0% of its disk"},
		"a rejection that nobody knows": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 77, Name: "code 77", Remark: "out of coffee"})
		}, "failingSends 0-10: unexplained b", "out of coffee"},
		"a full disk at another time of the phase": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 77, Name: "code 77", Remark: "out of coffee"})
			m.b.diskUsed = 0.93
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Rejections = []results.Rejection{m.b.rejection, {Code: 14, Name: "SERVICE_NOT_AVAILABLE"}}
				run.Phases[0].Brokers[2].Errors["SERVICE_NOT_AVAILABLE"] = 5000
			}
		}, "failingSends 0-10: unexplained b", "out of coffee"},
		"all brokers reject on a busy machine": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 1, Name: "SYSTEM_ERROR", Remark: "ClassCastException"})
			m.a.rejected = m.b.rejected
			m.a.rejection = m.b.rejection
			m.finish = func(run *results.Run, _ *results.Samples) { run.Generator.MachineCPU = 1 }
		}, "failingSends 0-10: unexplained cluster", "ClassCastException"},
		"a quick failover on a busy machine": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 2, Name: "SYSTEM_BUSY"})
			second := 0
			m.finish = func(run *results.Run, samples *results.Samples) {
				run.Generator.MachineCPU = 1
				second++
				if second > 5 {
					master := slices.IndexFunc(samples.Nodes, func(n results.NodeSample) bool { return n.Name == "b" })
					samples.Nodes[master].Address = "elected:1"
				}
			}
		}, "failingSends 0-10: failover b", "elected:1 replaced b as the master"},
		"a limit that is too low": {func(m *model) {
			rejectAll(m, results.Rejection{Code: 13, Name: "MESSAGE_ILLEGAL", Setting: "maxMessageSize (4194304)"})
			m.b.settings = map[string]string{"maxMessageSize": "512"}
		}, "failingSends 0-10: setting b", "maxMessageSize=512"},
		"appends stall": {func(m *model) {
			m.a.settings = asyncMaster
			m.b.settings = asyncMaster
			m.atSecond = everyThirdSecond(func(b *brokerModel) { b.appendStall = 500_000 })
		}, "stalls 2-9: unexplained b", "3 of 3 stalls"},
		"appends stall, and stop the other threads": {func(m *model) {
			m.atSecond = everyThirdSecond(func(b *brokerModel) {
				pause(b)
				b.appendStall = 200_000
			})
		}, "stalls 2-9: unexplained b", "vmstat"},
		"collections that hardly move the mean": {func(m *model) { m.atSecond = everyThirdSecond(pause) },
			"stalls 2-9: pauses b", "up to 181 ms"},
		"one freeze": {func(m *model) {
			m.atSecond = func(second int, b *brokerModel) {
				if second == 4 {
					b.stalls = []int64{1e6, 5e5}
				}
			}
		}, "stalls 4-5: pauses b", ""},
		"one hiccup": {func(m *model) {
			m.atSecond = func(second int, b *brokerModel) {
				if second == 4 {
					pause(b)
				}
			}
		}, "", ""},
		"a late dispatch": {func(m *model) {
			m.b.wait = 900_000
			m.b.dispatch = 900_000
			m.b.clockAhead = 7e6
		}, "slowDelivery 0-10: dispatch b", ""},
		"short polling": {func(m *model) {
			m.b.wait = 500_000
			m.b.settings = map[string]string{"longPollingEnable": "false"}
		}, "slowDelivery 0-10: setting b", "longPollingEnable=false (default: true)"},
		"timers in RocksDB": {func(m *model) {
			m.b.settings = map[string]string{"timerRocksDBEnable": "true"}
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Phases[0].Operations = append(run.Phases[0].Operations, results.Operation{Name: results.OpDelivery, Count: 216})
				run.Ledger.Early = 168
				run.Ledger.Violations = []results.Violation{{Kind: results.KindEarly, Broker: "b"}}
			}
		}, "earlyDelivery 0-0: setting b", "timerRocksDBEnable=true (default: false)"},
		"another group fills the link": {func(m *model) {
			m.b.network = 90_000
			m.b.link = results.Connections{Sent: 100, MinRoundTrip: 100, RoundTrip: 95_000, Unsent: 4000}
			m.b.otherGets = 3000
		}, "slowSends 0-10: otherTraffic b", "group replay read"},
		"a few large messages of others keep the link's queue full": {func(m *model) {
			m.b.network = 100_000
			m.b.otherBytes = 5e6
		}, "slowSends 0-10: unexplained b", "for other clients"},
		"no write permission from the start": {func(m *model) {
			m.group.Exclusive = false
			m.b.queues.Write = 0
		}, "noSends 0-0: permission b", ""},
		"traffic that all brokers have": {func(m *model) {
			m.b.flush = 60_000
			m.a.otherGets = 3000
			m.b.otherGets = 3000
		}, "slowSends 0-10: disk b", ""},
		"a planned restart": {func(m *model) {
			rejectAll(m, noSlave)
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Faults = []results.Fault{{Action: "restart", Broker: "b", Role: results.RoleMaster, ForMillis: 10_000}}
			}
		}, "", ""},
		"the outage of a planned kill begins in the interval before it": {func(m *model) {
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Faults = []results.Fault{{Action: "kill", Broker: "b", Role: results.RoleMaster, AtMillis: 4001, ForMillis: 500}}
				run.Outages = []results.Outage{{
					Clients: results.Producers, Broker: "b", AtMillis: 3990, Millis: 900, Events: []results.OutageEvent{{Fault: new(0)}},
				}}
			}
		}, "", ""},
		"failures go on after a restart": {func(m *model) {
			rejectAll(m, noSlave)
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Faults = []results.Fault{{Action: "restart", Broker: "b", Role: results.RoleMaster, ForMillis: 5500}}
			}
		}, "failingSends 6-10: event b", ""},
		"a few failures do not hide late deliveries": {func(m *model) {
			m.b.rejected = 1
			m.b.rejection = results.Rejection{Code: 16, Name: "NO_PERMISSION"}
			m.b.wait = 900_000
			m.b.dispatch = 900_000
		}, "slowDelivery 0-10: dispatch b, permission b", ""},
		"sends time out while they wait for a slave that is gone": {func(m *model) {
			rejectAll(m, results.Rejection{Name: "timeout"})
			m.b.messages = 2000 // consumers receive the stored messages nevertheless
			m.b.slave = results.NodeSample{Unanswered: 2}
			m.b.settings = map[string]string{"flushDiskType": "ASYNC_FLUSH"}
		}, "failingSends 0-10: slaveDown b b/1", ""},
		"a fault of another broker excuses nothing": {func(m *model) {
			rejectAll(m, noSlave)
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Faults = []results.Fault{{Action: "restart", Broker: "a", Role: results.RoleMaster, ForMillis: 3000}}
			}
		}, "failingSends 0-10: replication b b/1", ""},
		"a strict threshold": {func(m *model) {
			m.b.flush = 5000
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Thresholds = []results.Threshold{
					{Expression: "send.p99 <= 3ms", Operation: results.OpSend},
				}
			}
		}, "slowSends 0-0: disk b", "send.p99 <= 3ms"},
	} {
		findings := diagnose(t, c.change).Findings

		var got, text string
		if len(findings) > 0 {
			first := findings[0]
			got = fmt.Sprintf("%s %d-%d: %s", first.Symptom, first.FromMillis/1000, first.ToMillis/1000, summarize(findings))
			text = first.Message().Text
		}
		if got != c.want || !strings.Contains(text, c.says) {
			t.Errorf("%s: %q, want %q with %q in: %s", name, got, c.want, c.says, text)
		}
	}
}

func TestSilenceNamesTheFormerMaster(t *testing.T) {
	t.Parallel()

	for _, refused := range []int{0, 5} {
		var master nodeEvidence
		master.add(&results.NodeSample{Address: "killed:1", Unanswered: 5, Refused: refused})
		master.add(&results.NodeSample{Address: "elected:1"})

		if text := master.describeSilence().Text; !strings.Contains(text, "killed:1") {
			t.Errorf("the evidence is %q", text)
		}
	}
}
