package amqp

import (
	"context"
	"encoding/json"
	"strings"

	client "github.com/Azure/go-amqp"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

// artemis uses the management address, for which the user needs the permission manage.
type artemis struct{ *admin }

const (
	managementAddress = "activemq.management"
	groupBuckets      = 1024 // bounds the message groups that a queue remembers, as Classic does

	// The codes with which Artemis begins the text of a failed operation.
	noSuchQueue   = "AMQ229017"
	queueExists   = "AMQ229019"
	addressExists = "AMQ229204"
)

// invoke calls an operation of a resource, and returns its result or the reason for its failure, as a JSON array.
func (a artemis) invoke(ctx context.Context, resource, operation string, arguments ...any) (result string, err error) {
	var reply *client.Message
	err = a.exchange(ctx, func(ch *channel) (err error) {
		err = ch.send(ctx, managementAddress, &client.Message{
			ApplicationProperties: map[string]any{"_AMQ_ResourceName": resource, "_AMQ_OperationName": operation},
			Value:                 toJSON(append([]any{}, arguments...)),
		})
		if err == nil {
			reply, err = ch.receive(ctx)
		}
		return err
	})
	if err != nil {
		return "", err
	}

	result, _ = reply.Value.(string)
	if reply.ApplicationProperties["_AMQ_OperationSucceeded"] != true {
		return result, i18n.Errorf("%s: %s", operation, result)
	}
	return result, nil
}

// change invokes an operation of the broker. A failure with this code means that there was nothing to do.
func (a artemis) change(ctx context.Context, code, operation string, arguments ...any) (already bool, err error) {
	result, err := a.invoke(ctx, "broker", operation, arguments...)
	if err != nil && strings.Contains(result, code) {
		return true, nil
	}
	return false, err
}

func toJSON(v any) string {
	text, _ := json.Marshal(v) // of strings, numbers and booleans
	return string(text)
}

func (a artemis) createTopic(ctx context.Context, topic string) (exists bool, err error) {
	return a.change(ctx, addressExists, "createAddress", topic, "MULTICAST")
}

// DeleteTopic deletes the address with its queues.
func (a artemis) DeleteTopic(ctx context.Context, topic string) error {
	_, err := a.invoke(ctx, "broker", "deleteAddress", topic, true)
	return err
}

// createGroup creates the group's queue. Artemis gives message groups to a new member only if it rebalances them.
func (a artemis) createGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	return a.change(ctx, queueExists, "createQueue", toJSON(map[string]any{
		"name": groupQueue(g.Name, g.Topics[0]), "address": g.Topics[0], "routing-type": "MULTICAST", "durable": true,
		"filter-string": jmsSelector(g.Tags, g.SQL), "group-buckets": groupBuckets,
		"group-rebalance": g.Orderly, "group-rebalance-pause-dispatch": g.Orderly,
	}), false)
}

func (a artemis) deleteGroup(ctx context.Context, g driver.GroupConfig) error {
	_, err := a.change(ctx, noSuchQueue, "destroyQueue", groupQueue(g.Name, g.Topics[0]), true, false)
	return err
}

// lag counts the messages in the group's queue, with those that are scheduled or not yet acknowledged.
func (a artemis) lag(ctx context.Context, group, topic string) (int64, error) {
	result, err := a.invoke(ctx, "queue."+groupQueue(group, topic), "getMessageCount")
	var count [1]int64
	if err == nil {
		err = json.Unmarshal([]byte(result), &count)
	}
	return count[0], err
}
