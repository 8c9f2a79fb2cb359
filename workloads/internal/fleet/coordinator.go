package fleet

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/internal/session"
)

// RunFunc executes one run in a coordinator, with its generators, and saves the run in caller.Dir.
type RunFunc func(ctx context.Context, request Request, caller Caller, generators *Fleet) error

// CoordinatorConfig configures ServeCoordinator.
type CoordinatorConfig struct {
	Listener   net.Listener // to which the generators connect
	Token      string       // the secret that the generators know
	Generators int
	Run        RunFunc
}

// attachTimeout is how long a coordinator waits for its Remote, whose process may have been killed meanwhile.
const attachTimeout = 2 * time.Minute

// ServeCoordinator executes the runs that a Remote requests through stream. It returns once the stream has ended and the
// last run has deleted its topics. Canceling ctx stops the runs, but keeps the stream open for their results.
func ServeCoordinator(ctx context.Context, stream io.ReadWriteCloser, cfg CoordinatorConfig) error {
	dir, err := os.MkdirTemp("", "rmqbench-coordinator-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory

	if stream, err = awaitAttach(ctx, stream); err != nil {
		return i18n.Errorf("no rmqbench has attached to the coordinator: %w", err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	c := &coordinator{fleet: New(cfg.Generators, false), run: cfg.Run, dir: dir}
	defer c.fleet.Close()

	await := sync.OnceValue(func() error { return c.fleet.Await(ctx, cfg.Listener, cfg.Token, nil) })
	go await() //nolint:errcheck // awaitMethod returns it

	conn := rpc.New(stream, func(conn *rpc.Conn) {
		versionMethod.Handle(conn, func(context.Context, rpc.None) (results.Tool, error) { return build.Identify(), nil })
		awaitMethod.Handle(conn, func(context.Context, rpc.None) (runEnd, error) { return runEndOf(await()), nil })
		startMethod.Handle(conn, func(_ context.Context, start startRequest) (rpc.None, error) {
			return rpc.None{}, c.startRun(ctx, conn, start)
		})
	})

	<-conn.Context().Done()
	cancel(context.Cause(conn.Context()))

	c.running.Lock() // waits for the last run; never unlocked
	_ = await()
	return nil
}

// awaitAttach returns the stream once there is input to read. Output that a container writes before the Remote has
// attached is lost.
func awaitAttach(ctx context.Context, stream io.ReadWriteCloser) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, attachTimeout, i18n.Errorf("nothing was received for %s", attachTimeout))
	defer cancel()

	in := bufio.NewReader(stream)
	peeked := make(chan error, 1)
	go func() {
		_, err := in.Peek(1)
		peeked <- err
	}() // closing standard input would not end the read

	select {
	case err := <-peeked:
		return struct {
			io.Reader
			io.WriteCloser
		}{in, stream}, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// coordinator is the other end of a Remote.
type coordinator struct {
	fleet   *Fleet
	run     RunFunc
	dir     string     // holds the files of the latest run only
	running sync.Mutex // held during a run
}

// startRun begins a run, and serves its methods.
func (c *coordinator) startRun(ctx context.Context, conn *rpc.Conn, start startRequest) (err error) {
	for _, key := range secretKeys(&start.Packed.Profile) {
		*key = os.Getenv(*key)
	}

	request := start.Request
	if request.Job, err = start.Packed.unpack(c.dir); err != nil {
		return err
	}

	runDir := filepath.Join(c.dir, "run")
	if err := os.RemoveAll(runDir); err != nil {
		return err
	}

	runCtx, stopRun := context.WithCancelCause(ctx)
	proxy := newCallerProxy(conn, runDir, stopRun)

	c.running.Lock()
	go func() {
		defer c.running.Unlock()
		defer stopRun(nil)

		end := runEndOf(c.run(runCtx, request, proxy.caller(), c.fleet))
		if ctx.Err() != nil {
			end.Lost = new(theCoordinator)
		} else if i := c.fleet.lostIndex(); i >= 0 {
			end.Lost = &i
		}
		proxy.push(event{End: &end})
	}()
	return nil
}

// callerProxy stands in for the Caller of one run. As a RemoteObserver it queues events for the Remote's polls, and blocks while
// the stream is slow, as any observer may.
type callerProxy struct {
	conn      *rpc.Conn
	dir       string
	events    chan event
	loadEnded chan struct{}
}

// newCallerProxy serves the Remote's calls for the run in dir.
func newCallerProxy(conn *rpc.Conn, dir string, stopRun context.CancelCauseFunc) *callerProxy {
	p := &callerProxy{conn: conn, dir: dir, events: make(chan event, 1024), loadEnded: make(chan struct{})}

	stopMethod.Handle(conn, func(_ context.Context, cause i18n.Message) (rpc.None, error) {
		stopRun(cause.Err())
		return rpc.None{}, nil
	})

	endLoad := sync.OnceFunc(func() { close(p.loadEnded) })
	endLoadMethod.Handle(conn, func(context.Context, rpc.None) (rpc.None, error) {
		endLoad()
		return rpc.None{}, nil
	})

	files := &mirrorSource{dir: dir, sent: map[string]os.FileInfo{}}
	pollMethod.Handle(conn, func(context.Context, rpc.None) (u update, err error) {
		u.Events = p.popAll()
		u.Files, err = files.changes()
		return u, err
	})

	return p
}

func (p *callerProxy) caller() Caller {
	return Caller{Dir: p.dir, Observer: p, Interrupts: p, Operator: forwardedOperator{p.conn}, Confirm: p.confirm}
}

func (p *callerProxy) confirm(ctx context.Context, consequences i18n.Message) error {
	_, err := confirmMethod.Call(ctx, p.conn, consequences)
	return err
}

// AbortContext ends with the connection, because nobody would get the run's result.
func (p *callerProxy) AbortContext() context.Context { return p.conn.Context() }

func (p *callerProxy) LoadEnded() <-chan struct{} { return p.loadEnded }

// BeforeExit does nothing, because the user's process undoes the faults that a coordinator leaves.
func (p *callerProxy) BeforeExit(func()) {}

func (p *callerProxy) Note(text i18n.Message)      { p.push(event{Note: text}) }
func (p *callerProxy) Progress(s results.Snapshot) { p.push(event{Progress: packSnapshot(s)}) }

func (p *callerProxy) BrokersQueried(state session.BrokerState) { p.push(event{Brokers: &state}) }

func (p *callerProxy) LoadStarting(run *results.Run) {
	p.push(event{LoadStarting: new(results.WithoutSecrets(*run))})
}

func (p *callerProxy) push(e event) {
	select {
	case p.events <- e:
	case <-p.conn.Context().Done():
	}
}

// popAll waits for at least one event.
func (p *callerProxy) popAll() (all []event) {
	for len(all) == 0 || len(p.events) > 0 {
		select {
		case e := <-p.events:
			all = append(all, e)
		case <-p.conn.Context().Done():
			return nil
		}
	}

	return all
}
