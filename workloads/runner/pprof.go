package runner

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/rpc"
)

const (
	pprofTimeout = 10 * time.Second       // for a process to deliver its profiles once the load has ended
	pprofRedial  = 100 * time.Millisecond // while a node is down
)

// A generator profiles itself from the call of recordPprofMethod until the call of stopPprofMethod or the end of the run.
// recordPprofMethod then returns the profiles.
const (
	recordPprofMethod rpc.Method[rpc.None, pprofData] = "generator.recordPprof"
	stopPprofMethod   rpc.Method[rpc.None, rpc.None]  = "generator.stopPprof"
)

// pprofData has the profiles of one process.
type pprofData struct{ CPU, Heap []byte }

// profiler saves the CPU and heap profiles of a run's processes. A missing profile causes a note, never an error, and the
// load never waits for a profile.
type profiler struct {
	cluster profiles.Cluster
	dir     string             // of the profiles
	note    func(i18n.Message) // is called concurrently

	measuring context.Context // ends with the load
	deadline  context.Context // ends pprofTimeout later, or with an abort
	recording sync.WaitGroup
}

// ProfileNodes saves the profiles of a cluster's Go nodes in dir, as `run --pprof` does. The profiles cover the time until
// stop is called, and stop returns when they are saved. note is called, possibly concurrently, for missing profiles.
func ProfileNodes(ctx context.Context, cluster profiles.Cluster, dir string, note func(i18n.Message)) (stop func()) {
	p := &profiler{cluster: cluster, dir: dir, note: note}
	measuring, cancel := context.WithCancel(ctx)
	p.startNodes(measuring, ctx)
	return func() {
		cancel()
		p.recording.Wait()
	}
}

// startNodes profiles the Go nodes until measuring ends, and returns the names of the other nodes.
func (p *profiler) startNodes(measuring, abort context.Context) (others []string) {
	deadline, cancel := context.WithCancelCause(abort)
	context.AfterFunc(measuring, func() {
		time.AfterFunc(pprofTimeout, func() { cancel(i18n.Errorf("nothing was received for %s", pprofTimeout)) })
	})

	p.measuring = measuring
	p.deadline = deadline

	for _, n := range p.cluster.Nodes() {
		if n.Kind == profiles.Go {
			p.recording.Go(func() { p.profileNode(n.Name) })
		} else {
			others = append(others, n.Name)
		}
	}

	return others
}

// start profiles all processes of a job until measuring ends.
func (p *profiler) start(measuring context.Context, j *Job) {
	others := p.startNodes(measuring, j.Options.Abort)
	self := "generator"
	if fleet := j.Options.Fleet; fleet != nil {
		self = "coordinator"
		for i, g := range fleet.generators {
			p.recording.Go(func() { p.profileGenerator(fmt.Sprint("generator-", i), g.Conn) })
		}
	}

	p.recording.Go(func() {
		data, err := profileSelf(measuring)
		p.save(self, data, err)
	})

	if j.Profile.Kind == profiles.External {
		others = []string{j.Profile.Name}
	}
	if len(others) > 0 {
		p.note(i18n.Sprintf("--pprof leaves out %s: it covers only the Go nodes that rmqbench starts.", strings.Join(others, ", ")))
	}
}

// profileSelf profiles this process until ctx ends.
func profileSelf(ctx context.Context) (pprofData, error) {
	var cpu, heap bytes.Buffer
	if err := pprof.StartCPUProfile(&cpu); err != nil {
		return pprofData{}, err
	}

	<-ctx.Done()
	pprof.StopCPUProfile()
	runtime.GC() // a heap profile shows the state at the last garbage collection
	err := pprof.WriteHeapProfile(&heap)
	return pprofData{cpu.Bytes(), heap.Bytes()}, err
}

func (p *profiler) profileGenerator(name string, conn *rpc.Conn) {
	p.recording.Go(func() {
		<-p.measuring.Done()
		_, _ = stopPprofMethod.Call(p.deadline, conn, rpc.None{}) // if this call fails, the record call below fails too
	})
	data, err := recordPprofMethod.Call(p.deadline, conn, rpc.None{})
	p.save(name, data, err)
}

// handlePprofCalls serves profileGenerator for one run. stop ends a profile in progress.
func handlePprofCalls(conn *rpc.Conn) (stop func()) {
	ctx, stop := context.WithCancel(conn.Context())
	recordPprofMethod.Handle(conn, func(context.Context, rpc.None) (pprofData, error) { return profileSelf(ctx) })
	stopPprofMethod.Handle(conn, func(context.Context, rpc.None) (rpc.None, error) {
		stop()
		return rpc.None{}, nil
	})
	return stop
}

var (
	errNodeDown   = i18n.Errorf("the node is down")
	errNodeKilled = i18n.Errorf("its process was killed or has crashed")
)

// profileNode profiles each successive process of a node that may restart. The profiles are named NAME, NAME.2 and so on.
func (p *profiler) profileNode(node string) {
	for process, name := 1, node; ; {
		var data pprofData
		var err error

		// The duration of the profile is not known in advance. The endpoint ends the profile when the connection is
		// half-closed, or when the node stops.
		data.CPU, err = p.fetch(node, "profile?seconds=1000000000")
		last := p.measuring.Err() != nil
		if err == nil && last {
			data.Heap, err = p.fetch(node, "heap?gc=1")
		}

		if last || !errors.Is(err, errNodeDown) {
			p.save(name, data, err)
			process++
			name = fmt.Sprint(node, ".", process)
		}

		if last || (err != nil && !errors.Is(err, errNodeDown) && !errors.Is(err, errNodeKilled)) {
			return
		}

		time.Sleep(pprofRedial)
	}
}

// fetch gets a profile from the endpoint of a node. It half-closes the connection when the load ends.
func (p *profiler) fetch(node, path string) ([]byte, error) {
	conn, err := p.cluster.DialPprof(node)
	if err != nil {
		return nil, errNodeDown
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	defer context.AfterFunc(p.deadline, func() { _ = conn.Close() })()

	var resp *http.Response
	var body []byte
	if _, err = fmt.Fprintf(conn, "GET /debug/pprof/%s HTTP/1.1\r\nHost: localhost\r\n\r\n", path); err == nil {
		defer context.AfterFunc(p.measuring, func() { _ = conn.CloseWrite() })() // if CloseWrite fails, the read fails too
		if resp, err = http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
			defer resp.Body.Close()
			body, err = io.ReadAll(resp.Body)
		}
	}

	switch {
	case err != nil:
		return nil, cmp.Or(context.Cause(p.deadline), errNodeKilled)
	case resp.StatusCode != http.StatusOK:
		return nil, i18n.Plain(string(bytes.TrimSpace(body))).Err()
	}

	return body, nil
}

// save writes the profiles that a process has delivered. err says why any profiles are missing.
func (p *profiler) save(name string, data pprofData, err error) {
	for kind, content := range map[string][]byte{"cpu": data.CPU, "heap": data.Heap} {
		if len(content) > 0 {
			path := filepath.Join(p.dir, name+"."+kind+".pprof")
			err = cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644), err)
		}
	}

	if err != nil {
		p.note(i18n.Sprintf("Profiles of %s are missing: %s.", name, i18n.MessageOf(err)))
	}
}

// describePprof tells the user where the profiles of the run in dir are, and how to open them. The example command uses a
// broker's profile if there is any.
func describePprof(dir string) i18n.Message {
	dir = filepath.Join(dir, results.PprofDir)
	names, _ := fs.Glob(os.DirFS(dir), "*.cpu.pprof") // only fails on a bad pattern
	if len(names) == 0 {
		return i18n.Sprintf("--pprof saved no profiles; they begin after the warm-up.")
	}
	example := max(0, slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, profiles.RoleBroker) }))
	return i18n.Sprintf("CPU and heap profiles are in %s; open one with: go tool pprof -http=: %s", dir,
		filepath.Join(dir, names[example]))
}
