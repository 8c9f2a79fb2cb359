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

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Access control for clients of both protocols is here in the proxy. Brokers cannot do it:
// if the proxy has credentials of its own, they see all requests as the proxy's.

// errNobody means that no broker knows a user.
var errNobody = errors.New("nobody has this name")

func isNobody(err error) bool { return errors.Is(err, errNobody) }

const (
	// longestUser limits the length of a user's name in bytes. Longer names only serve to
	// fill the memory.
	longestUser = 255
	// nobodyFor is how long a name is remembered as unknown. It is short, because the user
	// may be created at any moment.
	nobodyFor = 3 * time.Second
)

// user returns the user with a name, or nil if there is none. The name is not verified yet,
// so anybody may have made it up.
func (p *Proxy) user(ctx context.Context, name string) (*auth.User, error) {
	if len(name) > longestUser {
		return nil, nil
	}
	user, err := p.users.get(ctx, name)
	if isNobody(err) {
		return nil, nil
	}
	return user, err
}

// fetchUser asks the brokers for a user and the user's rights. Each broker has its own
// users, and one that was down or joined later may lack some. So fetchUser asks them in a
// fixed order, and the first one that knows the user decides.
func (p *Proxy) fetchUser(ctx context.Context, name string) (*auth.User, error) {
	where, err := p.cluster(ctx)
	if err != nil {
		return nil, err
	}
	err = errors.New("no broker has an address")
	for _, broker := range slices.Sorted(slices.Values(where.brokers())) {
		if where.anyAddr(broker) == "" {
			continue
		}
		resp, addr, failed := p.askBroker(ctx, where, broker, protocol.NewRequest(protocol.CodeAuthGetUser, &protocol.UserRequestHeader{Username: name}))
		switch {
		case failed == nil && len(resp.Body) > 0:
			return p.withList(ctx, addr, name, resp)
		case failed == nil:
			err = errNobody
		case !isNobody(err):
			err = failed
		}
	}
	return nil, err
}

// withList returns the user in a broker's answer, with the access control list that
// this broker has.
func (p *Proxy) withList(ctx context.Context, addr, name string, answer *protocol.Command) (*auth.User, error) {
	node, _ := p.config.Access.Credentials() // checked
	info, err := decoded[protocol.UserInfo](answer, node.Unseal(answer))
	if err != nil {
		return nil, err
	}
	resp, err := p.ask(ctx, addr, protocol.NewRequest(protocol.CodeAuthGetACL, &protocol.ACLRequestHeader{Subject: "User:" + name}))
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

// verdict is the key for the reason, in the context of a call, why the call is refused.
type verdict struct{}

// judge checks the request of a call, and returns the call's context with the verdict.
// callerOf returns it as an error.
func (p *Proxy) judge(ctx context.Context, request any) context.Context {
	if err := p.admit(ctx, request); err != nil {
		return context.WithValue(ctx, verdict{}, err)
	}
	return ctx
}

func (p *Proxy) judgeUnary(ctx context.Context, r any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if p.gate != nil && info.Server == any(p) {
		ctx = p.judge(ctx, r)
	}
	return handler(ctx, r)
}

// judgeStream is judge for streams with one request. Telemetry checks its requests itself.
func (p *Proxy) judgeStream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if p.gate != nil && srv == any(p) && !info.IsClientStream {
		s = &judged{contextStream{s, s.Context()}, p}
	}
	return handler(srv, s)
}

type judged struct {
	contextStream
	p *Proxy
}

func (s *judged) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.ctx = s.p.judge(s.ctx, m)
	}
	return err
}

// admit returns why a request of a gRPC client is refused, or nil if it is allowed.
func (p *Proxy) admit(ctx context.Context, request any) error {
	return p.admitFor(ctx, request, needsOf(request))
}

// admitFor is admit for a request that needs these permissions.
func (p *Proxy) admitFor(ctx context.Context, request any, needs []auth.Need) error {
	if p.gate == nil {
		return nil
	}
	fields, _ := metadata.FromIncomingContext(ctx)
	proof, err := proofIn(fields)
	if err != nil {
		return refusedCall(err)
	}
	var from netip.AddrPort
	if who, ok := peer.FromContext(ctx); ok {
		from, _ = netip.ParseAddrPort(who.Addr.String()) // without a valid address, no rule with addresses matches
	}
	name := ""
	if m, ok := request.(proto.Message); ok {
		name = v2.Package + "." + string(m.ProtoReflect().Descriptor().Name())
	}
	return refusedCall(p.gate.CheckCall(ctx, name, proof, from.Addr(), needs))
}

// refusedCall adds the code of the gRPC protocol to a refusal.
func refusedCall(err error) error {
	if no := auth.Refusal(""); errors.As(err, &no) {
		return refuse(v2.Code_UNAUTHORIZED, "%s", no)
	}
	return err
}

// proofIn is proofOf for the metadata of a call.
func proofIn(fields metadata.MD) (*auth.Proof, error) {
	return proofOf(strings.Join(fields.Get("authorization"), ""), strings.Join(fields.Get("x-mq-date-time"), ""))
}

// proofOf reads the headers with which a client identifies itself:
//
//	x-mq-date-time: 20250101T000000Z
//	authorization: MQv2-HMAC-SHA1 Credential=ACCESS_KEY, SignedHeaders=x-mq-date-time, Signature=HEX
func proofOf(authorization, dateTime string) (*auth.Proof, error) {
	proof := &auth.Proof{Text: dateTime}
	if authorization == "" {
		return proof, nil
	}
	if dateTime == "" {
		return nil, auth.Refusal("datetime is null.")
	}
	_, items, ok := strings.Cut(authorization, " ")
	if !ok {
		return nil, auth.Refusal("authentication header is incorrect.")
	}
	for item := range strings.SplitSeq(items, ",") {
		key, value, ok := strings.Cut(protocol.Trim(item), "=")
		if !ok {
			return nil, auth.Refusal("authentication keyValues length is incorrect, actual length=1.")
		}
		switch key {
		case "Credential":
			proof.User, _, _ = strings.Cut(value, "/")
		case "Signature":
			var err error
			if proof.Sum, err = hex.DecodeString(value); err != nil {
				return nil, auth.Refusal("create authentication context error.")
			}
		}
	}
	return proof, nil
}

// needsOf returns the permissions that a request of a gRPC client needs.
func needsOf(request any) []auth.Need {
	consuming := func(group, topic *v2.Resource) []auth.Need {
		return []auth.Need{auth.Join(group.GetName()), auth.Subscribe(topic.GetName())}
	}
	joining := func(group *v2.Resource) []auth.Need {
		if group.GetName() == "" { // a producer's
			return nil
		}
		return []auth.Need{auth.Join(group.GetName())}
	}
	switch r := request.(type) {
	case *v2.SendMessageRequest:
		if all := r.GetMessages(); len(all) > 0 { // they have one topic
			needs := []auth.Need{auth.Publish(all[0].GetTopic().GetName())}
			return auth.AppendLightQueues(needs, all[0].GetUserProperties()[protocol.PropInnerMultiDispatch]) // batches are not dispatched
		}
	case *v2.RecallMessageRequest:
		return []auth.Need{auth.Publish(r.GetTopic().GetName())}
	case *v2.EndTransactionRequest:
		return []auth.Need{auth.Publish(r.GetTopic().GetName())}
	case *v2.QueryRouteRequest:
		return []auth.Need{auth.Find(r.GetTopic().GetName())}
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
		return needsOfSettings(r.GetSettings())
	}
	return nil
}

func needsOfSettings(s *v2.Settings) (all []auth.Need) {
	for _, topic := range s.GetPublishing().GetTopics() {
		all = append(all, auth.Publish(topic.GetName()))
	}
	if sub := s.GetSubscription(); sub != nil {
		all = append(all, auth.Join(sub.GetGroup().GetName()))
		for _, entry := range sub.GetSubscriptions() {
			all = append(all, auth.Subscribe(entry.GetTopic().GetName()))
		}
	}
	return all
}

// admitRemoting returns why a request of a remoting client is refused, or nil if it is allowed.
func (p *Proxy) admitRemoting(ctx context.Context, r *remoting.Request) error {
	if p.gate == nil {
		return nil
	}
	return p.gate.Check(ctx, &r.Command, r.Conn.Remote().Addr())
}

// A message that a consumer gives up or sends back is named by its offset in the log, and the broker
// copies it to a topic of the consumer's group. A producer names the half message whose transaction it
// ends in the same way. So the proxy looks the message up, and authorizes the client on its real topic.

// mayGiveUp returns an error if a gRPC client must not have the message of a receipt handle.
func (p *Proxy) mayGiveUp(ctx context.Context, r *v2.ForwardMessageToDeadLetterQueueRequest, h *handle) error {
	if !p.config.Access.Authorization || h.log < 0 { // such a handle is refused anyway
		return nil
	}
	m, err := p.lookUp(ctx, h)
	if err != nil {
		return err
	}
	return p.admitFor(ctx, r, []auth.Need{auth.Found(m, r.GetGroup().GetName())})
}

// refusesReference reports whether it has refused r, because that names a message by its physical
// offset on which a remoting client lacks the permission, or which is not found.
func (p *Proxy) refusesReference(ctx context.Context, r *remoting.Request, broker string) bool {
	if !p.config.Access.Authorization {
		return false
	}
	var phys int64
	var need func(*protocol.Message) auth.Need
	switch r.Code {
	case protocol.CodeConsumerSendMsgBack:
		var h protocol.ConsumerSendMsgBackRequestHeader
		_ = h.Decode(r.Fields) // the broker rejects a malformed header
		phys, need = h.Offset, func(m *protocol.Message) auth.Need { return auth.Found(m, h.Group) }
	case protocol.CodeEndTransaction:
		var h protocol.EndTransactionRequestHeader
		_ = h.Decode(r.Fields) // likewise
		phys, need = h.CommitLogOffset, auth.EndTransaction
	default:
		return false
	}
	m, err := p.lookUp(ctx, &handle{PopInfo: protocol.PopInfo{BrokerName: broker}, log: phys})
	if err != nil {
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy does not find the message: %v", err))
		return true
	}
	if err := p.gate.CheckFound(ctx, &r.Command, r.Conn.Remote().Addr(), need(m)); err != nil {
		r.Error(protocol.RespNoPermission, err.Error())
		return true
	}
	return false
}

// mayCheck reports whether the client may get a broker's transaction check, which carries the message.
// Any user can join a producer group.
func (s *session) mayCheck(check *remoting.Request) bool {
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
	ctx, cancel := context.WithTimeout(context.Background(), s.p.patience)
	defer cancel()
	return s.p.gate.MayEnd(ctx, user, s.down.Remote().Addr(), m.Topic)
}

// lookUp returns the message at a place in a broker's log.
func (p *Proxy) lookUp(ctx context.Context, h *handle) (*protocol.Message, error) {
	resp, err := p.tell(ctx, h, protocol.CodeViewMessageByID, &protocol.ViewMessageRequestHeader{Offset: h.log})
	if err != nil {
		return nil, err
	}
	m := new(protocol.Message)
	_, err = protocol.DecodeMessage(resp.Body, m)
	return m, err
}
