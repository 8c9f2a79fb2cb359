package runner

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/language"
)

// remoteRig is a Remote whose coordinator, two generators and brokers run in this process.
type remoteRig struct {
	*Remote
	cluster       *refbroker.Cluster
	stream        net.Conn      // the Remote's end
	exited        chan struct{} // closed when ServeCoordinator has returned
	killGenerator func()        // ends generator 1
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

	if err := rig.Attach(t.Context(), rig.stream); err != nil {
		t.Fatal(err)
	}
	if err := rig.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	return rig
}

// options are those of a light load with one phase, which is given as YAML.
func (rig *remoteRig) options(t *testing.T, phase string) Options {
	dir := t.TempDir()
	text := "topics: {orders: {queues: 2}}\nproducers: {shop: {count: 2, timeout: 30s}}\nconsumers: {audit: {members: 2}}\n" +
		"limits: {interval: 100ms}\nphases: {load: {arrivals: 100/s, " + phase + "}, drain: {duration: 1m}}"
	return Options{
		Workload: writeFile(t, dir, "light.yaml", text), Profile: "external", Driver: wire.Name, Out: filepath.Join(dir, "run"),
		Set: settingtest.Flags("namesrv="+rig.cluster.NameServer(), "maxDisk=99%"), Remote: rig.Remote,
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
	notes     []string
	snapshots []results.Snapshot
}

func (w *loadWatcher) Note(m i18n.Message)           { w.notes = append(w.notes, m.Text) }
func (w *loadWatcher) LoadStarting(run *results.Run) { w.starting = run }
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
		var created string
		var states []BrokerState
		o.Created = func(dir string) { created = dir }
		o.Inspect = func(s BrokerState) { states = append(states, s) }

		w := &loadWatcher{underLoad: func() {
			if f := results.Follow(os.DirFS(o.Out), o.Out); f.Refresh() != nil || len(f.Points) == 0 ||
				!results.IsRunning(os.DirFS(o.Out)) {
				t.Errorf("the run cannot be followed: %+v", f.Record)
			}
		}}

		rec, err := must(Prepare(o)).Run(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}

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
	if _, err := must(Prepare(o)).Run(t.Context(), w); err != nil {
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
			if c.name != "stream" {
				rig.Explain = func(_ context.Context, i int) error { return fmt.Errorf("pod %d was evicted", i) }
			}

			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)

			abort, cancelAbort := context.WithCancel(t.Context())
			defer cancelAbort()

			o := rig.options(t, "duration: 1h")
			o.Abort = abort
			interrupt := func() { cancel(errors.New("Ctrl-C")) }
			cut := func() { _ = rig.stream.Close() }
			rec, err := must(Prepare(o)).Run(ctx, &loadWatcher{underLoad: map[string]func(){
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

	_, err := must(Prepare(o)).Run(t.Context(), nil)
	rig.awaitCleanExit(t)
	if commands, _ := os.ReadFile(log); err == nil || string(commands) != "freeze\nthaw\n" {
		t.Errorf("the commands were %q; %v", commands, err)
	}
}

func TestRemoteNeedsExternalTarget(t *testing.T) {
	t.Parallel()
	_, err := Prepare(Options{Workload: "smoke", Remote: NewRemote(2, "rmqbench:1")})
	if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), "--on local") {
		t.Error(err)
	}
}

func TestRemoteHandshake(t *testing.T) {
	t.Parallel()

	for want, pod := range map[string]func(net.Conn){
		"the image has rmqbench v0.9.0 (abc), but this is": func(stream net.Conn) {
			rpc.New(stream, func(conn *rpc.Conn) {
				versionMethod.Handle(conn, func(context.Context, rpc.None) (results.Tool, error) {
					return results.Tool{Version: "v0.9.0", Commit: "abc"}, nil
				})
			})
		},
		"check that the image has rmqbench": func(stream net.Conn) { _ = stream.Close() }, // it does not know the command
	} {
		stream, podEnd := net.Pipe()
		pod(podEnd)
		remote := NewRemote(1, "rmqbench:1")
		if err := remote.Attach(t.Context(), stream); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		remote.Close()
	}
}

// A laptop's Go is seldom that of the image.
func TestSameBuild(t *testing.T) {
	t.Parallel()

	own := results.Tool{Commit: "abc", Go: "go1.26.8"}
	for other, want := range map[results.Tool]bool{
		{Commit: "abc", Go: "go1.27.0"}: true, {Commit: "def", Go: own.Go}: false, {Commit: "abc", Go: own.Go, SHA256: "1"}: false,
	} {
		if sameBuild(own, other) != want {
			t.Errorf("%+v: want %t", other, want)
		}
	}
}

func TestCoordinatorGivesUp(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		stream, podEnd := net.Pipe()
		defer stream.Close()
		if err := ServeCoordinator(t.Context(), podEnd, nil, "token", 1); err == nil ||
			!strings.Contains(err.Error(), "received for 2m0s") {
			t.Error(err)
		}
	})
}

// A job arrives with the contents of its files, and with values that are set to zero.
func TestPackedJob(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := writeFile(t, dir, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	writeFile(t, dir, "body.txt", strings.Repeat("text ", 100))
	writeFile(t, dir, "arrivals.csv", "0\n0.5\n1.25\n")

	workload := writeFile(t, dir, "files.yaml", `
topics: {orders: {}}
producers: {shop: {content: {kind: file, path: body.txt}}, replay: {content: {kind: lines, path: body.txt}}}
consumers: {audit: {}}
phases:
  steady: {duration: 1s, arrivals: {shop: 10/s}, events: [{at: 0s, rewind: {group: audit, offset: 0}}]}
  replay: {duration: 2s, arrivals: {replay: {trace: {file: arrivals.csv}}}}`)

	job := must(Prepare(Options{
		Workload: workload, Profile: "external", Driver: wire.Name, Set: settingtest.Flags("namesrv=h:1", "tls=true", "tlsCA="+ca),
	}))
	var packed packedJob
	if err := errors.Join(json.Unmarshal(must(json.Marshal(must(job.pack(job.Plan)))), &packed), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}

	got := must(packed.unpack(t.TempDir()))
	if !reflect.DeepEqual(got.Plan, job.Plan) || !reflect.DeepEqual(got.Describe(), job.Describe()) ||
		got.access.TLS.VerifyConnection == nil {
		t.Errorf("got %+v, want %+v", got.Plan, job.Plan)
	}
}

func TestPackedLibrary(t *testing.T) {
	t.Parallel()

	for _, entry := range language.Library() {
		plan := must(language.Load(entry.Name, language.Options{}))
		var packed packedJob
		if err := json.Unmarshal(must(json.Marshal(must((&Job{Profile: new(profiles.Profile)}).pack(plan)))), &packed); err != nil {
			t.Fatal(err)
		}
		if got := must(packed.unpack(t.TempDir())).Plan; !reflect.DeepEqual(got, plan) {
			t.Errorf("%s: got %+v, want %+v", entry.Name, got, plan)
		}
	}
}

func TestMirrorSendsOnlyChanges(t *testing.T) {
	t.Parallel()

	source := &mirrorSource{dir: t.TempDir(), sent: map[string]os.FileInfo{}}
	for _, step := range []struct{ run, log, want string }{
		{"one", "a", "[send.hlog=a run.json=one]"}, {"", "abc", "[send.hlog=bc]"}, {"two", "abc", "[run.json=two]"}, {"", "abc", "[]"},
	} {
		if step.run != "" && results.ReplaceFileUnsynced(filepath.Join(source.dir, results.RunFile), []byte(step.run)) != nil {
			t.Fatal(step)
		}

		writeFile(t, source.dir, "send.hlog", step.log)
		var got []string
		for _, c := range must(source.changes()) {
			got = append(got, c.Name+"="+string(c.Data))
		}

		if fmt.Sprint(got) != step.want {
			t.Errorf("got %v, want %s", got, step.want)
		}
	}

	if err := applyChanges(t.TempDir(), []fileChange{{"../outside", []byte("x")}}); err == nil {
		t.Error("a file outside the directory was written")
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

		o.Confirm = func(_ context.Context, consequences i18n.Message) error {
			asked <- consequences.Text
			return refusal
		}

		rec, err := must(Prepare(o)).Run(t.Context(), nil)
		if refused := refusal != nil; errors.Is(err, ErrUsage) != refused || (rec == nil) != refused {
			t.Errorf("with the response %v: %v", refusal, err)
		}
		if len(asked) == 0 || !strings.Contains(<-asked, "existing topic orders") {
			t.Error("the user was not asked about the topic")
		}
	}
}
