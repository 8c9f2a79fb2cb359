package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

const topicsPerRequest = 100 // controllers limit the partitions that one request may create

// Admin administers a cluster. It implements driver.Pinger, Provisioner, LagReader, Rewinder and TopicReader.
type Admin struct {
	*config
	client *kgo.Client
	admin  *kadm.Client
}

// NewAdmin returns an Admin. It does no I/O.
func NewAdmin(o driver.Options) (driver.Admin, error) {
	c, err := newConfig(o)
	if err != nil {
		return nil, err
	}
	client, err := c.newClient()
	if err != nil {
		return nil, err
	}
	return &Admin{c, client, kadm.NewClient(client)}, nil
}

// Close closes the connections.
func (a *Admin) Close() error {
	a.client.Close()
	return nil
}

// Ping returns nil if a broker responds.
func (a *Admin) Ping(ctx context.Context) error { return explain(a.client.Ping(ctx)) }

// CreateTopics creates topics with the brokers' default replication factor, whose timestamps are the brokers'.
func (a *Admin) CreateTopics(ctx context.Context, topics []string, queues int, _ driver.MessageType) (created []string, err error) {
	existing, err := a.admin.ListTopics(ctx)
	if err != nil {
		return nil, explain(err)
	}
	settings := map[string]*string{"message.timestamp.type": new("LogAppendTime")}
	for missing := range slices.Chunk(slices.DeleteFunc(slices.Clone(topics), existing.Has), topicsPerRequest) {
		responses, err := a.admin.CreateTopics(ctx, int32(queues), -1, settings, missing...)
		for _, topic := range missing {
			if r := responses[topic]; r.Err == nil { // also without a response
				created = append(created, topic)
			} else if !errors.Is(r.Err, kerr.TopicAlreadyExists) {
				err = i18n.Errorf("%w: %s", r.Err, r.ErrMessage)
			}
		}
		if err != nil {
			return created, explain(err)
		}
	}
	_, err = listOffsets(ctx, a.admin.ListEndOffsets, topics...) // only a leader that is ready responds
	return created, err
}

// DeleteTopic deletes a topic, if it exists.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	if _, err := a.admin.DeleteTopic(ctx, topic); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return explain(err)
	}
	return nil
}

// CreateGroup only reports whether the group exists, because its first member creates it.
func (a *Admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	groups, err := a.admin.ListGroups(ctx)
	_, exists = groups[g.Name]
	return exists || err != nil, explain(err) // a group that may be another's must not be deleted
}

// DeleteGroup deletes a group, if it exists, even with members that could not leave.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.evict(ctx, group); err != nil {
		return err
	}
	if r, err := a.admin.DeleteGroup(ctx, group); !errors.Is(cmp.Or(err, r.Err), kerr.GroupIDNotFound) {
		return explain(cmp.Or(err, r.Err))
	}
	return nil
}
