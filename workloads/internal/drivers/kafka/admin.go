package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const (
	// propagationTimeout is how long brokers may take to learn of a new topic or leader.
	propagationTimeout = 15 * time.Second
	// maxEvictions bounds how often a rewind removes members that join again before it has committed.
	maxEvictions     = 3
	topicsPerRequest = 100 // controllers limit the partitions that one request may create
)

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
	return &Admin{c, client, kadm.NewClient(client)}, err
}

// Close closes the connections.
func (a *Admin) Close() error {
	a.client.Close()
	return nil
}

// Ping returns nil if a broker responds.
func (a *Admin) Ping(ctx context.Context) error { return wrapCause(a.client.Ping(ctx)) }

// CreateTopics creates topics with the brokers' default replication factor, whose timestamps are the brokers'.
func (a *Admin) CreateTopics(
	ctx context.Context, topics []string, queues int, _ driver.MessageType,
) (created []string, err error) {
	existing, err := a.admin.ListTopics(ctx)
	if err != nil {
		return nil, wrapCause(err)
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
			return created, wrapCause(err)
		}
	}

	_, err = listOffsets(ctx, a.admin.ListEndOffsets, topics...) // only a leader that is ready responds
	return created, err
}

// DeleteTopic deletes a topic, if it exists.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	if _, err := a.admin.DeleteTopic(ctx, topic); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return wrapCause(err)
	}
	return nil
}

// CreateGroup only reports whether the group exists, because its first member creates it.
func (a *Admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	groups, err := a.admin.ListGroups(ctx)
	_, exists = groups[g.Name]
	return exists || err != nil, wrapCause(err) // a group that may be another's must not be deleted
}

// DeleteGroup deletes a group, if it exists, even with members that could not leave.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	_ = a.evictMembers(ctx, group) // if members remain, the deletion fails
	if r, err := a.admin.DeleteGroup(ctx, group); !errors.Is(cmp.Or(err, r.Err), kerr.GroupIDNotFound) {
		return wrapCause(cmp.Or(err, r.Err))
	}
	return nil
}

type offsetLister func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error)

// listOffsets calls list until the leader of every partition has responded.
func listOffsets(ctx context.Context, list offsetLister, topics ...string) (kadm.ListedOffsets, error) {
	for deadline := time.Now().Add(propagationTimeout); ; time.Sleep(backoff) {
		offsets, err := list(ctx, topics...)
		if err = cmp.Or(err, offsets.Error()); !kerr.IsRetriable(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return offsets, wrapCause(err)
		}
	}
}

// eachPosition calls f for each partition of the topics. Without a group, nothing is committed.
func (a *Admin) eachPosition(
	ctx context.Context, group string, topics []string, f func(partition int32, p driver.Position),
) (err error) {
	var commits kadm.OffsetResponses
	if group != "" {
		commits, err = a.admin.FetchOffsets(ctx, group)
	}
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return wrapCause(err)
	}

	starts, err := listOffsets(ctx, a.admin.ListStartOffsets, topics...)
	if err != nil {
		return err
	}

	ends, err := listOffsets(ctx, a.admin.ListEndOffsets, topics...)
	ends.Each(func(end kadm.ListedOffset) {
		p := driver.Position{Min: starts[end.Topic][end.Partition].Offset, Max: end.Offset, Committed: -1}
		if commit, found := commits.Lookup(end.Topic, end.Partition); found {
			p.Committed = commit.At
		}
		f(end.Partition, p)
	})
	return cmp.Or(err, commits.Error())
}

// Positions implements driver.PositionReader.
func (a *Admin) Positions(ctx context.Context, group, topic string) (map[driver.Queue]driver.Position, error) {
	all := map[driver.Queue]driver.Position{}
	return all, a.eachPosition(ctx, group, []string{topic}, func(partition int32, p driver.Position) {
		all[driver.Queue{Broker: othersystem.Broker, ID: partition}] = p
	})
}

// Lag implements driver.LagReader.
func (a *Admin) Lag(ctx context.Context, group string, topics ...string) (lag int64, err error) {
	err = a.eachPosition(ctx, group, topics, func(_ int32, p driver.Position) { lag += p.Lag() })
	return lag, err
}

// Rewind commits new offsets. Kafka accepts that only for an empty group, so running members are evicted first.
func (a *Admin) Rewind(ctx context.Context, group, topic string, to driver.Place, _ bool) (map[driver.Queue]int64, error) {
	positions, err := a.Positions(ctx, "", topic)
	var byTime kadm.ListedOffsets
	if err == nil && !to.At.IsZero() {
		byTime, err = listOffsets(ctx, func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return a.admin.ListOffsetsAfterMilli(ctx, to.At.UnixMilli(), topics...)
		}, topic)
	}
	if err != nil {
		return nil, err
	}

	set := map[driver.Queue]int64{}
	commits := kadm.Offsets{}
	for q, p := range positions {
		switch listed, found := byTime.Lookup(topic, q.ID); {
		case found:
			set[q] = listed.Offset
		case to.Offset >= 0:
			set[q] = min(max(to.Offset, p.Min), p.Max)
		default:
			set[q] = p.Max
		}

		commits.AddOffset(topic, q.ID, set[q], -1)
	}

	for range maxEvictions {
		if err = a.evictMembers(ctx, group); err == nil {
			err = a.admin.CommitAllOffsets(ctx, group, commits)
		}
		if err == nil {
			return set, nil
		}
	}

	return nil, wrapCause(err)
}

// evictMembers removes all members from a group, as Kafka's tool for resetting applications does. They
// learn of it by their next heartbeat, join again, and continue at the committed offsets.
func (a *Admin) evictMembers(ctx context.Context, group string) error {
	described, err := a.admin.DescribeGroups(ctx, group)
	if err != nil || len(described[group].Members) == 0 {
		return wrapCause(err)
	}

	request := kmsg.LeaveGroupRequest{Group: group}
	for _, m := range described[group].Members {
		request.Members = append(request.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID})
	}

	_, err = request.RequestWith(ctx, a.client) // the caller's next request fails if members remain
	return err
}

// Stored implements driver.Rewinder.
func (a *Admin) Stored(ctx context.Context, topic string, q driver.Queue, offset int64) (at time.Time, found bool, err error) {
	positions, err := a.Positions(ctx, "", topic)
	if p := positions[q]; err == nil && p.Min <= offset && offset < p.Max {
		one := map[driver.Queue]driver.Position{q: {Min: offset, Max: offset + 1}}
		err = a.readRanges(ctx, topic, one, func(m *driver.Received) { at, found = m.Stored, true })
	}
	return at, found, err
}

// Messages implements driver.TopicReader.
func (a *Admin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	positions, err := a.Positions(ctx, "", topic)
	if err != nil {
		return err
	}
	return a.readRanges(ctx, topic, positions, f)
}

// readRanges calls f for the messages from Min up to Max of each queue.
func (a *Admin) readRanges(
	ctx context.Context, topic string, ranges map[driver.Queue]driver.Position, f func(*driver.Received),
) error {
	starts := map[int32]kgo.Offset{}
	ends := map[int32]int64{}
	for q, p := range ranges {
		if p.Min < p.Max {
			starts[q.ID] = kgo.NewOffset().At(p.Min)
			ends[q.ID] = p.Max
		}
	}

	client, err := a.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}), kgo.FetchMaxWait(backoff))
	if err != nil {
		return err
	}
	defer client.Close()

	for len(ends) > 0 && err == nil {
		fetches := client.PollFetches(ctx)
		for r := range fetches.RecordsAll() {
			if r.Offset < ends[r.Partition] {
				f(new(toReceived(r)))
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}

		err = fetches.Err()
	}

	return wrapCause(err)
}
