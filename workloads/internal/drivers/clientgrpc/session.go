package clientgrpc

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// startTimeout limits the start of a client, which would wait forever for the proxy's settings.
const startTimeout = time.Minute

// lifecycle is what the client's producers and consumers have in common.
type lifecycle interface {
	Start() error
	GracefulStop() error
}

// session is the life of one client. It sees all its calls, and reports the errors that the client only logs.
type session struct {
	d      *Driver
	client lifecycle

	stopping, closed context.Context // canceled when close begins; when the connections are to be closed
	stop, abort      context.CancelFunc

	settings atomic.Pointer[v2.Settings] // as the proxy returned them
	rejected atomic.Pointer[error]       // the last rejection of the client's settings
	// onReceive is called when a receive begins, and the function that it returns when that has ended. nil for a producer.
	onReceive func() (ended func(failed bool))
}

func (d *Driver) newSession() *session {
	s := &session{d: d}
	s.closed, s.abort = context.WithCancel(context.Background())
	s.stopping, s.stop = context.WithCancel(s.closed)
	return s
}

// start starts c, unless ctx ends first. After an error there is nothing to close.
func (s *session) start(ctx context.Context, c lifecycle) error {
	s.client = c
	sessions.Store(clientID(c), s)
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	keep := context.AfterFunc(ctx, s.abort)
	err := c.Start() // it stops the client after an error
	if !keep() {
		if err == nil {
			_ = c.GracefulStop() // fails only if it has stopped already
		}
		err = context.Cause(ctx)
	}

	if err == nil {
		return nil
	}

	s.release()
	if reason := s.rejected.Load(); reason != nil {
		return *reason
	}
	return err
}

// close waits for finish and stops the client. When ctx ends, it closes the connections, which ends all calls.
func (s *session) close(ctx context.Context, finish func()) error {
	if s.stopping.Err() != nil {
		return nil
	}

	closing.Add(1)
	defer closing.Add(-1)
	defer s.release()

	s.stop()
	inTime := context.AfterFunc(ctx, s.abort)
	finish()
	ignoreLongPolls(s.client)
	err := s.client.GracefulStop()
	if !inTime() {
		return i18n.Errorf("%s: requests were left without a response: %w", Name, ctx.Err())
	}

	return err
}

func (s *session) release() {
	s.abort()
	stopTickers(s.client)
	sessions.Delete(clientID(s.client))
}

// ops has the kind of each call whose errors are reported.
var ops = map[string]driver.Op{
	v2.MessagingService_Telemetry_FullMethodName:                       driver.OpMembership,
	v2.MessagingService_Heartbeat_FullMethodName:                       driver.OpMembership,
	v2.MessagingService_QueryRoute_FullMethodName:                      driver.OpMembership,
	v2.MessagingService_QueryAssignment_FullMethodName:                 driver.OpSubscribe,
	v2.MessagingService_ReceiveMessage_FullMethodName:                  driver.OpPop,
	v2.MessagingService_AckMessage_FullMethodName:                      driver.OpAck,
	v2.MessagingService_ChangeInvisibleDuration_FullMethodName:         driver.OpAck,
	v2.MessagingService_ForwardMessageToDeadLetterQueue_FullMethodName: driver.OpSendBack,
	v2.MessagingService_EndTransaction_FullMethodName:                  driver.OpEndTransaction,
}

// response is any response of a proxy.
type response interface {
	proto.Message
	GetStatus() *v2.Status
}

// observeCall makes a call that fills in reply.
func (s *session) observeCall(ctx context.Context, method string, reply response, call func() error) error {
	if send, ok := ctx.Value(sendKey{}).(*send); ok && method == v2.MessagingService_SendMessage_FullMethodName {
		return send.attempt(reply, call)
	}

	err := call()
	op := ops[method]
	failure := grpcapi.Err(reply, err)
	if failure == nil || op == "" {
		return err
	}

	s.d.Report(op, failure)

	if s.stopping.Err() != nil && (op == driver.OpAck || op == driver.OpSendBack) {
		// A push consumer would repeat these every second until the process ends. The proxy redelivers the message.
		*fieldOf[*v2.Status](reply, "Status") = &v2.Status{Code: v2.Code_OK}
		return nil
	}

	return err
}

// observeStream opens a stream: a receive, which ends when the session stops, or the client's telemetry.
func (s *session) observeStream(
	ctx context.Context, method string, open func(context.Context) (grpc.ClientStream, error),
) (_ grpc.ClientStream, err error) {
	o := &observedStream{session: s, op: ops[method], ended: func(bool) {}}
	if o.op == driver.OpPop {
		if err := s.stopping.Err(); err != nil {
			return nil, err
		}

		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		forget := context.AfterFunc(s.stopping, cancel)
		ended := s.onReceive()
		o.ended = func(failed bool) {
			ended(failed)
			forget()
			cancel()
		}
	}

	if o.ClientStream, err = open(ctx); err != nil {
		o.fail(err)
		o.ended(true)
		return nil, err
	}

	return o, nil
}

// observedStream reports the first error of a stream. The client reads it from one goroutine, until it has ended.
type observedStream struct {
	grpc.ClientStream
	session *session
	op      driver.Op
	failed  bool
	ended   func(failed bool)
}

func (o *observedStream) RecvMsg(m any) error {
	err := o.ClientStream.RecvMsg(m)
	r := m.(response)

	switch m := m.(type) {
	case *v2.ReceiveMessageResponse:
		o.session.restoreName(m.GetMessage().GetTopic())
		keepDroppedFields(m.GetMessage())
	case *v2.TelemetryCommand:
		o.session.restoreName(m.GetRecoverOrphanedTransactionCommand().GetMessage().GetTopic())
		if m.GetSettings() != nil {
			o.session.settings.Store(m.GetSettings())
		}
	}

	if (err != nil && !errors.Is(err, io.EOF)) || r.GetStatus() != nil {
		o.fail(grpcapi.Err(r, err))
	}
	if err != nil {
		o.ended(o.failed)
	}
	return err
}

// priorityProperty is the user property in which keepDroppedFields passes the priority through the client.
const priorityProperty = "rmqbench-priority"

// keepDroppedFields moves what the client would drop from a received message into fields that it passes on.
func keepDroppedFields(m *v2.Message) {
	system := m.GetSystemProperties()
	if system.GetStoreTimestamp() != nil {
		system.BornTimestamp = system.StoreTimestamp // the client does not use the born time
	}

	if priority := system.GetPriority(); priority > 0 {
		if m.UserProperties == nil {
			m.UserProperties = map[string]string{}
		}
		m.UserProperties[priorityProperty] = strconv.Itoa(int(priority))
	}
}

func (o *observedStream) fail(err error) {
	code := grpcapi.CodeOf(err)
	if err == nil || code == v2.Code_MESSAGE_NOT_FOUND || o.failed || o.session.stopping.Err() != nil {
		return
	}

	o.failed = true
	o.session.d.Report(o.op, err)
	if code != 0 && o.op == driver.OpMembership {
		o.session.rejected.Store(&err)
	}
}

// restoreName gives the topic of a received message, which may be nil, the name that the client's requests need.
func (s *session) restoreName(topic *v2.Resource) {
	if topic.GetResourceNamespace() != "" {
		topic.Name = s.d.TopicOf(topic).Name
	}
}
