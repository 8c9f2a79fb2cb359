package proxy

import (
	"context"
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// maxClients is how many clients a proxy accepts.
const maxClients = 1 << 16

// maxSettingsBytes limits the settings of a client, in bytes.
const maxSettingsBytes = 256 << 10

// clients tracks the gRPC clients of the proxy by id (Java: GrpcClientSettingsManager and GrpcChannelManager).
type clients struct {
	mu   sync.Mutex
	byID map[string]*client
	// producers indexes the clients by the topics that they send to, for transaction checks.
	producers map[string]map[*client]bool
	detached  int64 // bytes of the settings of clients without a telemetry stream
}

// maxDetached limits clients.detached. The memory budget does not cover these settings,
// because they outlive their connection. A client sends them again with its next stream.
const maxDetached = 32 << 20

// client is a client of the proxy. clients.mu guards its fields.
type client struct {
	id       string
	from     caller // the caller that sent the settings
	lastSeen time.Time
	settings *v2.Settings              // as the client sent them, never changed; nil: none yet
	commands chan *v2.TelemetryCommand // to its telemetry stream; nil without one
	cost     int64                     // bytes of settings and from
	account  *budget.Account           // is charged for cost; nil: it is part of clients.detached
	held     map[heldKey]*heldMessage
	waiting  map[*popRequest]context.CancelFunc // cancels its running pops
}

// getOrAdd returns the client with an id, and records that it is alive. It returns nil if the client is new and
// there are already maxClients. The caller holds c.mu.
func (c *clients) getOrAdd(id string) *client {
	if c.byID == nil {
		c.byID = map[string]*client{}
		c.producers = map[string]map[*client]bool{}
	}

	m := c.byID[id]
	if m == nil {
		if len(c.byID) >= maxClients {
			return nil
		}
		m = &client{id: id, held: map[heldKey]*heldMessage{}, waiting: map[*popRequest]context.CancelFunc{}}
		c.byID[id] = m
	}

	m.lastSeen = time.Now()
	return m
}

// storeSettings stores the settings of a client, and the channel to its telemetry stream.
func (c *clients) storeSettings(from *caller, settings *v2.Settings, commands chan *v2.TelemetryCommand) error {
	if size := proto.Size(settings); size > maxSettingsBytes {
		return statusErrorf(v2.Code_BAD_REQUEST, "the settings have %d bytes, at most %d are allowed", size, maxSettingsBytes)
	}

	encoded, err := proto.Marshal(settings)
	if err != nil {
		return err
	}

	// Twice, for the entries in producers.
	cost := maxMetadata + int64(len(encoded)) + 2*decodedCost(encoded, settings.ProtoReflect().Descriptor(), math.MaxInt64)

	c.mu.Lock()
	defer c.mu.Unlock()

	m := c.getOrAdd(from.id)
	if m == nil {
		return statusErrorf(v2.Code_TOO_MANY_REQUESTS, "the proxy has %d clients already", maxClients)
	}

	c.releaseSettings(m)
	m.cost = cost
	m.account = from.account
	m.account.Charge(cost)
	m.from = *from
	m.settings = settings
	m.commands = commands

	for _, topic := range settings.GetPublishing().GetTopics() {
		if c.producers[topic.GetName()] == nil {
			c.producers[topic.GetName()] = map[*client]bool{}
		}
		c.producers[topic.GetName()][m] = true
	}

	return nil
}

// releaseSettings removes a client from the producers, and releases the memory of its settings. The caller
// holds c.mu.
func (c *clients) releaseSettings(m *client) {
	if m.account == nil {
		c.detached -= m.cost
	}

	m.account.Release(m.cost)
	m.cost = 0
	m.account = nil

	for _, topic := range m.settings.GetPublishing().GetTopics() {
		delete(c.producers[topic.GetName()], m)
		if len(c.producers[topic.GetName()]) == 0 {
			delete(c.producers, topic.GetName())
		}
	}
}

func (c *clients) deleteLocked(m *client) {
	c.releaseSettings(m)
	delete(c.byID, m.id)
}

// detachStream records that a telemetry stream has ended.
func (c *clients) detachStream(id string, commands chan *v2.TelemetryCommand) {
	c.mu.Lock()
	defer c.mu.Unlock()

	m := c.byID[id]
	if m == nil || m.commands != commands {
		return
	}

	m.account.Release(m.cost)
	m.commands = nil
	m.account = nil

	c.detached += m.cost
	if c.detached > maxDetached {
		c.releaseSettings(m)
		m.from = caller{}
		m.settings = nil
	}
}

// touch records that a client is alive, and returns its settings, or nil if it has sent none.
func (c *clients) touch(id string) *v2.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.byID[id]
	if m == nil {
		return nil
	}
	m.lastSeen = time.Now()
	return m.settings
}

// defaultRequestTimeout is the clients' default.
const defaultRequestTimeout = 3 * time.Second

// requestTimeout returns a client's timeout for requests other than long polls.
func (c *clients) requestTimeout(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.byID[id]; m != nil && m.settings.GetRequestTimeout() != nil {
		return m.settings.GetRequestTimeout().AsDuration()
	}
	return defaultRequestTimeout
}

// trackPop returns a context for a pop that also ends when the client announces its termination: some clients
// do not wait for their last responses, and nobody would handle the messages in them. The caller must call the
// returned function when the pop is over.
func (c *clients) trackPop(ctx context.Context, q *popRequest) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)

	c.mu.Lock()
	defer c.mu.Unlock()

	m := c.getOrAdd(q.caller.id)
	if m == nil {
		return ctx, cancel
	}

	m.waiting[q] = cancel
	return ctx, func() {
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(m.waiting, q)
	}
}

// remove removes a terminating client and cancels its pops. The result has that client, or is empty.
func (c *clients) remove(id string) (gone []*client) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if m := c.byID[id]; m != nil {
		for _, cancel := range m.waiting {
			cancel()
		}
		gone = append(gone, m)
		c.deleteLocked(m)
	}

	return gone
}

// removeInactive removes the clients that have sent nothing since a time, and returns them.
func (c *clients) removeInactive(since time.Time) (gone []*client) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, m := range c.byID {
		if m.lastSeen.Before(since) {
			gone = append(gone, m)
			c.deleteLocked(m)
		}
	}

	return gone
}

// producedTopics returns the topics that clients send to.
func (c *clients) producedTopics() map[string]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	topics := map[string]bool{}
	for topic := range c.producers {
		topics[topic] = true
	}
	return topics
}

// sendToProducer sends a command to one of the producers of a topic. It returns false if none can receive it.
func (c *clients) sendToProducer(topic string, command *v2.TelemetryCommand) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for m := range c.producers[topic] { // in random order
		select {
		case m.commands <- command: // a nil channel is never ready
			return true
		default:
		}
	}

	return false
}

// caller describes the client of a gRPC call, from its metadata.
type caller struct {
	id       string          // the user, if any, and clientID, so that users cannot act as each other's clients
	clientID string          // x-mq-client-id
	version  string          // x-mq-client-version
	language string          // x-mq-language
	remote   string          // host:port
	account  *budget.Account // of its connection
}

// maxClientID limits client ids, in bytes. Up to maxClients of them outlive their connections.
const maxClientID = 512

// callerOf returns the client of a call. It fails if the client has no valid id, or if access control has
// rejected the request.
func callerOf(ctx context.Context) (caller, error) {
	if err, rejected := ctx.Value(authErrorKey{}).(error); rejected {
		return caller{}, err
	}

	fields := headersOf(ctx)
	first := func(key string) string {
		if values := fields.Get(key); len(values) > 0 {
			return values[0]
		}
		return ""
	}

	c := caller{clientID: first("x-mq-client-id"), version: first("x-mq-client-version"), language: first("x-mq-language")}
	if from, ok := peer.FromContext(ctx); ok {
		c.remote = from.Addr.String()
	}
	if conn := connOf(ctx); conn != nil {
		c.account = conn.account
	}
	if len(c.clientID) > maxClientID {
		return c, statusErrorf(v2.Code_BAD_REQUEST, "the client id has %d bytes, at most %d are allowed", len(c.clientID), maxClientID)
	}
	if protocol.IsBlank(c.clientID) {
		return c, statusErrorf(v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty")
	}

	c.id = c.clientID
	if signature, err := signatureFromMetadata(fields); err == nil && signature.User != "" {
		c.id = strconv.Quote(signature.User) + c.clientID
	}
	return c, nil
}

// timeLeft returns the time until the deadline of ctx, or limit if it has none.
func timeLeft(ctx context.Context, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return ms(time.Until(end).Milliseconds()) // clamped, because callers add to it
	}
	return limit
}

// connections handles GET_CONSUMER_CONNECTION_LIST, with which RocketMQ's dashboard lists the members of a
// group. Brokers know only remoting clients; the proxy adds its gRPC clients.
func (s *session) connections(ctx context.Context, r *remoting.Request) {
	var h protocol.GetConsumerConnectionListRequestHeader
	_ = h.Decode(r.Fields) // the brokers reject a request without a group
	body := s.p.clients.consumerConnections(h.ConsumerGroup)
	if len(body.ConnectionSet) == 0 {
		s.forwardToAny(ctx, r)
		return
	}

	var theirs protocol.ConsumerConnection
	response, _ := s.invokeAny(ctx, r)
	if response != nil && response.Status == protocol.RespSuccess && protocol.Unmarshal(response.Body, &theirs) == nil {
		body.ConnectionSet = append(body.ConnectionSet, theirs.ConnectionSet...)
		maps.Copy(body.SubscriptionTable, theirs.SubscriptionTable)
	}

	r.Reply(&protocol.Command{Body: protocol.Marshal(&body)})
}

// consumerConnections describes a consumer group and those of its members that are clients of the proxy.
func (c *clients) consumerConnections(group string) protocol.ConsumerConnection {
	body := protocol.ConsumerConnection{
		SubscriptionTable: map[string]protocol.SubscriptionData{},
		MessageModel:      "CLUSTERING",
		ConsumeFromWhere:  "CONSUME_FROM_LAST_OFFSET",
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for _, m := range c.byID {
		sub := m.settings.GetSubscription()
		if sub == nil || sub.GetGroup().GetName() != group {
			continue
		}

		body.ConnectionSet = append(body.ConnectionSet, m.from.connection())
		body.ConsumeType = "CONSUME_PASSIVELY"
		if m.settings.GetClientType() == v2.ClientType_SIMPLE_CONSUMER {
			body.ConsumeType = "CONSUME_ACTIVELY"
		}

		for _, e := range sub.GetSubscriptions() {
			body.SubscriptionTable[e.GetTopic().GetName()] = subscriptionOf(e)
		}
	}

	return body
}

// connection describes the caller to tools. RocketMQ has no version numbers for gRPC clients, so this gives the
// proxy's own, as Java does.
func (c *caller) connection() protocol.Connection {
	one := protocol.Connection{ClientID: c.clientID, ClientAddr: c.remote, Version: protocol.Version}
	_ = one.Language.UnmarshalText([]byte(c.language)) // never fails
	return one
}

func subscriptionOf(e *v2.SubscriptionEntry) protocol.SubscriptionData {
	var q popRequest
	_ = q.setFilter(e.GetExpression()) // validated when the client sent it

	d := protocol.SubscriptionData{
		Topic:          e.GetTopic().GetName(),
		SubString:      q.Expression,
		ExpressionType: q.ExpressionType,
		TagsSet:        q.tags,
	}

	d.RecomputeCodes()
	return d
}
