package grpcapi

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1" //nolint:gosec // the protocol prescribes it
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

// Client is the identity of one producer or consumer.
type Client struct {
	Topics []*v2.Resource
	Group  *v2.Resource // nil for a producer

	proxies   *Proxies
	id        string
	number    int
	endpoint  atomic.Int64 // counts through p.Addresses, so that clients spread over them
	skipped   atomic.Int64 // proxies that could not be reached; see Address
	kind      v2.ClientType
	filter    *v2.FilterExpression
	invisible *durationpb.Duration // nil: the proxy renews the invisible time
}

// Producer returns a new client that sends to topics.
func (p *Proxies) Producer(topics ...string) *Client {
	c := &Client{proxies: p, id: "rmqbench@" + rand.Text(), kind: v2.ClientType_PRODUCER}
	for _, name := range topics {
		c.Topics = append(c.Topics, p.Resource(name))
	}
	c.number = int(p.clients.Add(1) - 1)
	c.endpoint.Store(int64(c.number))
	return c
}

// Consumer returns a new client that receives. It is a simple consumer in the modes Pop and Pull, and otherwise a
// push consumer.
func (p *Proxies) Consumer(cfg *driver.ConsumerConfig) *Client {
	c := p.Producer(cfg.Topics()...)
	c.id += "@" + cfg.Instance
	c.Group = p.Resource(cfg.Group)
	c.kind = v2.ClientType_PUSH_CONSUMER
	if cfg.Mode == driver.Pop || cfg.Mode == driver.Pull {
		c.kind = v2.ClientType_SIMPLE_CONSUMER
		c.invisible = durationpb.New(cmp.Or(cfg.Invisible, driver.DefaultInvisible))
	}

	c.filter = &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: cmp.Or(cfg.Tags, "*")}
	if cfg.SQL != "" {
		c.filter = &v2.FilterExpression{Type: v2.FilterType_SQL, Expression: cfg.SQL}
	}
	return c
}

// Metadata returns the names and values of the headers of a request. The signature covers only the time, so
// they may be used for several requests.
func (c *Client) Metadata() []string {
	now := time.Now().UTC().Format("20060102T150405Z")
	pairs := []string{
		"x-mq-client-id", c.id, "x-mq-language", "GO", "x-mq-client-version", "5.1.4", "x-mq-protocol", "v2",
		"x-mq-namespace", c.proxies.Namespace, "x-mq-date-time", now,
	}
	if c.proxies.User == "" {
		return pairs
	}

	mac := hmac.New(sha1.New, []byte(c.proxies.Password))
	mac.Write([]byte(now))
	return append(pairs, "authorization", fmt.Sprintf(
		"MQv2-HMAC-SHA1 Credential=%s//Rocketmq, SignedHeaders=x-mq-date-time, Signature=%X", c.proxies.User, mac.Sum(nil)))
}

// Context returns the context of a request, with its metadata and RequestTimeout.
func (c *Client) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(ctx, c.Metadata()...), RequestTimeout)
}

// Route returns the queues of a topic that the client can use, at least one. If an endpoint does not respond, it goes
// on to the next one, and stays there.
func (c *Client) Route(ctx context.Context, topic *v2.Resource) (queues []*v2.MessageQueue, err error) {
	for range c.proxies.Addresses {
		addr := c.proxies.Addresses[int(c.endpoint.Load())%len(c.proxies.Addresses)]
		if queues, err = c.routeFrom(ctx, addr, topic); err == nil || CodeOf(err) != 0 {
			break
		}
		err = i18n.Errorf("proxy %s: %w", addr, err)
		c.endpoint.Add(1)
	}

	queues = slices.DeleteFunc(queues, c.cannotUse)
	if err == nil && len(queues) == 0 {
		err = i18n.Errorf(
			"its route has no queue that this client may use: check the masters and the permission with mqadmin topicRoute")
	}
	return queues, err
}

// cannotUse reports whether the client cannot use a queue. Producers need a master.
func (c *Client) cannotUse(q *v2.MessageQueue) bool {
	needed := v2.Permission_READ
	if c.Group == nil {
		needed = v2.Permission_WRITE
	}
	if len(q.GetBroker().GetEndpoints().GetAddresses()) == 0 {
		return true
	}

	isProducerAtSlave := c.Group == nil && q.Broker.Id != 0
	isPermitted := q.Permission == needed || q.Permission == v2.Permission_READ_WRITE
	return isProducerAtSlave || !isPermitted
}

// routeFrom names only addr in its request, because a proxy in cluster mode advertises what it is told, with its own port.
func (c *Client) routeFrom(ctx context.Context, addr string, topic *v2.Resource) ([]*v2.MessageQueue, error) {
	stub, err := c.proxies.stub(addr, c.number)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.Context(ctx)
	defer cancel()
	r, err := stub.QueryRoute(ctx, &v2.QueryRouteRequest{Topic: topic, Endpoints: endpointsOf(addr)})
	return r.GetMessageQueues(), Err(r, err)
}

func endpointsOf(addr string) *v2.Endpoints {
	host, text, _ := net.SplitHostPort(addr) // the connection reports a malformed address
	port, _ := strconv.ParseUint(text, 10, 16)
	scheme := v2.AddressScheme_DOMAIN_NAME
	if ip, _ := netip.ParseAddr(host); ip.Is4() {
		scheme = v2.AddressScheme_IPv4
	} else if ip.Is6() {
		scheme = v2.AddressScheme_IPv6
	}

	return &v2.Endpoints{Scheme: scheme, Addresses: []*v2.Address{{Host: host, Port: int32(port)}}}
}

// Address returns the proxy through which the client uses a queue of its Route. If the route lists several, the client
// goes on to the next one after Open could not reach one.
func (c *Client) Address(q *v2.MessageQueue) string {
	all := q.Broker.Endpoints.Addresses
	a := all[(c.number+int(c.skipped.Load()))%len(all)]
	return net.JoinHostPort(a.GetHost(), strconv.Itoa(int(a.GetPort())))
}

// Session is the registration of a client at one proxy. It lasts as long as its telemetry stream.
type Session struct {
	v2.MessagingServiceClient
	Settings *v2.Settings    // as the proxy returned them
	Ended    context.Context // canceled when the session has ended
	Close    context.CancelFunc

	client *Client
}

// Open registers the client at the proxy addr. ctx limits only that. handle is called, from one goroutine, with each
// later command of the proxy.
func (c *Client) Open(ctx context.Context, addr string, handle func(*Session, *v2.TelemetryCommand)) (_ *Session, err error) {
	s := &Session{client: c}
	if s.MessagingServiceClient, err = c.proxies.stub(addr, c.number); err != nil {
		return nil, err
	}

	s.Ended, s.Close = context.WithCancel(context.Background())
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.Close)()

	var command *v2.TelemetryCommand
	stream, err := s.Telemetry(metadata.AppendToOutgoingContext(s.Ended, c.Metadata()...))
	if err == nil {
		settings := &v2.TelemetryCommand_Settings{Settings: c.settings(addr)}
		_ = stream.Send(&v2.TelemetryCommand{Command: settings}) // Recv has the error
	}

	for err == nil && command.GetStatus() == nil { // a transaction check that comes first is repeated later
		command, err = stream.Recv()
	}

	if err = Err(command, err); err != nil {
		s.Close()
		if CodeOf(err) == 0 {
			c.skipped.Add(1)
		}
		if CodeOf(err) == 0 && !slices.Contains(c.proxies.Addresses, addr) {
			err = i18n.Errorf("the route advertises the proxy %s, which cannot be reached: %w; make it reachable, or set "+
				"useEndpointPortFromRequest=true in a proxy in cluster mode, or brokerIP1 in local mode", addr, cmp.Or(ctx.Err(), err))
		}
		return nil, err
	}

	s.Settings = command.GetSettings()
	go func() {
		defer s.Close()
		for command, err := stream.Recv(); err == nil; command, err = stream.Recv() {
			handle(s, command)
		}
	}()
	return s, nil
}

func (c *Client) settings(addr string) *v2.Settings {
	s := &v2.Settings{
		ClientType:     &c.kind,
		AccessPoint:    endpointsOf(addr),
		RequestTimeout: durationpb.New(RequestTimeout),
		UserAgent:      &v2.UA{Language: v2.Language_GOLANG, Version: "rmqbench"},
		PubSub:         &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: c.Topics}},
	}

	if c.Group != nil {
		all := &v2.Subscription{Group: c.Group}
		for _, topic := range c.Topics {
			all.Subscriptions = append(all.Subscriptions, &v2.SubscriptionEntry{Topic: topic, Expression: c.filter})
		}
		s.PubSub = &v2.Settings_Subscription{Subscription: all}
	}

	return s
}

// KeepAlive sends a heartbeat.
func (s *Session) KeepAlive(ctx context.Context) error {
	ctx, cancel := s.client.Context(ctx)
	defer cancel()
	return Err(s.Heartbeat(ctx, &v2.HeartbeatRequest{Group: s.client.Group, ClientType: s.client.kind}))
}

// Leave tells the proxy that the client terminates, and closes the session.
func (s *Session) Leave(ctx context.Context) error {
	defer s.Close()
	ctx, cancel := s.client.Context(ctx)
	defer cancel()
	return Err(s.NotifyClientTermination(ctx, &v2.NotifyClientTerminationRequest{Group: s.client.Group}))
}

// Receive pops at most n messages from all queues of q's topic on q's broker, or waits for some. An ordered group gets the
// messages of an earlier attempt again if it repeats that attempt's ID.
func (s *Session) Receive(ctx context.Context, q *v2.MessageQueue, n int, attemptID string) ([]*v2.Message, error) {
	return s.receive(ctx, q, s.client.filter, n, attemptID)
}

func (s *Session) receive(
	ctx context.Context, q *v2.MessageQueue, filter *v2.FilterExpression, n int, attemptID string,
) ([]*v2.Message, error) {
	ctx, cancel := s.client.Context(ctx)
	defer cancel()
	defer context.AfterFunc(s.Ended, cancel)()

	stream, err := s.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
		Group:              s.client.Group,
		MessageQueue:       &v2.MessageQueue{Topic: q.Topic, Id: -1, Broker: q.Broker},
		FilterExpression:   filter,
		BatchSize:          int32(n),
		InvisibleDuration:  s.client.invisible,
		AutoRenew:          s.client.invisible == nil,
		LongPollingTimeout: durationpb.New(driver.PollTime),
		AttemptId:          &attemptID,
	})

	var messages []*v2.Message
	var part, status *v2.ReceiveMessageResponse
	for err == nil {
		part, err = stream.Recv()
		if part.GetMessage() != nil {
			messages = append(messages, part.GetMessage())
		} else if part.GetStatus() != nil {
			status = part
		}
	}

	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err = Err(status, err); err != nil && CodeOf(err) != v2.Code_MESSAGE_NOT_FOUND {
		return nil, err
	}
	return messages, nil
}

// Redeliver makes a received message visible again after d.
func (s *Session) Redeliver(ctx context.Context, topic *v2.Resource, m *v2.Message, d time.Duration) error {
	ctx, cancel := s.client.Context(ctx)
	defer cancel()

	return Err(s.ChangeInvisibleDuration(ctx, &v2.ChangeInvisibleDurationRequest{
		Group:             s.client.Group,
		Topic:             topic,
		InvisibleDuration: durationpb.New(d),
		ReceiptHandle:     m.GetSystemProperties().GetReceiptHandle(),
		MessageId:         m.GetSystemProperties().GetMessageId(),
	}))
}
