package runner

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/rpc"
)

// These are the methods that a Remote calls on its coordinator. After starting a run, the Remote polls until it gets an
// End event.
const (
	versionMethod rpc.Method[rpc.None, results.Tool] = "remote.version" // must stay the same in all versions
	awaitMethod   rpc.Method[rpc.None, outcome]      = "remote.await"
	startMethod   rpc.Method[startRequest, rpc.None] = "remote.start"
	stopMethod    rpc.Method[i18n.Message, rpc.None] = "remote.stop"
	endLoadMethod rpc.Method[rpc.None, rpc.None]     = "remote.endLoad"
	pollMethod    rpc.Method[rpc.None, update]       = "remote.poll"
)

// confirmMethod is called by a coordinator on its Remote, which has the user's terminal; see Options.Confirm.
const confirmMethod rpc.Method[i18n.Message, rpc.None] = "remote.confirm"

type startRequest struct {
	Job        packedJob
	ID         string
	AutoDriver bool // the job's driver is only a guess
	Inspect    bool
}

// update is what has happened since the last poll. The files are at least as new as the events.
type update struct {
	Events []event
	Files  []fileChange
}

// event has one of its fields set.
type event struct {
	Note         i18n.Message
	LoadStarting *results.Run
	Progress     *packedSnapshot
	Brokers      *BrokerState
	End          *outcome
}

// outcome carries an error together with its class, because package rpc does not preserve the class.
type outcome struct {
	Error i18n.Message
	Usage bool
	Lost  *int // the index of a lost generator, or theCoordinator if the coordinator was told to exit
}

func outcomeOf(err error) outcome {
	if err == nil {
		return outcome{}
	}
	return outcome{Error: i18n.MessageOf(err), Usage: errors.Is(err, ErrUsage)}
}

func (o outcome) err() error {
	switch {
	case o.Error.IsZero():
		return nil
	case o.Usage:
		return UsageError(o.Error.Err())
	}
	return o.Error.Err()
}

// packedSnapshot has the histograms of a snapshot's operations in a form that survives JSON.
type packedSnapshot struct {
	results.Snapshot
	Latencies map[string][]byte
}

func packSnapshot(s results.Snapshot) *packedSnapshot {
	p := &packedSnapshot{s, map[string][]byte{}}
	for op := range s.Point.Ops {
		if h := s.Latencies[op]; h != nil {
			p.Latencies[op], _ = h.Encode(hdrhistogram.V2CompressedEncodingCookieBase) // encoding to memory cannot fail
		}
	}
	return p
}

func (p *packedSnapshot) unpack() results.Snapshot {
	p.Snapshot.Latencies = results.Histograms{}
	for op, encoded := range p.Latencies {
		p.Snapshot.Latencies[op], _ = hdrhistogram.Decode(encoded) // cannot fail: the same build encoded the data
	}
	return p.Snapshot
}

// attachTimeout is how long a coordinator waits for its Remote, whose process may have been killed meanwhile.
const attachTimeout = 2 * time.Minute

// ServeCoordinator executes the runs that a Remote requests through stream, with n generators that connect to listener
// and know the token. It returns once the stream has ended and the last run has deleted its topics. Canceling ctx stops
// the runs, but keeps the stream open for their results.
func ServeCoordinator(ctx context.Context, stream io.ReadWriteCloser, listener net.Listener, token string, n int) error {
	dir, err := os.MkdirTemp("", "rmqbench-coordinator-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory

	if stream, err = awaitAttach(ctx, stream); err != nil {
		return i18n.Errorf("no rmqbench has attached to the coordinator: %w", err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	c := &coordinator{fleet: NewFleet(n), dir: dir}
	defer c.fleet.Close()

	await := sync.OnceValue(func() error { return c.fleet.Await(ctx, listener, token) })
	go await() //nolint:errcheck // awaitMethod returns it

	conn := rpc.New(stream, func(conn *rpc.Conn) {
		versionMethod.Handle(conn, func(context.Context, rpc.None) (results.Tool, error) { return identifyTool(), nil })
		awaitMethod.Handle(conn, func(context.Context, rpc.None) (outcome, error) { return outcomeOf(await()), nil })
		startMethod.Handle(conn, func(_ context.Context, request startRequest) (rpc.None, error) {
			return rpc.None{}, c.start(ctx, conn, request)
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
	history History
	dir     string     // holds the files of the latest run only
	running sync.Mutex // held during a run
}

// start begins a run, and serves its methods.
func (c *coordinator) start(ctx context.Context, conn *rpc.Conn, request startRequest) error {
	for _, key := range secretKeys(&request.Job.Profile) {
		*key = os.Getenv(*key)
	}

	job, err := request.Job.unpack(c.dir)
	if err != nil {
		return err
	}

	events := &eventQueue{make(chan event, 1024), conn.Context()}
	o := &job.Options
	o.Out = filepath.Join(c.dir, "run")
	o.Fleet = c.fleet
	o.History = &c.history
	o.Abort = conn.Context()

	o.Confirm = func(ctx context.Context, consequences i18n.Message) error {
		_, err := confirmMethod.Call(ctx, conn, consequences)
		return err
	}

	job.operator = forwardedOperator{conn}
	if err := os.RemoveAll(o.Out); err != nil {
		return err
	}
	if request.Inspect {
		o.Inspect = func(s BrokerState) { events.push(event{Brokers: &s}) }
	}

	runCtx, cancel := context.WithCancelCause(ctx)
	stopMethod.Handle(conn, func(_ context.Context, cause i18n.Message) (rpc.None, error) {
		cancel(cause.Err())
		return rpc.None{}, nil
	})

	var endLoad context.CancelFunc
	o.EndLoad, endLoad = context.WithCancel(context.Background())
	endLoadMethod.Handle(conn, func(context.Context, rpc.None) (rpc.None, error) {
		endLoad()
		return rpc.None{}, nil
	})

	files := &mirrorSource{dir: o.Out, sent: map[string]os.FileInfo{}}
	pollMethod.Handle(conn, func(context.Context, rpc.None) (u update, err error) {
		u.Events = events.popAll()
		u.Files, err = files.changes()
		return u, err
	})

	c.running.Lock()
	go func() {
		defer c.running.Unlock()
		defer cancel(nil)

		r := job.newRun(events, nil)
		err := r.measureForRemote(runCtx, request)
		r.observer.calls.Flush() // the end must be the last event

		end := outcomeOf(err)
		gone := func(g load.GeneratorConn) bool { return g.Conn.Context().Err() != nil }
		if i := slices.IndexFunc(c.fleet.generators, gone); ctx.Err() != nil {
			end.Lost = new(theCoordinator)
		} else if i >= 0 {
			end.Lost = &i
		}

		events.push(event{End: &end})
	}()
	return nil
}

// measureForRemote does the steps of execute except for the last step, finish, which the Remote does.
func (r *run) measureForRemote(ctx context.Context, request startRequest) (err error) {
	if request.AutoDriver {
		if name := r.chooseDriver(); name != r.Options.Driver {
			r.observer.Note(i18n.Sprintf("The endpoint needs the driver %s.", name))
			r.Options.Driver = name
			if r.Warnings, err = checkCompatible(r.Plan, r.Profile, name); err != nil {
				return err
			}
		}
	}
	r.id = request.ID
	if err := r.createRecord(); err != nil {
		return err
	}
	if err = r.withLog(ctx, r.measure); len(r.result.Phases) == 0 && isSetupProblem(err) {
		err = UsageError(err)
	}

	r.conclude(nil) // the Remote adds err to the verdict, once it has explained it
	return errors.Join(err, r.writer.Save(r.result), r.writer.Close())
}

// eventQueue is the LoadObserver of a coordinator's run. It blocks while the stream is slow, as any Observer may.
type eventQueue struct {
	events chan event
	ctx    context.Context // of the connection
}

func (q *eventQueue) push(e event) {
	select {
	case q.events <- e:
	case <-q.ctx.Done():
	}
}

// popAll waits for at least one event.
func (q *eventQueue) popAll() (all []event) {
	for len(all) == 0 || len(q.events) > 0 {
		select {
		case e := <-q.events:
			all = append(all, e)
		case <-q.ctx.Done():
			return nil
		}
	}

	return all
}

func (q *eventQueue) Note(text i18n.Message) { q.push(event{Note: text}) }

func (q *eventQueue) LoadStarting(run *results.Run) {
	q.push(event{LoadStarting: new(results.WithoutSecrets(*run))})
}

func (q *eventQueue) Progress(s results.Snapshot) { q.push(event{Progress: packSnapshot(s)}) }
