package amqp091

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const idleSessions = 8

// admin provisions over AMQP, so it needs no management plugin. It deletes only what it has created.
type admin struct {
	client
	idle    chan *session // a request has a session to itself, because an error closes the channel
	address atomic.Int64  // index of the one to try first

	priorities sync.Map // has the topics that were created for priorities
	groups     sync.Map // the names of the queues that were created for each group; none for a broadcast group
}

// NewAdmin returns a driver.Pinger, Provisioner and LagReader, which for streams is also a Rewinder and TopicReader.
// It does no I/O.
func NewAdmin(o driver.Options) (driver.Admin, error) {
	c, err := newClient(o)
	a := &admin{client: c, idle: make(chan *session, idleSessions)}
	if c.usesStreams() {
		return streamAdmin{a}, err
	}
	return a, err
}

// The names of topics and groups have none of the separators. The adapter for RabbitMQ tells the queues apart by them.
func queueName(group, topic string) string   { return group + "@" + topic }
func offsetsName(group, topic string) string { return group + ":" + topic + ":offsets" }
func lockName(group, topic string) string    { return group + ":" + topic + ":lock" }
func alternateName(topic string) string      { return topic + ":unrouted" }

// withSession calls f with a session, and interrupts it when ctx ends. After an error, the next connection goes to another node.
func (a *admin) withSession(ctx context.Context, f func(*session) error) (err error) {
	var s *session
	for s == nil || s.IsClosed() {
		select {
		case s = <-a.idle:
		default:
			if s, _, err = othersystem.Dial(ctx, a.Addresses, int(a.address.Load()), a.dial); err != nil {
				a.address.Add(1)
				return err
			}
		}
	}

	if err := s.run(ctx, func() error { return f(s) }); err != nil {
		a.address.Add(1)
		return err
	}

	select {
	case a.idle <- s:
		return nil
	default:
		return s.close()
	}
}

func (a *admin) Close() error {
	for len(a.idle) > 0 {
		_ = (<-a.idle).conn.CloseDeadline(time.Now().Add(goodbyeTimeout))
	}
	return nil
}

func (a *admin) Ping(ctx context.Context) error {
	return a.withSession(ctx, func(*session) error { return nil })
}

// exists reports whether there is a queue or an exchange. It asks on a new channel, which the server closes if not.
func (s *session) exists(name string, exchange bool) (bool, error) {
	ch, err := s.conn.Channel()
	if err != nil {
		return false, err
	}

	if exchange {
		err = ch.ExchangeDeclarePassive(name, amqp.ExchangeTopic, true, false, false, false, nil)
	} else {
		_, err = ch.QueueDeclarePassive(name, true, false, false, false, nil)
	}

	if refusal, ok := errors.AsType[*amqp.Error](err); ok && refusal.Code == amqp.NotFound {
		return false, nil
	}
	return true, cmp.Or(err, ch.Close())
}

// queueArguments returns those of a new queue. A quorum queue drops a message after maxRetries; 0 is the default.
func (c *client) queueArguments(maxRetries int) amqp.Table {
	args := amqp.Table{amqp.QueueTypeArg: c.queueType}
	if c.queueType == amqp.QueueTypeQuorum {
		args["x-delivery-limit"] = cmp.Or(maxRetries, workloads.DefaultMaxReconsume)
	}
	return args
}

// declareBound declares a durable queue, and binds it to an exchange for a subscription expression.
func (s *session) declareBound(queue string, args amqp.Table, exchange, tags string) error {
	_, err := s.QueueDeclare(queue, true, false, false, false, args)
	keys := workloads.SelectedTags(tags)
	if keys == nil {
		keys = []string{"#"}
	}

	for i := 0; i < len(keys) && err == nil; i++ {
		err = s.QueueBind(queue, keys[i], exchange, false, nil)
	}

	return err
}

func (a *admin) CreateTopics(
	ctx context.Context, topics []string, _ int, accepts driver.MessageType,
) (created []string, err error) {
	err = a.withSession(ctx, func(s *session) error {
		for _, topic := range topics {
			hasExchange, exchangeErr := s.exists(topic, true)
			hasQueue, queueErr := s.exists(topic, false)
			if err := cmp.Or(exchangeErr, queueErr); err != nil {
				return err
			}
			if hasExchange || hasQueue {
				continue
			}

			created = append(created, topic)
			if accepts == driver.TypePriority {
				a.priorities.Store(topic, true)
			}
			if err := a.createTopic(s, topic); err != nil {
				return err
			}
		}

		return nil
	})
	return created, err
}

func (a *admin) createTopic(s *session, topic string) error {
	alternate := alternateName(topic)
	if err := s.ExchangeDeclare(alternate, amqp.ExchangeFanout, true, false, true, false, nil); err != nil {
		return err
	}
	if err := s.declareBound(topic, a.queueArguments(0), alternate, ""); err != nil {
		return err
	}
	return s.ExchangeDeclare(topic, a.exchange, true, false, false, false, amqp.Table{"alternate-exchange": alternate})
}

func (a *admin) DeleteTopic(ctx context.Context, topic string) error {
	return a.withSession(ctx, func(s *session) error {
		_, err := s.QueueDelete(topic, false, false, false)
		return cmp.Or(err, s.ExchangeDelete(topic, false, false), s.ExchangeDelete(alternateName(topic), false, false))
	})
}

func (a *admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	if g.Broadcast {
		a.groups.Store(g.Name, []string{})
		return false, nil
	}

	topic := g.Topics[0]
	queues := []string{queueName(g.Name, topic)}
	create := a.createGroupQueue
	if a.usesStreams() {
		queues = []string{offsetsName(g.Name, topic), lockName(g.Name, topic)}
		create = a.createStreamGroup
	}

	err = a.withSession(ctx, func(s *session) (err error) {
		if exists, err = s.exists(queues[0], false); exists || err != nil {
			return err
		}
		a.groups.Store(g.Name, queues)
		return create(s, &g, topic)
	})
	return exists, err
}

func (a *admin) createGroupQueue(s *session, g *driver.GroupConfig, topic string) error {
	args := a.queueArguments(g.RetryMax)
	if g.Orderly {
		args[amqp.SingleActiveConsumerArg] = true
	}
	if _, ok := a.priorities.Load(topic); ok {
		args["x-max-priority"] = workloads.MaxPriority
	}
	return s.declareBound(queueName(g.Name, topic), args, topic, g.Tags)
}

func (a *admin) createStreamGroup(s *session, g *driver.GroupConfig, topic string) error {
	offsets := offsetsName(g.Name, topic)
	lock := lockName(g.Name, topic)
	_, offsetsErr := s.QueueDeclare(offsets, true, false, false, false, a.queueArguments(0))
	_, lockErr := s.QueueDeclare(lock, true, false, false, false,
		amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": -1})
	return cmp.Or(offsetsErr, lockErr, s.appendEntry(offsets, typeCommit, 0), s.appendEntry(lock, "", 0))
}

func (a *admin) broadcasts(group string) bool {
	queues, ok := a.groups.Load(group)
	return ok && len(queues.([]string)) == 0
}

func (a *admin) DeleteGroup(ctx context.Context, group string) error {
	created, _ := a.groups.Load(group)
	queues, _ := created.([]string)
	return a.withSession(ctx, func(s *session) (err error) {
		for i := 0; i < len(queues) && err == nil; i++ {
			_, err = s.QueueDelete(queues[i], false, false, false)
		}
		return err
	})
}

// Lag counts the messages that wait in the group's queue; AMQP does not tell how many its members have prefetched.
// It is -1 for a broadcast group, whose members have a queue each.
func (a *admin) Lag(ctx context.Context, group string, topics ...string) (int64, error) {
	if a.broadcasts(group) {
		return -1, a.Ping(ctx)
	}

	var q amqp.Queue
	err := a.withSession(ctx, func(s *session) (err error) {
		q, err = s.QueueDeclarePassive(queueName(group, topics[0]), true, false, false, false, nil)
		return err
	})
	return int64(q.Messages), err
}
