package main

import (
	"context"
	"fmt"
	"syscall"

	"golang.org/x/sync/errgroup"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/report/locale"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

// The points of a curve share a broker, so that they can be interleaved. Idle topics and groups therefore count at every point;
// they cost little beside a broker at full load. The topics come last, because Java's broker keeps their files open: with 10,000
// connections it would need more file descriptors than many systems allow.
var (
	clientsStage = stage{
		name: "clients", long: true, discards: true, prepare: startBroker,
		rows: append(
			curveRows(&curve{name: "size", axis: "body size in bytes"}, sizePoint, 64, 4<<10, 128<<10, 4<<20),
			curveRows(&curve{name: "connections", axis: "connections", maxGrowth: 2}, connectionsPoint, 1, 100, 1000, 10_000)...),
	}
	groupsStage = stage{
		name: "groups", follows: "clients", long: true, prepare: prepareGroups,
		rows: curveRows(&curve{name: "groups", axis: "consumer groups", maxGrowth: 2}, groupsPoint, 1, 10, 100, maxGroups),
	}
	topicsStage = stage{
		name: "topics", follows: "groups", long: true, discards: true, prepare: startBroker,
		rows: curveRows(&curve{name: "topics", axis: "topics", maxGrowth: 2}, topicsPoint, 1, 100, 1000, 10_000),
	}
)

// curveRows returns a row for each point of a curve. Warming up at both ends runs all the code that the others need.
func curveRows(c *curve, point func(x int) row, xs ...int) (rows []row) {
	for i, x := range xs {
		r := point(x)
		r.name, r.curve, r.x = fmt.Sprint(c.name, "-", x), c, float64(x)
		r.limited, r.warm = false, i == 0 || i == len(xs)-1
		rows = append(rows, r)
	}
	return rows
}

// topicsPoint spreads the same sends over topics of one queue each.
func topicsPoint(topics int) row {
	return sendRow("", "8 × 32, topics: "+locale.Whole(float64(topics)), load{shape: shape{8, 32}, size: 1024, topics: topics, queues: 1}, goal{})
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
	r := sendRow("", "at most 100 in flight, connections: "+locale.Whole(float64(conns)),
		load{shape: shape{inFlight, 1}, rotate: conns / inFlight, size: 1024}, goal{})
	measure := r.measure
	r.measure = func(ctx context.Context, b *bench, t *target, round int) (sample, error) {
		var files syscall.Rlimit
		if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
			return sample{}, err
		}
		if needed := uint64(conns + otherFiles); files.Cur < needed {
			return sample{}, fmt.Errorf("a process may open %d files, and needs %d: raise the limit with ulimit -n", files.Cur, needed)
		}
		return measure(ctx, b, t, round)
	}
	return r
}

// rotation is a producer that sends over several connections in turn. Its sends must not overlap. It does without the
// driver, whose timers for 10,000 producers would take a large part of a core.
type rotation struct {
	client     *remoting.Client
	conns      []*remoting.Conn
	sent       int
	header     protocol.TemplateSend
	command    protocol.Command
	properties []byte
	message    *driver.Message // in flight
	onResponse remoting.Callback
}

// newRotation opens the connections. Each registers as a producer and sends one message, so that a broker has set it up
// completely: a measurement has only a few sends for each of 10,000 connections.
func (t *target) newRotation(ctx context.Context, cfg *driver.ProducerConfig, conns int) (*rotation, error) {
	r := &rotation{client: remoting.NewClient(remoting.ClientOptions{Encoding: t.encoding()}), conns: make([]*remoting.Conn, conns)}
	r.header.SendTemplate = protocol.NewSendTemplate(protocol.SendMessageRequestHeader{
		ProducerGroup: cfg.Group, Topic: cfg.Topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: benchQueues,
	})
	done := cfg.Done
	r.onResponse = func(resp *protocol.Command, err error) {
		if err != nil {
			done(r.message, driver.Result{Outcome: driver.Broken, Remark: err.Error()})
			return
		}
		done(r.message, driver.Result{Outcome: rocketmq.OutcomeOf(int32(resp.Status)), Code: int32(resp.Status)})
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var connecting errgroup.Group
	for i := range r.conns {
		connecting.Go(func() (err error) {
			if r.conns[i], err = r.client.Dial(ctx, t.broker.Address); err != nil {
				return err
			}
			broker, header := admin.New(r.conns[i].Invoke), r.header
			_, err = broker.Do(ctx, protocol.NewRequest(protocol.CodeHeartBeat, nil).WithJSON(&protocol.HeartbeatData{
				ClientID: fmt.Sprint(cfg.Instance, "-", i), ProducerDataSet: []protocol.ProducerData{{GroupName: cfg.Group}},
				ConsumerDataSet: []protocol.ConsumerData{},
			}))
			if err == nil {
				_, err = broker.Do(ctx, &protocol.Command{Code: protocol.CodeSendMessageV2, Header: &header, Body: []byte("first")})
			}
			return err
		})
	}
	if err := connecting.Wait(); err != nil {
		r.client.Close()
		return nil, fmt.Errorf("connecting producer %s: %w", cfg.Instance, err)
	}
	return r, nil
}

func (r *rotation) Send(m *driver.Message) {
	r.properties = protocol.AppendProperty(r.properties[:0], protocol.PropWait, "true")
	for _, p := range m.Properties {
		r.properties = protocol.AppendProperty(r.properties, p.Name, p.Value)
	}
	r.sent, r.message = r.sent+1, m
	r.header.QueueID, r.header.BornTimestamp = int32(r.sent%benchQueues), m.Called.UnixMilli()
	r.header.Properties = protocol.UnsafeString(r.properties)
	r.command = protocol.Command{Code: protocol.CodeSendMessageV2, Header: &r.header, Body: m.Body}
	if err := r.conns[r.sent%len(r.conns)].Go(&r.command, sendTimeout, r.onResponse); err != nil {
		r.onResponse(nil, err)
	}
}

func (r *rotation) Close(context.Context) error {
	r.client.Close()
	return nil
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
func prepareGroups(ctx context.Context, _ *bench, t *target) error {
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
	return row{title: "pull of one message with a commit, groups: " + locale.Whole(float64(groups)), unit: perSecond,
		measure: func(ctx context.Context, b *bench, t *target, _ int) (sample, error) {
			return t.runLoops(ctx, pullLoops(p), b.duration)
		}}
}
