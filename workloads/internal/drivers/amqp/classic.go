package amqp

import (
	"context"

	client "github.com/Azure/go-amqp"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// classic has only what clients can do, because Classic is managed through JMX: a destination is created by its
// first link, and cannot be deleted. The StatisticsBrokerPlugin, where it is installed, describes destinations.
type classic struct{ *admin }

var errNeedsJMX = i18n.Errorf("ActiveMQ Classic lets no AMQP client delete a destination: use its web console")

// size returns how many messages a destination holds, or -1 if it does not exist, or the plugin is missing.
func (a classic) size(ctx context.Context, scheme, name string) (size int64, err error) {
	size = -1
	err = a.exchange(ctx, func(ch *channel) error {
		// The plugin replies before the request is acknowledged, or never. A marker therefore shows the end of the replies.
		const marker = "end"
		for _, to := range []string{scheme + "ActiveMQ.Statistics.Destination." + name, ch.replies.Address()} {
			if err := ch.send(ctx, to, &client.Message{Value: marker}); err != nil {
				return err
			}
		}

		for {
			reply, err := ch.receive(ctx)
			if err != nil {
				return err
			}

			statistics, ok := reply.Value.(map[string]any)
			if !ok {
				return nil
			}

			size, _ = statistics["size"].(int64)
		}
	})
	return size, err
}

func (a classic) createTopic(ctx context.Context, topic string) (exists bool, err error) {
	if size, err := a.size(ctx, "topic://", virtualTopic(topic)); size >= 0 || err != nil {
		return size >= 0, err
	}
	return false, a.exchange(ctx, func(ch *channel) error {
		_, err := ch.NewSender(ctx, topicAddress(&a.options, topic), nil) // it ends with the channel
		return err
	})
}

func (classic) DeleteTopic(context.Context, string) error { return errNeedsJMX }

// createGroup cannot tell whether a durable subscription exists.
func (a classic) createGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	if size, err := a.lag(ctx, g.Name, g.Topics[0]); size >= 0 || err != nil {
		return size >= 0, err
	}
	return false, a.attach(ctx, g, false)
}

// deleteGroup can delete a durable subscription, but not a queue.
func (a classic) deleteGroup(ctx context.Context, g driver.GroupConfig) error {
	if jmsSelector(g.Tags, g.SQL) == "" {
		return errNeedsJMX
	}
	return a.attach(ctx, g, true)
}

// attach joins a group and leaves it, without taking a message.
func (a classic) attach(ctx context.Context, g driver.GroupConfig, unsubscribe bool) error {
	s := sourceOf(&a.options, &driver.ConsumerConfig{Group: g.Name, Topic: g.Topics[0], Tags: g.Tags, SQL: g.SQL})
	s.options.Credit = -1

	r, _, err := othersystem.Dial(ctx, a.options.Addresses, 0, func(ctx context.Context, address string) (*receiver, error) {
		return attachReceiver(ctx, &a.options, address, &s)
	})
	if err != nil {
		return err
	}
	return r.close(unsubscribe)
}

// lag is -1 for a group with a filter, because the plugin does not describe durable subscriptions.
func (a classic) lag(ctx context.Context, group, topic string) (int64, error) {
	return a.size(ctx, "queue://", consumerQueue(group, topic))
}
