package remoting

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"rmqbench/refbroker/protocol"
)

func TestHalfFrames(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	c := g.raw()
	c.SetNoDelay(true)
	small := frame(t, protocol.Command{Code: codeEcho, Opaque: 1, Body: []byte("small")})
	large := frame(t, protocol.Command{Code: codeEcho, Opaque: 2, Body: make([]byte, 300<<10)})

	for i := range small {
		if _, err := c.Write(small[i : i+1]); err != nil {
			t.Fatal(err)
		}
	}

	if resp, err := readFrame(t, c); err != nil || string(resp.Body) != "small" {
		t.Fatalf("byte by byte: %+v, %v", resp, err)
	}

	all := append(append(append([]byte{}, small...), large...), small...)
	for len(all) > 0 {
		n := min(len(all), 7001)
		if _, err := c.Write(all[:n]); err != nil {
			t.Fatal(err)
		}
		all = all[n:]
	}

	for range 3 {
		resp, err := readFrame(t, c)
		if err != nil || resp.Opaque == 2 != (len(resp.Body) == 300<<10) {
			t.Fatalf("in pieces: opaque %d, %d bytes, %v", resp.Opaque, len(resp.Body), err)
		}
	}
}

func TestBadFramesCloseWithoutResponse(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	be := func(n ...uint32) (b []byte) {
		for _, x := range n {
			b = binary.BigEndian.AppendUint32(b, x)
		}
		return b
	}

	for name, bytes := range map[string][]byte{
		"too long":                 be(protocol.MaxFrame - 3),
		"negative":                 be(0xffffffff),
		"too short":                be(3),
		"header longer than frame": be(8, 5, 0),
		"unknown encoding":         append(be(8, 2<<24|4), "{}  "...),
		"garbage header":           append(be(8, 4), "garb"...),
		"text":                     []byte("GET / HTTP/1.1\r\n\r\n"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := g.raw()
			if _, err := c.Write(bytes); err != nil {
				t.Fatal(err)
			}

			if resp, err := readFrame(t, c); err == nil {
				t.Errorf("got the response %+v", resp)
			} else if errors.Is(err, context.DeadlineExceeded) {
				t.Error("not closed")
			}
		})
	}
}

func TestFrameLimit(t *testing.T) {
	const set = "-Dcom.rocketmq.remoting.frameMaxLength="
	for _, tc := range []struct {
		options, more string // JAVA_OPT and JAVA_OPT_EXT
		want          int    // 0: an error
	}{
		{"", "-Xmx1g -Dx", protocol.MaxFrame},
		{"-Xmx1g  " + set + "33554432 -Dx=y", "", 32 << 20},
		{set + "1", set + "33554432", 32 << 20},
		{set + "218103808", "", maxFrameLimit},
		{set + "218103809", "", 0},
		{set + "16777215", "", 0},
		{set + "32m", "", 0},
		{set, "", 0},
	} {
		t.Setenv("JAVA_OPT", tc.options)
		t.Setenv("JAVA_OPT_EXT", tc.more)
		got, err := FrameLimit()
		if (err != nil) != (tc.want == 0) || (err == nil && got != tc.want) || (err != nil && got != protocol.MaxFrame) {
			t.Errorf("%q and %q: %d, %v", tc.options, tc.more, got, err)
		}
	}
}

// endlessReader is an endless stream that records the largest buffer it was given.
type endlessReader struct {
	head    []byte
	left    int
	largest int
}

func (g *endlessReader) Read(p []byte) (int, error) {
	g.largest = max(g.largest, len(p))
	if n := copy(p, g.head); n > 0 {
		g.head = g.head[n:]
		return n, nil
	}

	n := min(len(p), g.left)
	g.left -= n
	if n == 0 {
		return 0, io.EOF
	}

	return n, nil
}

func TestLargestMessageNeedsNoNewFrame(t *testing.T) {
	t.Parallel()

	const size = 4<<20 + 1000
	src := &endlessReader{head: binary.BigEndian.AppendUint32(nil, size), left: size}
	f := frameReader{src: src, limit: maxFrameLimit}
	r, err := f.next()
	if err != nil {
		t.Fatal(err)
	}
	if len(r.frame) != size || r.class < 0 || frameCost(size) < int64(cap(r.frame)) {
		t.Errorf("a frame of %d bytes in a buffer of %d, class %d, cost %d", len(r.frame), cap(r.frame), r.class, frameCost(size))
	}
}

// Beyond the pooled sizes, the reader allocates memory for the bytes that have arrived, not for the announced length.
func TestLengthAllocatesNothing(t *testing.T) {
	t.Parallel()

	src := &endlessReader{head: []byte{12, 0xff, 0, 0}, left: 1 << 20}
	f := frameReader{src: src, limit: maxFrameLimit}
	if _, err := f.next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	if src.largest > 1<<20 {
		t.Errorf("a buffer of %d bytes for 1 MiB of a frame that says 207", src.largest)
	}
}
