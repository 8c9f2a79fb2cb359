package proxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"rmqbench/internal/eventually"
)

const smallBudget = 4 << 20

func startWithSmallBudget(t *testing.T) *Proxy {
	t.Helper()
	return startProxy(t, startFake(t).addr, func(c *Config) { c.Memory.MaxRequestMemory = smallBudget })
}

// wantServed checks that a client gets a route, in a response that is large enough to be charged.
func wantServed(t *testing.T, c *testClient) {
	t.Helper()

	endpoints := &v2.Endpoints{Scheme: v2.AddressScheme_DOMAIN_NAME}
	for range 8 {
		endpoints.Addresses = append(endpoints.Addresses, &v2.Address{Host: strings.Repeat("h", 200), Port: 1})
	}

	resp, err := c.QueryRoute(t.Context(), &v2.QueryRouteRequest{Topic: named("T"), Endpoints: endpoints})
	if err != nil || resp.GetStatus().GetCode() != v2.Code_OK {
		t.Errorf("a well-behaved client: %v, %v", resp.GetStatus(), err)
	}
}

func awaitUsed(t *testing.T, p *Proxy, want int64) {
	t.Helper()
	eventually.True(t, fmt.Sprint(want, " bytes of the budget are used"), func() bool { return p.budget.Used() == want })
}

func TestRequestsThatExpandAreRejectedBeforeDecoding(t *testing.T) {
	t.Parallel()

	p := startWithSmallBudget(t)
	empty := make([]*v2.Message, 10_000) // 20 KB when encoded
	for i := range empty {
		empty[i] = &v2.Message{}
	}

	gzipped := dial(t, p.Addr(), "c", grpc.WithCompressor(grpc.NewGZIPCompressor())) //nolint:staticcheck // as in newServer
	plain := dial(t, p.Addr(), "c")
	for _, c := range []*testClient{gzipped, plain} {
		for want, request := range map[string]*v2.SendMessageRequest{
			"too many elements": send(empty...),
			"524288":            send(message("T", strings.Repeat("x", smallBudget/messageShare), nil)),
		} {
			if _, err := c.SendMessage(t.Context(), request); grpcstatus.Code(err) != codes.ResourceExhausted ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}

		wantServed(t, c)
	}

	awaitUsed(t, p, 2*grpcConnCost) // nothing is left of the calls, although their connections stay
}

// dialHTTP2 opens n streams for a method, and sends data on each. done is closed when the proxy
// has closed the connection.
func dialHTTP2(t *testing.T, addr, method string, n int, data []byte) (done chan struct{}) {
	t.Helper()

	var out, block bytes.Buffer
	out.WriteString(http2.ClientPreface)
	frames := http2.NewFramer(&out, nil)
	headers := hpack.NewEncoder(&block)
	frames.WriteSettings()

	for i := range uint32(n) {
		block.Reset()

		for _, f := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", "/" + v2.MessagingService_ServiceDesc.ServiceName + "/" + method},
			{":authority", "proxy"}, {"content-type", "application/grpc"}, {"x-mq-client-id", "abuser"},
		} {
			headers.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}

		frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block.Bytes(), EndHeaders: true})
		frames.WriteData(2*i+1, false, data)
	}

	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	done = make(chan struct{})
	go conn.Write(out.Bytes())

	go func() {
		io.Copy(io.Discard, conn)
		close(done)
	}()
	return done
}

func TestStreamsShareOneBudget(t *testing.T) {
	t.Parallel()

	partial := append(binary.BigEndian.AppendUint32([]byte{0}, 100_000), make([]byte, 16_000)...)
	for method, data := range map[string][]byte{"SendMessage": partial, "Telemetry": nil} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()

			p := startWithSmallBudget(t)
			good := dial(t, p.Addr(), "good")
			wantServed(t, good)

			select {
			case <-dialHTTP2(t, p.Addr(), method, 400, data):
			case <-time.After(testTimeout):
				t.Fatal("the connection stays open")
			}

			awaitUsed(t, p, grpcConnCost)
			wantServed(t, good)
		})
	}
}

func TestSettingsAreChargedWhileTheirStreamIsOpen(t *testing.T) {
	t.Parallel()

	p := startWithSmallBudget(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	stream, err := dial(t, p.Addr(), "c").Telemetry(ctx)
	if err != nil {
		t.Fatal(err)
	}

	stream.Send(&v2.TelemetryCommand{
		Command: &v2.TelemetryCommand_Settings{Settings: producer(strings.Fields(strings.Repeat("T ", 500))...)},
	})
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	if used := p.budget.Used(); used < grpcConnCost+2*500*messageCost {
		t.Errorf("%d bytes are used", used)
	}

	cancel()
	awaitUsed(t, p, grpcConnCost)
}

func TestFrameScannerAcrossReads(t *testing.T) {
	t.Parallel()

	var out bytes.Buffer
	frames := http2.NewFramer(&out, nil)
	frames.WriteData(3, true, make([]byte, 20))
	frames.WriteData(5, false, nil)
	frames.WriteRSTStream(7, 0)

	want := [3]frameHeader{{20, frameData, flagEndStream, 3}, {0, frameData, 0, 5}, {4, frameReset, 0, 7}}
	for step := 1; step <= out.Len(); step++ {
		var s frameScanner
		var got []frameHeader
		for b := out.Bytes(); len(b) > 0; b = b[min(step, len(b)):] {
			s.scan(b[:min(step, len(b))], func(h frameHeader) { got = append(got, h) })
		}
		if len(got) != len(want) || [3]frameHeader(got) != want {
			t.Fatalf("reads of %d bytes: %v", step, got)
		}
	}
}
