package diagnosis

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// model is a run of ten seconds in which each of two brokers gets 1,000 messages. Times are in microseconds.
type model struct {
	a, b     brokerModel
	lateness int64
	noise    int64 // of the name server's probes
	group    results.GroupTopology
	finish   func(*results.Run, *results.Samples)
}

// brokerModel has a slave and one queue, which has a member of its own.
type brokerModel struct {
	network, queue, flush, replication int64
	stalls                             []int64 // of some of its 20 probes
	clockAhead                         int64
	headWait                           float64
	retransmitted, kernelRoundTrip     int64
	messages, wait, processing         int64
	queues                             results.QueueCounts
	slaveFrozen                        bool
}

func (m *model) record(t *testing.T) *results.Record {
	run := results.Run{
		Profile: results.Profile{Kind: "external"}, Ledger: results.Ledger{Groups: []results.GroupLedger{{Name: "g"}}},
	}
	phase := results.Phase{Name: "load", EndMillis: 10_000}
	all := results.Operation{Name: results.OpSend, Planned: 2000, Count: 2000, Completed: 2000, Sends: 2000, Rate: 200}
	route := results.TopicRoute{Name: "t", Brokers: map[string]results.QueueCounts{}}
	point := results.Point{Phase: "load"}

	s := results.Samples{
		Nodes:       []results.NodeSample{{Name: "n", Role: results.RoleNameServer, RoundTrips: []int64{100, 100 + 2*m.noise}}},
		Connections: map[string]results.Connections{}, ReplicationLag: map[string]int64{}, Lateness: map[string]int64{},
		Topology: &results.Topology{
			Masters: []string{"a", "b"}, Topics: []results.TopicRoute{route}, Groups: []results.GroupTopology{m.group},
		},
	}

	for member, b := range []brokerModel{m.a, m.b} {
		name := s.Topology.Masters[member]
		trips := slices.Repeat([]int64{b.network}, 20)
		for i, stall := range b.stalls {
			trips[i] += stall
			b.queue += stall / 20
		}

		latency := m.lateness + b.network + b.queue + max(b.flush, b.replication)
		send := results.Operation{
			Name: results.OpSend, Broker: name, Planned: 1000, Count: 1000, Completed: 1000, CompletedBytes: 800_000,
		}
		send.Latency, all.Latency.Mean = results.Latency{Count: 1000, Mean: float64(latency)}, all.Latency.Mean+float64(latency)/2
		phase.Brokers = append(phase.Brokers, send,
			results.Operation{
				Name: results.OpReceive, Broker: name, Latency: results.Latency{Count: 1000, Mean: float64(latency + b.wait)},
			})
		point.SetOp(name, results.OpSend, results.OpPoint{Count: 1000})
		run.Nodes = append(run.Nodes,
			results.Node{Address: name, Settings: map[string]string{"flushDiskType": "SYNC_FLUSH", "brokerRole": "SYNC_MASTER"}})
		slave := results.NodeSample{Name: name + "/1", Role: results.RoleSlave, Broker: name}
		if b.slaveFrozen {
			slave.Unanswered = 20
		}

		s.Nodes = append(s.Nodes, slave,
			results.NodeSample{Name: name, Role: results.RoleMaster, Broker: name, Address: name, RoundTrips: trips,
				Stats: map[string]float64{results.StatSendQueueWait: b.headWait, results.StatUnflushed: float64(b.flush / 10)}})
		s.Connections[name] = results.Connections{Sent: 1000, Retransmitted: b.retransmitted, MinRoundTrip: b.kernelRoundTrip}
		s.ReplicationLag[name] = b.replication / 10
		s.Lateness[name] = m.lateness
		route.Brokers[name] = b.queues
		n := b.messages
		fastest := b.clockAhead + b.network/2
		s.Deliveries = append(s.Deliveries,
			results.DeliverySample{Phase: "load", Group: "g", Member: member, Broker: name, DeliveryTimes: results.DeliveryTimes{
				Count: n, Latency: n * (latency + b.wait), Processing: n * b.processing,
				Stored: n, UntilStored: n * (fastest + m.lateness + b.queue - 500), MinUntilStored: fastest - 1000,
			}})
	}

	all.ServiceTime = results.Latency{Count: 2000, Mean: all.Latency.Mean - float64(m.lateness)}
	phase.Operations = []results.Operation{all}
	run.Generator.Lateness = results.Latency{Count: 2000, Mean: float64(m.lateness)}
	run.Phases = []results.Phase{phase}
	m.finish(&run, &s)
	point.Samples = s
	rec := &results.Record{Dir: t.TempDir(), Run: run}
	line, err := json.Marshal(point)
	if err == nil {
		err = os.WriteFile(filepath.Join(rec.Dir, results.TimelineFile), append(line, '\n'), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	return rec
}

func diagnose(t *testing.T, change func(*model)) results.Diagnosis {
	b := brokerModel{
		network: 200, flush: 800, replication: 400, messages: 1000, wait: 700, queues: results.QueueCounts{Write: 1, Read: 1},
	}
	m := &model{a: b, b: b, lateness: 100, finish: func(*results.Run, *results.Samples) {},
		group: results.GroupTopology{Name: "g", Topic: "t", Members: 2, Threads: 2, Exclusive: true}}
	change(m)
	return Of(m.record(t))
}

func withoutRights(run *results.Run, s *results.Samples) {
	run.Nodes = nil
	s.ReplicationLag = nil
	for i := range s.Nodes {
		s.Nodes[i].Stats = nil
	}
}

func TestFindings(t *testing.T) {
	t.Parallel()

	starved := slices.Repeat([]int64{40_000}, 15)
	for name, c := range map[string]struct {
		change func(*model)
		want   string
	}{
		"healthy": {func(*model) {}, ""},
		"noisy machine": {func(m *model) {
			m.noise = 12_000
			m.a.stalls = starved[:8]
			m.b.stalls = starved
		}, ""},
		"a backlog in the plan": {func(m *model) {
			m.a.wait = 9e6
			m.a.processing = 1000
		}, ""},
		"disk": {func(m *model) {
			m.b.flush = 60_000
			m.b.clockAhead = -3e9
		}, "disk b"},
		"all disks": {func(m *model) {
			m.a.flush = 50_000
			m.b.flush = 60_000
		}, "disk cluster"},
		"disk without rights": {func(m *model) {
			m.b.flush = 60_000
			m.finish = withoutRights
		}, "unexplained b"},
		"slave's link": {func(m *model) { m.a.replication = 60_000 }, "replication a a/1"},
		"frozen slave": {func(m *model) {
			m.a.replication = 2e6
			m.a.slaveFrozen = true
		}, "slaveDown a a/1"},
		"network and disk": {func(m *model) {
			m.b.network = 60_000
			m.b.flush = 30_000
		}, "networkDelay b, disk b"},
		"loss": {func(m *model) {
			m.a.retransmitted = 40
			m.a.queue = 30_000
		}, "packetLoss a"},
		"CPU": {func(m *model) {
			m.b.stalls = starved
			m.b.flush = 20_000
		}, "brokerCPU b"},
		"CPU for every probe": {func(m *model) {
			m.b.network = 10_000
			m.b.kernelRoundTrip = 50
			m.b.stalls = slices.Repeat([]int64{12_000}, 15)
			m.b.flush = 60_000
		}, "brokerCPU b"},
		"pauses": {func(m *model) { m.b.stalls = []int64{400_000, 200_000, 50_000} }, "pauses b"},
		"send threads": {func(m *model) {
			m.a.queue = 150_000
			m.a.headWait = 140
		}, "sendThreads a"},
		"one just above the limit": {func(m *model) {
			m.noise = 30_000
			m.a.queue = 110_000
			m.b.queue = 90_000
		}, "unexplained cluster"},
		"a queue on the way": {func(m *model) { m.a.queue = 150_000 }, "unexplained a"},
		"generator":          {func(m *model) { m.lateness = 50_000 }, "generator generator"},
		"consumer threads": {func(m *model) {
			m.a.wait = 1e6
			m.a.processing = 25_000
			m.b = m.a
		}, "consumerThreads g"},
		"slow member": {func(m *model) {
			m.b.wait = 1e6
			m.b.processing = 25_000
			m.a.processing = 2000
		}, "slowMember g 1"},
		"hot queue": {func(m *model) {
			m.a.wait = 1e6
			m.a.processing = 25_000
			m.b.processing = 25_000
			m.b.messages = 100
		}, "hotQueue t a/0"},
		"idle members rank last": {func(m *model) {
			m.group.Members = 5
			m.a.flush = 20_000
		}, "disk a, idleMembers g"},
		"at most three": {func(m *model) {
			m.group.Members = 5
			m.a.flush = 20_000
			m.b.queues.Write = 6
		},
			"unreadableQueues t, disk a, unevenRoute t"},
		"proxy": {func(m *model) {
			m.a.queue = 40_000
			m.b.queue = 40_000
			m.finish = func(run *results.Run, s *results.Samples) {
				run.Profile.Endpoints = []string{"p"}
				s.Nodes = append(s.Nodes, results.NodeSample{Name: "p", Role: results.RoleProxy, RoundTrips: []int64{300, 40_000, 80_000}})
			}
		}, "proxy p"},
		"sends in flight": {func(m *model) {
			m.finish = func(_ *results.Run, s *results.Samples) {
				s.SendWindows = []results.SendWindow{{Phase: "load", ByMax: 9, ByTarget: 1, CPUs: 2}}
			}
		}, "generator generator"},
		"the generator's CPU": {func(m *model) {
			m.finish = func(_ *results.Run, s *results.Samples) {
				s.SendWindows = []results.SendWindow{{Phase: "load", ByTarget: 9, CPU: 1.9, CPUs: 2}}
			}
		}, "generator generator"},
		"a batch is one send": {func(m *model) {
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Profile.Kind = "go"
				run.Calibration = &results.Calibration{LoopbackPerSec: 210}
				run.Phases[0].Operations[0].Sends = 200
			}
		}, ""},
		"limits of this machine": {func(m *model) {
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Profile.Kind = "go"
				run.Calibration = &results.Calibration{LoopbackPerSec: 210, AppendBytesSec: 100}
				run.Phases[0].Operations[0].CompletedBytes = 900
			}
		}, "generator generator, disk cluster"},
		"limits of another machine": {func(m *model) {
			m.finish = func(run *results.Run, _ *results.Samples) {
				run.Calibration = &results.Calibration{LoopbackPerSec: 210}
			}
		}, ""},
		"no samples": {func(m *model) {
			m.a.flush = 60_000
			m.finish = func(_ *results.Run, s *results.Samples) { *s = results.Samples{} }
		}, "unexplained a"},
	} {
		var got []string
		for _, f := range diagnose(t, c.change).Findings {
			got = append(got, strings.TrimSpace(fmt.Sprint(f.Cause, " ", f.Where, " ", f.Part)))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestBreakdown(t *testing.T) {
	t.Parallel()

	d := diagnose(t, func(m *model) {
		m.b.network = 3000
		m.b.queue = 7000
		m.b.flush = 20_000
		m.b.processing = 900
		m.b.clockAhead = 5e6
	})

	for i, want := range []string{
		"{load a [{[generator] 100} {[network] 200} {[queue store replication] 800}] [{[delivery consumer] 700} {[processing] 0}]}",
		"{load b [{[generator] 100} {[network] 3000} {[queue] 7000} {[store replication] 20000}] [{[delivery consumer] 700} " +
			"{[processing] 900}]}",
	} {
		if got := fmt.Sprint(d.Breakdown[i]); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}

	d = diagnose(t, func(m *model) { m.finish = withoutRights })
	if !strings.Contains(d.Limitation.Text, "admin rights") {
		t.Errorf("the limitation is %q", d.Limitation)
	}
}

func TestChangesOfTheRoute(t *testing.T) {
	t.Parallel()

	topology := func(queues ...int) *results.Topology {
		route := results.TopicRoute{Name: "t", Brokers: map[string]results.QueueCounts{}}
		for i, n := range queues {
			route.Brokers[fmt.Sprint(i)] = results.QueueCounts{Write: n, Read: n}
		}
		return &results.Topology{Masters: []string{"0", "1"}, Topics: []results.TopicRoute{route},
			Groups: []results.GroupTopology{{Topic: "t", Members: 4, Exclusive: true}}}
	}
	if found := OfTopology(topology(2, 2), topology(8, 8)); len(found) != 1 || found[0].Cause != results.CauseRouteChange {
		t.Errorf("a topic that grew: %+v", found)
	}
	if found := OfTopology(topology(2, 2), topology(2)); len(found) != 0 {
		t.Errorf("a failover: %+v", found)
	}
}

func TestDescribeSettings(t *testing.T) {
	t.Parallel()

	node := func(name, id, flush string) results.Node {
		return results.Node{Name: name, Settings: map[string]string{"brokerId": id, "flushDiskType": flush, "listenPort": name}}
	}

	nodes := []results.Node{node("a", "0", "SYNC_FLUSH"), node("a/1", "1", "ASYNC_FLUSH"), node("b", "0", "ASYNC_FLUSH")}
	if got := DescribeSettings(nodes).Text; !strings.HasSuffix(got,
		": flushDiskType=ASYNC_FLUSH on b; flushDiskType=SYNC_FLUSH on a") ||
		!DescribeSettings(nodes[:2]).IsZero() {
		t.Error(got)
	}
}
