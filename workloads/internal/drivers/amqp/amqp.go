// Package amqp is the driver for ActiveMQ Classic and Artemis, on the AMQP 1.0 client github.com/Azure/go-amqp.
// Each producer and each member has a connection of its own, and fails over between the addresses.
//
// A workload is mapped as follows:
//   - On Artemis a topic is a multicast address, and a group is a durable queue of it with the group's filter.
//   - On Classic a topic is a virtual topic, and a group is one of its consumer queues. A selector would leave the other
//     messages in that queue until they block it, so a group with a filter is a durable subscription, with one member.
//   - A broadcast member has a durable subscription from when it joins until it leaves.
//   - Tags and SQL become selectors, which the server evaluates.
//   - A topic has one queue, without offsets. The key of an ordered message is its message group.
//   - Every message is durable. Whether that means a sync is a setting of the server.
//   - A message whose handler fails is returned, and comes again at once. After the last retry it is rejected, which
//     makes it a dead letter. An orderly member retries by itself, because later messages would overtake a returned one.
//     Artemis does not tell how often it has delivered a large message (over 100 KiB), which is retried without end.
package amqp

import (
	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// Name is the driver's name on the command line.
const Name = "amqp"

// Spec describes the driver.
var Spec = driver.Spec{
	Name:     Name,
	Systems:  []string{"activemq", "artemis"},
	Describe: Describe,
	New:      New,
	NewAdmin: NewAdmin,
	Port:     5672,
}

// Describe returns what the driver can do with a system. It has no client options.
func Describe(o driver.Options) (driver.Capabilities, error) {
	c := driver.Capabilities{Provider: i18n.Sprintf("the driver %s", Name), Unsupported: unsupported, SingleQueue: true}
	if len(o.Client) > 0 {
		return c, i18n.Errorf("client: the driver %s has no options; leave it out", Name)
	}
	if isClassic(&o) {
		c.CheckLimits = checkClassicLimits
	}
	return c, nil
}

func isClassic(o *driver.Options) bool { return o.System == "activemq" }

func unsupported(f workloads.Feature) i18n.Message {
	switch f {
	case workloads.Batches:
		return i18n.Sprintf("AMQP transfers messages one by one, and go-amqp cannot group them in a transaction")
	case workloads.Transactions:
		return i18n.Sprintf("ActiveMQ has no half messages")
	case workloads.PopMode:
		return i18n.Sprintf("ActiveMQ has no invisible time; in the mode push, members acknowledge each message too")
	case workloads.Rewinds:
		return i18n.Sprintf("ActiveMQ removes a message from a group's queue once it is acknowledged")
	case workloads.ZlibBodies, workloads.LZ4AndZstdBodies, workloads.Requests, workloads.TopicCounts, workloads.OneWaySends:
		return i18n.Sprintf("the driver does not implement it; remove it from the workload, or use a RocketMQ profile")
	}

	return i18n.None
}

// checkClassicLimits refuses a group that would have to share a durable subscription.
func checkClassicLimits(plan *workloads.Plan) error {
	for _, c := range plan.Consumers {
		if members := plan.MaxMembers(&c); members > 1 && !c.Broadcast && jmsSelector(c.Tags, c.SQL) != "" {
			return i18n.Errorf("consumer group `%s` has a filter and %d {member|members}, but ActiveMQ Classic has no shared "+
				"subscriptions: give it one member with more threads", c.Name, members)
		}
	}
	return nil
}

// Driver makes producers and consumers, which own their connections.
type Driver struct {
	othersystem.Errors
	options driver.Options
}

// New returns a driver. It does not connect.
func New(o driver.Options) (driver.Driver, error) { return &Driver{options: o}, nil }

// Close implements driver.Driver.
func (*Driver) Close() error { return nil }
