package wire

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// Positions returns the position of the group in each queue of topic.
func (a *Admin) Positions(ctx context.Context, group, topic string) (map[driver.Queue]driver.Position, error) {
	out := map[driver.Queue]driver.Position{}
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if err == nil {
		err = a.eachQueue(ctx, r, func(q routedQueue, e protocol.TopicOffset) error {
			at, err := a.committedOffset(ctx, q, group)
			out[queueOf(q.MessageQueue)] = driver.Position{Min: e.MinOffset, Max: e.MaxOffset, Committed: at}
			return err
		})
	}
	if err != nil {
		return nil, i18n.Errorf("positions of group %s in topic %s: %w", group, topic, err)
	}
	return out, nil
}

func queueOf(q protocol.MessageQueue) driver.Queue {
	return driver.Queue{Broker: q.BrokerName, ID: q.QueueID}
}

// eachQueue calls f with the offset range of each readable queue of a route, and stops at the first error.
func (a *Admin) eachQueue(ctx context.Context, r *route, f func(routedQueue, protocol.TopicOffset) error) (err error) {
	stats := map[string]protocol.TopicStatsTable{} // by address
	for _, q := range r.readable {
		if _, known := stats[q.Addr]; !known {
			if stats[q.Addr], err = a.Node(q.Addr).TopicStats(ctx, q.Topic); err != nil {
				return err
			}
		}
		if err := f(q, stats[q.Addr].OffsetTable[q.MessageQueue]); err != nil {
			return i18n.Errorf("broker %s: %w", q.BrokerName, err)
		}
	}

	return nil
}

// committedOffset returns the group's offset in q, -1 if it has none.
func (a *Admin) committedOffset(ctx context.Context, q routedQueue, group string) (int64, error) {
	if group == "" {
		return -1, nil
	}

	at, err := a.Node(q.Addr).CommittedOffset(ctx, group, q.MessageQueue)
	if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return -1, nil
	}
	return at, err
}

// Rewind moves the group to a position in each queue of topic, clamped to the queue's range. It returns the new
// offsets; after an error, those that were set so far. If the group is online, the brokers reset the offsets,
// so that the members follow. Otherwise the offsets are committed.
func (a *Admin) Rewind(ctx context.Context, group, topic string, to driver.Place, online bool) (map[driver.Queue]int64, error) {
	out, err := a.rewind(ctx, group, topic, to, online)
	if err != nil {
		err = i18n.Errorf("rewinding group %s in topic %s: %w", group, topic, err)
	}
	return out, err
}

func (a *Admin) rewind(ctx context.Context, group, topic string, to driver.Place, online bool) (map[driver.Queue]int64, error) {
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if err != nil {
		return nil, err
	}

	out := map[driver.Queue]int64{}
	if online && !to.At.IsZero() {
		return out, a.resetByTime(ctx, r.readable, group, to.At, out)
	}

	if online {
		if err := a.checkServerSideReset(ctx, r.readable); err != nil {
			return nil, err
		}
	}

	for _, q := range r.readable {
		at, err := a.resolveOffset(ctx, q, to)
		if err == nil && online {
			err = a.resetQueue(ctx, q, group, at)
		} else if err == nil {
			err = a.setCommitted(ctx, q, group, at)
		}
		if err != nil {
			return out, i18n.Errorf("%s queue %d: %w", q.BrokerName, q.QueueID, err)
		}

		out[queueOf(q.MessageQueue)] = at
	}

	return out, nil
}

// resetByTime resets all queues to a time, with one request for each broker.
func (a *Admin) resetByTime(
	ctx context.Context, queues []routedQueue, group string, at time.Time, out map[driver.Queue]int64,
) error {
	requested := map[string]bool{}
	for _, q := range queues {
		if requested[q.Addr] {
			continue
		}

		requested[q.Addr] = true
		table, err := a.Node(q.Addr).ResetOffset(ctx, &protocol.ResetOffsetRequestHeader{
			Topic:     q.Topic,
			Group:     group,
			Timestamp: storeTime(at),
			IsForce:   true,
		})
		if err != nil {
			return err
		}

		for q, offset := range table {
			out[queueOf(q)] = offset
		}
	}

	return nil
}

// storeTime returns at in whole milliseconds, like the store times of messages. It is never
// negative, because that would mean the end of the queue.
func storeTime(at time.Time) int64 { return max(0, at.UnixMilli()) }

// checkServerSideReset checks that the brokers can reset a queue to an offset while the group is online.
// Brokers that delegate the reset to clients accept only a time, and would read the request as the beginning of
// 1970.
func (a *Admin) checkServerSideReset(ctx context.Context, queues []routedQueue) error {
	for i, q := range queues {
		if i > 0 && q.Addr == queues[i-1].Addr {
			continue // this broker was checked with the previous queue
		}

		config, err := a.Node(q.Addr).Config(ctx, admin.Broker)
		if err != nil {
			return err
		}
		if config["useServerSideResetOffset"] != "true" {
			return i18n.Errorf("broker %s delegates offset resets to clients, which accept only a time: "+
				"set useServerSideResetOffset=true on it, or rewind by time or while no member runs", q.BrokerName)
		}
	}

	return nil
}

// resolveOffset returns the offset in q that corresponds to a position.
func (a *Admin) resolveOffset(ctx context.Context, q routedQueue, to driver.Place) (int64, error) {
	if !to.At.IsZero() {
		return a.Node(q.Addr).SearchOffset(ctx, &protocol.SearchOffsetRequestHeader{
			Topic:      q.Topic,
			QueueID:    q.QueueID,
			BrokerName: q.BrokerName,
			Timestamp:  storeTime(to.At),
		})
	}

	end, err := a.Node(q.Addr).MaxOffset(ctx, q.header())
	if err != nil || to.Offset < 0 {
		return end, err
	}

	begin, err := a.Node(q.Addr).MinOffset(ctx, q.header())
	return max(begin, min(to.Offset, end)), err
}

func (a *Admin) resetQueue(ctx context.Context, q routedQueue, group string, offset int64) error {
	_, err := a.Node(q.Addr).ResetOffset(ctx, &protocol.ResetOffsetRequestHeader{
		Topic:   q.Topic,
		Group:   group,
		IsForce: true,
		QueueID: protocol.Some(q.QueueID),
		Offset:  protocol.Some(offset),
	})
	return err
}

// setCommitted commits an offset and reads it back. While a reset waits for the group's next pull, a broker
// ignores commits; setCommitted then replaces that reset.
func (a *Admin) setCommitted(ctx context.Context, q routedQueue, group string, offset int64) error {
	_, err := a.Node(q.Addr).Do(ctx, commitCommand(group, q.MessageQueue, offset))
	if err != nil {
		return err
	}

	at, err := a.committedOffset(ctx, q, group)
	if err == nil && at != offset {
		err = a.resetQueue(ctx, q, group, offset)
	}
	return err
}

// DeadLetters calls f for every message in the group's dead letter queue, broker by
// broker. Topic is the topic that the message was sent to. Broker, Queue and Offset are
// its place in the dead letter queue.
func (a *Admin) DeadLetters(ctx context.Context, group string, f func(*driver.Received)) error {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return i18n.Errorf("dead letters of group %s: %w", group, err)
	}

	for name, addr := range masters {
		stats, err := a.Node(addr).TopicStats(ctx, protocol.PrefixDLQ+group)
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			continue
		}

		for q, extent := range stats.OffsetTable {
			if err == nil {
				err = a.readDeadLetters(ctx, group, routedQueue{q, addr}, extent, f)
			}
		}
		if err != nil {
			return i18n.Errorf("dead letters of group %s on broker %s: %w", group, name, err)
		}
	}

	return nil
}

// readDeadLetters reads one dead letter queue. Older 4.x brokers create such a queue as write-only. It is made readable, as
// operators do, but only if this client has created its group.
func (a *Admin) readDeadLetters(
	ctx context.Context, group string, q routedQueue, extent protocol.TopicOffset, f func(*driver.Received),
) error {
	read := func() error {
		return a.readQueue(ctx, protocol.ToolsGroup, q, extent, func(r *driver.Received) {
			r.Topic = originalTopic(r.Topic, group)
			f(r)
		})
	}

	err := read()
	if _, isOwn := a.ownGroups.Load(group); !isOwn || !protocol.IsResponseError(err, protocol.RespNoPermission) {
		return err
	}

	config, configErr := a.Node(q.Addr).TopicConfigs(ctx)
	topic := config.TopicConfigTable[q.Topic]
	if configErr != nil || topic.Perm != protocol.PermWrite { // access control gives the same code
		return errors.Join(err, configErr)
	}

	readable := &protocol.CreateTopicRequestHeader{
		Topic:           q.Topic,
		DefaultTopic:    protocol.TopicAutoCreate,
		ReadQueueNums:   topic.ReadQueueNums,
		WriteQueueNums:  topic.WriteQueueNums,
		Perm:            protocol.PermRead | protocol.PermWrite,
		TopicFilterType: topic.TopicFilterType,
	}
	if err := a.Node(q.Addr).CreateTopic(ctx, readable); err != nil {
		return i18n.Errorf("making %s readable: %w", q.Topic, err)
	}
	return read()
}

// originalTopic returns the original topic for the name of a group's pop retry topic. It
// returns any other name unchanged.
func originalTopic(topic, group string) string {
	rest, ok := strings.CutPrefix(topic, protocol.PrefixRetry+group)
	if ok && len(rest) > 1 && (rest[0] == '_' || rest[0] == '+') {
		return rest[1:]
	}
	return topic
}

// readQueue calls f for the messages of a queue within extent.
func (a *Admin) readQueue(
	ctx context.Context, group string, q routedQueue, extent protocol.TopicOffset, f func(*driver.Received),
) error {
	var r driver.Received
	return a.readRecords(ctx, group, q, extent, func(m *protocol.Message) error {
		fillReceived(&r, m, q.BrokerName)
		f(&r)
		return nil
	})
}

// readRecords is readQueue for the records as they are stored. It stops at the first error of f.
func (a *Admin) readRecords(
	ctx context.Context, group string, q routedQueue, extent protocol.TopicOffset, f func(*protocol.Message) error,
) error {
	for at := extent.MinOffset; at < extent.MaxOffset; {
		// The size of the pull ends the read, and not the offsets in the records. Those run ahead of the records' places
		// in the queue if a Java broker has left out some records, as it does when its disk becomes full.
		header, resp, err := a.pullMessages(ctx, group, q, at, int32(min(defaultPullBatch, extent.MaxOffset-at)))
		if err != nil {
			return err
		}
		if header.NextBeginOffset <= at {
			return i18n.Errorf("queue %d: no message at offset %d of %d (%s)", q.QueueID, at, extent.MaxOffset, resp.Remark)
		}

		if err := protocol.DecodeMessages(resp.Body, f); err != nil {
			return i18n.Errorf("queue %d: %w", q.QueueID, err)
		}

		at = header.NextBeginOffset
	}

	return nil
}

// pullMessages requests up to n messages, without long polling or a commit. An empty response with a next offset is not an error.
func (a *Admin) pullMessages(
	ctx context.Context, group string, q routedQueue, at int64, n int32,
) (protocol.PullMessageResponseHeader, *protocol.Command, error) {
	return a.pullTagged(ctx, group, q, at, n, "*")
}

// pullTagged is pullMessages for the messages that match a tag expression.
func (a *Admin) pullTagged(
	ctx context.Context, group string, q routedQueue, at int64, n int32, tags string,
) (h protocol.PullMessageResponseHeader, _ *protocol.Command, _ error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()

	resp, err := a.client.Invoke(ctx, q.Addr,
		&protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup:  cmp.Or(group, protocol.ToolsGroup),
			Topic:          q.Topic,
			QueueID:        q.QueueID,
			QueueOffset:    at,
			MaxMsgNums:     n,
			SysFlag:        protocol.PullSubscription,
			Subscription:   tags,
			ExpressionType: protocol.ExpressionTag,
			BrokerName:     q.BrokerName,
		}})
	if err == nil && !isPullResult(resp.Status) {
		err = responseError(resp)
	} else if err == nil {
		err = h.Decode(resp.Fields)
	}
	if err != nil {
		return h, nil, i18n.Errorf("pulling from %s: %w", q.Addr, err)
	}
	return h, resp, nil
}

// isPullResult reports whether a pull response with this code has a next offset.
func isPullResult(code protocol.ResponseCode) bool {
	switch code {
	case protocol.RespSuccess, protocol.RespPullNotFound, protocol.RespPullRetryImmediately, protocol.RespPullOffsetMoved:
		return true
	}
	return false
}

// Stored returns when the message at an offset of a queue was stored.
func (a *Admin) Stored(ctx context.Context, topic string, q driver.Queue, offset int64) (at time.Time, found bool, err error) {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return at, false, i18n.Errorf("message %d of topic %s: %w", offset, topic, err)
	}

	from := routedQueue{protocol.MessageQueue{Topic: topic, BrokerName: q.Broker, QueueID: q.ID}, masters[q.Broker]}
	_, resp, err := a.pullMessages(ctx, protocol.ToolsGroup, from, offset, 1)
	if err != nil {
		return at, false, i18n.Errorf("message %d of topic %s: %w", offset, topic, err)
	}

	err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		if m.QueueOffset == offset {
			at = time.UnixMilli(m.StoreTimestamp)
			found = true
		}
		return nil
	})
	return at, found, err
}

// Messages implements driver.TopicReader.
func (a *Admin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	return a.MessagesFrom(ctx, topic, nil, f)
}

// MessagesFrom implements driver.TailReader.
func (a *Admin) MessagesFrom(ctx context.Context, topic string, from map[driver.Queue]int64, f func(*driver.Received)) error {
	if err := a.readTopic(ctx, topic, from, f); err != nil {
		return i18n.Errorf("messages of topic %s: %w", topic, err)
	}
	return nil
}

func (a *Admin) readTopic(ctx context.Context, topic string, from map[driver.Queue]int64, f func(*driver.Received)) error {
	r, err := a.completeRoute(ctx, topic)
	if err != nil {
		return err
	}

	for _, q := range firstOfEachBroker(r.readable) {
		if err := a.awaitDispatch(ctx, q.Addr); err != nil {
			return i18n.Errorf("broker %s: %w", q.BrokerName, err)
		}
	}

	return a.eachQueue(ctx, r, func(q routedQueue, extent protocol.TopicOffset) error {
		extent.MinOffset = max(extent.MinOffset, from[queueOf(q.MessageQueue)])
		return a.readQueue(ctx, protocol.ToolsGroup, q, extent, f)
	})
}

const (
	dispatchTimeout      = 30 * time.Second
	dispatchPollInterval = 100 * time.Millisecond
)

// awaitDispatch returns when a master has made everything readable that it had stored at the time of the call. A broker
// acknowledges a message before it dispatches the message to its consume queue.
func (a *Admin) awaitDispatch(ctx context.Context, addr string) error {
	stored, readable, err := a.readableOffset(ctx, addr)
	for deadline := time.Now().Add(dispatchTimeout); err == nil && readable < stored; {
		if time.Now().After(deadline) || !driver.Sleep(ctx, dispatchPollInterval) {
			return i18n.Errorf("%d {byte|bytes} of its commit log are not readable yet", stored-readable)
		}
		_, readable, err = a.readableOffset(ctx, addr)
	}
	return err
}

// readableOffset returns the end of a master's commit log, and the offset up to which consumers can read that log.
func (a *Admin) readableOffset(ctx context.Context, addr string) (stored, readable int64, err error) {
	info, err := a.Node(addr).RuntimeInfo(ctx)
	if err != nil {
		return 0, 0, err
	}

	stored, errStored := strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
	behind, errBehind := strconv.ParseInt(info["dispatchBehindBytes"], 10, 64)
	if err := cmp.Or(errStored, errBehind); err != nil {
		return 0, 0, i18n.Errorf("reading how far it has dispatched: %w", err)
	}

	// Under controllers, a master dispatches only what its in-sync slaves have, and does not count the rest as behind.
	// Brokers before 5.0 have no controllers, and reject this request.
	status, err := a.Node(addr).HAStatus(ctx)
	if err != nil && !protocol.IsResponseError(err) {
		return 0, 0, err
	}

	confirmed := stored
	for _, slave := range status.HAConnectionInfo {
		if slave.InSync {
			confirmed = min(confirmed, slave.SlaveAckOffset)
		}
	}
	return stored, confirmed - behind, nil
}
