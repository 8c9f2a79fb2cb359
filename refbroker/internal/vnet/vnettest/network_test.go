package vnettest

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/vnet"
)

var ipA, ipB = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// pair is a connection from a process on host A to one on host B.
type pair struct {
	*Network
	t              *testing.T
	a, b           *Stack
	client, server net.Conn
}

func withPair(t *testing.T, test func(*pair)) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, time.Millisecond)
		defer n.Close()

		p := &pair{Network: n, t: t, a: n.Attach(ipA), b: n.Attach(ipB)}
		l, err := p.b.Listen("0.0.0.0:80")
		p.expect(err, nil)
		p.client, err = p.a.Dial(t.Context(), l.Addr().String())
		p.expect(err, nil)
		p.server, err = l.Accept()
		p.expect(err, nil)
		test(p)
	})
}

func (p *pair) expect(err, want error) {
	p.t.Helper()
	if !errors.Is(err, want) {
		p.t.Fatalf("error %v, want %v", err, want)
	}
}

func (p *pair) write(c net.Conn, text string) {
	p.t.Helper()
	_, err := io.WriteString(c, text)
	p.expect(err, nil)
}

func TestStreamUnderFaults(t *testing.T) {
	t.Parallel()

	const s = time.Second
	tests := []struct {
		name     string
		fault    func(*pair) // the client then reads until the stream ends
		text     string
		end      error // nil: EOF
		min, max time.Duration
	}{
		{"close", func(p *pair) {
			p.write(p.server, "ab")
			p.server.Close()
		}, "ab", nil, 0, s},
		{"kill", func(p *pair) {
			p.write(p.server, "ab")
			p.b.Close()
		}, "ab", nil, 0, s},
		{"kill with unread data", func(p *pair) {
			p.write(p.client, "x")
			time.Sleep(s)
			p.b.Close()
		}, "", syscall.ECONNRESET, s, 2 * s},
		{"reset", func(p *pair) {
			p.write(p.server, "ab")
			p.Reset(ipB, ipA)
		}, "", syscall.ECONNRESET, 0, 0},
		{"deadline", func(p *pair) { p.expect(p.client.SetDeadline(time.Now().Add(s)), nil) }, "", os.ErrDeadlineExceeded, s, s},
		{"delay keeps the order", func(p *pair) {
			heal := p.Delay(ipB, ipA, 3*s)
			p.write(p.server, "a")
			heal()
			p.write(p.server, "b")
			p.server.Close()
		}, "ab", nil, 3 * s, 4 * s},
		{"retransmission backs off", func(p *pair) {
			time.AfterFunc(7*s, p.Block(ipB, ipA))
			p.write(p.server, "ab")
			p.server.Close()
		}, "ab", nil, 9 * s, 13 * s},
		{"lost acknowledgements stall the sender", func(p *pair) {
			p.Block(ipA, ipB)
			p.write(p.server, "a")
			time.Sleep(s)
			p.write(p.server, "b")
		}, "a", syscall.ETIMEDOUT, 150 * s, 170 * s},
		{"power cut and user timeout", func(p *pair) {
			p.client.(vnet.UserTimeoutSetter).SetUserTimeout(20 * s)
			p.write(p.server, "ab")
			p.PowerOff(ipB)
			p.write(p.client, "x")
		}, "", syscall.ETIMEDOUT, 20 * s, 21 * s},
		{"keepalive finds a reboot", func(p *pair) {
			p.PowerOff(ipB)
			p.Attach(ipB)
		}, "", syscall.ECONNRESET, 15 * s, 16 * s},
		{"a write finds a reboot", func(p *pair) {
			p.PowerOff(ipB)
			p.Attach(ipB)
			p.write(p.client, "x")
		}, "", syscall.ECONNRESET, 0, s},
		{"held", func(p *pair) {
			p.b.SetHeld(true)
			p.write(p.server, "ab")
			p.server.Close()
			time.AfterFunc(5*s, func() { p.b.SetHeld(false) })
		}, "ab", nil, 5 * s, 5 * s},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withPair(t, func(p *pair) {
				start := time.Now()
				tt.fault(p)
				text, err := io.ReadAll(p.client)
				p.expect(err, tt.end)
				if took := time.Since(start); string(text) != tt.text || took < tt.min || took > tt.max {
					p.t.Errorf("read %q in %v", text, took)
				}
			})
		})
	}
}

func TestWriteWaitsForReader(t *testing.T) {
	t.Parallel()

	withPair(t, func(p *pair) {
		full := make([]byte, bufferSize)
		p.write(p.client, string(full))
		p.expect(p.client.SetWriteDeadline(time.Now().Add(time.Second)), nil)
		_, err := p.client.Write(full)
		p.expect(err, os.ErrDeadlineExceeded)

		p.expect(p.client.SetWriteDeadline(time.Time{}), nil)
		time.AfterFunc(time.Second, func() { _, _ = io.ReadFull(p.server, make([]byte, bufferSize)) })
		p.write(p.client, string(full))

		time.AfterFunc(time.Second, p.b.Close)
		_, err = p.client.Write(full)
		p.expect(err, syscall.EPIPE)
	})
}

func TestDial(t *testing.T) {
	t.Parallel()

	withPair(t, func(p *pair) {
		dial := func(addr string) error {
			_, err := p.a.Dial(p.t.Context(), addr)
			return err
		}

		p.expect(dial("10.0.0.2:81"), syscall.ECONNREFUSED)
		_, err := p.b.Listen(":80")
		p.expect(err, syscall.EADDRINUSE)
		time.AfterFunc(2*time.Second, p.Block(ipB, ipA))
		p.expect(dial("10.0.0.2:80"), nil)
		p.b.Close()
		p.expect(dial("10.0.0.2:80"), syscall.ECONNREFUSED)
		p.PowerOff(ipB)
		p.expect(dial("10.0.0.2:80"), syscall.ETIMEDOUT)
		p.a.Close()
		p.expect(dial("10.0.0.2:80"), syscall.ENETDOWN)
	})
}
