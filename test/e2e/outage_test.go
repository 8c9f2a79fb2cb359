//go:build e2e || java || soak

package e2e

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// probe sends a message every 10 ms with the driver wire, and keeps the times of the acknowledgements. It shares no
// measuring code with a run.
type probe struct {
	mu   sync.Mutex
	acks map[string][]time.Time // by broker
}

func startProbe(t *testing.T, cluster profiles.Cluster) *probe {
	t.Helper()

	options := wire.Options{NameServers: cluster.NameServers(), Log: slog.New(slog.DiscardHandler)}
	admin, err := wire.NewAdmin(options)
	harness.Must(t, err)
	defer admin.Close()

	_, err = admin.CreateTopics(t.Context(), []string{"probe"}, 1, "")
	harness.Must(t, err)
	client, err := wire.New(options)
	harness.Must(t, err)
	p := &probe{acks: map[string][]time.Time{}}
	producer, err := client.NewProducer(t.Context(), driver.ProducerConfig{
		Group: "probe", Instance: "probe", Topic: "probe", MaxInFlight: 1024, Done: func(_ *driver.Message, r driver.Result) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if r.Outcome == driver.Acked {
				p.acks[r.Broker] = append(p.acks[r.Broker], time.Now())
			}
		},
	})

	harness.Must(t, err)
	var sending sync.WaitGroup
	sending.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); t.Context().Err() == nil; <-tick {
			producer.Send(&driver.Message{Topic: "probe", Queue: -1, Body: []byte("probe"), Called: time.Now()})
		}
		_ = producer.Close(t.Context())
		_ = client.Close()
	})
	t.Cleanup(sending.Wait)
	return p
}

// longestGap returns the longest time without an acknowledgement that ends within a period.
func (p *probe) longestGap(broker string, from, to time.Time) (start time.Time, length time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for acks := p.acks[broker]; len(acks) > 1 && acks[1].Before(to); acks = acks[1:] {
		if gap := acks[1].Sub(acks[0]); acks[1].After(from) && gap > length {
			start, length = acks[0], gap
		}
	}
	return start, length
}

// awaitService waits until a broker has acknowledged 150 more messages.
func (p *probe) awaitService(t *testing.T, broker string) {
	t.Helper()
	since := time.Now()
	eventually.NoError(t, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		acks := p.acks[broker]
		return harness.Expect(len(acks) > 150 && acks[len(acks)-150].After(since), "%s does not serve the probe", broker)
	})
}

// startDrill starts a drill that knows nothing of the cluster but its name server.
func startDrill(t *testing.T, cluster profiles.Cluster, args ...string) *command {
	t.Helper()

	if !slices.Contains(args, "--driver") {
		args = append(args, "--driver", "wire")
	}

	c := rmqbench(t, append([]string{"run", "drill.yaml", "--namesrv", cluster.NameServers()[0], "--out", "one",
		"--set", "limits.lateness=1m"}, args...)...)
	c.start(t)
	c.awaitLoad(t)
	return c
}

// endDrill presses Ctrl-C, and returns the run, which must pass.
func (c *command) endDrill(t *testing.T) *results.Run {
	t.Helper()
	signal(t, c.Process.Pid, syscall.SIGINT)
	c.wait(t, 0)
	t.Log(c.stdout)
	return &c.record(t, "one").Run
}

// awaitReplicas waits until every replica is in sync and has every topic of the run, as an operator would.
func awaitReplicas(t *testing.T, cluster profiles.Cluster) {
	t.Helper()

	admin, err := wire.NewAdmin(wire.Options{NameServers: cluster.NameServers()})
	harness.Must(t, err)
	defer admin.Close()

	topics, _, err := admin.Names(t.Context())
	harness.Must(t, err)
	topics = slices.DeleteFunc(topics, func(name string) bool { return !strings.HasPrefix(name, "rmqbench-") })
	eventually.NoError(t, func() error {
		roles, err := cluster.Roles(t.Context())
		for _, g := range roles.Groups {
			for _, r := range g.Replicas {
				for _, topic := range topics {
					if has, _ := admin.HasTopic(t.Context(), r.Address, topic); !has || !r.InSync {
						return fmt.Errorf("%s is not ready", r.Address)
					}
				}
			}
		}

		return err
	})
}

// disruption is a fault of a broker's master, of which the run is not told.
type disruption struct {
	action faults.Action
	broker string
	length time.Duration
}

// runDrill returns an error unless each disruption gives one outage, within 100 ms of what the probe saw.
func runDrill(t *testing.T, cluster profiles.Cluster, p *probe, all []disruption, args ...string) (problems error) {
	t.Helper()

	c := startDrill(t, cluster, args...) // at a lower rate than its own, the drill's resolution would be coarser than the limit
	p.awaitService(t, all[0].broker)

	var times []time.Time
	for _, d := range all {
		awaitReplicas(t, cluster)
		times = append(times, time.Now())
		effect, err := cluster.Fault(t.Context(), faults.Fault{Action: d.action, Target: "master of " + d.broker, For: d.length})
		harness.Must(t, err)
		harness.Must(t, effect.Wait(t.Context()))
		p.awaitService(t, d.broker)
	}

	times = append(times, time.Now())
	run := c.endDrill(t)
	c.wantStderrLine(t, "is the new master of", all[0].broker)
	if run.Ledger.Duplicated > 0 || !slices.ContainsFunc(run.Events, func(e results.Event) bool { return e.What == "master" }) {
		t.Errorf("%d duplicates, events %+v", run.Ledger.Duplicated, run.Events)
	}

	outages := slices.DeleteFunc(run.Outages, func(o results.Outage) bool { return o.Clients != results.Producers })
	if len(outages) != len(all) {
		problems = fmt.Errorf("%d disruptions gave %d outages", len(all), len(outages))
	}

	for k, o := range outages {
		middle := run.Started.Add(time.Duration(o.AtMillis+o.Millis/2) * time.Millisecond)
		i := max(0, slices.IndexFunc(times, middle.Before)-1)
		start, length := p.longestGap(o.Broker, times[i], times[i+1])
		at := start.Sub(run.Started).Milliseconds()
		text := fmt.Sprintf("%s %s: the run saw %d ms at %d ms, and the probe %d ms at %d ms",
			all[i].action, o.Broker, o.Millis, o.AtMillis, length.Milliseconds(), at)
		t.Log(text)
		if k != i || o.Broker != all[i].broker ||
			max(o.AtMillis-at, at-o.AtMillis, o.Millis-length.Milliseconds(), length.Milliseconds()-o.Millis) > 100 {
			problems = errors.Join(problems, errors.New(text))
		}
		if o.Open || o.Missing != results.Counted(0) {
			t.Errorf("outage %+v", o)
		}
	}

	return problems
}

func TestDrill(t *testing.T) {
	t.Parallel()
	cluster := startReplicated(t, "go-controller")
	p := startProbe(t, cluster)
	harness.Attempt(t, func() error { return runDrill(t, cluster, p, []disruption{{faults.Kill, "broker-a", time.Second}}) })
}

// A script ends a drill with SIGTERM. Only a read-back can prove the threshold.
func TestDrillEndsWithSIGTERM(t *testing.T) {
	t.Parallel()

	c := rmqbench(t, "run", "drill.yaml", "--out", "one", "--driver", "wire",
		"--set", "thresholds=[disappeared == 0]", "--set", "limits.lateness=1m", "--set", "limits.drops=100%")
	c.start(t)
	c.awaitLoad(t)
	signal(t, c.Process.Pid, syscall.SIGTERM)
	c.wait(t, 0)

	if l := c.record(t, "one").Run.Ledger; l.Acked == 0 || l.Received < l.Acked || !l.Disappeared.IsKnown() {
		t.Errorf("%+v", l)
	}
}
