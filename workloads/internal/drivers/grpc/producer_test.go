package grpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/internal/eventually"
	"rmqbench/workloads/driver"
)

var statusOK = &v2.Status{Code: v2.Code_OK}

// fakeProxy is a proxy for producers, made of grpc-go and Apache's stubs.
type fakeProxy struct {
	v2.UnimplementedMessagingServiceServer

	server    *grpc.Server
	addr      string
	advertise atomic.Pointer[v2.Endpoints] // nil: what the client asked with
	calls     atomic.Int64
	send      func(*v2.SendMessageRequest) (*v2.Status, error)
}

func startFake(t *testing.T, send func(*v2.SendMessageRequest) (*v2.Status, error), options ...grpc.ServerOption) *fakeProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f := &fakeProxy{server: grpc.NewServer(options...), addr: l.Addr().String(), send: send}
	v2.RegisterMessagingServiceServer(f.server, f)
	go f.server.Serve(l)
	t.Cleanup(f.server.Stop)
	return f
}

func (f *fakeProxy) QueryRoute(_ context.Context, r *v2.QueryRouteRequest) (*v2.QueryRouteResponse, error) {
	if r.Topic.Name == "ns%bare" {
		return &v2.QueryRouteResponse{Status: &v2.Status{Code: v2.Code_TOPIC_NOT_FOUND}}, nil
	}
	if e := f.advertise.Load(); e != nil {
		r.Endpoints = e
	}

	q := &v2.MessageQueue{
		Topic: r.Topic, Permission: v2.Permission_READ_WRITE, Broker: &v2.Broker{Name: "a", Endpoints: r.Endpoints},
	}
	return &v2.QueryRouteResponse{Status: statusOK, MessageQueues: []*v2.MessageQueue{q}}, nil
}

func (f *fakeProxy) Telemetry(s v2.MessagingService_TelemetryServer) error {
	for {
		c, err := s.Recv()
		if err != nil {
			return err
		}

		c.Status = statusOK
		if publishing := c.GetSettings().GetPublishing(); publishing != nil {
			publishing.MaxBodySize = 1 << 20
		}

		s.Send(c)
	}
}

func (f *fakeProxy) SendMessage(_ context.Context, r *v2.SendMessageRequest) (*v2.SendMessageResponse, error) {
	f.calls.Add(1)
	s := statusOK
	var err error
	if f.send != nil {
		s, err = f.send(r)
	}
	return &v2.SendMessageResponse{Status: s, Entries: []*v2.SendResultEntry{{Status: s, TransactionId: "tx"}}}, err
}

func newDriver(t *testing.T, o driver.Options) *Driver {
	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// newSender returns a function that sends a message and waits for its result.
func newSender(t *testing.T, d *Driver, topic string) func(driver.Message) driver.Result {
	t.Helper()

	p, err := d.NewProducer(t.Context(), driver.ProducerConfig{
		Topic: topic, Timeout: time.Minute, DelayLevels: []time.Duration{0, time.Second, time.Hour},
		Done: func(m *driver.Message, r driver.Result) { m.Token.(chan driver.Result) <- r },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close(context.Background()) })

	return func(m driver.Message) driver.Result {
		done := make(chan driver.Result, 1)
		m.Token = done
		if m.Called.IsZero() {
			m.Called = time.Now()
		}
		p.Send(&m)
		return <-done
	}
}

func TestEncoding(t *testing.T) {
	t.Parallel()

	requests := make(chan *v2.SendMessageRequest, 1)
	f := startFake(t, func(r *v2.SendMessageRequest) (*v2.Status, error) {
		requests <- r
		return statusOK, nil
	})

	d := newDriver(t, driver.Options{Addresses: []string{f.addr}, Namespace: "ns"})
	if err := d.CheckSend(t.Context(), "", "ns%bare", nil); err != nil {
		t.Fatal(err)
	}

	send := newSender(t, d, "ns%bare")
	now := time.Unix(1_800_000_000, 5)
	body := bytes.Repeat([]byte("x"), 200)
	ids := map[string]bool{}
	long := strings.Repeat("k", 300)
	for _, c := range []struct {
		m    driver.Message
		user map[string]string
		want *v2.SystemProperties
	}{
		{driver.Message{Queue: -1, Tag: "t", Key: long, Properties: []driver.Property{{Name: "a", Value: long}}},
			map[string]string{"a": long},
			&v2.SystemProperties{MessageType: v2.MessageType_NORMAL, Tag: proto.String("t"), Keys: []string{long}}},
		{driver.Message{Queue: 7, Key: "k"}, nil,
			&v2.SystemProperties{MessageType: v2.MessageType_FIFO, Keys: []string{"k"}, MessageGroup: proto.String("k")}},
		{driver.Message{Queue: -1, DelayLevel: 18}, nil,
			&v2.SystemProperties{MessageType: v2.MessageType_DELAY, DeliveryTimestamp: timestamppb.New(now.Add(time.Hour))}},
		{driver.Message{Queue: -1, DeliverAt: now.Add(time.Minute)}, nil,
			&v2.SystemProperties{MessageType: v2.MessageType_DELAY, DeliveryTimestamp: timestamppb.New(now.Add(time.Minute))}},
		{driver.Message{Queue: -1, Transaction: driver.TxUnknown, Check: driver.TxRollback},
			map[string]string{driver.CheckProperty: "rollback"},
			&v2.SystemProperties{MessageType: v2.MessageType_TRANSACTION}},
		{driver.Message{Queue: -1, Batch: []driver.Item{{Tag: "b", Body: body}, {Tag: "b", Body: body}}}, nil,
			&v2.SystemProperties{MessageType: v2.MessageType_NORMAL, Tag: proto.String("b")}},
	} {
		c.m.Called = now
		c.m.Body = body
		c.want.BornTimestamp = timestamppb.New(now)
		c.want.BodyEncoding = v2.Encoding_IDENTITY
		r := send(c.m)
		if r.MessageID == "" || r != (driver.Result{Queue: -1, Offset: -1, MessageID: r.MessageID, IsUniqueKey: true}) {
			t.Fatalf("%+v", r)
		}

		got := <-requests
		want := new(v2.SendMessageRequest)
		for range c.m.Messages() {
			want.Messages = append(want.Messages, &v2.Message{
				Topic: &v2.Resource{ResourceNamespace: "ns", Name: "bare"}, UserProperties: c.user, SystemProperties: c.want, Body: body,
			})
		}

		for _, m := range got.Messages {
			ids[m.SystemProperties.MessageId] = true
			m.SystemProperties.MessageId = ""
		}

		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
	}

	if len(ids) != 7 {
		t.Errorf("IDs of 7 messages: %v", ids)
	}
}

func TestOutcomes(t *testing.T) {
	t.Parallel()

	cases := []struct {
		code   v2.Code
		remark string
		err    error
		want   driver.Outcome
	}{
		{v2.Code_TOO_MANY_REQUESTS, "[TIMEOUT_CLEAN_QUEUE]broker busy", nil, driver.Busy},
		{v2.Code_MASTER_PERSISTENCE_TIMEOUT, "", nil, driver.FlushDiskTimeout},
		{v2.Code_SLAVE_PERSISTENCE_TIMEOUT, "", nil, driver.FlushSlaveTimeout},
		{v2.Code_HA_NOT_AVAILABLE, "", nil, driver.SlaveNotAvailable},
		{v2.Code_TOPIC_NOT_FOUND, "no route", nil, driver.Rejected},
		{v2.Code_PROXY_TIMEOUT, "", nil, driver.Timeout},
		{v2.Code_INTERNAL_SERVER_ERROR, "CODE: 1  DESC: in-sync replicas not enough", nil, driver.Rejected},
		{v2.Code_INTERNAL_SERVER_ERROR, "connection reset", nil, driver.Broken},
		{v2.Code_UNAUTHORIZED, "100% 拒绝", status.Error(codes.PermissionDenied, "100% 拒绝"), driver.Rejected},
		{0, "rpc error: code = Unavailable desc = stopping", status.Error(codes.Unavailable, "stopping"), driver.Broken},
	}

	f := startFake(t, func(r *v2.SendMessageRequest) (*v2.Status, error) {
		c := cases[r.Messages[0].Body[0]]
		return &v2.Status{Code: c.code, Message: c.remark}, c.err
	})

	d := newDriver(t, driver.Options{Addresses: []string{f.addr}})
	send := newSender(t, d, "t")
	for i, c := range cases {
		r := send(driver.Message{Queue: -1, Body: []byte{byte(i)}})
		if r.Outcome != c.want || r.Code != int32(c.code) || r.Remark != c.remark || f.calls.Load() != int64(i+1) {
			t.Errorf("%s %q: %+v after %d calls, want %s", c.code, c.remark, r, f.calls.Load(), c.want)
		}
		kind := d.RejectionKind(r.Code, r.Remark)
		if e, ok := d.Explain(r.Code, kind); c.code != 0 && (!ok || e.Help == "" || !strings.HasSuffix(e.ID, kind)) {
			t.Errorf("%s %q: explanation %+v", c.code, kind, e)
		}
	}
}

func TestUnresolvedTransactionIsUnknown(t *testing.T) {
	t.Parallel()
	f := startFake(t, nil) // it does not implement EndTransaction
	send := newSender(t, newDriver(t, driver.Options{Addresses: []string{f.addr}}), "t")
	if r := send(driver.Message{Queue: -1, Transaction: driver.TxCommit}); !r.Outcome.Unknown() ||
		r.Code != int32(v2.Code_NOT_IMPLEMENTED) {
		t.Errorf("%+v", r)
	}
}

func TestLargeMessagesOverTLS(t *testing.T) {
	t.Parallel()

	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	body := bytes.Repeat([]byte("0123456"), 20_000)
	f := startFake(t, func(r *v2.SendMessageRequest) (*v2.Status, error) {
		if !bytes.Equal(r.Messages[0].Body, body) {
			return nil, errors.New("another body")
		}
		return statusOK, nil
	}, grpc.Creds(credentials.NewServerTLSFromCert(&web.TLS.Certificates[0])), grpc.MaxConcurrentStreams(6))

	d := newDriver(t, driver.Options{Addresses: []string{f.addr}, TLS: &tls.Config{InsecureSkipVerify: true}})
	send := newSender(t, d, "t")
	var all sync.WaitGroup
	for range 30 {
		all.Go(func() {
			if r := send(driver.Message{Queue: -1, Body: body}); r.Outcome != driver.Acked {
				t.Errorf("%+v", r)
			}
		})
	}

	all.Wait()
	_, err := d.NewProducer(t.Context(), driver.ProducerConfig{Topic: "t", MaxSend: 2 << 20, Timeout: time.Minute})
	if err == nil || !strings.Contains(err.Error(), "maxMessageSize") {
		t.Errorf("a producer of messages beyond the proxy's limit: %v", err)
	}
}

func TestSeveralEndpoints(t *testing.T) {
	t.Parallel()
	a := startFake(t, nil)
	b := startFake(t, nil)
	d := newDriver(t, driver.Options{Addresses: []string{a.addr, b.addr}})
	first := newSender(t, d, "t")
	second := newSender(t, d, "t")
	first(driver.Message{Queue: -1})
	second(driver.Message{Queue: -1})
	if a.calls.Load() != 1 || b.calls.Load() != 1 {
		t.Fatalf("the proxies got %d and %d sends of two producers", a.calls.Load(), b.calls.Load())
	}
	a.server.Stop()
	eventually.True(t, "a send through the other proxy", func() bool {
		return first(driver.Message{Queue: -1}).Outcome == driver.Acked
	})
	if b.calls.Load() != 2 {
		t.Errorf("%d sends arrived, want only the acknowledged 2", b.calls.Load())
	}

	b.advertise.Store(&v2.Endpoints{Addresses: []*v2.Address{{Host: "127.0.0.1", Port: 1}}})
	d = newDriver(t, driver.Options{Addresses: []string{b.addr}})
	if err := d.CheckSend(t.Context(), "", "t", nil); err == nil ||
		!strings.Contains(err.Error(), "advertises the proxy 127.0.0.1:1,") {
		t.Errorf("an unreachable proxy in the route: %v", err)
	}
}

func TestCloseEndsSendsInFlight(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithCancel(t.Context())
	f := startFake(t, func(*v2.SendMessageRequest) (*v2.Status, error) {
		cancel()
		<-t.Context().Done()
		return nil, nil
	})

	var got []driver.Outcome
	p, err := newDriver(t, driver.Options{Addresses: []string{f.addr}}).NewProducer(t.Context(), driver.ProducerConfig{
		Topic: "t", Timeout: time.Hour, Done: func(_ *driver.Message, r driver.Result) { got = append(got, r.Outcome) },
	})
	if err != nil {
		t.Fatal(err)
	}

	p.Send(&driver.Message{Queue: -1})
	p.Close(ctx)
	p.Send(&driver.Message{Queue: -1})
	if !cmp.Equal(got, []driver.Outcome{driver.Broken, driver.Unsent}) {
		t.Error(got)
	}
}
