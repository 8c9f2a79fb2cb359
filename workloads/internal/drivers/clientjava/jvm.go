package clientjava

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
)

const (
	// The JVM sends a heartbeat every 50 ms. It is considered hung after hangTimeout without a frame, or after startTimeout
	// without a first one.
	hangTimeout  = 10 * time.Second
	startTimeout = time.Minute

	// minStall is the shortest silence that shows that the JVM did not run.
	minStall = 200 * time.Millisecond

	watchInterval = 100 * time.Millisecond
	// exitGrace is how long a JVM that has closed its pipe may take to exit by itself, and so to show why.
	exitGrace = 5 * time.Second
	// clockReadings is the number of round trips, of which the shortest aligns the clocks.
	clockReadings = 200
	// maxBuffered is how many bytes of sends wait for a flush. It is the capacity of a pipe on Linux.
	maxBuffered = 64 << 10
)

// jvm is a running adapter. It has failed, for good, once ctx has ended.
type jvm struct {
	installed   installation
	process     *javadist.Process
	dir         *dirlock.Lock // the working directory, which is removed with the JVM
	reportError func(driver.ClientError)
	ctx         context.Context
	fail        context.CancelCauseFunc
	running     sync.WaitGroup

	// Times are kept as durations since epoch. clockOffset is added to the JVM's System.nanoTime to get such a time.
	epoch       time.Time
	clockOffset atomic.Int64
	lastHeard   atomic.Int64 // 0 before the first frame
	stalled     atomic.Int64 // the sum of the silences of at least minStall

	writeMu  sync.Mutex
	commands *os.File
	pending  encoder

	ids       atomic.Int32
	calls     sync.Map // chan reply by number
	producers clientTable[producer]
	consumers clientTable[consumer]

	statsMu sync.Mutex
	totals  jvmTotals
	pauses  []time.Duration // since takePauses
}

// jvmTotals count from the start of the JVM.
type jvmTotals struct {
	pauses           int64
	paused, compiled time.Duration
}

// startJVM starts the adapter, and aligns its clock.
func startJVM(ctx context.Context, installed installation, reportError func(driver.ClientError)) (*jvm, error) {
	dir, err := createWorkingDir()
	if err != nil {
		return nil, i18n.Errorf("creating a directory for the JVM of the driver %s: %w", Name, err)
	}

	j := &jvm{installed: installed, dir: dir, reportError: reportError, epoch: time.Now()}
	j.ctx, j.fail = context.WithCancelCause(context.Background())
	events, err := j.startProcess()
	if err != nil {
		return nil, errors.Join(err, j.removeWorkingDir())
	}

	j.running.Go(func() { j.readFrames(events) })
	j.running.Go(j.watchForHang)
	if err := j.alignClock(ctx); err != nil {
		return nil, errors.Join(err, j.close())
	}
	return j, nil
}

// createWorkingDir returns a new temporary directory. It removes those that killed runs have left.
func createWorkingDir() (*dirlock.Lock, error) {
	dirlock.RemoveAbandoned(os.TempDir())

	dir, err := os.MkdirTemp("", "rmqbench-client-java-")
	if err != nil {
		return nil, err
	}
	return dirlock.Claim(dir)
}

func (j *jvm) removeWorkingDir() error { return errors.Join(os.RemoveAll(j.dir.Dir()), j.dir.Close()) }

// startProcess sets process and commands, and returns the pipe from the JVM.
func (j *jvm) startProcess() (events *os.File, err error) {
	commandsIn, commandsOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer commandsIn.Close() //nolint:errcheck // the JVM has a copy

	eventsIn, eventsOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, commandsOut.Close())
	}
	defer eventsOut.Close() //nolint:errcheck // the JVM has a copy

	j.commands = commandsOut
	j.process, err = j.installed.java.Start(j.arguments(), j.dir.Dir(), commandsIn, eventsOut)
	if err != nil {
		return nil, errors.Join(err, commandsOut.Close(), eventsIn.Close())
	}
	return eventsIn, nil
}

// arguments returns the command line of the JVM, without the program.
func (j *jvm) arguments() []string {
	arguments := []string{
		"-XX:+ExitOnOutOfMemoryError",
		"-Duser.home=" + j.dir.Dir(), // for the clients' logs, and the offsets of broadcast consumers
		"-Drocketmq.log.level=OFF",
		"-Drocketmq.client.logLevel=OFF",
	}

	// A pause of the JVM delays every send and delivery. ZGC keeps each below a millisecond. Two collectors are an error.
	userHasChosen := strings.Contains(os.Getenv("JAVA_TOOL_OPTIONS")+os.Getenv("JDK_JAVA_OPTIONS"), "GC")
	if j.installed.java.Major >= 17 && !userHasChosen {
		arguments = append(arguments, "-XX:+UseZGC", "-Xms512m")
	}

	arguments = append(arguments, j.installed.java.ModuleFlags()...)
	return append(arguments, "-cp", j.installed.classpath, j.installed.library.mainClass)
}

func (j *jvm) isGRPC() bool { return j.installed.library.isGRPC() }

// newID returns a number for a call or a client.
func (j *jvm) newID() int32 { return j.ids.Add(1) }

// now returns the time since the epoch.
func (j *jvm) now() time.Duration { return time.Since(j.epoch) }

// timeOf converts a reading of the JVM's clock to a time since the epoch.
func (j *jvm) timeOf(nanoTime int64) time.Duration {
	return time.Duration(nanoTime + j.clockOffset.Load())
}

// alignClock finds the offset between the two clocks by Cristian's algorithm. The error is at most half of the shortest round
// trip. Both processes read the same monotonic clock of the machine, so the offset does not drift.
func (j *jvm) alignClock(ctx context.Context) error {
	shortest := time.Duration(math.MaxInt64)
	for range clockReadings {
		sent := j.now()
		r, err := j.call(ctx, frameReadClock, func(*encoder) {})
		if err != nil {
			return err
		}

		if roundTrip := r.received - sent; roundTrip < shortest {
			shortest = roundTrip
			j.clockOffset.Store(int64(sent+roundTrip/2) - r.nanoTime)
		}
	}

	return nil
}

// write appends a frame to the pending ones. It returns when they have been written if flush is set, or if they are many.
func (j *jvm) write(t frameType, flush bool, putFields func(*encoder)) {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()

	start := j.pending.begin(t)
	putFields(&j.pending)
	j.pending.end(start)

	if flush || len(j.pending.buffer) >= maxBuffered {
		j.flushLocked()
	}
}

func (j *jvm) flush() {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	j.flushLocked()
}

func (j *jvm) flushLocked() {
	if len(j.pending.buffer) > 0 {
		_, _ = j.commands.Write(j.pending.buffer) // it fails only if the JVM has ended, and readFrames finds out why
		j.pending.buffer = j.pending.buffer[:0]
	}
}

// reply is the adapter's response to a call.
type reply struct {
	nanoTime int64
	received time.Duration
	err      error
}

// call sends a frame, and waits for its reply.
func (j *jvm) call(ctx context.Context, t frameType, putFields func(*encoder)) (reply, error) {
	number := j.newID()
	replies := make(chan reply, 1)
	j.calls.Store(number, replies)
	defer j.calls.Delete(number)

	j.write(t, true, func(e *encoder) {
		e.putInt(int(number))
		putFields(e)
	})

	select {
	case r := <-replies:
		return r, r.err
	case <-j.ctx.Done():
		return reply{}, context.Cause(j.ctx)
	case <-ctx.Done():
		return reply{}, context.Cause(ctx)
	}
}

// closeClient shuts a client down. If ctx ends first, the JVM goes on with that.
func (j *jvm) closeClient(ctx context.Context, id int32) error {
	_, err := j.call(ctx, frameClose, func(e *encoder) { e.putInt(int(id)) })
	if j.ctx.Err() != nil {
		return nil //nolint:nilerr // the clients have ended with the JVM, whose failure the run reports once
	}
	return err
}

// readFrames handles the frames of the JVM until it ends.
func (j *jvm) readFrames(events *os.File) {
	in := bufio.NewReaderSize(events, maxBuffered)
	var frame []byte
	var fields decoder
	for {
		length, err := in.Peek(lengthSize)
		if err != nil {
			break
		}

		size := lengthSize + int(binary.BigEndian.Uint32(length))
		frame = slices.Grow(frame[:0], size)[:size]
		if _, err := io.ReadFull(in, frame); err != nil {
			break
		}

		now := j.now()
		if silence := now - time.Duration(j.lastHeard.Swap(int64(now))); silence >= minStall {
			j.stalled.Add(int64(silence))
		}

		fields.rest = frame[lengthSize+1:]
		j.handleFrame(frameType(frame[lengthSize]), &fields, now)
	}

	_ = events.Close() // nothing was written
	j.process.AwaitExit(j.ctx, exitGrace)
	j.fail(j.describeExit())
	for _, p := range j.producers.all() {
		p.abandonSends(driver.Abandoned)
	}
}

func (j *jvm) describeExit() error {
	output := strings.Join(j.process.Log.Tail(), "\n    ")
	if output == "" {
		return i18n.Errorf("the JVM of the driver %s has ended: %w; check whether the machine ran out of memory",
			Name, j.process.ExitError())
	}
	return i18n.Errorf("the JVM of the driver %s has ended: %w; it printed:\n    %s", Name, j.process.ExitError(), output)
}

func (j *jvm) handleFrame(t frameType, fields *decoder, now time.Duration) {
	switch t {
	case frameReply:
		j.handleReply(fields, now)
	case frameHeartbeat:
		j.handleHeartbeat(fields)
	case frameResult:
		if p := j.producers.get(fields.getInt()); p != nil {
			p.handleResult(fields)
		}
	case frameChecked:
		if p := j.producers.get(fields.getInt()); p != nil {
			p.cfg.ReportCheck()
		}
	case frameReady:
		if c := j.consumers.get(fields.getInt()); c != nil {
			close(c.ready)
		}
	case frameDelivery:
		j.routeDelivery(fields)
	case frameRequestError:
		if err, isError := decodeRequestError(fields, j.isGRPC()); isError {
			j.reportError(err)
		}
	}
}

// routeDelivery passes a delivery to its consumer. A client may still deliver when its consumer has been closed.
func (j *jvm) routeDelivery(fields *decoder) {
	id := fields.getInt()
	number := fields.getInt()
	if c := j.consumers.get(id); c == nil || !c.handleDelivery(number, fields) {
		j.sendVerdict(id, number, verdictDeclined, nil)
	}
}

func (j *jvm) handleReply(fields *decoder, now time.Duration) {
	number := fields.getInt()
	r := reply{nanoTime: fields.getLong(), received: now}
	if hasFailed := fields.getBool(); hasFailed {
		r.err = j.decodeException(fields)
	}

	if replies, isAwaited := j.calls.Load(number); isAwaited {
		replies.(chan reply) <- r
	}
}

// decodeException returns the error of a call; see Adapter.putError.
func (j *jvm) decodeException(fields *decoder) error {
	isLinkageError := fields.getBool()
	exception := string(fields.getBytes())
	isAboutSetting := fields.getBool()

	switch {
	case isLinkageError:
		return target.UsageError(i18n.Errorf("the jars of %s are incomplete, or do not fit together (%s): "+
			"give all jars that the client depends on", j.installed.name, exception))
	case !isAboutSetting:
		return i18n.Errorf("%s: %s", j.installed.name, exception)
	}

	name := string(fields.getBytes())
	if expected := string(fields.getBytes()); expected != "" {
		return target.UsageError(i18n.Errorf("client.%s: %s wants a value of the form %s", name, j.installed.name, expected))
	}
	return target.UsageError(unknownSettingError(name, j.installed.name, fields.getStrings()))
}

// handleHeartbeat records the JVM's totals. The pauses between two heartbeats count as one, which is an upper bound for each.
func (j *jvm) handleHeartbeat(fields *decoder) {
	totals := jvmTotals{
		pauses:   fields.getLong(),
		paused:   time.Duration(fields.getLong()) * time.Millisecond,
		compiled: time.Duration(fields.getLong()) * time.Millisecond,
	}

	j.statsMu.Lock()
	defer j.statsMu.Unlock()

	if totals.pauses > j.totals.pauses {
		j.pauses = append(j.pauses, totals.paused-j.totals.paused)
	}
	j.totals = totals
}

func (j *jvm) takePauses() []time.Duration {
	j.statsMu.Lock()
	defer j.statsMu.Unlock()

	pauses := j.pauses
	j.pauses = nil
	return pauses
}

// compileTime returns for how long the JIT compilers have worked.
func (j *jvm) compileTime() time.Duration {
	j.statsMu.Lock()
	defer j.statsMu.Unlock()
	return j.totals.compiled
}

func (j *jvm) status() driver.ProcessStatus {
	lastHeard := time.Duration(j.lastHeard.Load())
	return driver.ProcessStatus{PID: j.process.PID(), Silence: j.now() - lastHeard, Err: context.Cause(j.ctx)}
}

// watchForHang kills a JVM that stays silent. It counts its own rounds, and not the time, so that the JVM is not blamed for a
// stall of this process.
func (j *jvm) watchForHang() {
	var lastHeard int64
	var silence time.Duration
	for driver.Sleep(j.ctx, watchInterval) {
		silence += watchInterval
		if heard := j.lastHeard.Load(); heard != lastHeard {
			lastHeard = heard
			silence = 0
		}

		if silence >= startTimeout || (silence >= hangTimeout && lastHeard != 0) {
			j.fail(i18n.Errorf("the JVM of the driver %s did not respond for %s, and was killed; "+
				"check whether the machine is short of memory or CPU time", Name, silence))
			j.process.Kill()
		}
	}
}

// close kills the JVM, which has nothing left to save once its clients are closed.
func (j *jvm) close() error {
	j.fail(i18n.Errorf("the driver is closed"))
	j.process.Kill()
	j.running.Wait()

	_ = j.commands.Close() // what was not written no longer matters
	return j.removeWorkingDir()
}

// clientTable has the clients of a JVM by their IDs. It is safe for concurrent use.
type clientTable[T any] struct {
	mu      sync.RWMutex
	clients map[int32]*T
}

func (t *clientTable[T]) add(id int32, client *T) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.clients == nil {
		t.clients = map[int32]*T{}
	}
	t.clients[id] = client
}

func (t *clientTable[T]) remove(id int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.clients, id)
}

// get returns nil for a client that has been removed.
func (t *clientTable[T]) get(id int32) *T {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.clients[id]
}

func (t *clientTable[T]) all() []*T {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.clients))
}
