package remoting

import (
	"errors"
	"net"
	"os"
	"runtime"
)

// Polling. A connection that waits in Go's network poller pays for every request with a goroutine switch, a read that
// finds nothing, and on an idle machine with waking the runtime's threads. It also finishes its batch alone. So on
// Linux a server moves the plain TCP connections that use AfterBatch, which are its producers, to event loops of its own
// (Java: Netty's selector threads).
//
// Such a connection keeps its goroutine, which lends the role of the reader to a poller whenever it would wait for the
// next frame. The poller works in rounds: it reads and handles the frames of all connections that are ready, and then
// finishes their batches, which thereby share one write to the commit log. The work from AfterResponses comes last. The
// poller returns a connection to its goroutine for a frame that does not fit the read buffer, while the peer does not read,
// and at the end of the stream. Consumers are not polled: they would fall behind while they wait for the rounds of busy
// producers.
//
// A reader may block nevertheless, for example on a stalled disk. Then the other connections of the round go back to
// their goroutines, and a new goroutine takes over the poller: at once if the reader announces it, as it does when it
// waits for memory or for its peer, and otherwise after 10 to 20 ms.

var (
	initialProcs = runtime.GOMAXPROCS(0)
	// pollerCount is the number of pollers of a server. With a single P there is none, because a poller keeps its P
	// while it waits.
	pollerCount = initialProcs / 2
)

// AddPollerProcs raises GOMAXPROCS by the number of pollers of one Server, unless the environment sets it. Otherwise,
// other goroutines may have to wait until the runtime takes the P of an idle poller away. It changes a setting of the Go
// runtime, so only a program that runs nodes should call it.
func AddPollerProcs() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(initialProcs + pollerCount)
	}
}

// polledConn is a socket that a poller watches.
type polledConn interface {
	net.Conn
	// lend makes the poller the connection's reader, and waits until it returns the role. The error is that of
	// Conn.readAvailable.
	lend() error
	// releasePoller makes sure that no other connection waits for the caller, which is the reader and is about to block.
	releasePoller()
	// tryRead and tryWrite do not wait, and return 0 without an error if they would have to.
	tryRead(p []byte) (int, error)
	tryWrite(p []byte) (int, error)
	writeVector(v net.Buffers) error
}

// errMustWait makes a poller return a connection, because its reader has to wait for the peer.
var errMustWait = errors.New("the reader must wait for its peer")

// awaitPolled lets a poller serve the connection, if it is one that is polled, until the goroutine is needed again.
func (c *Conn) awaitPolled() error {
	mayMoveToPoller := c.pollers != nil && len(c.batch) > 0
	usesPoller := c.polled != nil || mayMoveToPoller
	if !usesPoller || c.frames.hasFrame() || !c.frames.nextFits() {
		return nil
	}

	c.beforeRead()
	if c.polled == nil && !c.moveToPoller() {
		return nil
	}
	if err := c.polled.lend(); !errors.Is(err, errMustWait) {
		return err
	}

	return nil
}

// moveToPoller replaces the connection's socket with a polled one, and reports whether it has. It cannot while a write
// is running.
func (c *Conn) moveToPoller() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed || c.output.writing {
		return false
	}

	pollers := c.pollers
	c.pollers = nil
	tcp, ok := c.nc.(*net.TCPConn)
	if !ok {
		return false
	}

	polled, err := pollers.adopt(c, tcp)
	if err != nil {
		c.log.Debug("connection stays with its goroutine", "remote", c.Remote(), "err", err)
		return false
	}

	c.nc = polled
	c.polled = polled
	c.frames.src = polled
	return true
}

// maxReads is how many full buffers a poller reads from a connection in one round. It bounds how long the first
// request waits for the others.
const maxReads = 4

// readAvailable handles the frames that have arrived, for a poller. It returns the number of bytes read, and whether
// the socket may have more.
func (c *Conn) readAvailable() (total int, more bool, err error) {
	for range maxReads {
		if c.outputIsFull() {
			return total, false, errMustWait
		}

		n, err := c.frames.readOnce(c.polled.tryRead)
		if n == 0 {
			return total, false, err
		}

		total += n
		c.afterRead()

		for c.frames.hasFrame() {
			if err := c.handleFrame(); err != nil {
				return total, false, err
			}
		}

		if !c.frames.nextFits() {
			return total, false, errMustWait
		}
		if !c.frames.filled {
			return total, false, nil
		}
	}

	return total, true, nil
}

// finishPolled is beforeRead for a poller: it leaves what the socket does not accept to the writer goroutine.
func (c *Conn) finishPolled() {
	c.finishBatch()
	c.mu.Lock()
	c.output.corked = false
	c.flushSoon(true)
}

func (c *Conn) releasePoller() {
	if c.polled != nil {
		c.polled.releasePoller()
	}
}
