package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
)

// remoteRig is a Remote whose coordinator, two generators and brokers run in this process.
type remoteRig struct {
	*Remote
	cluster       *refbroker.Cluster
	stream        net.Conn      // the Remote's end
	exited        chan struct{} // closed when ServeCoordinator has returned
	killGenerator func()        // ends generator 1
	evicts        bool          // a lost process counts as an evicted pod
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newRemoteRig(t *testing.T, cfg refbroker.Config) *remoteRig {
	t.Helper()

	rig := &remoteRig{
		Remote: NewRemote(2, "rmqbench:1"), cluster: must(refbroker.Start(t.Context(), cfg)), exited: make(chan struct{}),
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var podEnd net.Conn
	rig.stream, podEnd = net.Pipe()
	go func() {
		defer close(rig.exited)
		if err := ServeCoordinator(context.Background(), podEnd, listener, "token", 2); err != nil {
			t.Error(err)
		}
	}()

	var generators sync.WaitGroup
	for i := range 2 {
		ctx, cancel := context.WithCancel(context.Background())
		rig.killGenerator = cancel
		generators.Go(func() {
			defer cancel()
			_ = ServeGenerator(ctx, GeneratorOptions{Coordinator: listener.Addr().String(), Token: "token", Index: i})
		})
	}
	t.Cleanup(func() {
		rig.Close()
		<-rig.exited
		generators.Wait()
		_ = rig.cluster.Stop()
	})

	if err := rig.Attach(t.Context(), rig.stream, rig.explainLoss); err != nil {
		t.Fatal(err)
	}
	if err := rig.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	return rig
}

func (rig *remoteRig) explainLoss(_ context.Context, generator int) error {
	if !rig.evicts {
		return nil
	}
	return fmt.Errorf("pod %d was evicted", generator)
}

// abortable are Interrupts that can only abort.
type abortable struct {
	noInterrupts
	abort context.Context
}

func (a abortable) AbortContext() context.Context { return a.abort }

// options are those of a light load with one phase, which is given as YAML.
func (rig *remoteRig) options(t *testing.T, phase string) Options {
	dir := t.TempDir()
	text := "topics: {orders: {queues: 2}}\nproducers: {shop: {count: 2, timeout: 30s}}\nconsumers: {audit: {members: 2}}\n" +
		"limits: {interval: 100ms}\nphases: {load: {arrivals: 100/s, " + phase + "}, drain: {duration: 1m}}"
	return Options{
		Workload: writeFile(t, dir, "light.yaml", text), Profile: "external", Driver: wire.Name, Out: filepath.Join(dir, "run"),
		Set: settingtest.Flags("namesrv="+rig.cluster.NameServer(), "maxDisk=99%"), Generators: rig.Remote, Console: asCommand,
	}
}

// awaitCleanExit fails unless the coordinator exits, and has deleted the run's topic.
func (rig *remoteRig) awaitCleanExit(t *testing.T) {
	t.Helper()
	<-rig.exited
	client := new(wire.Access).Client()
	defer client.Close()
	topics := must(admin.At(client, rig.cluster.NameServer()).Topics(t.Context()))
	if slices.ContainsFunc(topics, func(name string) bool { return strings.Contains(name, "orders") }) {
		t.Errorf("the topics are %q", topics)
	}
}

// loadWatcher calls a function once messages have been acknowledged.
type loadWatcher struct {
	underLoad func()
	starting  *results.Run
	dir       string
	brokers   []BrokerState
	notes     []string
	snapshots []results.Snapshot
}

func (w *loadWatcher) Note(m i18n.Message)           { w.notes = append(w.notes, m.Text) }
func (w *loadWatcher) LoadStarting(run *results.Run) { w.starting = run }
func (w *loadWatcher) DirCreated(dir string)         { w.dir = dir }
func (w *loadWatcher) BrokersQueried(s BrokerState)  { w.brokers = append(w.brokers, s) }
func (w *loadWatcher) Progress(s results.Snapshot) {
	w.snapshots = append(w.snapshots, s)
	if s.Total.Acked > 0 && w.underLoad != nil {
		w.underLoad()
		w.underLoad = nil
	}
}

// One coordinator makes several runs, which look like local ones.
func TestRemoteRuns(t *testing.T) {
	t.Parallel()

	rig := newRemoteRig(t, refbroker.Config{})
	for range 2 {
		o := rig.options(t, "duration: 500ms")
		w := &loadWatcher{underLoad: func() {
			if f := results.Follow(os.DirFS(o.Out), o.Out); f.Refresh() != nil || len(f.Points) == 0 ||
				!results.IsRunning(os.DirFS(o.Out)) {
				t.Errorf("the run cannot be followed: %+v", f.Record)
			}
		}}

		rec, err := must(Prepare(t.Context(), o)).Run(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}

		created, states := w.dir, w.brokers
		l := rec.Run.Ledger
		if rec.Dir != o.Out || created != o.Out || rec.Recovered || len(rec.Problems) > 0 || l.Sent != 50 || l.Received != l.Acked {
			t.Errorf("in %s (created %s): %v, %+v, %+v", rec.Dir, created, rec.Problems, l, rec.Run.Verdict)
		}

		var relayed int64
		for _, s := range w.snapshots {
			if h := s.Latencies[results.OpSend]; h != nil {
				relayed += h.TotalCount()
			}
		}

		if logged := rec.Histogram(results.OpSend, nil).TotalCount(); logged != l.Acked || relayed != l.Acked {
			t.Errorf("%d sends were acknowledged, the log has %d, and the observer got %d", l.Acked, logged, relayed)
		}
		if w.starting.ID != rec.Run.ID || len(states) != 2 || states[1].LogBytes <= states[0].LogBytes {
			t.Errorf("run %s began as %s; the brokers: %+v", rec.Run.ID, w.starting.ID, states)
		}
	}
}

// The profiles of a remote run are copied. All its processes are this one, which can record one CPU profile at a time.
func TestRemotePprof(t *testing.T) {
	t.Parallel()

	o := newRemoteRig(t, refbroker.Config{}).options(t, "duration: 500ms")
	w := &loadWatcher{underLoad: func() {}}
	o.Pprof = true
	if _, err := must(Prepare(t.Context(), o)).Run(t.Context(), w); err != nil {
		t.Fatal(err)
	}

	notes := strings.Join(w.notes, "\n")
	for _, want := range []string{"--pprof leaves out external", "go tool pprof -http=: " + filepath.Join(o.Out, results.PprofDir)} {
		if !strings.Contains(notes, want) {
			t.Errorf("no note has %q:\n%s", want, notes)
		}
	}
}

// Whatever ends a run early, what was measured is kept with the reason, and nothing stays on the target.
func TestRemoteRunEndsEarly(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name, reason string
		recovered    bool
	}{
		{"interrupt", "Ctrl-C", false}, {"abort", "Ctrl-C", true}, {"stream", "the connection to the coordinator was lost", true},
		{"coordinator", "pod -1 was evicted; if the coordinator was killed, the run's topics and groups stay", true},
		{"generator", "pod 1 was evicted", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			rig := newRemoteRig(t, refbroker.Config{})
			rig.evicts = c.name != "stream"

			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)

			abort, cancelAbort := context.WithCancel(t.Context())
			defer cancelAbort()

			o := rig.options(t, "duration: 1h")
			o.Console.Interrupts = abortable{abort: abort}
			interrupt := func() { cancel(errors.New("Ctrl-C")) }
			cut := func() { _ = rig.stream.Close() }
			rec, err := must(Prepare(t.Context(), o)).Run(ctx, &loadWatcher{underLoad: map[string]func(){
				"interrupt": interrupt, "abort": func() {
					interrupt()
					cancelAbort()
				},
				"stream": cut, "coordinator": cut, "generator": rig.killGenerator,
			}[c.name]})
			if rec == nil || (err != nil) != c.recovered {
				t.Fatal(rec, err)
			}

			rec = must(Open(o.Out))
			if v := rec.Run.Verdict; v.Status != results.Incomplete || !strings.Contains(v.Cause().Text, c.reason) ||
				rec.Recovered != c.recovered ||
				rec.Run.Phases[0].Operations[0].Count == 0 || rec.Run.Ledger.Lost > 0 || results.IsRunning(rec.Files()) {
				t.Errorf("%+v, recovered: %v, %+v", v, rec.Recovered, rec.Run.Ledger)
			}

			rig.Close()
			rig.awaitCleanExit(t)
		})
	}
}

// A fault's commands run on the Remote's side, which undoes the fault if the stream breaks.
func TestRemoteFault(t *testing.T) {
	t.Parallel()

	rig := newRemoteRig(t, refbroker.Config{})
	o := rig.options(t, "duration: 1h, events: [{at: 100ms, fault: {freeze: one, for: 30m}}]")
	log := filepath.Join(t.TempDir(), "commands")
	o.Profile = writeFile(t, t.TempDir(), "staging.yaml", fmt.Sprintf("name: staging\nkind: external\nnodes:\n"+
		"- {name: one, role: broker, address: %q, freeze: 'echo freeze >>%s', thaw: 'echo thaw >>%[2]s'}",
		rig.cluster.Brokers()[0].Addr, log))

	go func() {
		for !isFile(log) && t.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		_ = rig.stream.Close()
	}()

	_, err := must(Prepare(t.Context(), o)).Run(t.Context(), nil)
	rig.awaitCleanExit(t)
	if commands, _ := os.ReadFile(log); err == nil || string(commands) != "freeze\nthaw\n" {
		t.Errorf("the commands were %q; %v", commands, err)
	}
}

func TestRemoteNeedsExternalTarget(t *testing.T) {
	t.Parallel()
	_, err := Prepare(t.Context(), Options{Workload: "smoke", Generators: NewRemote(2, "rmqbench:1"), Console: asCommand})
	if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), "--on local") {
		t.Error(err)
	}
}

// A coordinator asks for consent through its Remote, and a refusal is a usage error.
func TestRemoteAsksForConsent(t *testing.T) {
	t.Parallel()

	rig := newRemoteRig(t, refbroker.Config{})
	if err := rig.cluster.CreateTopic(t.Context(), "orders", 2); err != nil {
		t.Fatal(err)
	}

	for _, refusal := range []error{errors.New("no"), nil} {
		o := rig.options(t, "duration: 100ms")
		asked := make(chan string, 1)
		o.Set = settingtest.Flags("namesrv="+rig.cluster.NameServer(), "provision=false", "consumers={}")

		o.Console.Confirm = func(_ context.Context, consequences i18n.Message) error {
			asked <- consequences.Text
			return refusal
		}

		rec, err := must(Prepare(t.Context(), o)).Run(t.Context(), nil)
		if refused := refusal != nil; errors.Is(err, ErrUsage) != refused || (rec == nil) != refused {
			t.Errorf("with the response %v: %v", refusal, err)
		}
		if len(asked) == 0 || !strings.Contains(<-asked, "existing topic orders") {
			t.Error("the user was not asked about the topic")
		}
	}
}
