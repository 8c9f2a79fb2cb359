// Package profiling saves the CPU and heap profiles of the processes of a run: the Go nodes, the generators and the
// coordinator. A missing profile causes a note, never an error, and the load never waits for a profile.
//
// Each process is recorded by a goroutine of its own, which writes only that process's files.
package profiling

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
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
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/rpc"
)

const (
	deliveryTimeout = 10 * time.Second       // for a process to deliver its profiles once the load has ended
	redialInterval  = 100 * time.Millisecond // while a node is down
)

// A generator profiles itself from the call of recordMethod until the call of stopMethod or the end of the run.
// recordMethod then returns the profiles.
const (
	recordMethod rpc.Method[rpc.None, recording] = "generator.recordPprof"
	stopMethod   rpc.Method[rpc.None, rpc.None]  = "generator.stopPprof"
)

// recording has the profiles of one process.
type recording struct{ CPU, Heap []byte }

// Profiler records the processes of one load.
type Profiler struct {
	cluster profiles.Cluster
	dir     string
	note    func(i18n.Message)

	recorders sync.WaitGroup
}

// New returns a Profiler that saves its files in dir. It calls note, possibly concurrently, for missing profiles.
func New(cluster profiles.Cluster, dir string, note func(i18n.Message)) *Profiler {
	return &Profiler{cluster: cluster, dir: dir, note: note}
}

// StartNodes profiles the cluster's Go nodes until measuring ends. When abort ends, their profiles are given up.
func (p *Profiler) StartNodes(measuring, abort context.Context) {
	deadline := deliveryDeadline(measuring, abort)
	for _, node := range p.cluster.Nodes() {
		if node.Kind == profiles.Go {
			p.recorders.Go(func() { p.profileNode(measuring, deadline, node.Name) })
		}
	}
}

// StartGenerators is like StartNodes for this process and for the generators that it coordinates, if any.
func (p *Profiler) StartGenerators(measuring, abort context.Context, generators []collect.GeneratorConn) {
	deadline := deliveryDeadline(measuring, abort)
	for i, generator := range generators {
		p.recorders.Go(func() { p.profileGenerator(measuring, deadline, fmt.Sprint("generator-", i), generator.Conn) })
	}

	self := "generator"
	if len(generators) > 0 {
		self = "coordinator"
	}
	p.recorders.Go(func() {
		data, err := profileSelf(measuring)
		p.save(self, data, err)
	})
}

// NoteOmitted tells the user which nodes have no profiles, if there are any.
func (p *Profiler) NoteOmitted(names []string) {
	if len(names) > 0 {
		p.note(i18n.Sprintf("--pprof leaves out %s: it covers only the Go nodes that rmqbench starts.", strings.Join(names, ", ")))
	}
}

// Wait returns when all profiles are saved or given up.
func (p *Profiler) Wait() { p.recorders.Wait() }

// deliveryDeadline returns a context that ends deliveryTimeout after measuring, or with abort.
func deliveryDeadline(measuring, abort context.Context) context.Context {
	deadline, cancel := context.WithCancelCause(abort)
	context.AfterFunc(measuring, func() {
		time.AfterFunc(deliveryTimeout, func() { cancel(i18n.Errorf("nothing was received for %s", deliveryTimeout)) })
	})
	return deadline
}

// profileSelf profiles this process until ctx ends.
func profileSelf(ctx context.Context) (recording, error) {
	var cpu, heap bytes.Buffer
	if err := pprof.StartCPUProfile(&cpu); err != nil {
		return recording{}, err
	}

	<-ctx.Done()
	pprof.StopCPUProfile()
	runtime.GC() // a heap profile shows the state at the last garbage collection
	err := pprof.WriteHeapProfile(&heap)
	return recording{cpu.Bytes(), heap.Bytes()}, err
}

func (p *Profiler) profileGenerator(measuring, deadline context.Context, name string, conn *rpc.Conn) {
	p.recorders.Go(func() {
		<-measuring.Done()
		_, _ = stopMethod.Call(deadline, conn, rpc.None{}) // if this call fails, the record call below fails too
	})

	data, err := recordMethod.Call(deadline, conn, rpc.None{})
	p.save(name, data, err)
}

// Serve lets a coordinator profile this generator for one run. stop ends a profile in progress.
func Serve(conn *rpc.Conn) (stop func()) {
	ctx, stop := context.WithCancel(conn.Context())
	recordMethod.Handle(conn, func(context.Context, rpc.None) (recording, error) { return profileSelf(ctx) })
	stopMethod.Handle(conn, func(context.Context, rpc.None) (rpc.None, error) {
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
func (p *Profiler) profileNode(measuring, deadline context.Context, node string) {
	name := node
	for process := 1; ; time.Sleep(redialInterval) {
		// The duration of the profile is not known in advance. The endpoint ends the profile when the connection is
		// half-closed, or when the node stops.
		cpu, err := p.fetch(measuring, deadline, node, "profile?seconds=1000000000")
		data := recording{CPU: cpu}

		isLast := measuring.Err() != nil
		if err == nil && isLast {
			data.Heap, err = p.fetch(measuring, deadline, node, "heap?gc=1")
		}

		wasDown := errors.Is(err, errNodeDown)
		if isLast || !wasDown {
			p.save(name, data, err)
			process++
			name = fmt.Sprint(node, ".", process)
		}

		mayRestart := err == nil || wasDown || errors.Is(err, errNodeKilled)
		if isLast || !mayRestart {
			return
		}
	}
}

// fetch gets a profile from the endpoint of a node. It half-closes the connection when measuring ends.
func (p *Profiler) fetch(measuring, deadline context.Context, node, path string) ([]byte, error) {
	conn, err := p.cluster.DialPprof(node)
	if err != nil {
		return nil, errNodeDown
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	defer context.AfterFunc(deadline, func() { _ = conn.Close() })()

	status, body, err := requestProfile(measuring, conn, path)
	switch {
	case err != nil:
		return nil, cmp.Or(context.Cause(deadline), errNodeKilled)
	case status != http.StatusOK:
		return nil, i18n.Plain(string(bytes.TrimSpace(body))).Err()
	}
	return body, nil
}

func requestProfile(measuring context.Context, conn *net.TCPConn, path string) (status int, body []byte, err error) {
	if _, err := fmt.Fprintf(conn, "GET /debug/pprof/%s HTTP/1.1\r\nHost: localhost\r\n\r\n", path); err != nil {
		return 0, nil, err
	}
	defer context.AfterFunc(measuring, func() { _ = conn.CloseWrite() })() // if CloseWrite fails, the read fails too

	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()

	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// save writes the profiles that a process has delivered. err says why any profiles are missing.
func (p *Profiler) save(name string, data recording, err error) {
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

// Describe tells the user where the profiles of the run in dir are, and how to open them. The example command uses a
// broker's profile if there is any.
func Describe(dir string) i18n.Message {
	dir = filepath.Join(dir, results.PprofDir)
	names, _ := fs.Glob(os.DirFS(dir), "*.cpu.pprof") // only fails on a bad pattern
	if len(names) == 0 {
		return i18n.Sprintf("--pprof saved no profiles; they begin after the warm-up.")
	}
	example := max(0, slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, profiles.RoleBroker) }))
	return i18n.Sprintf("CPU and heap profiles are in %s; open one with: go tool pprof -http=: %s", dir,
		filepath.Join(dir, names[example]))
}
