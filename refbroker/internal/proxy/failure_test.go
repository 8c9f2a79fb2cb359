package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// holding makes a proxy renew messages from a broker for a client.
func holding(p *Proxy, client, broker string, messages int) {
	all := make([]poppedMessage, messages)
	for i := range all {
		all[i].handle.PopInfo = protocol.PopInfo{PopTime: popNow(), InvisibleTime: 60_000, BrokerName: broker, QueueOffset: int64(i)}
	}
	p.clients.hold(&popRequest{PopMessageRequestHeader: protocol.PopMessageRequestHeader{ConsumerGroup: "g", Topic: "T"},
		caller: caller{id: client}}, all)
}

// noAutoRenew keeps the proxy from renewing by itself.
func noAutoRenew(c *Config) {
	c.RenewSchedulePeriod = 3600_000
	c.RenewAheadTime = 24 * 3600_000
}

// Messages of two topics have the same queue and offset.
func TestHeldOfTwoTopics(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	c := dial(t, startProxy(t, f.addr, noAutoRenew).Addr(), "c")
	at := popNow()
	got := map[string]*v2.Message{}
	for i, topic := range []string{"T", "U"} {
		r := renewing()
		r.MessageQueue.Topic = named(topic)
		responses := c.receiveSoon(r)
		f.give(f.next(protocol.CodePopMessage, "topic", topic), at+int64(i), nil)
		if a := <-responses; len(a.messages) == 1 {
			got[topic] = a.messages[0]
		}
	}

	for i, topic := range []string{"T", "U"} {
		ack := acking(got[topic])
		ack.Topic = named(topic)
		acked := make(chan error, 1)
		go func() {
			_, err := c.AckMessage(context.Background(), ack)
			acked <- err
		}()

		r := f.next(protocol.CodeAckMessage, "topic", topic)
		if info, _ := r.Fields.Get("extraInfo"); !strings.HasPrefix(info, fmt.Sprintf("0 %d ", at+int64(i))) {
			t.Errorf("acknowledged with %s, want the time %d", info, at+int64(i))
		}

		done(r)
		if err := <-acked; err != nil { // unacknowledged messages are released at the end
			t.Error(err)
		}
	}
}

// A client repeats an acknowledgement that failed, with the handle that it has. The
// proxy has renewed the message meanwhile.
func TestAckAgain(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	names, down := startNames(t, map[string]string{"broker-a": f.addr})
	p := startProxy(t, names, noAutoRenew)
	c := dial(t, p.Addr(), "c")
	responses := c.receiveSoon(renewing())
	at := popNow()
	f.give(f.next(protocol.CodePopMessage), at, nil)
	m := (<-responses).messages[0]
	p.renewAll()
	renewed(f.next(protocol.CodeChangeMessageInvisibleTime), at+7)
	acked := make(chan v2.Code, 1)
	ack := func() {
		response, _ := c.AckMessage(context.Background(), acking(m))
		acked <- response.GetStatus().GetCode()
	}

	go ack()
	f.next(protocol.CodeAckMessage).Error(protocol.RespSystemError, "so it is")
	if code := <-acked; code != v2.Code_INTERNAL_SERVER_ERROR {
		t.Errorf("the broker failed: %s", code)
	}

	down.Store(int32(protocol.RespTopicNotExist)) // the broker starts again, and is not known yet

	p.routes.mu.Lock()
	clear(p.routes.entries)
	p.routes.mu.Unlock()

	go ack()
	if code := <-acked; code != v2.Code_INTERNAL_SERVER_ERROR { // clients do not retry after INVALID_RECEIPT_HANDLE
		t.Errorf("the broker is not there: %s", code)
	}

	down.Store(0)
	go ack()
	r := f.next(protocol.CodeAckMessage)
	if info, _ := r.Fields.Get("extraInfo"); !strings.HasPrefix(info, fmt.Sprintf("0 %d ", at+7)) {
		t.Errorf("acknowledged with %s, want the time %d", info, at+7)
	}

	done(r)
	if code := <-acked; code != v2.Code_OK {
		t.Errorf("acknowledged: %s", code)
	}
}

// Clients adopt the receipt handle of every response, even if ChangeInvisibleDuration failed.
func TestFailedChangeInvisibleKeepsHandle(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	c := dial(t, startProxy(t, f.addr, nil).Addr(), "c")
	handle := fmt.Sprintf("0 %d 60000 0 0 broker-a 0 0 0", popNow())
	responses := make(chan *v2.ChangeInvisibleDurationResponse, 1)
	go func() {
		response, _ := c.ChangeInvisibleDuration(context.Background(), &v2.ChangeInvisibleDurationRequest{
			Topic: &v2.Resource{Name: "T"}, Group: &v2.Resource{Name: "g"}, ReceiptHandle: handle,
			InvisibleDuration: durationpb.New(time.Minute),
		})
		responses <- response
	}()

	f.next(protocol.CodeChangeMessageInvisibleTime).Error(protocol.RespSystemBusy, "so")
	if a := <-responses; a.GetStatus().GetCode() != v2.Code_TOO_MANY_REQUESTS || a.GetReceiptHandle() != handle {
		t.Errorf("got %v, want TOO_MANY_REQUESTS and the handle %s", a, handle)
	}
}

// Requests may be compressed, but a small one must not take all memory. Responses are never compressed.
func TestCompressedRequests(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, func(c *Config) { c.GrpcMaxInbound = 1 << 20 })
	c := dial(t, p.Addr(), "c", grpc.WithCompressor(grpc.NewGZIPCompressor())) //nolint:staticcheck // as in newServer
	responses := make(chan error, 1)
	try := func(body string) {
		_, err := c.SendMessage(context.Background(), send(message("T", body, nil)))
		responses <- err
	}

	body := strings.Repeat("a", 1000)
	go try(body)

	select {
	case r := <-f.requests:
		if string(r.Body) != body {
			t.Errorf("the broker got %q", r.Body)
		}
		r.Reply(&protocol.Command{Header: &protocol.SendMessageResponseHeader{MsgID: "x"}})
	case err := <-responses:
		t.Fatalf("rejected: %v", err)
	}

	if err := <-responses; err != nil {
		t.Error(err)
	}

	go try(strings.Repeat("a", 1<<20))
	if err := <-responses; grpcstatus.Code(err) != codes.ResourceExhausted {
		t.Errorf("too long when unpacked: %v", err)
	}
}

// After a broker has not responded to a send, other brokers get the next ones.
func TestIsolatedBroker(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	names, _ := startNames(t, map[string]string{"broker-a": f.addr, "gone": "127.0.0.1:1"})
	c := dial(t, startProxy(t, names, nil, func(p *Proxy) { p.isolationPeriod = testTimeout }).Addr(), "c")

	go func() {
		for {
			select {
			case r := <-f.requests:
				r.Reply(&protocol.Command{Header: &protocol.SendMessageResponseHeader{MsgID: "x"}})
			case <-t.Context().Done():
				return
			}
		}
	}()

	failed := 0
	for range 8 {
		response, err := c.SendMessage(t.Context(), send(message("T", "a", nil)))
		if err != nil {
			t.Fatal(err)
		}
		if response.GetStatus().GetCode() != v2.Code_OK {
			failed++
		}
	}

	if failed > 1 {
		t.Errorf("%d of 8 messages went to the broker that is gone", failed)
	}
}

// brokenStream is the stream of a client that disconnects after some responses.
type brokenStream struct {
	grpc.ServerStream
	ctx   context.Context
	leave context.CancelFunc
	left  int
	err   error
}

func (s *brokenStream) Context() context.Context { return s.ctx }

func (s *brokenStream) Send(*v2.ReceiveMessageResponse) error {
	s.left--
	if s.left > 0 {
		return nil
	}
	s.leave()
	return s.err
}

// Clients discard an incomplete response, so all its messages are released.
func TestIncompleteResponse(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, noAutoRenew)
	broken := errors.New("broken")
	for _, tc := range []struct {
		at  int // of the status, two messages and a timestamp
		err error
	}{{1, broken}, {3, broken}, {4, broken}, {4, nil}} {
		ctx, cancel := context.WithCancel(metadata.NewIncomingContext(t.Context(), metadata.Pairs("x-mq-client-id", "c")))
		ended := make(chan error, 1)
		go func() {
			ended <- p.ReceiveMessage(renewing(), &brokenStream{ctx: ctx, leave: cancel, left: tc.at, err: tc.err})
		}()

		f.give(f.next(protocol.CodePopMessage), popNow(), nil, nil)

		for i := range 2 {
			select {
			case r := <-f.requests:
				if firstOf(r.Fields, "invisibleTime") != "1000" || firstOf(r.Fields, "suspend") != "true" {
					t.Errorf("%+v: released with %v", tc, r.Fields)
				}
				renewed(r, popNow())
			case err := <-ended:
				t.Fatalf("%+v: %d messages were released, %v", tc, i, err)
			}
		}

		if err := <-ended; !errors.Is(err, tc.err) {
			t.Errorf("%+v: %v", tc, err)
		}
		if due := p.clients.due(24 * time.Hour); len(due) > 0 {
			t.Errorf("%+v: still renewed", tc)
		}
	}
}

// If one message cannot be read, the client gets none of those that came with it.
func TestUnreadableMessage(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	c := dial(t, startProxy(t, f.addr, noAutoRenew).Addr(), "c")
	responses := c.receiveSoon(renewing())
	r := f.next(protocol.CodePopMessage)
	response := f.popped(r, popNow(), nil)
	response.Body = append(response.Body, "nonsense"...)
	r.Reply(response)

	select {
	case r := <-f.requests:
		renewed(r, popNow())
	case got := <-responses:
		t.Fatalf("nothing was released: %+v", got)
	}

	if got := <-responses; got.status.GetCode() != v2.Code_INTERNAL_SERVER_ERROR || len(got.messages) > 0 {
		t.Errorf("%+v", got)
	}
}

// The proxy is a producer on one connection to a broker, and unregisters when no client
// sends any more.
func TestProducerConnection(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	c := dial(t, startProxy(t, f.addr, nil).Addr(), "c")
	var conn *remoting.Conn
	for i := range 8 {
		c.sendSettings(producer(fmt.Sprint("T", i)))
		beat := f.next(protocol.CodeHeartBeat)
		if conn != nil && beat.Conn != conn {
			t.Fatal("heartbeats come on several connections")
		}

		conn = beat.Conn
		done(beat)
		if i > 0 {
			done(f.next(protocol.CodeUnregisterClient, "producerGroup", fmt.Sprint("T", i-1), "clientID", producerClientID))
		}
	}
}

// Close waits for requests that still have to be sent to brokers.
func TestCloseWaits(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil)
	c := dial(t, p.Addr(), "c")
	r := receiving("T", "g")
	r.FilterExpression = tags("Aa")
	responses := c.receiveSoon(r)
	f.give(f.next(protocol.CodePopMessage), popNow(), []string{"TAGS", "BB"})
	<-responses
	ack := f.next(protocol.CodeAckMessage)
	cut := make(chan struct{})
	ack.Conn.OnClose(func() { close(cut) })
	closed := make(chan error, 1)
	go func() { closed <- p.Close() }()

	select {
	case <-cut:
		t.Error("the connection was closed before the broker had responded")
	case <-time.After(200 * time.Millisecond): // Close would have returned by now
	}

	done(ack)
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// When a proxy stops, clients keep their messages and acknowledge them at the next one. Only renewed messages
// must be released, because their clients do not know the new handles.
func TestHeldAtClose(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, noAutoRenew)
	holding(p, "c", "broker-a", 1)
	p.renewAll()
	renewed(f.next(protocol.CodeChangeMessageInvisibleTime, "invisibleTime", "60000"), popNow())
	holding(p, "d", "broker-a", 1)
	closed := make(chan error, 1)
	go func() { closed <- p.Close() }()
	renewed(f.next(protocol.CodeChangeMessageInvisibleTime, "invisibleTime", "1000"), popNow())
	if err := <-closed; err != nil || len(f.requests) > 0 {
		t.Errorf("%v, %d more messages come again", err, len(f.requests))
	}
}

// Close does not wait for clients that connect and send nothing, or not enough. The others
// are told that the proxy ends.
func TestCloseDropsSilentConnections(t *testing.T) {
	t.Parallel()

	for received, cut := range map[string]bool{"P": true, "PRI * ": true, strings.Repeat("x", prefaceBytes): false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			ours, theirs := net.Pipe()
			defer ours.Close()
			defer theirs.Close()

			go io.WriteString(theirs, received)
			began := time.Now()
			time.AfterFunc(time.Second, stop)
			nc, _, err := (&transportCredentials{running: ctx}).ServerHandshake(ours)
			if err == nil {
				_, err = io.ReadFull(nc, make([]byte, prefaceBytes+1))
			}
			if early := time.Since(began) == time.Second; err == nil || early != cut {
				t.Errorf("after %q: %v after %s", received, err, time.Since(began))
			}
		})
	}
}

// countedConn counts how often it is closed.
type countedConn struct {
	net.Conn
	closed atomic.Int32
}

func (c *countedConn) Close() error {
	c.closed.Add(1)
	return c.Conn.Close()
}

// Nothing is kept of a connection that has ended before it spoke HTTP/2.
func TestEndBeforeHTTP2(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		ours, theirs := net.Pipe()
		defer theirs.Close()

		go io.WriteString(theirs, "GET / HTTP/1.1\r\n")
		c := &countedConn{Conn: ours}
		nc, _, err := (&transportCredentials{running: ctx}).ServerHandshake(c)
		if err != nil {
			t.Fatal(err)
		}

		nc.Close()
		stop()
		synctest.Wait()
		if n := c.closed.Load(); n != 1 {
			t.Errorf("it was closed %d times", n)
		}
	})
}

// Close does not wait for the route lookups of all topics.
func TestCloseWithoutNameServer(t *testing.T) {
	t.Parallel()

	started := make(chan *remoting.Request, 100)
	s := remoting.NewServer(remoting.ServerOptions{})
	s.HandleDefault(func(r *remoting.Request) { started <- r })
	names, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	p := startProxy(t, names.String(), nil)
	if err := p.clients.storeSettings(&caller{id: "c"}, producer("A", "B", "C", "D"), nil); err != nil {
		t.Fatal(err)
	}

	task.Notify(p.newProducer)
	first := <-started
	closed := make(chan error, 1)
	go func() { closed <- p.Close() }()
	<-p.running.Done()
	first.Error(protocol.RespSystemError, "so it is")

	select {
	case r := <-started:
		t.Errorf("the proxy is closed and asks for %v", r.Fields)
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	}
}

// If a broker accepts requests and never responds, messages from other brokers are still renewed and released.
func TestHungBroker(t *testing.T) {
	t.Parallel()

	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()

	f := startFake(t)
	names, _ := startNames(t, map[string]string{"hung": hung.Addr().String(), "broker-a": f.addr})
	p := startProxy(t, names, func(c *Config) {
		c.RenewSchedulePeriod = 5
		c.RenewAheadTime = 24 * 3600_000
	},
		func(p *Proxy) { p.requestTimeout = 5 * time.Second })

	holding(p, "c", "hung", 20*maxConcurrentRequests) // enough for 100 s
	holding(p, "c", "broker-a", 1)

	for _, wait := range []string{"60000", "180000"} {
		renewed(f.next(protocol.CodeChangeMessageInvisibleTime, "invisibleTime", wait), popNow())
	}

	if _, busy := p.renewing.Load("hung"); !busy {
		t.Error("it waited for the broker that hangs")
	}

	ended := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	start := time.Now()
	go func() {
		p.releaseHeldUntil(ctx, p.clients.remove("c"))
		close(ended)
	}()

	for wait := ""; wait != "1000"; {
		r := f.next(protocol.CodeChangeMessageInvisibleTime)
		wait, _ = r.Fields.Get("invisibleTime")
		renewed(r, popNow())
	}

	if time.Since(start) > time.Minute {
		t.Error("the release waited for the stalled broker")
	}

	cancel()

	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Error("giving back takes as long as each request to the broker that hangs")
	}
}

// The settings of a group come from any broker that responds. While none does, the defaults are not used.
func TestGroupOfDeadBroker(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	f.group.ConsumeMessageOrderly = true

	names, _ := startNames(t, map[string]string{"dead": "127.0.0.1:1", "broker-a": f.addr})
	p := startProxy(t, names, nil)
	for i := range 10 {
		if g, err := p.group(t.Context(), fmt.Sprint("g", i)); err != nil || !g.ConsumeMessageOrderly {
			t.Fatalf("%+v, %v", g, err)
		}
	}

	names, down := startNames(t, map[string]string{"dead": "127.0.0.1:1"})
	p = startProxy(t, names, nil)
	if g, err := p.group(t.Context(), "g"); err == nil {
		t.Errorf("without a broker: %+v", g)
	}

	p = startProxy(t, names, nil)
	down.Store(int32(protocol.RespTopicNotExist))
	if g, err := p.group(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), "check rocketMQClusterName") {
		t.Errorf("of a cluster that is missing: %+v, %v", g, err)
	}
}

// In mode local, a group consumes in order if the broker in the same process says so, whatever others say.
func TestGroupOfOwnBroker(t *testing.T) {
	t.Parallel()

	own := startFake(t)
	other := startFake(t)
	own.group.ConsumeMessageOrderly = true

	names, _ := startNames(t, map[string]string{"own": own.addr, "other": other.addr})
	p := startProxy(t, names, nil, func(p *Proxy) { p.localBroker = "own" })
	for i := range 10 {
		if g, err := p.group(t.Context(), fmt.Sprint("g", i)); err != nil || !g.ConsumeMessageOrderly {
			t.Fatalf("%+v, %v", g, err)
		}
	}
}

// panicking is a stream that cannot be read.
type panicking struct {
	v2.MessagingService_TelemetryServer
	ctx context.Context
}

func (s panicking) Context() context.Context { return s.ctx }

func (panicking) Recv() (*v2.TelemetryCommand, error) { panic("planted") }

// A panic outside the handlers does not end the proxy, and nobody waits for ever.
func TestPanics(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil)
	p.types.fetch = func(context.Context, string) (string, error) { panic("planted") }
	response, err := dial(t, p.Addr(), "c").SendMessage(t.Context(), send(message("T", "a", nil)))
	if err != nil || response.GetStatus().GetCode() != v2.Code_INTERNAL_SERVER_ERROR {
		t.Errorf("%v, %v", response, err)
	}

	p.runConcurrently(1, func(int) { panic("planted") })
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("x-mq-client-id", "c"))
	if err := p.Telemetry(panicking{ctx: ctx}); grpcstatus.Code(err) != codes.Internal {
		t.Errorf("telemetry: %v", err)
	}
}

// Ended tells when a proxy can no longer accept connections.
func TestEnded(t *testing.T) {
	t.Parallel()

	cfg := DefaultConfig()
	cfg.NamesrvAddr = "127.0.0.1:1"
	cfg.BindAddress = "127.0.0.1"
	cfg.GrpcServerPort = 0
	cfg.RemotingListenPort = -1
	p, err := New(cfg, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}

	p.listener.Close()
	<-p.Ended()
	if err := p.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("%v, want %v", err, net.ErrClosed)
	}
}

// A client that watches the health of the proxy does not delay its end.
func TestHealthWatch(t *testing.T) {
	t.Parallel()

	p := startProxy(t, "127.0.0.1:1", func(c *Config) { c.GrpcShutdownSeconds = 10 })
	watch, err := healthv1.NewHealthClient(dial(t, p.Addr(), "").conn).Watch(t.Context(), &healthv1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if h, err := watch.Recv(); err != nil || h.Status != healthv1.HealthCheckResponse_SERVING {
		t.Fatalf("health: %v, %v", h, err)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	if _, err := watch.Recv(); grpcstatus.Code(err) != codes.Canceled { // Unavailable, if the server had to force it closed
		t.Errorf("the watch ends with %v", err)
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()

	for want, change := range map[string]func(*Config){
		"": func(c *Config) {
			c.UserPropertyMaxNum = 0
			c.MaxUserPropertySize = -1
		}, // none
		"have 10 bytes, at most 9": func(c *Config) { c.MaxUserPropertySize = 9 },
	} {
		p := &Proxy{config: DefaultConfig()}
		change(&p.config)
		if _, err := p.propertiesOf(&caller{}, message("T", "a", nil)); (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	long := producer(strings.Repeat("T", maxSettingsBytes))
	if err := new(clients).storeSettings(&caller{id: "c"}, long, nil); err == nil {
		t.Error("settings may be of any length")
	}

	addr := startProxy(t, "127.0.0.1:1", nil).Addr()
	if _, err := dial(t, addr, strings.Repeat("c", maxMetadata)).Heartbeat(t.Context(), &v2.HeartbeatRequest{}); err == nil {
		t.Error("the id of a client may be of any length")
	}

	c := dial(t, addr, "c")
	far := endpointsOf(strings.Repeat("h", maxRouteRequest) + ":1")
	if a, err := c.QueryRoute(t.Context(), &v2.QueryRouteRequest{Topic: named("T"), Endpoints: far}); err != nil ||
		a.GetStatus().GetCode() != v2.Code_BAD_REQUEST {
		t.Errorf("a question for a route with long endpoints: %v, %v", a, err)
	}

	if a, err := c.QueryAssignment(t.Context(),
		&v2.QueryAssignmentRequest{Topic: named("T"), Group: named("g"), Endpoints: far}); err != nil ||
		a.GetStatus().GetCode() != v2.Code_BAD_REQUEST {
		t.Errorf("a question for assignments with long endpoints: %v, %v", a, err)
	}
}

// A consumer of lite topics names the parent topic. It is rejected, because it would get all messages of that
// topic.
func TestLiteConsumer(t *testing.T) {
	t.Parallel()

	stream, err := dial(t, startProxy(t, startFake(t).addr, nil).Addr(), "c").Telemetry(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	const lite = 5
	if err := stream.Send(
		&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: consumer(lite, "g", "T", "*")}}); err != nil {
		t.Fatal(err)
	}
	if response, err := stream.Recv(); grpcstatus.Code(err) != codes.Internal {
		t.Errorf("it is served: %v, %v", response, err)
	}
}

func TestProducersOfTopic(t *testing.T) {
	t.Parallel()

	var c clients
	commands := make(chan *v2.TelemetryCommand, 10)

	started := func(want map[string]bool) {
		t.Helper()
		for topic, want := range want {
			if got := c.sendToProducer(topic, new(v2.TelemetryCommand)); got != want || c.producedTopics()[topic] != want {
				t.Errorf("somebody can be asked about %s: %v, want %v", topic, got, want)
			}
		}
	}

	for _, topics := range [][]string{{"A", "B"}, {"B", "C"}} {
		if err := c.storeSettings(&caller{id: "c"}, producer(topics...), commands); err != nil {
			t.Fatal(err)
		}
	}

	started(map[string]bool{"A": false, "B": true, "C": true})
	c.remove("c")
	started(map[string]bool{"A": false, "B": false, "C": false})
}

func TestOrderCount(t *testing.T) {
	t.Parallel()

	counts := orderCounts("0 1 5;0 qo1%7 2;nonsense;0 2 x;")
	for _, tc := range []struct {
		queue  int32
		offset int64
		want   int32
	}{{1, 7, 2}, {1, 8, 5}, {2, 7, 0}} {
		if got := orderCount(counts, &protocol.Message{QueueID: tc.queue, QueueOffset: tc.offset}); got != tc.want {
			t.Errorf("queue %d, offset %d: %d, want %d", tc.queue, tc.offset, got, tc.want)
		}
	}
}
