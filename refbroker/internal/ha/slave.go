package ha

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vnet"
)

// Parameters of a slave's connection.
const (
	dialTimeout       = 5 * time.Second
	minReconnectDelay = 20 * time.Millisecond // doubled after each failed attempt
	maxReconnectDelay = 5 * time.Second
	bufferSize        = 1 << 20 // bytes of log that are written at once
)

// buffers keeps a slave that reconnects often from allocating a buffer each time.
var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// follower copies a master's log, and reconnects when the connection ends (Java: HAClient).
type follower struct {
	n    *Node
	ctx  context.Context
	stop context.CancelFunc
	done chan struct{}

	mu      sync.Mutex
	address string
	conn    net.Conn
	changed chan struct{} // receives when the address has changed

	active              atomic.Bool  // connected, and the logs are verified to match
	progressed          bool         // the log grew during the last connection
	lastRead, lastWrite atomic.Int64 // ms since 1970
	received            meter
}

func (n *Node) startFollower(master string) *follower {
	ctx, stop := context.WithCancel(context.Background())
	f := &follower{n: n, ctx: ctx, stop: stop, done: make(chan struct{}), address: master, changed: make(chan struct{}, 1)}
	go f.run()
	return f
}

func (f *follower) close() {
	f.stop()
	<-f.done
}

// setMaster sets the address of the master, and closes a connection to another address.
func (f *follower) setMaster(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if address == "" || address == f.address {
		return
	}

	f.address = address
	if f.conn != nil {
		f.conn.Close()
	}

	task.Notify(f.changed)
}

func (f *follower) master() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.address
}

func (f *follower) run() {
	defer close(f.done)

	pause := minReconnectDelay
	for f.ctx.Err() == nil {
		if address := f.master(); address != "" {
			began := time.Now()
			err := f.session(address)
			f.active.Store(false)
			if f.progressed || time.Since(began) > maxReconnectDelay {
				pause = minReconnectDelay
			}
			f.warnDisconnect(address, err)
		}

		select {
		case <-f.ctx.Done():
		case <-f.changed:
			pause = minReconnectDelay
		case <-time.After(pause):
			pause = min(2*pause, maxReconnectDelay)
		}
	}
}

// warnDisconnect logs why a connection ended, at most once a minute for each reason.
func (f *follower) warnDisconnect(address string, err error) {
	if f.ctx.Err() == nil && f.n.logLimiter.allow(fmt.Sprint(address, err)) {
		f.n.log.Warn("cannot copy the master's log, will reconnect", "master", address, "because", err)
	}
}

// dial connects to the master. The connection is closed when the follower ends.
func (f *follower) dial(address string) (net.Conn, func(), error) {
	ctx, cancel := context.WithTimeout(f.ctx, dialTimeout)
	defer cancel()

	conn, err := vnet.OrTCP(f.n.opt.Network).Dial(ctx, address)
	if err != nil {
		return nil, nil, err
	}

	f.mu.Lock()
	f.conn = conn
	f.mu.Unlock()

	undo := context.AfterFunc(f.ctx, func() { conn.Close() })
	return conn, func() {
		undo()
		conn.Close()
		f.mu.Lock()
		f.conn = nil
		f.mu.Unlock()
	}, nil
}

// session copies the log over one connection until it ends, and returns the reason.
func (f *follower) session(address string) error {
	if err := f.n.st.FatalError(); err != nil { // otherwise the master would consider this broker in sync
		return err
	}

	conn, end, err := f.dial(address)
	if err != nil {
		return err
	}
	defer end()

	f.progressed = false
	if err := f.n.authenticateMaster(conn); err != nil {
		return err
	}

	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)

	s := &stream{f: f, conn: conn, auto: f.n.opt.AutoSwitch, buf: buf[:]}
	if s.auto {
		if err := s.handshake(); err != nil {
			return err
		}
	}

	begin := f.n.st.MaxPhysical()
	s.startComparison(f.n.st.MinPhysical(), begin)

	if f.n.cfg().HaReportAtOnce {
		if err := s.report(s.verifiedEnd()); err != nil {
			return err
		}
	}

	f.active.Store(s.verifiedTo == s.compareEnd) // otherwise compare does it
	f.n.log.Info("connected to the master", "master", address, "end", begin)

	for err == nil {
		if err = s.receive(); err == nil {
			err = f.n.st.FatalError()
		}
	}

	f.progressed = f.n.st.MaxPhysical() > begin
	return err
}

// stream is one connection to a master.
type stream struct {
	f    *follower
	conn net.Conn
	auto bool

	buf    []byte
	have   int // bytes in buf
	out    [slaveReport]byte
	left   int // bytes left of the current frame
	at     int64
	epoch  Epoch   // of the last frame
	epochs []Epoch // of the master

	verifiedTo, compareEnd int64 // see startComparison
	heartbeatAt            int64 // verifiedTo when the master sent a heartbeat during the comparison

	deadline   time.Time // of reads
	lastRead   time.Time
	lastReport time.Time
	confirmed  int64
}

// handshake exchanges epochs with the master, and truncates this log to where both agree.
func (s *stream) handshake() error {
	n := s.f.n
	cfg := n.cfg()
	h := handshakeRequest{lastFile: cfg.SyncFromLastFile, learner: cfg.AsyncLearner, id: n.id.Load()}
	if err := s.conn.SetDeadline(time.Now().Add(ms(cfg.HaHousekeepingInterval))); err != nil {
		return err
	}
	if _, err := s.conn.Write(h.encode()); err != nil {
		return err
	}

	head := make([]byte, masterHandshake)
	if _, err := io.ReadFull(s.conn, head); err != nil {
		return handshakeError(err)
	}

	w, size, err := decodeHandshakeResponse(head)
	if err != nil {
		return err
	}

	body := make([]byte, size)
	if _, err := io.ReadFull(s.conn, body); err != nil {
		return handshakeError(err)
	}
	if w.epochs, err = decodeEpochs(body); err != nil {
		return err
	}

	s.epochs = w.epochs
	s.epoch = Epoch{Epoch: -1}
	if err := s.conn.SetDeadline(time.Time{}); err != nil {
		return err
	}

	err = n.truncateToMaster(s.f.ctx, &w)
	s.confirmed = n.ConfirmOffset()
	return err
}

// handshakeError explains a connection that ended before the master's handshake.
func handshakeError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the other broker closed the connection: it is not the master, or not yet" + authenticationHint)
	}
	return err
}

// truncateToMaster removes the part of this log that the master, described by w, does not have.
func (n *Node) truncateToMaster(ctx context.Context, w *handshakeResponse) error {
	last := n.epochs.last()
	begin := n.st.MinPhysical()
	end := n.st.MaxPhysical()
	if begin == end { // nothing to compare
		return n.epochs.adopt(w.epochs, end)
	}

	if last.Epoch < 0 {
		if w.end < end {
			return errSlaveAhead(w.end, end)
		}
		return nil // the end of the log will be compared
	}

	if w.last < last.Epoch {
		return fmt.Errorf("the other broker is at epoch %d, but this log is already at %d: "+
			"that broker is no longer the master, or does not yet know that it is", w.last, last.Epoch)
	}

	same, ok := findConsistentPoint(n.epochs.list(end), withEnds(w.epochs, w.end))
	if !ok && len(w.epochs) > 0 && w.epochs[0].Start > end {
		return fmt.Errorf("the master's oldest epoch begins at %d, and this log ends at %d: %w", w.epochs[0].Start, end, ErrLogGap)
	}
	if !ok {
		return fmt.Errorf("the master's epochs %v and this log's %v have none in common: %w",
			w.epochs, n.epochs.list(end), ErrLogMismatch)
	}

	if same < end {
		if n.opt.BeforeTruncate != nil {
			if err := n.opt.BeforeTruncate(ctx, same); err != nil {
				return err
			}
		}

		if err := n.st.Truncate(same); err != nil {
			return fmt.Errorf("this log ends at %d, but agrees with the master's only up to %d, "+
				"and cannot be truncated there: %w", end, same, err)
		}
		if n.opt.OnTruncated != nil {
			n.opt.OnTruncated(same)
		}
	}

	if same == begin {
		return n.epochs.adopt(w.epochs, same)
	}
	return n.epochs.truncateSuffix(same)
}

// report tells the master where this log ends.
func (s *stream) report(end int64) error {
	if err := s.f.n.st.AwaitDurable(); err != nil {
		return err
	}

	b := s.out[:0]
	if s.auto {
		b = be.AppendUint32(b, stateTransfer)
	}

	b = be.AppendUint64(b, uint64(end))
	s.lastReport = time.Now()
	s.f.lastWrite.Store(s.lastReport.UnixMilli())
	_, err := s.conn.Write(b)
	return err
}

// receive reads from the master, writes to the log, and reports the new end.
func (s *stream) receive() error {
	n, err := s.read()
	if err != nil || n == 0 {
		return err
	}

	s.have += n
	end := s.verifiedEnd()
	if err := s.processBuffer(); err != nil {
		return err
	}

	now := s.verifiedEnd()
	if quiet := s.lastRead.Sub(s.lastReport); now > end || quiet > ms(s.f.n.cfg().HaSendHeartbeatInterval)/2 {
		return s.report(now) // read does not report while the master's heartbeats arrive in time
	}
	return nil
}

// read waits for bytes. If none arrive within haSendHeartbeatInterval, it sends a report
// and returns 0.
func (s *stream) read() (int, error) {
	cfg := s.f.n.cfg()
	beat := ms(cfg.HaSendHeartbeatInterval)
	now := time.Now()
	hint := ""
	if s.lastRead.IsZero() {
		s.lastRead = now
		hint = authenticationHint
	}

	if s.deadline.Sub(now) < beat/2 { // setting it for each read would cost too much
		s.deadline = now.Add(beat)
		if err := s.conn.SetReadDeadline(s.deadline); err != nil {
			return 0, err
		}
	}

	n, err := io.ReadAtLeast(s.conn, s.buf[s.have:], s.minRead())
	if n > 0 {
		s.lastRead = time.Now()
		s.f.lastRead.Store(s.lastRead.UnixMilli())
		s.f.received.add(n, s.lastRead)
		return n, nil
	}

	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return 0, fmt.Errorf("the master closed the connection: %w%s", err, hint)
	}
	if silent := time.Since(s.lastRead); silent > ms(cfg.HaHousekeepingInterval) {
		return 0, fmt.Errorf("the master was silent for %s", silent.Round(time.Millisecond))
	}

	s.deadline = time.Time{}
	return 0, s.report(s.verifiedEnd())
}

// minRead returns how many bytes read waits for. The rest of a large frame is already on its way, so waiting
// for it gives a larger write.
func (s *stream) minRead() int {
	if s.left < bufferSize/16 {
		return 1
	}
	return min(s.left, bufferSize/4)
}

// processBuffer writes the received bytes to the log. Contiguous bytes are written together, even across
// frames.
func (s *stream) processBuffer() error {
	header := headerSize(s.auto)
	var run []byte // bytes of the log that end at s.at
	p := 0
	for p < s.have {
		if s.left == 0 {
			if s.have-p < header {
				break
			}

			f, err := decodeFrame(s.buf[p:], s.auto)
			if err != nil {
				return err
			}

			p += header

			if f.offset != s.at || (s.auto && f.epoch != s.epoch.Epoch) {
				run, err = nil, s.write(run)
				if err != nil {
					return err
				}
			}

			if err := s.beginFrame(&f); err != nil {
				return err
			}

			continue
		}

		k := min(s.left, s.have-p)
		if run == nil {
			run = s.buf[p : p+k]
		} else {
			run = append(run, s.buf[p:p+k]...) // overwrites the headers in between
		}

		p = p + k
		s.left = s.left - k
		s.at = s.at + int64(k)
	}

	if err := s.write(run); err != nil {
		return err
	}

	s.have = copy(s.buf, s.buf[p:s.have])
	if s.auto && s.verifiedTo == s.compareEnd {
		s.f.n.st.SetConfirmOffset(s.confirmed)
	}
	return nil
}

// write appends a run of bytes that ends at s.at.
func (s *stream) write(run []byte) error {
	at := s.at - int64(len(run))
	if s.verifiedTo < s.compareEnd {
		n, err := s.compare(at, run)
		if err != nil {
			return err
		}
		at, run = at+int64(n), run[n:]
	}

	if len(run) == 0 {
		return nil
	}

	err := s.f.n.st.Replicate(at, run)
	if errors.Is(err, store.ErrOffsetMismatch) {
		return errWrongOffset(err)
	}
	return err
}

func errWrongOffset(err error) error {
	return fmt.Errorf("the master sent another part of the log than this broker requested: %w", err)
}

func (s *stream) beginFrame(f *frame) error {
	s.left = f.size

	if f.size > 0 {
		s.at = f.offset
	} else if s.verifiedTo < s.compareEnd && f.offset >= 0 && f.offset < s.compareEnd {
		if f.offset != s.verifiedTo || s.heartbeatAt == s.verifiedTo { // the master has nothing more to send
			return errSlaveAhead(f.offset, s.compareEnd)
		}
		s.heartbeatAt = s.verifiedTo // a Java master sends one first if it has waited for the slave's report
	}

	if !s.auto {
		return nil
	}

	s.confirmed = f.confirmed
	if f.epoch == s.epoch.Epoch || f.offset < 0 {
		return nil
	}

	s.epoch = Epoch{Epoch: f.epoch, Start: f.epochStart}
	return s.recordEpoch()
}

// recordEpoch stores the epoch of the next bytes, once this log is known to agree with the master's.
func (s *stream) recordEpoch() error {
	if !s.auto || s.verifiedTo < s.compareEnd {
		return nil
	}
	return s.f.n.epochs.appendFromMaster(s.epochs, s.epoch)
}

// Log comparison. A slave's log may differ from its master's: its store was used standalone or in another
// cluster, or the master lost the end of its log in a crash and wrote other messages there. Equal record
// lengths would hide this. So on each connection the slave reports an earlier end than it has, and compares
// what the master resends with its own log. This also works with Java masters, which start at the reported
// offset.

// compareBytes is how much of the log is compared. It usually covers the last record's header, with its time
// and offset.
const compareBytes = 64 << 10

// ErrLogMismatch means that the logs of slave and master differ.
var ErrLogMismatch = errors.New("the slave has a copy of another log, or the master has lost records; " +
	"if the master is right, delete the slave's store")

// ErrLogGap means that the master no longer has the part of the log that a slave needs next.
var ErrLogGap = errors.New(
	"the part between has expired on the master; delete the slave's store, so that it copies the log again")

func errSlaveAhead(masters, end int64) error {
	return fmt.Errorf("the master's log ends at %d, and this broker's at %d: %w", masters, end, ErrLogMismatch)
}

// startComparison selects the range to compare in a log that spans begin to end. The range lies within one
// file, because earlier ones may have expired on the master.
func (s *stream) startComparison(begin, end int64) {
	s.verifiedTo = end
	s.compareEnd = end
	if begin < end {
		size := s.f.n.st.LogFileSize()
		s.verifiedTo = max(begin, end-compareBytes, (end-1)/size*size, 1) // a master reads 0 as an empty log
	}
}

// verifiedEnd returns the offset up to which this log is known to equal the master's.
func (s *stream) verifiedEnd() int64 {
	if s.verifiedTo < s.compareEnd {
		return s.verifiedTo
	}
	return s.f.n.st.MaxPhysical()
}

// compare compares a chunk of the master's log with this log, and returns how many of its bytes this log
// already has.
func (s *stream) compare(at int64, piece []byte) (int, error) {
	if len(piece) > 0 && at != s.verifiedTo {
		return 0, errWrongOffset(fmt.Errorf("%d instead of %d", at, s.verifiedTo))
	}

	n := int(min(int64(len(piece)), s.compareEnd-at))
	for rest := piece[:n]; len(rest) > 0; {
		k, err := s.countEqual(rest)
		if err != nil {
			return 0, err
		}
		s.verifiedTo = s.verifiedTo + int64(k)
		rest = rest[k:]
	}

	if s.verifiedTo < s.compareEnd {
		return n, nil
	}

	s.f.active.Store(true)
	return n, s.recordEpoch()
}

// countEqual returns how many bytes at the start of b, which is at verifiedTo in the master's log, are as good as this log's.
func (s *stream) countEqual(b []byte) (int, error) {
	st := s.f.n.st
	v := st.View(s.verifiedTo, len(b))
	defer v.Release()

	if len(v.Bytes) == 0 {
		return 0, errors.New("this log was truncated during the comparison")
	}

	equal := 0
	_ = vfs.Guard(func() error { // MayDiffer reports an unreadable page
		for equal < len(v.Bytes) && v.Bytes[equal] == b[equal] {
			equal++
		}
		return nil
	})

	if equal > 0 {
		return equal, nil
	}

	until, err := st.MayDiffer(s.verifiedTo)
	if err == nil && until == s.verifiedTo {
		err = fmt.Errorf("the master's log differs from this broker's at offset %d: %w", until, ErrLogMismatch)
	}
	return int(min(until-s.verifiedTo, int64(len(b)))), err
}
