package fleet

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/profiling"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/internal/usage"
)

// exitTimeout is how long a generator may take to stop once its coordinator is gone.
const exitTimeout = 3 * time.Second

// GeneratorOptions configure ServeGenerator.
type GeneratorOptions struct {
	Coordinator string // HOST:PORT
	Token       string
	Index       int           // from 0, or AnyIndex
	Wait        time.Duration // how long to redial a coordinator that is not up yet
	RunBegins   func()        // is called for each run; may be nil
}

// ServeGenerator connects to the coordinator of a Fleet, and generates this process's share of the load for each run in
// turn. When the connection to the coordinator ends or ctx is canceled, ServeGenerator stops the load and returns nil.
func ServeGenerator(ctx context.Context, o GeneratorOptions) error {
	config, err := newTLSConfig(o.Token)
	if err != nil {
		return err
	}

	stream, err := dialCoordinator(ctx, o, config)
	if err != nil {
		return i18n.Errorf("connecting to the coordinator: %w", err)
	}

	g := &generator{runBegins: o.RunBegins}
	conn := rpc.New(stream, g.handleCalls)
	defer conn.Close()

	host, _ := os.Hostname() // only for messages

	// A coordinator that rejects the generator reports why, and closes the connection.
	_, err = helloMethod.Call(ctx, conn, hello{Index: o.Index, Host: host, Tool: build.Identify()})
	if err != nil && !errors.Is(err, rpc.ErrClosed) {
		return err
	}

	select {
	case <-conn.Context().Done():
	case <-ctx.Done():
	}

	ended := make(chan struct{})
	go func() {
		g.endRun()
		close(ended)
	}()

	select {
	case <-ended:
	case <-time.After(exitTimeout): // a client that waits for a dead broker must not keep the process alive
	}

	return nil
}

// generator serves one run at a time.
type generator struct {
	runBegins func() // may be nil

	mu   sync.Mutex
	stop func() // ends the current run; nil between runs
}

func (g *generator) handleCalls(conn *rpc.Conn) {
	installMethod.Handle(conn, func(ctx context.Context, request installRequest) (installResponse, error) {
		client, err := request.install(ctx, conn)
		return installResponse{Client: client, End: runEndOf(err)}, nil
	})

	beginMethod.Handle(conn, func(_ context.Context, s share) (_ rpc.None, err error) {
		g.endRun() // the coordinator may have stopped waiting for the previous run to end
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.stop, err = s.serve(conn); err == nil && g.runBegins != nil {
			g.runBegins()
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

// dialCoordinator retries after every error except a wrong token, because the name of a pod resolves only once the pod
// has started.
func dialCoordinator(ctx context.Context, o GeneratorOptions, config *tls.Config) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: rpc.IdleTimeout}, Config: config}
	for deadline := time.Now().Add(o.Wait); ; time.Sleep(time.Second / 2) {
		stream, err := dialer.DialContext(ctx, "tcp", o.Coordinator)
		if errors.As(err, new(*tls.CertificateVerificationError)) {
			return nil, usage.Errorf("%s has another %s, or is no coordinator", o.Coordinator, TokenEnv)
		}
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return stream, err
		}
	}
}

// serve creates the driver and the engine for one generator's share of the load. stop releases them.
func (s *share) serve(conn *rpc.Conn) (stop func(), err error) {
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

	var dir string
	if len(s.Job.TLSFiles) > 0 { // certificates are the only files that a job needs on disk
		if dir, err = os.MkdirTemp("", "rmqbench-generator-"); err != nil {
			return nil, err
		}
		undo = append(undo, func() { _ = os.RemoveAll(dir) })
	}

	job, err := s.Job.unpack(dir)
	if err != nil {
		return nil, err
	}

	log, flushLog := forwardLog(conn, s.Shard.Index)
	undo = append(undo, flushLog)

	client, err := newDriver(job, s.Addresses, log)
	if err != nil {
		return nil, err
	}
	undo = append(undo, func() { _ = client.Close() })

	stopLoad, err := load.Serve(conn, load.Config{
		Plan:       job.Plan,
		Driver:     client,
		Scope:      s.Scope,
		Shard:      s.Shard,
		CompileSQL: drivers.CompileSQL,
		Log:        log,
	})
	if err != nil {
		return nil, err
	}

	undo = append(undo, stopLoad, profiling.Serve(conn))
	return release, nil
}

func newDriver(job Job, addresses []string, log *slog.Logger) (driver.Driver, error) {
	spec, err := drivers.Find(job.Driver)
	if err != nil {
		return nil, err
	}

	clients, err := access.New(job.Profile)
	if err != nil {
		return nil, err
	}
	return spec.New(drivers.Options(job.Profile, clients.Load, addresses, log))
}

// forwardLog returns a logger whose lines go to the log of the coordinator's run. flush ends the forwarding, and returns
// when the lines logged so far have been sent.
func forwardLog(conn *rpc.Conn, index int) (log *slog.Logger, flush func()) {
	queue := &lineQueue{lines: make(chan string, 1000)}
	done := make(chan struct{})
	log = slog.New(slog.NewTextHandler(queue, nil)).With("generator", index)
	go func() {
		defer close(done)
		for line := <-queue.lines; line != ""; line = <-queue.lines {
			_, _ = logMethod.Call(conn.Context(), conn, line) // fails only if the run's log is gone
			if len(queue.lines) == 0 && queue.dropped.Load() > 0 {
				log.Warn("lines of the log were dropped", "count", queue.dropped.Swap(0))
			}
		}
	}()

	return log, func() {
		queue.lines <- "" // the channel stays open, because a client library may still log after its Close
		<-done
	}
}

// lineQueue is an io.Writer that drops lines rather than delay the load.
type lineQueue struct {
	lines   chan string
	dropped atomic.Int64
}

func (q *lineQueue) Write(line []byte) (int, error) {
	select {
	case q.lines <- string(line):
	default:
		q.dropped.Add(1)
	}
	return len(line), nil
}
