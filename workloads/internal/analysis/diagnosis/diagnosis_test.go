package diagnosis

import (
	"encoding/json"
	"fmt"
	"maps"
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
	// atSecond changes broker b for one second.
	atSecond func(second int, b *brokerModel)
	// finish is called for each second, after the run is complete.
	finish func(*results.Run, *results.Samples)
}

// brokerModel has a slave and one queue, which has a member of its own.
type brokerModel struct {
	network, queue, flush, replication int64
	stalls                             []int64 // of some of its 20 probes in a second; sends wait as they do
	appendStall                        int64   // for which one append keeps all sends waiting
	clockAhead                         int64
	headWait                           float64
	link                               results.Connections
	messages, wait, processing         int64
	dispatch                           int64 // the part of wait before a message is in the consume queue
	queues                             results.QueueCounts
	slave                              results.NodeSample
	settings                           map[string]string

	rejected              int64 // of its 100 sends in a second
	rejection             results.Rejection
	diskUsed              float64
	otherGets, otherBytes int64 // in a second
}

// times returns the mean time before the store, and the typical, mean and longest latency of a send.
func (b *brokerModel) times(lateness int64) (queue, typical, mean, longest int64) {
	stalls := slices.Concat(b.stalls, make([]int64, 20-len(b.stalls)))
	slices.Sort(stalls)

	queue = b.queue + b.appendStall*b.appendStall/2e6
	for _, stall := range stalls {
		queue += stall / 20
	}

	rest := lateness + b.network + max(b.flush, b.replication)
	return queue, rest + b.queue + stalls[10], rest + queue, rest + b.queue + max(stalls[19], b.appendStall)
}

// addSecond adds one second of a broker to its point.
func (m *model) addSecond(point *results.Point, member int, b *brokerModel) {
	name := string(rune('a' + member))
	second := point.EndMillis / 1000
	queue, typical, mean, longest := b.times(m.lateness)
	n := (b.messages - 10*b.rejected) / 10

	point.SetOp(name, results.OpSend, results.OpPoint{
		Count: 100 - b.rejected, Errors: b.rejected, Bytes: 80_000, P50: typical, Mean: mean, Max: longest,
	})
	point.SetOp(name, results.OpReceive, results.OpPoint{Count: n, Mean: mean + b.wait, Max: longest + b.wait})
	point.Rejections[b.rejection.Key()] += b.rejected

	master := results.NodeSample{
		Name: name, Role: results.RoleMaster, Broker: name, Address: name,
		RoundTrips: slices.Repeat([]int64{b.network}, 20),
		NewestAges: []int64{5000 + b.dispatch - b.clockAhead},
		Stats: map[string]float64{
			results.StatSendQueueWait: b.headWait,
			results.StatUnflushed:     float64(b.flush / 10),
			results.StatDiskUsage:     b.diskUsed,
			results.StatPuts:          float64(second * 100),
			results.StatPutBytes:      float64(second * (100_000 + b.otherBytes)),
			results.StatGets:          float64(second * (n + b.otherGets)),
		},
	}
	for i, stall := range b.stalls {
		master.RoundTrips[i] += stall
	}
	if b.otherGets > 0 {
		master.OtherTraffic = []results.Traffic{{Topic: "history", Group: "replay", BytesPerSecond: 1e6}}
	}

	slave := b.slave
	slave.Name = name + "/1"
	slave.Role = results.RoleSlave
	slave.Broker = name

	s := &point.Samples
	s.Nodes = append(s.Nodes, slave, master)
	s.Connections[name] = b.link
	s.ReplicationLag[name] = b.replication / 10
	s.Lateness[name] = m.lateness

	fastest := b.clockAhead + b.network/2
	times := results.DeliveryTimes{
		Count: n, Latency: n * (mean + b.wait), Processing: n * b.processing,
		Stored: n, UntilStored: n * (fastest + m.lateness + queue - 500), MinUntilStored: fastest - 1000,
		MaxAfterStored: b.wait + max(b.flush, b.replication, b.appendStall) - b.clockAhead,
	}
	s.ByBroker = append(s.ByBroker, results.DeliverySample{Group: "g", Broker: name, DeliveryTimes: times})
	s.Deliveries = append(s.Deliveries,
		results.DeliverySample{Phase: "load", Group: "g", Member: member, Broker: name, DeliveryTimes: times})
}

// timeline returns the points of the run.
func (m *model) timeline() (points []results.Point) {
	for second := range 10 {
		point := results.Point{
			Phase: "load", EndMillis: int64(second+1) * 1000, SpanMillis: 1000, LateMicros: m.lateness, Rejections: map[string]int64{},
		}
		route := results.TopicRoute{Name: "t", Brokers: map[string]results.QueueCounts{"a": m.a.queues, "b": m.b.queues}}
		point.Samples = results.Samples{
			Nodes:       []results.NodeSample{{Name: "n", Role: results.RoleNameServer, RoundTrips: []int64{100, 100 + 2*m.noise}}},
			Connections: map[string]results.Connections{}, ReplicationLag: map[string]int64{}, Lateness: map[string]int64{},
			Topology: &results.Topology{
				Masters: []string{"a", "b"}, Topics: []results.TopicRoute{route}, Groups: []results.GroupTopology{m.group},
			},
		}

		b := m.b
		m.atSecond(second, &b)
		m.addSecond(&point, 0, &m.a)
		m.addSecond(&point, 1, &b)
		points = append(points, point)
	}
	return points
}

// sumUp returns an operation of a broker over all points.
func sumUp(points []results.Point, broker, operation, errorName string) results.Operation {
	sum := results.Operation{Name: operation, Broker: broker, Errors: map[string]int64{}}
	var latency mean
	for _, point := range points {
		o := point.Brokers[broker][operation]
		latency = latency.plus(float64(o.Mean), float64(o.Count))
		sum.Count += o.Count
		sum.Errors[errorName] += o.Errors
	}

	sum.Latency = results.Latency{Count: sum.Count, Mean: latency.value()}
	return sum
}

func (m *model) record(t *testing.T) *results.Record {
	run := results.Run{
		Profile: results.Profile{Kind: "external"}, Ledger: results.Ledger{Groups: []results.GroupLedger{{Name: "g"}}},
	}
	phase := results.Phase{Name: "load", EndMillis: 10_000}
	all := results.Operation{Name: results.OpSend, Planned: 2000, Count: 2000, Completed: 2000, Sends: 2000, Rate: 200}
	points := m.timeline()

	for member, b := range []brokerModel{m.a, m.b} {
		name := string(rune('a' + member))
		sends := sumUp(points, name, results.OpSend, b.rejection.Name)
		all.Latency.Mean += sends.Latency.Mean / 2
		phase.Brokers = append(phase.Brokers, sends, sumUp(points, name, results.OpReceive, ""))

		settings := map[string]string{"flushDiskType": "SYNC_FLUSH", "brokerRole": "SYNC_MASTER", "listenPort": name}
		maps.Copy(settings, b.settings)
		run.Nodes = append(run.Nodes, results.Node{Address: name, Settings: settings})
		if b.rejection.Code != 0 {
			run.Rejections = append(run.Rejections, b.rejection)
		}
	}

	all.ServiceTime = results.Latency{Count: 2000, Mean: all.Latency.Mean - float64(m.lateness)}
	phase.Operations = []results.Operation{all}
	run.Generator.Lateness = results.Latency{Count: 2000, Mean: float64(m.lateness)}
	run.Phases = []results.Phase{phase}

	var lines []byte
	for _, point := range points {
		m.finish(&run, &point.Samples)
		line, err := json.Marshal(point)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(append(lines, line...), '\n')
	}

	rec := &results.Record{Dir: t.TempDir(), Run: run}
	if err := os.WriteFile(filepath.Join(rec.Dir, results.TimelineFile), lines, 0o600); err != nil {
		t.Fatal(err)
	}
	return rec
}

func diagnose(t *testing.T, change func(*model)) results.Diagnosis {
	b := brokerModel{
		network: 200, flush: 800, replication: 400, messages: 1000, wait: 700, queues: results.QueueCounts{Write: 1, Read: 1},
		link: results.Connections{Sent: 100},
	}
	m := &model{a: b, b: b, lateness: 100, finish: func(*results.Run, *results.Samples) {}, atSecond: func(int, *brokerModel) {},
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
			m.finish = func(run *results.Run, _ *results.Samples) { run.Events = []results.Event{{What: "pause", Group: "g"}} }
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
			m.a.slave.Unanswered = 2
		}, "slaveDown a a/1"},
		"network and disk": {func(m *model) {
			m.b.network = 60_000
			m.b.flush = 30_000
		}, "networkDelay b, disk b"},
		"loss": {func(m *model) {
			m.a.link.Retransmitted = 4
			m.a.queue = 30_000
		}, "packetLoss a"},
		"CPU": {func(m *model) {
			m.b.stalls = starved
			m.b.flush = 20_000
		}, "brokerCPU b"},
		"CPU for every probe": {func(m *model) {
			m.b.network = 10_000
			m.b.link.MinRoundTrip = 50
			m.b.stalls = slices.Repeat([]int64{12_000}, 15)
			m.b.flush = 60_000
		}, "brokerCPU b"},
		"pauses": {func(m *model) { m.b.stalls = []int64{400_000, 200_000, 50_000} }, "pauses b"},
		"send threads": {func(m *model) {
			m.a.queue = 150_000
			m.a.headWait = 140
		}, "sendThreads a"},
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
			m.finish = func(run *results.Run, s *results.Samples) {
				run.Nodes = nil
				*s = results.Samples{}
			}
		}, "unexplained a"},
	} {
		if got := summarize(diagnose(t, c.change).Findings); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// summarize returns the causes and places of findings.
func summarize(findings []results.Finding) string {
	var all []string
	for _, f := range findings {
		all = append(all, strings.TrimSpace(fmt.Sprint(f.Cause, " ", f.Where, " ", f.Part)))
	}
	return strings.Join(all, ", ")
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
