package amqp

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	client "github.com/Azure/go-amqp"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

// artemisAdmin uses the management address, for which the user needs the permission manage.
type artemisAdmin struct{ *admin }

const managementAddress = "activemq.management"

// The codes with which Artemis begins the text of a failed operation.
const (
	noSuchQueue   = "AMQ229017"
	queueExists   = "AMQ229019"
	addressExists = "AMQ229204"
)

// groupBuckets bounds the message groups that a queue remembers, as Classic does.
const groupBuckets = 1024

// failure is the reply to an operation that has failed.
type failure string

func (f failure) Error() string { return string(f) }

func failedWith(err error, code string) bool {
	f, ok := errors.AsType[failure](err)
	return ok && strings.Contains(string(f), code)
}

// invoke calls an operation of a resource, and returns its result as a JSON array.
func (a artemisAdmin) invoke(ctx context.Context, resource, operation string, arguments ...any) (result string, err error) {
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
	if result, _ = reply.Value.(string); reply.ApplicationProperties["_AMQ_OperationSucceeded"] != true {
		return "", i18n.Errorf("%s: %w", operation, failure(result))
	}
	return result, nil
}

func toJSON(v any) string {
	text, _ := json.Marshal(v) // of strings, numbers and booleans
	return string(text)
}

func (a artemisAdmin) CreateTopics(ctx context.Context, topics []string, _ int, _ driver.MessageType) (created []string, err error) {
	for _, topic := range topics {
		if _, err := a.invoke(ctx, "broker", "createAddress", topic, "MULTICAST"); err == nil {
			created = append(created, topic)
		} else if !failedWith(err, addressExists) {
			return created, err
		}
	}
	return created, nil
}

// DeleteTopic deletes the address with its queues.
func (a artemisAdmin) DeleteTopic(ctx context.Context, topic string) error {
	_, err := a.invoke(ctx, "broker", "deleteAddress", topic, true)
	return err
}

// CreateGroup creates the group's queue. Artemis gives message groups to a new member only if it rebalances them.
func (a artemisAdmin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	if a.groups.Store(g.Name, g); !hasQueue(g) {
		return false, nil
	}
	_, err = a.invoke(ctx, "broker", "createQueue", toJSON(map[string]any{
		"name": groupQueue(g.Name, g.Topics[0]), "address": g.Topics[0], "routing-type": "MULTICAST", "durable": true,
		"filter-string": selector(g.Tags, g.SQL), "group-buckets": groupBuckets,
		"group-rebalance": g.Orderly, "group-rebalance-pause-dispatch": g.Orderly,
	}), false)
	if failedWith(err, queueExists) {
		return true, nil
	}
	return false, err
}

// DeleteGroup deletes the group's queue, unless it went with its address.
func (a artemisAdmin) DeleteGroup(ctx context.Context, group string) (err error) {
	if g := a.group(group); hasQueue(g) {
		if _, err = a.invoke(ctx, "broker", "destroyQueue", groupQueue(group, g.Topics[0]), true, false); failedWith(err, noSuchQueue) {
			return nil
		}
	}
	return err
}

// Lag counts the messages in the group's queue, with those that are scheduled or not yet acknowledged.
func (a artemisAdmin) Lag(ctx context.Context, group string, topics ...string) (int64, error) {
	if a.group(group).Broadcast {
		return noLag, a.Ping(ctx)
	}
	result, err := a.invoke(ctx, "queue."+groupQueue(group, topics[0]), "getMessageCount")
	var count [1]int64
	if err == nil {
		err = json.Unmarshal([]byte(result), &count)
	}
	return count[0], err
}
