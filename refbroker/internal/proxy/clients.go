package proxy

import (
	"context"
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// mostClients is how many clients a proxy accepts.
const mostClients = 1 << 16

// longestSettings limits the settings of a client, in bytes.
const longestSettings = 256 << 10

// clients are the clients of the proxy by their ids.
type clients struct {
	mu   sync.Mutex
	byID map[string]*client
	// producers are the producers of each topic, to find one quickly when a broker asks
	// about a transaction.
	producers map[string]map[*client]bool
	detached  int64 // bytes of the settings of clients without a telemetry stream
}

// maxDetached limits clients.detached. The memory budget does not cover these settings,
// because they outlive their connection. A client sends them again with its next stream.
const maxDetached = 32 << 20

// client is a client of the proxy. clients.mu guards its fields.
type client struct {
	id       string
	from     caller // as it sent the settings
	seen     time.Time
	settings *v2.Settings              // as the client sent them, never changed; nil: none yet
	commands chan *v2.TelemetryCommand // to its telemetry stream; nil without one
	cost     int64                     // bytes of settings and from
	payer    *budget.Account           // is charged for cost; nil: it is part of clients.detached
	held     map[heldKey]*held
	waiting  map[*popping]context.CancelFunc // ends its requests for messages
}

// meet returns the client with an id, and records that it is alive. It adds unknown
// clients, but returns nil if there are too many. The caller holds c.mu.
func (c *clients) meet(id string) *client {
	if c.byID == nil {
		c.byID, c.producers = map[string]*client{}, map[string]map[*client]bool{}
	}
	m := c.byID[id]
	if m == nil {
		if len(c.byID) >= mostClients {
			return nil
		}
		m = &client{id: id, held: map[heldKey]*held{}, waiting: map[*popping]context.CancelFunc{}}
		c.byID[id] = m
	}
	m.seen = time.Now()
	return m
}

// keepSettings stores the settings of a client, and the channel to its telemetry stream.
func (c *clients) keepSettings(from *caller, settings *v2.Settings, commands chan *v2.TelemetryCommand) error {
	if size := proto.Size(settings); size > longestSettings {
		return refuse(v2.Code_BAD_REQUEST, "the settings have %d bytes, at most %d are allowed", size, longestSettings)
	}
	encoded, err := proto.Marshal(settings)
	if err != nil {
		return err
	}
	// Twice, for the entries in producers.
	cost := longestMetadata + int64(len(encoded)) + 2*decodedCost(encoded, settings.ProtoReflect().Descriptor(), math.MaxInt64)
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.meet(from.id)
	if m == nil {
		return refuse(v2.Code_TOO_MANY_REQUESTS, "the proxy has %d clients already", mostClients)
	}
	c.unlist(m)
	m.cost, m.payer = cost, from.account
	m.payer.Charge(cost)
	m.from, m.settings, m.commands = *from, settings, commands
	for _, topic := range settings.GetPublishing().GetTopics() {
		if c.producers[topic.GetName()] == nil {
			c.producers[topic.GetName()] = map[*client]bool{}
		}
		c.producers[topic.GetName()][m] = true
	}
	return nil
}

// unlist removes a client from the producers, and releases the memory of its settings. The
// caller holds c.mu.
func (c *clients) unlist(m *client) {
	if m.payer == nil {
		c.detached -= m.cost
	}
	m.payer.Release(m.cost)
	m.cost, m.payer = 0, nil
	for _, topic := range m.settings.GetPublishing().GetTopics() {
		delete(c.producers[topic.GetName()], m)
		if len(c.producers[topic.GetName()]) == 0 {
			delete(c.producers, topic.GetName())
		}
	}
}

// forget removes a client. The caller holds c.mu.
func (c *clients) forget(m *client) {
	c.unlist(m)
	delete(c.byID, m.id)
}

// left records that a telemetry stream has ended.
func (c *clients) left(id string, commands chan *v2.TelemetryCommand) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.byID[id]
	if m == nil || m.commands != commands {
		return
	}
	m.payer.Release(m.cost)
	m.commands, m.payer = nil, nil
	if c.detached += m.cost; c.detached > maxDetached {
		c.unlist(m)
		m.from, m.settings = caller{}, nil
	}
}

// heard records that a client is alive, and returns its settings, or nil if it has sent none.
func (c *clients) heard(id string) *v2.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.byID[id]
	if m == nil {
		return nil
	}
	m.seen = time.Now()
	return m.settings
}

// defaultRequestTimeout is the clients' default.
const defaultRequestTimeout = 3 * time.Second

// requestTimeout returns how long a client waits for the answer to a plain request.
func (c *clients) requestTimeout(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.byID[id]; m != nil && m.settings.GetRequestTimeout() != nil {
		return m.settings.GetRequestTimeout().AsDuration()
	}
	return defaultRequestTimeout
}

// wait returns ctx for a client's request for messages. It now also ends when the client says that it is
// about to end: some clients do not wait for the last answers, and nobody would handle the messages in them.
func (c *clients) wait(ctx context.Context, q *popping) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.meet(q.caller.id)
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

// remove removes a client that is about to end, and returns it, or nothing if there is none.
func (c *clients) remove(id string) (gone []*client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.byID[id]; m != nil {
		for _, cancel := range m.waiting {
			cancel()
		}
		gone = append(gone, m)
		c.forget(m)
	}
	return gone
}

// removeSilent removes the clients that have sent nothing since a time, and returns them.
func (c *clients) removeSilent(since time.Time) (gone []*client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.byID {
		if m.seen.Before(since) {
			gone = append(gone, m)
			c.forget(m)
		}
	}
	return gone
}

// producing returns the topics that clients send to.
func (c *clients) producing() map[string]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	topics := map[string]bool{}
	for topic := range c.producers {
		topics[topic] = true
	}
	return topics
}

// command sends a command to one of the producers of a topic. It returns false if none
// can receive it.
func (c *clients) command(topic string, command *v2.TelemetryCommand) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for m := range c.producers[topic] { // any
		select {
		case m.commands <- command: // never happens if commands is nil
			return true
		default:
		}
	}
	return false
}

// caller is the client that makes a request, from the metadata.
type caller struct {
	id       string          // identifies the client in the proxy: its user, if any, and clientID, so that users cannot act as each other's clients
	clientID string          // x-mq-client-id
	version  string          // x-mq-client-version
	language string          // x-mq-language
	remote   string          // host:port
	account  *budget.Account // of its connection
}

// longestClientID limits client ids, in bytes. Up to mostClients of them outlive their connections.
const longestClientID = 512

// callerOf returns the client that makes a request. It returns an error if the client has
// no id, or if access control has refused the request.
func callerOf(ctx context.Context) (caller, error) {
	if err, refused := ctx.Value(verdict{}).(error); refused {
		return caller{}, err
	}
	fields, _ := metadata.FromIncomingContext(ctx)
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
	if len(c.clientID) > longestClientID {
		return c, refuse(v2.Code_BAD_REQUEST, "the client id has %d bytes, at most %d are allowed", len(c.clientID), longestClientID)
	}
	if protocol.IsBlank(c.clientID) {
		return c, refuse(v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty")
	}
	c.id = c.clientID
	if proof, err := proofIn(fields); err == nil && proof.User != "" {
		c.id = strconv.Quote(proof.User) + c.clientID
	}
	return c, nil
}

// timeLeft returns how long the caller waits for its answer, or most if it has set no deadline.
func timeLeft(ctx context.Context, most time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return ms(time.Until(end).Milliseconds()) // limited, because callers add to it
	}
	return most
}

// connections handles GET_CONSUMER_CONNECTION_LIST, with which RocketMQ's dashboard asks a proxy
// who is in a group. Brokers know only remoting clients; the proxy adds its gRPC clients.
func (s *session) connections(ctx context.Context, r *remoting.Request) {
	var h protocol.GetConsumerConnectionListRequestHeader
	_ = h.Decode(r.Fields) // the brokers reject a request without a group
	body := s.p.clients.consuming(h.ConsumerGroup)
	if len(body.ConnectionSet) == 0 {
		s.toAny(ctx, r)
		return
	}
	var theirs protocol.ConsumerConnection
	answer, _ := s.askAny(ctx, r)
	if answer != nil && answer.Status == protocol.RespSuccess && protocol.Unmarshal(answer.Body, &theirs) == nil {
		body.ConnectionSet = append(body.ConnectionSet, theirs.ConnectionSet...)
		maps.Copy(body.SubscriptionTable, theirs.SubscriptionTable)
	}
	r.Reply(&protocol.Command{Body: protocol.Marshal(&body)})
}

// consuming describes a consumer group and those of its members that are clients of the proxy.
func (c *clients) consuming(group string) protocol.ConsumerConnection {
	body := protocol.ConsumerConnection{
		SubscriptionTable: map[string]protocol.SubscriptionData{}, MessageModel: "CLUSTERING", ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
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

// connection describes the caller to tools. RocketMQ has no numbers for the versions of gRPC
// clients, and Java's proxy gives its own instead.
func (c *caller) connection() protocol.Connection {
	one := protocol.Connection{ClientID: c.clientID, ClientAddr: c.remote, Version: protocol.Version}
	_ = one.Language.UnmarshalText([]byte(c.language)) // never fails
	return one
}

func subscriptionOf(e *v2.SubscriptionEntry) protocol.SubscriptionData {
	var q popping
	_ = q.filter(e.GetExpression()) // was checked when the client sent it
	d := protocol.SubscriptionData{Topic: e.GetTopic().GetName(), SubString: q.Expression, ExpressionType: q.ExpressionType, TagsSet: q.tags}
	d.RecomputeCodes()
	return d
}
