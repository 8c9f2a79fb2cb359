package load_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/language"
)

// application is a cluster on which the group shop%app consumes the topic shop%orders.
type application struct {
	*refbroker.Cluster
	admin    *wire.Admin
	received atomic.Int64
}

func startApplication(t *testing.T) *application {
	t.Helper()

	app := &application{Cluster: start(t, refbroker.Config{Broker: map[string]string{"messageDelayLevel": "1s"}})}
	cfg := configFor(t, wire.Name, []string{app.NameServer()}, nil)
	app.admin = cfg.Admin.(*wire.Admin)
	if _, err := app.admin.CreateTopics(t.Context(), []string{"shop%orders", "shop%payments"}, 2, ""); err != nil {
		t.Fatal(err)
	}

	app.join(t, cfg.Driver, driver.ConsumerConfig{Group: "shop%app", Handle: func(*driver.Received) error {
		app.received.Add(1)
		return nil
	}})
	ignore := func(*driver.Received) error { return nil }
	app.join(t, cfg.Driver, driver.ConsumerConfig{Group: "shop%caches", Broadcast: true, Handle: ignore})
	return app
}

func (a *application) join(t *testing.T, d driver.Driver, cfg driver.ConsumerConfig) {
	t.Helper()

	cfg.Topic = "shop%orders"
	cfg.Instance = "one"
	cfg.Tags = cmp.Or(cfg.Tags, "*")
	cfg.Threads = 1
	member, err := d.NewConsumer(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Close(context.Background()) })
	<-member.Ready()
}

func (a *application) config(t *testing.T, workload string) load.Config {
	t.Helper()

	const rest = "\nproducers: {p: {topic: orders}}\nphases: {rush: {duration: 500ms, arrivals: 100/s}}\nlimits: {lateness: 1m}"
	plan, err := language.Parse("watch.yaml", []byte(workload+rest), nil)
	if err != nil {
		t.Fatal(err)
	}

	cfg := configFor(t, wire.Name, []string{a.NameServer()}, plan)
	cfg.Namespace = "shop"
	return cfg
}

// names returns all topics and groups of the cluster.
func (a *application) names(t *testing.T) string {
	t.Helper()
	topics, groups, err := a.admin.Names(t.Context())
	return fmt.Sprint(topics, groups, err)
}

// tailReader counts the messages that a run reads back.
type tailReader struct {
	*wire.Admin
	read atomic.Int64
}

func (r *tailReader) MessagesFrom(
	ctx context.Context, topic string, from map[driver.Queue]int64, f func(*driver.Received),
) error {
	return r.Admin.MessagesFrom(ctx, topic, from, func(m *driver.Received) {
		r.read.Add(1)
		f(m)
	})
}

func TestWatchLeavesApplicationAlone(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	before := app.names(t)
	var sent int64
	runWatching := func(cfg load.Config) *results.Run {
		var confirmed bool
		cfg.Confirm = func(context.Context) error {
			confirmed = true
			return nil
		}

		r, err := load.Run(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}

		// The drain has waited for the application, and no probe has sent anything to it.
		sent += r.Ledger.Acked
		if app.received.Load() != sent || !confirmed || r.Ledger.Foreign > 0 {
			t.Errorf("the application has %d of %d; confirmed %v; %+v", app.received.Load(), sent, confirmed, r.Ledger)
		}
		if g := r.Phases[0].Group("app"); g.Trend == nil || g.Trend.Rate == 0 || len(r.MissedThresholds()) > 0 {
			t.Errorf("%+v, %+v", g, r.Thresholds)
		}
		return r
	}

	const workload = "topics: {orders: }\nwatch: {app: }\nthresholds: [app.members.max == 1]"
	clientOnly := app.config(t, workload)
	observer, err := wire.NewClientOnlyAdmin(wire.Options{NameServers: []string{app.NameServer()}, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	clientOnly.Admin = observer
	clientOnly.ClientOnly = true
	clientOnly.Isolate = false
	runWatching(clientOnly)

	// Neither the read-back nor a group of the run's own sees the messages of the first run.
	withAdmin := app.config(t, workload)
	reader := &tailReader{Admin: app.admin}
	withAdmin.Admin = reader
	if r := runWatching(withAdmin); reader.read.Load() != r.Ledger.Acked {
		t.Errorf("read %d messages back, of %d", reader.read.Load(), r.Ledger.Acked)
	}
	if after := app.names(t); after != before {
		t.Errorf("the cluster has %s, and had %s", after, before)
	}

	if r := runWatching(app.config(t, workload+"\nconsumers: {audit: }")); r.Ledger.Received != r.Ledger.Acked {
		t.Errorf("%+v", r.Ledger)
	}

	// Nor does a rewind reach them, however far back it goes.
	rewinding := app.config(t, workload+"\nconsumers: {replay: }")
	rewinding.RunID += "-rewind"
	rewind := &workloads.Rewind{Group: "replay", Back: 72 * time.Hour}
	rewinding.Plan.Phases[0].Events = []workloads.Event{{At: 200 * time.Millisecond, Rewind: rewind}}
	runWatching(rewinding)
}

func TestWatchCountsDeadLetters(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	cfg := app.config(t, "topics: {orders: }\nwatch: {app: , failing: }")
	reject := func(*driver.Received) error { return errors.New("cannot parse") }
	app.join(t, cfg.Driver, driver.ConsumerConfig{Group: "shop%failing", MaxReconsume: 1, Handle: reject})

	r, err := load.Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]int64{"app": 0, "failing": r.Ledger.Acked} {
		for _, metric := range []string{results.MetricDeadLetters, results.MetricOwnDeadLetters} {
			if got, ok := (&results.Record{Run: *r}).GroupMetric(metric, "", name); !ok || int64(got) != want {
				t.Errorf("%s.%s is %v (%v), want %d", name, metric, got, ok, want)
			}
		}
	}
	if failing := r.WatchedGroup("failing"); failing.Retries == nil || *failing.Retries != r.Ledger.Acked {
		t.Errorf("each message had one retry, but the group has %+v", failing)
	}
	if missed := r.MissedThresholds(); len(missed) != 1 || missed[0].Expression != "failing.ownDeadLetters == 0" {
		t.Errorf("the missed thresholds are %+v", missed)
	}
}

func TestWatchErrors(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	before := app.names(t)
	for workload, want := range map[string]string{
		"topics: {orders: }\nwatch: {ap: }":                               "does not exist, or has never consumed: start",
		"topics: {orders: }\nwatch: {caches: }":                           "it broadcasts",
		"topics: {orders: , payments: }\nwatch: {app: {topic: payments}}": "it consumes shop%orders, and not topic shop%payments",
		"topics: {orders: , refunds: }\nwatch: {app: {topic: refunds}}":   "topic shop%refunds: the topic does not exist",
	} {
		_, err := load.Run(t.Context(), app.config(t, workload))
		if !strings.Contains(fmt.Sprint(err), want) || !(errors.Is(err, observe.ErrCannotWatch) || errors.Is(err, driver.ErrNoTopic)) {
			t.Errorf("got %v; want %s", err, want)
		}
	}

	if after := app.names(t); after != before || app.received.Load() > 0 {
		t.Errorf("the cluster has %s, and had %s", after, before)
	}
}

// offsetFaker changes the offsets that a run reads, but not those that InspectGroup reads.
type offsetFaker struct {
	*wire.Admin
	backlog atomic.Int64 // is added to the end of each queue
	err     error
}

func (f *offsetFaker) GroupOffsets(ctx context.Context, group, topic string) (map[driver.Queue]driver.Position, error) {
	positions, err := f.Admin.GroupOffsets(ctx, group, topic)
	for q, position := range positions {
		positions[q] = driver.Position{Max: position.Max + 5000, Committed: max(0, position.Committed) + 5000 - f.backlog.Load()}
	}
	return positions, cmp.Or(f.err, err)
}

// CountMembers lists nobody, so that the run does not wait for a commit.
func (f *offsetFaker) CountMembers(context.Context, string, string) (int, error) { return 0, nil }

func TestWatchNeedsFirstReading(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	cfg := app.config(t, "topics: {orders: }\nwatch: {app: }")
	cfg.Admin = &offsetFaker{Admin: app.admin, err: errors.New("broker-b is gone")}

	_, err := load.Run(t.Context(), cfg)
	if !errors.Is(err, observe.ErrCannotWatch) || !strings.Contains(err.Error(), "broker-b is gone") || app.received.Load() > 0 {
		t.Errorf("%v, after %d messages", err, app.received.Load())
	}
}

func TestStartCaughtUp(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	offsets := &offsetFaker{Admin: app.admin}
	offsets.backlog.Store(5000)

	cfg := app.config(t, "topics: {orders: }\nwatch: {app: }")
	cfg.Admin = offsets
	cfg.StartCaughtUp = true
	cfg.Notice = func(m i18n.Message) {
		if strings.Contains(m.Text, "Waiting for the application to catch up") {
			offsets.backlog.Store(0)
		}
	}

	r, err := load.Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if g := r.Phases[0].Group("app"); g.Backlog > 50 || (g.MaxLag != nil && *g.MaxLag > 50) {
		t.Errorf("the backlog from before the run counts: %+v", g)
	}
}

func TestInspectGroupSeesFilter(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	ignore := func(*driver.Received) error { return nil }
	cfg := app.config(t, "topics: {orders: }")
	app.join(t, cfg.Driver, driver.ConsumerConfig{Group: "shop%paid", Tags: "paid", Handle: ignore})

	for group, want := range map[string]bool{"shop%app": false, "shop%paid": true} {
		if info, err := app.admin.InspectGroup(t.Context(), group, "shop%orders"); err != nil || info.Filters != want {
			t.Errorf("%s: %+v, %v", group, info, err)
		}
	}
}

func TestMatchRefusesExistingGroup(t *testing.T) {
	t.Parallel()

	app := startApplication(t)
	cfg := app.config(t, "topics: {orders: , payments: }\nconsumers: {app: {topic: payments, match: key}}")
	observer, err := wire.NewClientOnlyAdmin(wire.Options{NameServers: []string{app.NameServer()}, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	cfg.Admin = observer
	cfg.ClientOnly = true
	cfg.Isolate = false

	if _, err := load.Run(t.Context(), cfg); !errors.Is(err, resources.ErrInUse) || !strings.Contains(err.Error(), "`match`") {
		t.Error(err)
	}
}
