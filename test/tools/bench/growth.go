package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/report/locale"
)

// The points of a curve share a broker, so that they can be interleaved. Idle topics and groups therefore count at every point;
// they cost little beside a broker at full load. The topics come last, because Java's broker keeps their files open: with 10,000
// connections it would need more file descriptors than many systems allow.
var (
	clientsStage = stage{
		name:     "clients",
		long:     true,
		discards: true,
		prepare:  startBroker,
		rows: append(
			curveRows(&curve{name: "size", axis: "body size in bytes"}, sizePoint, 64, 4<<10, 128<<10, 4<<20),
			curveRows(&curve{name: "connections", axis: "connections", maxGrowth: 2}, connectionsPoint, 1, 100, 1000, 10_000)...),
	}
	groupsStage = stage{
		name:    "groups",
		follows: "clients",
		long:    true,
		prepare: prepareGroups,
		rows:    curveRows(&curve{name: "groups", axis: "consumer groups", maxGrowth: 2}, groupsPoint, 1, 10, 100, maxGroups),
	}
	topicsStage = stage{
		name:     "topics",
		follows:  "groups",
		long:     true,
		discards: true,
		prepare:  startBroker,
		rows:     curveRows(&curve{name: "topics", axis: "topics", maxGrowth: 2}, topicsPoint, 1, 100, 1000, 10_000),
	}
)

// curveRows returns a row for each point of a curve. Warming up at both ends runs all the code that the others need.
func curveRows(c *curve, point func(x int) row, xs ...int) (rows []row) {
	for i, x := range xs {
		r := point(x)
		r.name = fmt.Sprint(c.name, "-", x)
		r.curve = c
		r.x = float64(x)
		r.limited = false
		r.warm = i == 0 || i == len(xs)-1
		rows = append(rows, r)
	}

	return rows
}

// topicsPoint spreads the same sends over topics of one queue each.
func topicsPoint(topics int) row {
	return sendRow("", "8 × 32, topics: "+locale.Whole(float64(topics)), load{
		shape:  shape{8, 32},
		size:   1024,
		topics: topics,
		queues: 1,
	}, goal{})
}

// sizePoint has few sends in flight, because more of 4 MiB would wait until Java's broker rejects them.
func sizePoint(size int) row {
	return sendRow("", "8 × 1, bytes: "+locale.Whole(float64(size)), load{shape: shape{8, 1}, size: size}, goal{})
}

// connectionsPoint has one send at a time on a connection, as synchronous producers do, and at most 100 in flight. Beyond
// that the connections alternate: more in flight would only queue, until Java's broker rejects them.
func connectionsPoint(conns int) row {
	const maxInFlight, otherFiles = 100, 1000
	inFlight := min(conns, maxInFlight)
	r := row{title: "send, at most 100 in flight, connections: " + locale.Whole(float64(conns)), unit: perSecond}
	r.measure = func(ctx context.Context, t *target, _ int) (sample, error) {
		var files syscall.Rlimit
		if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
			return sample{}, err
		}
		if needed := uint64(conns + otherFiles); files.Cur < needed {
			return sample{}, fmt.Errorf("a process may open %d files, and needs %d: raise the limit with ulimit -n", files.Cur, needed)
		}

		return t.measureLoops(ctx, int32(inFlight), func(int32) requestLoop { return rotatingSends(conns / inFlight) },
			t.bench.duration)
	}
	return r
}

// rotatingSends sends over several connections in turn. It does without the driver, whose timers for 10,000 producers
// would take a large part of a core.
func rotatingSends(conns int) requestLoop {
	header := protocol.TemplateSend{SendTemplate: protocol.NewSendTemplate(protocol.SendMessageRequestHeader{
		ProducerGroup:         "bench",
		Topic:                 benchTopic,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: benchQueues,
	})}

	cmd := protocol.Command{Code: protocol.CodeSendMessageV2, Header: &header, Body: make([]byte, 1024)}
	var key, properties []byte
	return requestLoop{
		rotate: conns,
		// Each connection registers as a producer and sends one message, so that a broker has set it up completely: a
		// measurement has only a few sends for each of 10,000 connections.
		register: func(ctx context.Context, broker admin.Client) error {
			_, err := broker.Do(ctx, protocol.NewRequest(protocol.CodeHeartBeat, nil).WithJSON(&protocol.HeartbeatData{
				ClientID:        protocol.NewUniqKey(),
				ProducerDataSet: []protocol.ProducerData{{GroupName: "bench"}},
				ConsumerDataSet: []protocol.ConsumerData{},
			}))
			if err == nil {
				_, err = broker.Do(ctx, &protocol.Command{Code: protocol.CodeSendMessageV2, Header: new(header), Body: []byte("first")})
			}

			return err
		},
		next: func() *protocol.Command {
			key = protocol.AppendUniqKey(key[:0])
			properties = protocol.AppendProperty(properties[:0], protocol.PropWait, "true")
			properties = protocol.AppendProperty(properties, protocol.PropUniqKey, protocol.UnsafeString(key))
			header.QueueID, header.BornTimestamp = (header.QueueID+1)%benchQueues, time.Now().UnixMilli()
			header.Properties = protocol.UnsafeString(properties)
			return &cmd
		},
		count: func(resp *protocol.Command) (int64, error) { return 1, checkSuccess(resp) },
	}
}

const (
	maxGroups      = 1000
	groupsTopic    = "groups"
	groupsMessages = 100 * fillUnit
)

// groupNames returns the names of the first groups.
func groupNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("bench-", i))
	}
	return names
}

// prepareGroups creates all groups with one request, because a broker saves its whole table for each.
func prepareGroups(ctx context.Context, t *target) error {
	if err := t.startWithTopic(ctx, groupsTopic); err != nil {
		return err
	}

	var list protocol.SubscriptionGroupList
	for _, name := range groupNames(maxGroups) {
		list.GroupConfigList = append(list.GroupConfigList, protocol.NewSubscriptionGroupConfig(name))
	}

	request := protocol.NewRequest(protocol.CodeUpdateAndCreateSubscriptionGroupList, nil).WithJSON(&list)
	if _, err := admin.At(t.client, t.broker.Address).Do(ctx, request); err != nil {
		return fmt.Errorf("creating %d groups: %w", maxGroups, err)
	}
	return t.fill(ctx, groupsTopic, groupsMessages, backlogSize, false)
}

// groupsPoint spreads the same pulls over groups, and counts each delivery as a message. The messages are stored in advance:
// the cost of a send would be shared by all groups, and hide any growth. So no pull has to wait for a message.
func groupsPoint(groups int) row {
	p := pulls{topic: groupsTopic, size: backlogSize, to: groupsMessages / benchQueues, repeat: true, groups: groupNames(groups)}
	return row{
		title: "pull of one message with a commit, groups: " + locale.Whole(float64(groups)),
		unit:  perSecond,
		measure: func(ctx context.Context, t *target, _ int) (sample, error) {
			return t.measureLoops(ctx, benchQueues, p.loop, t.bench.duration)
		},
	}
}
