package amqp

import (
	"strings"

	client "github.com/Azure/go-amqp"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// isTopic is the capability with which JMS clients ask Artemis for multicast.
var isTopic = []string{"topic"}

// topicAddress returns the target of a topic's messages.
func topicAddress(o *driver.Options, topic string) string {
	if isClassic(o) {
		return "topic://" + virtualTopic(topic)
	}
	return topic
}

func virtualTopic(topic string) string { return "VirtualTopic." + topic }

// consumerQueue returns a group's queue on Classic, whose pattern allows no dot in the group.
func consumerQueue(group, topic string) string {
	return "Consumer." + strings.ReplaceAll(group, ".", "_") + "." + virtualTopic(topic)
}

// groupQueue returns a group's queue on Artemis.
func groupQueue(group, topic string) string { return group + "." + topic }

// jmsSelector returns the JMS selector for a subscription, or "" for all messages. Properties are strings, as in
// RocketMQ, and the prefix makes both servers convert them when they are compared with numbers.
func jmsSelector(tags, sql string) string {
	if sql != "" {
		return "convert_string_expressions:" + sql
	}

	var literals []string
	for _, tag := range workloads.SelectedTags(tags) {
		literals = append(literals, "'"+strings.ReplaceAll(tag, "'", "''")+"'")
	}

	if literals == nil {
		return ""
	}
	return othersystem.TagProperty + " IN (" + strings.Join(literals, ", ") + ")"
}

// source is where a member receives.
type source struct {
	address      string
	subscription string // the name of a durable subscription, which is also the container ID; "" for a queue
	options      client.ReceiverOptions
}

func sourceOf(o *driver.Options, cfg *driver.ConsumerConfig) (s source) {
	if filter := jmsSelector(cfg.Tags, cfg.SQL); filter != "" {
		s.options.Filters = []client.LinkFilter{client.NewSelectorFilter(filter)}
	}

	switch {
	case cfg.Broadcast:
		s.subscription = groupQueue(cfg.Group, cfg.Instance)
	case !isClassic(o):
		s.address = cfg.Topic + "::" + groupQueue(cfg.Group, cfg.Topic)
		s.options.SourceCapabilities = isTopic
		return s
	case s.options.Filters == nil:
		s.address = "queue://" + consumerQueue(cfg.Group, cfg.Topic)
		return s
	default:
		s.subscription = groupQueue(cfg.Group, cfg.Topic)
	}

	s.address = topicAddress(o, cfg.Topic)
	s.options.Name = s.subscription
	s.options.SourceCapabilities = isTopic
	s.options.SourceDurability = client.DurabilityUnsettledState
	s.options.SourceExpiryPolicy = client.ExpiryPolicyNever
	return s
}
