package runner

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/gob"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/profiles"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/load"
)

// exitTimeout is how long a generator may take to stop once its coordinator is gone.
const exitTimeout = 3 * time.Second

// GeneratorOptions configure ServeGenerator.
type GeneratorOptions struct {
	Coordinator string // HOST:PORT
	Token       string
	Index       int           // from 0
	Wait        time.Duration // how long to redial a coordinator that is not up yet
}

// ServeGenerator connects to the coordinator of a Fleet, and generates its share of one run after the other. It
// returns nil when the coordinator has ended or is gone, after it has stopped the load.
func ServeGenerator(ctx context.Context, o GeneratorOptions) error {
	config, err := fleetTLS(o.Token)
	if err != nil {
		return err
	}
	stream, err := dialCoordinator(ctx, o, config)
	if err != nil {
		return i18n.Errorf("connecting to the coordinator: %w", err)
	}
	g := &generator{index: o.Index}
	conn := rpc.New(stream, g.handleCalls)
	defer conn.Close()
	host, _ := os.Hostname() // only for messages
	// A coordinator that rejects the generator reports why, and closes the connection.
	if _, err := helloMethod.Call(ctx, conn, hello{o.Index, host, identifyTool()}); err != nil && !errors.Is(err, rpc.ErrClosed) {
		return err
	}
	select {
	case <-conn.Context().Done():
	case <-ctx.Done():
	}
	ended := make(chan struct{})
	go func() { g.endRun(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(exitTimeout): // a client that waits for a dead broker must not keep the process alive
	}
	return nil
}

// generator serves one run at a time.
type generator struct {
	index int

	mu   sync.Mutex
	stop func() // ends the current run; nil between runs
}

func (g *generator) handleCalls(conn *rpc.Conn) {
	beginMethod.Handle(conn, func(_ context.Context, encoded []byte) (_ rpc.None, err error) {
		g.endRun() // the coordinator may have stopped waiting for that
		g.mu.Lock()
		defer g.mu.Unlock()
		var a assignment
		if err = gob.NewDecoder(bytes.NewReader(encoded)).Decode(&a); err == nil {
			g.stop, err = a.serve(conn, g.index)
		}
		return rpc.None{}, err
	})
	endMethod.Handle(conn, func(context.Context, rpc.None) (rpc.None, error) {
		g.endRun()
		return rpc.None{}, nil
	})
}

func (g *generator) endRun() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stop != nil {
		g.stop()
		g.stop = nil
	}
}

// dialCoordinator retries all errors, because the name of a pod resolves only once the pod has started.
func dialCoordinator(ctx context.Context, o GeneratorOptions, config *tls.Config) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: rpc.IdleTimeout}, Config: config}
	for deadline := time.Now().Add(o.Wait); ; time.Sleep(time.Second / 2) {
		stream, err := dialer.DialContext(ctx, "tcp", o.Coordinator)
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return stream, err
		}
	}
}

// serve creates the driver and the engine for one generator's share of the load. stop releases them.
func (a *assignment) serve(conn *rpc.Conn, index int) (stop func(), err error) {
	var undo []func()
	release := func() {
		for _, f := range slices.Backward(undo) {
			f()
		}
	}
	defer func() {
		if err != nil {
			release()
		}
	}()
	out := startForwarder(conn)
	undo = append(undo, out.close)
	if a.Access.CA != "" {
		dir, err := os.MkdirTemp("", "rmqbench-generator-")
		if err != nil {
			return nil, err
		}
		undo = append(undo, func() { _ = os.RemoveAll(dir) })
		a.Access.CA = filepath.Join(dir, "ca.pem")
		if err := os.WriteFile(a.Access.CA, a.CA, 0o600); err != nil {
			return nil, err
		}
	}
	access, err := wire.NewAccess(a.Access.AccessKey, a.Access.SecretKey, a.Access.TLS, a.Access.CA)
	if err != nil {
		return nil, err
	}
	profile := new(profiles.Profile)
	profile.Access, profile.Namespace, profile.Cluster = a.Access, a.Namespace, a.Cluster
	client, err := drivers[a.Driver].create(driverOptions{a.Addresses, profile, access, out.log})
	if err != nil {
		return nil, err
	}
	undo = append(undo, func() { _ = client.Close() })
	cfg := load.Config{
		Plan: a.Plan, Driver: client, CompileSQL: compileSQL, Broker: a.Broker, RunID: a.RunID, Isolate: a.Isolate,
		Proxied: a.Proxied, DiscardsCommits: a.DiscardsCommits, Namespace: a.Namespace,
		Shard: load.Shard{Index: index, Of: a.Generators}, Log: out.log,
	}
	if a.ClientOnly {
		cfg.ClientOnly = new(load.ClientOnly) // what it allows is checked by the coordinator
	}
	if a.Verbose {
		cfg.ShowErrors = func(m i18n.Message) { out.send(output{Error: m}) }
	}
	stopLoad, err := load.Serve(conn, cfg)
	if err != nil {
		return nil, err
	}
	undo = append(undo, stopLoad)
	return release, nil
}

// forwarder sends a generator's output to the coordinator. It drops output rather than delay the load.
type forwarder struct {
	log     *slog.Logger
	queue   chan output // never closed, because a client library may log after it was closed; the zero output ends it
	done    chan struct{}
	dropped atomic.Int64
}

func startForwarder(conn *rpc.Conn) *forwarder {
	f := &forwarder{queue: make(chan output, 1000), done: make(chan struct{})}
	f.log = slog.New(slog.NewTextHandler(f, nil))
	go func() {
		defer close(f.done)
		for o := <-f.queue; o.Line != "" || !o.Error.IsZero(); o = <-f.queue {
			_, _ = outputMethod.Call(conn.Context(), conn, o) // fails only if nobody is left to tell
		}
	}()
	return f
}

// Write sends one line of the log.
func (f *forwarder) Write(line []byte) (int, error) {
	f.send(output{Line: strings.TrimSpace(string(line))})
	return len(line), nil
}

func (f *forwarder) send(o output) {
	select {
	case f.queue <- o:
	default:
		f.dropped.Add(1)
	}
}

// close returns when the output so far has been sent.
func (f *forwarder) close() {
	if n := f.dropped.Load(); n > 0 {
		f.queue <- output{Line: fmt.Sprintf("%d lines of output were dropped", n)}
	}
	f.queue <- output{}
	<-f.done
}
