package amqp

import (
	"context"
	"sync"
	"time"

	client "github.com/Azure/go-amqp"
	"golang.org/x/sync/semaphore"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// managementTimeout limits an exchange, because other AMQP 1.0 servers accept the requests and never reply.
const managementTimeout = 15 * time.Second

// NewAdmin returns an Admin that is a Pinger, a Provisioner and a LagReader. It connects when it is first used.
func NewAdmin(o driver.Options) (driver.Admin, error) {
	a := &admin{options: o, turn: semaphore.NewWeighted(1)}
	a.server = classic{a}
	if !isClassic(&o) {
		a.server = artemis{a}
		a.target = managementAddress
	}
	return a, nil
}

// admin exchanges management messages with the active server, one exchange at a time.
type admin struct {
	server
	options driver.Options
	target  string   // of requests; "" if each has its own
	groups  sync.Map // the driver.GroupConfig of each call of CreateGroup, by name

	turn    *semaphore.Weighted // guards the following
	channel *channel            // nil if not connected
	first   int                 // the address to dial first
}

// server has the operations in which the products differ. A group has one topic, and does not broadcast.
type server interface {
	createTopic(ctx context.Context, topic string) (exists bool, err error)
	DeleteTopic(ctx context.Context, topic string) error
	createGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error)
	deleteGroup(ctx context.Context, g driver.GroupConfig) error
	lag(ctx context.Context, group, topic string) (int64, error)
}

// channel sends requests, and receives their replies from a temporary queue.
type channel struct {
	*conn
	requests *client.Sender
	replies  *client.Receiver
}

func (a *admin) dial(ctx context.Context, address string) (ch *channel, err error) {
	ch = new(channel)
	ch.conn, err = dial(ctx, &a.options, address, "", func(c *conn) (err error) {
		if ch.requests, err = c.NewSender(ctx, a.target, nil); err == nil {
			ch.replies, err = c.NewReceiver(ctx, "", &client.ReceiverOptions{
				DynamicAddress:     true,
				SourceCapabilities: []string{"temporary-queue"},
				Credit:             defaultBatch,
			})
		}
		return err
	})
	return ch, err
}

// exchange calls f with a channel. It does not use that again after an error, because a reply may still come.
func (a *admin) exchange(ctx context.Context, f func(*channel) error) (err error) {
	if err := a.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer a.turn.Release(1)

	if a.channel == nil || a.channel.client.Err() != nil {
		if a.channel, a.first, err = othersystem.Dial(ctx, a.options.Addresses, a.first, a.dial); err != nil {
			a.channel = nil
			a.first++
			return err
		}
	}

	defer context.AfterFunc(ctx, a.channel.abort)()

	timeout := time.AfterFunc(managementTimeout, a.channel.abort)
	err = f(a.channel)
	if !timeout.Stop() {
		err = i18n.Errorf("%s accepted the login, but sent no response to a management request within %s: "+
			"check that the server is %s, or choose the profile of its system (`rmqbench list`)",
			a.options.Addresses[a.first], managementTimeout, a.options.System)
	}
	if err != nil {
		a.channel.abort()
		a.channel = nil
		return wrapDenial(err, driver.ErrForbidden)
	}

	return nil
}

func (ch *channel) send(ctx context.Context, to string, m *client.Message) error {
	m.Properties = &client.MessageProperties{To: &to, ReplyTo: new(ch.replies.Address())}
	return ch.requests.Send(ctx, m, nil)
}

func (ch *channel) receive(ctx context.Context) (*client.Message, error) {
	m, err := ch.replies.Receive(ctx, nil)
	if err != nil {
		return nil, err
	}
	return m, ch.replies.AcceptMessage(ctx, m)
}

func (a *admin) CreateTopics(ctx context.Context, topics []string, _ int, _ driver.MessageType) (created []string, err error) {
	for _, topic := range topics {
		if exists, err := a.createTopic(ctx, topic); err != nil {
			return created, err
		} else if !exists {
			created = append(created, topic)
		}
	}
	return created, nil
}

func (a *admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	a.groups.Store(g.Name, g)
	if g.Broadcast {
		return false, nil
	}
	return a.createGroup(ctx, g)
}

func (a *admin) DeleteGroup(ctx context.Context, group string) error {
	if g, ok := a.groups.Load(group); ok && !g.(driver.GroupConfig).Broadcast {
		return a.deleteGroup(ctx, g.(driver.GroupConfig))
	}
	return nil
}

// Lag is -1 for a broadcast group, whose members have one each.
func (a *admin) Lag(ctx context.Context, group string, topics ...string) (int64, error) {
	if g, ok := a.groups.Load(group); ok && g.(driver.GroupConfig).Broadcast {
		return -1, a.Ping(ctx)
	}
	return a.lag(ctx, group, topics[0])
}

func (a *admin) Ping(ctx context.Context) error {
	return a.exchange(ctx, func(*channel) error { return nil })
}

func (a *admin) Close() error {
	_ = a.turn.Acquire(context.Background(), 1) // fails only with its context
	defer a.turn.Release(1)
	if a.channel != nil {
		_ = a.channel.close() // nothing is pending
	}
	return nil
}
