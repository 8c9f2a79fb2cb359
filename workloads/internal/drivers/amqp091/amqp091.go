// Package amqp091 is the driver for RabbitMQ, on its official Go client for AMQP 0-9-1.
//
// A topic is a topic exchange, and a tag is the routing key. Messages are persistent and mandatory, and count as
// acknowledged with their publisher confirm. The client option queueType chooses where they are stored:
//
//   - classic, quorum: each group has one durable queue, whatever the topic's number of queues. Its
//     bindings are the group's tags, and its members compete for the messages; an orderly group has a single active
//     consumer. Each member of a broadcast group has a queue of its own. What no group selects goes through an
//     alternate exchange to a queue with the topic's name, so that every confirmed message has been stored.
//   - stream: the topic is one stream, which all groups read; see stream.go.
//
// SQL filters are applied in the client: RabbitMQ has them only for streams that are read over AMQP 1.0.
//
// Two more client options save work on the server. With exchange=fanout, a topic is a fanout exchange, and tags are
// filtered in the client. With ackInterval, the members of a queue acknowledge in batches: after that time, or when half
// of the prefetch is used up.
package amqp091

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// Name is the driver's name on the command line.
const Name = "amqp091"

// Spec describes the driver.
var Spec = driver.Spec{
	Name:       Name,
	Systems:    []string{"rabbitmq"},
	ClientKeys: clientKeys,
	Describe:   Describe,
	New:        New,
	NewAdmin:   NewAdmin,
	Port:       5672,
}

var clientKeys = []string{"queueType", "exchange", "ackInterval", "vhost"}

const (
	// heartbeat is the lowest timeout that RabbitMQ advises. It decides when a client leaves a frozen node.
	heartbeat    = 5 * time.Second
	closeTimeout = 5 * time.Second
	// goodbyeTimeout limits a closing handshake that only keeps a warning out of the server's log.
	goodbyeTimeout = 100 * time.Millisecond
)

// client has the options that the driver and the Admin share.
type client struct {
	driver.Options
	queueType   string
	exchange    string        // the type of a topic's exchange
	ackInterval time.Duration // 0: each delivery is acknowledged at once
}

const maxAckInterval = time.Minute

func newClient(o driver.Options) (_ client, err error) {
	c := client{
		Options:   o,
		queueType: cmp.Or(o.Client["queueType"], amqp.QueueTypeClassic),
		exchange:  cmp.Or(o.Client["exchange"], amqp.ExchangeTopic),
	}

	for key := range o.Client {
		if !slices.Contains(clientKeys, key) {
			return c, i18n.Errorf("the driver %s has no client option %q, only queueType, exchange, ackInterval and vhost", Name, key)
		}
	}

	if !slices.Contains([]string{amqp.QueueTypeClassic, amqp.QueueTypeQuorum, amqp.QueueTypeStream}, c.queueType) {
		return c, i18n.Errorf("client option queueType: want classic, quorum or stream, not %q", c.queueType)
	}
	if c.exchange != amqp.ExchangeTopic && c.exchange != amqp.ExchangeFanout {
		return c, i18n.Errorf("client option exchange: want topic or fanout, not %q", c.exchange)
	}

	interval := cmp.Or(o.Client["ackInterval"], "0s")
	if c.ackInterval, err = time.ParseDuration(interval); err != nil || c.ackInterval < 0 || c.ackInterval > maxAckInterval {
		return c, i18n.Errorf("client option ackInterval: want a duration from 0s to 1m, not %q", interval)
	}
	return c, nil
}

func (c *client) usesStreams() bool { return c.queueType == amqp.QueueTypeStream }

// Describe returns the capabilities with the type of queue that o chooses, or an error about a client option.
func Describe(o driver.Options) (driver.Capabilities, error) {
	c, err := newClient(o)
	return driver.Capabilities{
		Provider:    i18n.Sprintf("the driver %s with %s queues", Name, c.queueType),
		Unsupported: c.unsupported,
		InClient:    c.isInClient,
		CheckLimits: c.checkLimits,
		SingleQueue: true,
	}, err
}

// isInClient reports whether members provide a feature themselves.
func (c *client) isInClient(f workloads.Feature) bool {
	switch f {
	case workloads.SQLFilters:
		return true
	case workloads.TagFilters:
		return c.exchange == amqp.ExchangeFanout || c.usesStreams()
	case workloads.Redelivery:
		return c.usesStreams()
	}
	return false
}

func (c *client) unsupported(f workloads.Feature) i18n.Message {
	switch {
	case f == workloads.DelayLevels, f == workloads.Timers:
		return i18n.Sprintf("RabbitMQ delays messages only with a plugin that is not part of it")
	case f == workloads.Batches:
		return i18n.Sprintf("AMQP 0-9-1 publishes messages one by one; send them without batch")
	case f == workloads.Transactions:
		return i18n.Sprintf("RabbitMQ's transactions have no half messages that the broker checks; send without transaction")
	case f == workloads.PopMode:
		return i18n.Sprintf("RabbitMQ has no invisible time; in the mode push, members acknowledge each message too")
	case f == workloads.ZlibBodies, f == workloads.LZ4AndZstdBodies, f == workloads.Requests, f == workloads.TopicCounts,
		f == workloads.OneWaySends:
		return i18n.Sprintf("the driver does not implement it; remove it from the workload, or use a RocketMQ profile")
	case f == workloads.Rewinds && !c.usesStreams():
		return i18n.Sprintf("a queue deletes what has been consumed; use streams, with %s client.queueType=stream", option.Set)
	case f == workloads.Priorities && c.queueType != amqp.QueueTypeClassic:
		return i18n.Sprintf("only classic queues deliver strictly by priority; use %s client.queueType=classic", option.Set)
	}

	return i18n.None
}

func (c *client) checkLimits(plan *workloads.Plan) error {
	failsRepeatedly := func(f workloads.Fail) bool { return f.Share > 0 && f.Attempts != 1 }
	for _, g := range plan.Consumers {
		needsAttempts := g.Mode != workloads.Orderly && slices.ContainsFunc(plan.Failures(&g), failsRepeatedly)
		switch {
		case !c.usesStreams() && g.Broadcast && g.Churn.Period > 0:
			return i18n.Errorf("consumer group %s: the queue of a broadcast member ends with it; remove churn, or use streams", g.Name)
		case c.queueType == amqp.QueueTypeClassic && needsAttempts:
			return i18n.Errorf("consumer group %s: classic queues do not count deliveries, so a message may fail only once; "+
				"use %s client.queueType=quorum", g.Name, option.Set)
		}
	}

	return checkShortStrings(plan)
}

// maxShortString is the most bytes of a routing key, and of the name of a header.
const maxShortString = 255

// checkShortStrings returns an error for a tag or a property name that the protocol cannot carry.
func checkShortStrings(plan *workloads.Plan) error {
	for i := range plan.Producers {
		for kind, text := range plan.Producers[i].Attributes() {
			isShortString := kind == workloads.AttributeTag || kind == workloads.AttributePropertyName
			if isShortString && len(text) > maxShortString {
				return i18n.Errorf("producer group %s: %s has %d {byte|bytes}, and AMQP 0-9-1 allows %d; shorten it",
					plan.Producers[i].Name, kind.Describe(text), len(text), maxShortString)
			}
		}
	}
	return nil
}

// Driver implements driver.Driver. Each producer and each member has its own connection.
type Driver struct {
	client
	othersystem.Errors
}

// New returns a driver. It does no I/O.
func New(o driver.Options) (driver.Driver, error) {
	c, err := newClient(o)
	return &Driver{client: c}, err
}

// Close implements driver.Driver.
func (*Driver) Close() error { return nil }

func (d *Driver) reportLink(err error) { d.Report(driver.OpConnect, err) }

// addressesFrom returns the addresses in the order in which a client tries them, so that clients spread over the nodes.
func (c *client) addressesFrom(stagger float64) []string {
	first := int(stagger * float64(len(c.Addresses)))
	return slices.Concat(c.Addresses[first:], c.Addresses[:first])
}

// session is a connection with one channel, in confirm mode. The client library takes no contexts, so a call that has
// to end early is interrupted by closing the socket.
type session struct {
	*amqp.Channel
	conn   *amqp.Connection
	socket net.Conn
	closed chan *amqp.Error

	deliveries <-chan amqp.Delivery // of a member: from its queue, or from its group's lock
}

func (c *client) dial(ctx context.Context, address string) (_ *session, err error) {
	s := &session{closed: make(chan *amqp.Error, 1)}
	if s.socket, err = othersystem.DialSocket(ctx, address, c.TLS); err != nil {
		return nil, err
	}

	err = s.run(ctx, func() (err error) {
		login := &amqp.PlainAuth{Username: cmp.Or(c.User, "guest"), Password: cmp.Or(c.Password, "guest")}
		s.conn, err = amqp.Open(s.socket, amqp.Config{
			SASL:      []amqp.Authentication{login},
			Vhost:     cmp.Or(c.Client["vhost"], "/"),
			Heartbeat: heartbeat,
			Locale:    "en_US",
		})
		switch {
		case errors.Is(err, amqp.ErrCredentials):
			return i18n.Errorf("%w: %w", driver.ErrUnauthenticated, err)
		case errors.Is(err, amqp.ErrVhost):
			return i18n.Errorf("%w: %w", driver.ErrForbidden, err)
		case err != nil:
			return err
		}

		if s.Channel, err = s.conn.Channel(); err != nil {
			return err
		}

		s.NotifyClose(s.closed)
		return s.Confirm(false)
	})
	return s, err
}

// run calls f, and interrupts it when ctx ends. After an error the session is closed.
func (s *session) run(ctx context.Context, f func() error) error {
	stop := context.AfterFunc(ctx, s.abort)
	err := f()
	if !stop() {
		return context.Cause(ctx)
	}
	if err != nil {
		s.abort()
	}

	return err
}

func (s *session) abort() { _ = s.socket.Close() }

// close closes the channel first, which returns once the server has processed its acknowledgements.
func (s *session) close() error {
	defer s.abort()
	defer time.AfterFunc(closeTimeout, s.abort).Stop()
	return cmp.Or(s.Close(), s.conn.Close())
}
