package grpc

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// peer plays the server of a connection without a socket, with the frame codec of x/net.
type peer struct {
	*http2.Framer

	t       *testing.T
	c       *conn
	in      bytes.Buffer
	results []string // of the calls, in the order of their completion
	closed  bool
}

var testHeaders = []hpack.HeaderField{{Name: ":method", Value: "POST"}, {Name: "x-mq-client-id", Value: "me"}}

func newPeer(t *testing.T, settings ...http2.Setting) *peer {
	p := &peer{t: t}
	p.Framer = http2.NewFramer(&p.in, nil)
	p.c = newConn(time.Second, func(error) { p.closed = true })
	t.Cleanup(func() { p.c.fail(io.EOF) })
	p.c.out = nil
	p.WriteSettings(settings...)
	p.expect("SETTINGS 0")
	return p
}

func (p *peer) call(name string, size int) bool {
	return p.c.start(&stream{headers: &testHeaders, request: make([]byte, size), done: func(response []byte, err error) {
		p.results = append(p.results, fmt.Sprintf("%s: %s%s", name, grpcapi.ResultOf(err).Outcome, response))
	}})
}

// deliver makes the connection read what the peer has written.
func (p *peer) deliver() error {
	for r := bufio.NewReaderSize(&p.in, 1<<16); ; {
		if err := p.c.readFrame(r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// expect checks the frames that the connection has written, followed by the calls that it has completed.
func (p *peer) expect(want ...string) {
	p.t.Helper()
	if err := p.deliver(); err != nil {
		p.t.Fatal(err)
	}

	p.c.mu.Lock()
	defer p.c.mu.Unlock()

	var got []string
	for r := http2.NewFramer(nil, bytes.NewReader(p.c.out)); ; {
		f, err := r.ReadFrame()
		if err != nil {
			break
		}

		text := fmt.Sprint(f.Header().Type, " ", f.Header().StreamID)
		if d, ok := f.(*http2.DataFrame); ok {
			text += fmt.Sprint(" ", len(d.Data()), map[bool]string{true: " end"}[d.StreamEnded()])
		}

		got = append(got, text)
	}

	slices.Sort(p.results)
	got = append(got, p.results...)
	if !slices.Equal(got, want) {
		p.t.Fatalf("got  %q\nwant %q", got, want)
	}

	p.c.out = nil
	p.results = nil
}

func trailers(code string) []byte {
	var b bytes.Buffer
	hpack.NewEncoder(&b).WriteField(hpack.HeaderField{Name: "grpc-status", Value: code, Sensitive: true})
	return b.Bytes()
}

func (p *peer) end(id uint32, code string) {
	p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: trailers(code), EndHeaders: true, EndStream: true})
}

func TestConnKeepsToLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeer(t, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: 1},
			http2.Setting{ID: http2.SettingInitialWindowSize, Val: 100})
		p.call("a", 70_000)
		p.call("b", 10)
		p.expect("HEADERS 1", "DATA 1 100")
		p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 50}) // the window is now negative
		p.WriteWindowUpdate(1, 60)
		p.WritePing(false, [8]byte{})
		p.expect("SETTINGS 0", "DATA 1 10", "PING 0")
		p.WriteWindowUpdate(1, 100_000)
		p.expect("DATA 1 16384", "DATA 1 16384", "DATA 1 16384", "DATA 1 16273") // the connection's window
		p.WriteWindowUpdate(0, 100_000)
		p.expect("DATA 1 4465 end")
		p.end(1, "0")
		p.expect("HEADERS 3", "DATA 3 10 end", "a: acked")
	})
}

func TestConnReadsAnyFraming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeer(t)
		p.call("a", 10)
		p.WriteDataPadded(1, false, []byte("\x00\x00\x00\x00\x03 o"), make([]byte, 7))
		p.WriteRawFrame(0x77, 0, 1, []byte("an extension"))
		p.WriteData(1, false, []byte("k"))
		block := trailers("0")
		p.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: block[:3], EndStream: true, PadLength: 2, Priority: http2.PriorityParam{Weight: 1},
		})
		p.WriteContinuation(1, true, block[3:])
		p.expect("HEADERS 1", "DATA 1 10 end", "a: acked ok")

		for range maxResponseSize/4/maxFrameSize + 1 { // also data that comes too late uses up the window
			p.WriteData(1, false, make([]byte, maxFrameSize))
		}

		p.expect("WINDOW_UPDATE 0")

		for _, garbage := range []string{
			"HTTP/1.1 400 Bad Request", "\x00\x00\x01\x00\x08\x00\x00\x00\x01\x09", "\x00\x00\x00\x07\x00\x00\x00\x00\x00",
		} {
			p.in.WriteString(garbage)
			if !errors.Is(p.deliver(), errProtocol) {
				t.Errorf("%q was accepted", garbage)
			}
		}
	})
}

// TestConnNeverRetries checks that each call ends once, and as not sent only if the proxy cannot have processed it.
func TestConnNeverRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeer(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 10})
		for name := range strings.SplitSeq("abcde", "") {
			p.call(name, 10)
		}

		p.call("f", 20)
		p.call("g", 10)
		p.c.out = nil
		p.WriteRSTStream(1, http2.ErrCodeRefusedStream)
		p.WriteRSTStream(3, http2.ErrCodeInternal)
		p.end(5, "4")
		p.expect("a: not sent", "b: connection lost", "c: timeout")
		p.WriteGoAway(7, http2.ErrCodeNo, nil)
		p.deliver()
		p.c.out = nil // the resets come in any order
		p.call("h", 10)
		p.expect("e: not sent", "f: not sent", "g: not sent", "h: not sent")
		time.Sleep(2 * redialDelay)
		if p.call("i", 10) || p.closed {
			t.Errorf("want a connection that asks for a new one, and stays open for d; closed: %t", p.closed)
		}

		p.c.fail(io.EOF)
		p.expect("RST_STREAM 7", "d: connection lost")
		if !p.closed {
			t.Error("the connection is still open")
		}
	})
}

func TestConnTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeer(t, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: 1})
		wait := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
		}

		p.call("a", 10)
		p.call("b", 10)
		wait(500 * time.Millisecond)
		p.call("c", 10)
		wait(499 * time.Millisecond)
		p.expect("HEADERS 1", "DATA 1 10 end")
		wait(time.Millisecond)
		p.expect("RST_STREAM 1", "HEADERS 3", "DATA 3 10 end", "a: timeout", "b: not sent")
		wait(500 * time.Millisecond)
		p.expect("RST_STREAM 3", "c: timeout")
		if !p.closed {
			t.Error("a connection that was silent during a whole call is still open")
		}
	})
}

func TestSendDoesNotAllocate(t *testing.T) {
	proxies, _ := grpcapi.New(driver.Options{Addresses: []string{"unused"}})
	acked := 0
	p := &producer{client: client{Client: proxies.Producer("t")},
		cfg: driver.ProducerConfig{Done: func(_ *driver.Message, r driver.Result) {
			if r.Outcome == driver.Acked {
				acked++
			}
		}}}

	server := newPeer(t)
	l := new(link)
	server.c.timeout = time.Hour
	l.conn.Store(server.c)
	l.headers.Store(&callHeaders{send: testHeaders})
	p.table.Store(&linkTable{all: []*link{l}, queues: [][]*link{{l}}})
	m := &driver.Message{
		Body: make([]byte, 100), Key: "k", Tag: "t", Properties: []driver.Property{{Name: "a", Value: "b"}}, Queue: -1,
	}
	r, block := bufio.NewReader(&server.in), append([]byte{0x40, 11}, "grpc-status\x010"...) // enters the table
	allocs := testing.AllocsPerRun(100, func() {
		p.Send(m)
		id := server.c.nextID - 2
		server.WriteData(id, false, []byte("\x00\x00\x00\x00\x06\x0a\x04\x08\xa0\x9c\x01"))
		server.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block, EndHeaders: true, EndStream: true})
		block = append(block[:0], 0x80|62)
		server.c.readFrame(r)
		server.c.readFrame(r)
		server.c.out = server.c.out[:0]
	})
	if allocs != 0 || acked != 101 {
		t.Errorf("%v allocations per send, %d acknowledged", allocs, acked)
	}
}
