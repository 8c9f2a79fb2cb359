package remoting

import (
	"fmt"
	"io"
	"net"
	"slices"
	"testing"

	"rmqbench/refbroker/protocol"
)

const codeBatched protocol.RequestCode = 11

// deferredReply replies after its batch.
type deferredReply struct {
	r     *Request
	event func(string)
}

func (p *deferredReply) Finish() {
	body := string(p.r.Body)
	p.event("finish " + body)
	if body == "panics" {
		panic("as the test wants")
	}
	resp := p.r.Response()
	resp.Body = []byte(body)
	p.r.Reply(resp)
}

// TestAfterBatch: requests that were read together are first all handled, and then
// finished. That also happens if the connection ends, or if one of them panics.
func TestAfterBatch(t *testing.T) {
	t.Parallel()

	events := make(chan string, 20)
	event := func(s string) { events <- s }
	g := start(t, ServerOptions{}, ClientOptions{}, func(g *rig) {
		g.server.Handle(codeBatched, func(r *Request) {
			event("handle " + string(r.Body))
			r.Conn.AfterBatch(&deferredReply{r, event})
		}, Inline())
	})

	nc, err := net.Dial("tcp", g.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close() //nolint:errcheck // the test is over

	var frames []byte
	for i, body := range []string{"a", "panics", "b"} {
		frames, err = protocol.AppendCommand(frames,
			&protocol.Command{Code: codeBatched, Opaque: int32(i), Body: []byte(body)}, protocol.MaxFrame)
		if err != nil {
			t.Fatal(err)
		}
	}

	frames = append(frames, "\xff\xff\xff\xff no frame"...)
	if _, err := nc.Write(frames); err != nil {
		t.Fatal(err)
	}

	io.Copy(io.Discard, nc) //nolint:errcheck // the server ends the connection
	var got []string
	for range 6 {
		got = append(got, <-events)
	}

	want := []string{"handle a", "handle panics", "handle b", "finish a", "finish panics", "finish b"}
	if !slices.Equal(got, want) {
		t.Errorf("%s\nwant %s", fmt.Sprint(got), want)
	}

	for range 3 { // a batch of one request gets its response too
		resp, err := g.invoke(codeBatched, "alone")
		if err != nil || string(resp.Body) != "alone" {
			t.Errorf("%v, %v", resp, err)
		}
	}
}
