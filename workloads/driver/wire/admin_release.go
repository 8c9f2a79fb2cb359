package wire

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

const (
	releasePullsTimeout = 3 * time.Second // a frozen broker must not delay the deletions for long
	releaseConcurrency  = 16
	dispatchPoll        = 5 * time.Millisecond
	// maxReleasedQueues bounds the work of ReleasePulls, because a broker creates a file for the first message of a queue.
	maxReleasedQueues = 2000
)

// ReleasePulls implements driver.PullReleaser.
//
// Java's PullRequestHoldService keeps a pull even after its connection has closed. When the pull expires,
// PullMessageProcessor looks up its group, and that creates the group if autoCreateSubscriptionGroup is set. No request
// cancels a pull: only a message that passes its filter ends it early. A held POP is harmless once its topic is deleted,
// because PopMessageProcessor looks up the topic first.
func (a *Admin) ReleasePulls(ctx context.Context, tagsByTopic map[string][]string, groups []string) error {
	ctx, cancel := context.WithTimeout(ctx, releasePullsTimeout)
	defer cancel()

	topics := slices.Collect(maps.Keys(tagsByTopic))
	for _, group := range groups {
		topics = append(topics, protocol.PrefixRetry+group)
	}

	var queues []routedQueue
	for _, topic := range topics {
		r, err := a.nameServers.fetchRoute(ctx, topic)
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) { // not every group has a retry topic
			continue
		}
		if err != nil {
			return err
		}

		queues = append(queues, r.readable...)
		if len(queues) > maxReleasedQueues {
			return i18n.Errorf("the topics have more than %d queues", maxReleasedQueues)
		}
	}

	errs := make([]error, len(queues))
	_ = driver.ForEach(context.Background(), len(queues), releaseConcurrency, func(_ context.Context, i int) error {
		errs[i] = a.releaseQueue(ctx, queues[i], tagsByTopic[queues[i].Topic])
		return nil // a failure must not stop the other queues
	})
	return cmp.Or(errs...)
}

// releaseQueue sends a message with each tag, or one without a tag. It returns when the broker has dispatched them to
// the queue, which is the step that wakes the pulls.
func (a *Admin) releaseQueue(ctx context.Context, q routedQueue, tags []string) error {
	if len(tags) == 0 {
		tags = []string{""}
	}

	broker := a.Node(q.Addr)
	queue := &protocol.TopicQueueRequestHeader{Topic: q.Topic, QueueID: q.QueueID, BrokerName: q.BrokerName}
	before, err := broker.MaxOffset(ctx, queue)
	if err != nil {
		return err
	}

	for _, tag := range tags {
		if _, err := broker.Do(ctx, newReleaseMessage(q, tag)); err != nil {
			return err
		}
	}

	for {
		end, err := broker.MaxOffset(ctx, queue)
		if err != nil || end >= before+int64(len(tags)) {
			return err
		}
		if !driver.Sleep(ctx, dispatchPoll) {
			return ctx.Err()
		}
	}
}

func newReleaseMessage(q routedQueue, tag string) *protocol.Command {
	properties := protocol.AppendProperty(nil, protocol.PropWait, "false") // the message does not have to be durable
	if tag != "" {
		properties = protocol.AppendProperty(properties, protocol.PropTags, tag)
	}

	return &protocol.Command{
		Code: protocol.CodeSendMessageV2,
		Body: []byte("rmqbench: this topic is about to be deleted"),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup:         probeGroup,
			Topic:                 q.Topic,
			DefaultTopic:          protocol.TopicAutoCreate,
			DefaultTopicQueueNums: 1,
			QueueID:               q.QueueID,
			BornTimestamp:         time.Now().UnixMilli(),
			BrokerName:            q.BrokerName,
			Properties:            string(properties),
		},
	}
}
