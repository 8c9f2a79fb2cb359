package proxy

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// The proxy enforces access control for clients of both protocols. Brokers cannot: if the proxy has credentials
// of its own, they see all requests as the proxy's.

// errUnknownUser means that no broker knows a user.
var errUnknownUser = errors.New("unknown user")

func isUnknownUser(err error) bool { return errors.Is(err, errUnknownUser) }

const (
	// maxUserName limits a user's name, in bytes, so that made-up names cannot fill the cache.
	maxUserName = 255
	// unknownUserTTL is how long a name is cached as unknown. It is short, because the user may be created at
	// any moment.
	unknownUserTTL = 3 * time.Second
)

// user returns the user with a name, or nil if there is none. The name is not verified yet,
// so anybody may have made it up.
func (p *Proxy) user(ctx context.Context, name string) (*auth.User, error) {
	if len(name) > maxUserName {
		return nil, nil
	}
	user, err := p.users.get(ctx, name)
	if isUnknownUser(err) {
		return nil, nil
	}
	return user, err
}

// fetchUser fetches a user and its ACL. Each broker has its own users, and one that was down or joined later may
// lack some. So fetchUser queries the brokers in a fixed order, and the first one that knows the user decides.
func (p *Proxy) fetchUser(ctx context.Context, name string) (*auth.User, error) {
	rt, err := p.cluster(ctx)
	if err != nil {
		return nil, err
	}

	err = errors.New("no broker has an address")
	for _, broker := range slices.Sorted(slices.Values(rt.brokers())) {
		if rt.anyAddr(broker) == "" {
			continue
		}

		cmd := protocol.NewRequest(protocol.CodeAuthGetUser, &protocol.UserRequestHeader{Username: name})
		resp, addr, failed := p.invokeBroker(ctx, rt, broker, cmd)
		switch {
		case failed == nil && len(resp.Body) > 0:
			return p.fetchACL(ctx, addr, name, resp)
		case failed == nil:
			err = errUnknownUser
		case !isUnknownUser(err):
			err = failed
		}
	}

	return nil, err
}

// fetchACL returns the user in a broker's response, with its ACL from the same broker.
func (p *Proxy) fetchACL(ctx context.Context, addr, name string, response *protocol.Command) (*auth.User, error) {
	node, _ := p.config.Access.Credentials() // validated by New
	info, err := decodeBody[protocol.UserInfo](response, node.Unseal(response))
	if err != nil {
		return nil, err
	}

	resp, err := p.invoke(ctx, addr,
		protocol.NewRequest(protocol.CodeAuthGetACL, &protocol.ACLRequestHeader{Subject: "User:" + name}))
	if err != nil {
		return nil, err
	}

	var list protocol.ACLInfo
	if len(resp.Body) > 0 {
		if err := protocol.Unmarshal(resp.Body, &list); err != nil {
			return nil, err
		}
	}

	return auth.NewUser(auth.Account{UserInfo: *info, Policies: list.Policies})
}

// authErrorKey is the context key of the error with which access control has rejected a call.
type authErrorKey struct{}

// withAuthResult authorizes a call's request, and returns its context with the error, if any. callerOf returns
// that error, so that each method reports it in its own response type.
func (p *Proxy) withAuthResult(ctx context.Context, request any) context.Context {
	if err := p.authorize(ctx, request); err != nil {
		return context.WithValue(ctx, authErrorKey{}, err)
	}
	return ctx
}

func (p *Proxy) authorizeUnary(ctx context.Context, r any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if p.gate != nil && info.Server == any(p) {
		ctx = p.withAuthResult(ctx, r)
	}
	return handler(ctx, r)
}

// authorizeStream is withAuthResult for streams with one request. Telemetry checks its requests itself.
func (p *Proxy) authorizeStream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if p.gate != nil && srv == any(p) && !info.IsClientStream {
		s = &authorizedStream{contextStream{s, s.Context()}, p}
	}
	return handler(srv, s)
}

type authorizedStream struct {
	contextStream
	p *Proxy
}

func (s *authorizedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.ctx = s.p.withAuthResult(s.ctx, m)
	}
	return err
}

// authorize returns nil if a gRPC request is allowed, else the reason.
func (p *Proxy) authorize(ctx context.Context, request any) error {
	return p.authorizeFor(ctx, request, permissionsOf(request))
}

// authorizeFor is authorize with explicit permissions.
func (p *Proxy) authorizeFor(ctx context.Context, request any, required []auth.Permission) error {
	if p.gate == nil {
		return nil
	}

	signature, err := signatureFromMetadata(headersOf(ctx))
	if err != nil {
		return toUnauthorized(err)
	}

	var from netip.AddrPort
	if client, ok := peer.FromContext(ctx); ok {
		from, _ = netip.ParseAddrPort(client.Addr.String()) // without a valid address, no rule with addresses matches
	}

	name := ""
	if m, ok := request.(proto.Message); ok {
		name = string(proto.MessageName(m))
	}
	return toUnauthorized(p.gate.CheckCall(ctx, name, signature, from.Addr(), required))
}

// toUnauthorized gives an auth.Error the code UNAUTHORIZED.
func toUnauthorized(err error) error {
	if reason, ok := errors.AsType[auth.Error](err); ok {
		return statusErrorf(v2.Code_UNAUTHORIZED, "%s", reason)
	}
	return err
}

// signatureFromMetadata uses the last value of each header, as Java does: the Go client adds another with each retry.
func signatureFromMetadata(fields metadata.MD) (*auth.Signature, error) {
	last := func(key string) (value string) {
		if values := fields.Get(key); len(values) > 0 {
			value = values[len(values)-1]
		}
		return value
	}
	return parseSignature(last("authorization"), last("x-mq-date-time"))
}

// parseSignature parses the headers with which a client identifies itself:
//
//	x-mq-date-time: 20250101T000000Z
//	authorization: MQv2-HMAC-SHA1 Credential=ACCESS_KEY, SignedHeaders=x-mq-date-time, Signature=HEX
func parseSignature(authorization, dateTime string) (*auth.Signature, error) {
	signature := &auth.Signature{Text: dateTime}
	if authorization == "" {
		return signature, nil
	}
	if dateTime == "" {
		return nil, auth.Error("datetime is null.")
	}

	_, items, ok := strings.Cut(authorization, " ")
	if !ok {
		return nil, auth.Error("authentication header is incorrect.")
	}

	for item := range strings.SplitSeq(items, ",") {
		key, value, ok := strings.Cut(protocol.Trim(item), "=")
		if !ok {
			return nil, auth.Error("authentication keyValues length is incorrect, actual length=1.")
		}

		switch key {
		case "Credential":
			signature.User, _, _ = strings.Cut(value, "/")
		case "Signature":
			var err error
			if signature.Sum, err = hex.DecodeString(value); err != nil {
				return nil, auth.Error("create authentication context error.")
			}
		}
	}

	return signature, nil
}

// permissionsOf returns the permissions that a request of a gRPC client needs.
func permissionsOf(request any) []auth.Permission {
	consuming := func(group, topic *v2.Resource) []auth.Permission {
		return []auth.Permission{auth.JoinGroup(group.GetName()), auth.Subscribe(topic.GetName())}
	}

	joining := func(group *v2.Resource) []auth.Permission {
		if group.GetName() == "" { // a producer
			return nil
		}
		return []auth.Permission{auth.JoinGroup(group.GetName())}
	}

	switch r := request.(type) {
	case *v2.SendMessageRequest:
		if all := r.GetMessages(); len(all) > 0 { // they have one topic
			required := []auth.Permission{auth.Publish(all[0].GetTopic().GetName())}
			// Batches are not dispatched.
			return auth.AppendLightQueues(required, all[0].GetUserProperties()[protocol.PropInnerMultiDispatch])
		}
	case *v2.RecallMessageRequest:
		return []auth.Permission{auth.Publish(r.GetTopic().GetName())}
	case *v2.EndTransactionRequest:
		return []auth.Permission{auth.Publish(r.GetTopic().GetName())}
	case *v2.QueryRouteRequest:
		return []auth.Permission{auth.QueryRoute(r.GetTopic().GetName())}
	case *v2.QueryAssignmentRequest:
		return consuming(r.GetGroup(), r.GetTopic())
	case *v2.ReceiveMessageRequest:
		return consuming(r.GetGroup(), r.GetMessageQueue().GetTopic())
	case *v2.AckMessageRequest:
		return consuming(r.GetGroup(), r.GetTopic())
	case *v2.ForwardMessageToDeadLetterQueueRequest:
		return consuming(r.GetGroup(), r.GetTopic())
	case *v2.ChangeInvisibleDurationRequest:
		return consuming(r.GetGroup(), r.GetTopic())
	case *v2.HeartbeatRequest:
		return joining(r.GetGroup())
	case *v2.NotifyClientTerminationRequest:
		return joining(r.GetGroup())
	case *v2.TelemetryCommand:
		return settingsPermissions(r.GetSettings())
	}

	return nil
}

func settingsPermissions(s *v2.Settings) (all []auth.Permission) {
	for _, topic := range s.GetPublishing().GetTopics() {
		all = append(all, auth.Publish(topic.GetName()))
	}

	if sub := s.GetSubscription(); sub != nil {
		all = append(all, auth.JoinGroup(sub.GetGroup().GetName()))
		for _, entry := range sub.GetSubscriptions() {
			all = append(all, auth.Subscribe(entry.GetTopic().GetName()))
		}
	}

	return all
}

// authorizeRemoting returns nil if a remoting request is allowed, else the reason.
func (p *Proxy) authorizeRemoting(ctx context.Context, r *remoting.Request) error {
	if p.gate == nil {
		return nil
	}
	return p.gate.Check(ctx, &r.Command, r.Conn.Remote().Addr())
}

// A consumer names a message that it dead-letters or sends back by its physical offset, and the broker copies
// it to a topic of the consumer's group. A producer names the half message whose transaction it ends in the
// same way. So the proxy looks the message up, and authorizes the client on its real topic.

// authorizeDeadLetter returns an error if a gRPC client may not read the message of a receipt handle.
func (p *Proxy) authorizeDeadLetter(ctx context.Context, r *v2.ForwardMessageToDeadLetterQueueRequest, h *receiptHandle) error {
	if !p.config.Access.Authorization || h.physicalOffset < 0 { // toDeadLetter rejects such a handle
		return nil
	}
	m, err := p.viewMessage(ctx, h)
	if err != nil {
		return err
	}
	return p.authorizeFor(ctx, r, []auth.Permission{auth.ReadMessage(m, r.GetGroup().GetName())})
}

// rejectUnauthorizedOffset rejects r, and returns true, if r names a message by its physical offset that does
// not exist or on which the client lacks the permission.
func (p *Proxy) rejectUnauthorizedOffset(ctx context.Context, r *remoting.Request, broker string) bool {
	if !p.config.Access.Authorization {
		return false
	}

	var phys int64
	var permission func(*protocol.Message) auth.Permission
	switch r.Code {
	case protocol.CodeConsumerSendMsgBack:
		var h protocol.ConsumerSendMsgBackRequestHeader
		_ = h.Decode(r.Fields) // the broker rejects a malformed header
		phys = h.Offset
		permission = func(m *protocol.Message) auth.Permission { return auth.ReadMessage(m, h.Group) }
	case protocol.CodeEndTransaction:
		var h protocol.EndTransactionRequestHeader
		_ = h.Decode(r.Fields) // likewise
		phys = h.CommitLogOffset
		permission = auth.EndTransaction
	default:
		return false
	}

	m, err := p.viewMessage(ctx, &receiptHandle{PopInfo: protocol.PopInfo{BrokerName: broker}, physicalOffset: phys})
	if err != nil {
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy cannot find the message: %v", err))
		return true
	}
	if err := p.gate.CheckMessage(ctx, &r.Command, r.Conn.Remote().Addr(), permission(m)); err != nil {
		r.Error(protocol.RespNoPermission, err.Error())
		return true
	}

	return false
}

// canReceiveCheck reports whether the client may get a broker's transaction check, which carries the message.
// Any user can join a producer group.
func (s *session) canReceiveCheck(check *remoting.Request) bool {
	if !s.p.config.Access.Authorization {
		return true
	}

	var m protocol.Message
	if _, err := protocol.DecodeMessage(check.Body, &m); err != nil {
		return false
	}

	s.mu.Lock()
	user := s.user
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), s.p.requestTimeout)
	defer cancel()

	return s.p.gate.CanEndTransaction(ctx, user, s.down.Remote().Addr(), m.Topic)
}

// viewMessage fetches the message at a handle's physical offset.
func (p *Proxy) viewMessage(ctx context.Context, h *receiptHandle) (*protocol.Message, error) {
	resp, err := p.invokeForHandle(ctx, h, protocol.CodeViewMessageByID,
		&protocol.ViewMessageRequestHeader{Offset: h.physicalOffset})
	if err != nil {
		return nil, err
	}
	m := new(protocol.Message)
	_, err = protocol.DecodeMessage(resp.Body, m)
	return m, err
}
