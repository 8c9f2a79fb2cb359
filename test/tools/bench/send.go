package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/closedloop"
	"rmqbench/workloads/driver"
)

var asyncStage = stage{
	name:     "async",
	discards: true,
	limit:    startEcho,
	prepare:  startBroker,
	rows: []row{ // the first row takes most of the warm-up, which is shortest at a high rate
		sendRow("async-256", "8 connections × 32 in flight", load{shape: shape{8, 32}, size: 1024}, goal{cpu: 5}),
		sendRow("async-1", "1 × 1", load{shape: shape{1, 1}, size: 1024}, goal{cpu: 6}),
		sendRow("async-1000", "1,000 × 1", load{shape: shape{1000, 1}, size: 1024}, goal{cpu: 4}),
		sendRow("async-16K", "8 × 32, 16 KiB", load{shape: shape{8, 32}, size: 16 << 10}, goal{cpu: 3}),
		sendRow("batch", "8 × 4, batches of 32 × 128 B", load{shape: shape{8, 4}, size: 128, batch: 32}, goal{}),
	},
}

// wideStage comes after the other rows, because idle queues would add to their CPU time.
var wideStage = stage{
	name:     "wide",
	follows:  "async",
	discards: true,
	limit:    startEcho,
	prepare:  startBroker,
	rows: []row{
		sendRow("async-queues", "8 × 32, 10,000 queues", load{shape: shape{8, 32}, size: 1024, topics: 100, queues: 100}, goal{cpu: 5}),
	},
}

var syncStage = stage{
	name:     "sync",
	settings: map[string]string{"flushDiskType": "SYNC_FLUSH"},
	discards: true,
	limit:    bareDisk,
	prepare:  startBroker,
	rows: []row{
		sendRow("sync-256", "8 × 32, SYNC_FLUSH", load{shape: shape{8, 32}, size: 1024}, goal{cpu: 6}),
		sendRow("sync-1", "1 × 1, SYNC_FLUSH", load{shape: shape{1, 1}, size: 1024}, goal{}),
	},
}

// sendRow returns a row that measures sends.
func sendRow(name, title string, l load, g goal) row {
	return row{
		name:    name,
		title:   "send, " + title,
		unit:    perSecond,
		goal:    g,
		limited: true,
		warm:    true,
		measure: func(ctx context.Context, t *target, _ int) (sample, error) {
			return t.measureSends(ctx, l)
		},
	}
}

// startBroker prepares a stage whose rows share the broker.
func startBroker(ctx context.Context, t *target) error {
	return t.startWithTopic(ctx, benchTopic)
}

// shape is the concurrency: the number of connections, and of requests in flight on each.
type shape struct{ conns, window int }

// load is what is sent.
type load struct {
	shape
	size   int // bytes of a body
	batch  int // messages of a batch; 0: one by one
	topics int // number of topics, to which each connection sends in turn; 0: only benchTopic
	queues int // of each of these topics

	transaction driver.TxAction // ends each message; a send lasts until the broker has responded to that
	grpc        bool            // the driver speaks gRPC, and so sets the unique keys itself
}

// topic returns the load's topic, or the common part of the names of its topics. Loads with equally many queues share topics.
func (l load) topic() string {
	if l.topics == 0 {
		return benchTopic
	}
	return fmt.Sprintf("%s-q%d", benchTopic, l.queues)
}

// measureSends measures a load, or the limit's equivalent of it.
func (t *target) measureSends(ctx context.Context, l load) (sample, error) {
	if t.disk != nil {
		return t.measureDisk(ctx, l)
	}

	cfg := driver.ProducerConfig{Group: "bench", Topic: l.topic(), TopicCount: l.topics, MaxInFlight: l.window}
	cfg.Transaction = l.transaction != driver.TxNone

	if l.topics > 0 && t.cluster != nil {
		if _, err := t.admin.CreateTopics(ctx, cfg.Topics(), l.queues, ""); err != nil {
			return sample{}, err
		}
	}

	senders, err := closedloop.ConnectSenders(ctx, t.driver, cfg, l.conns, l.messages())
	if err != nil {
		return sample{}, err
	}
	return t.measureLoad(ctx, senders, t.bench.duration)
}

// messages returns the endless source of the load's messages.
func (l load) messages() closedloop.NextMessage {
	body := make([]byte, l.size)
	batch := slices.Repeat([]driver.Item{{Body: body}}, l.batch)
	return func(m *driver.Message, _ int) bool {
		m.Body = body
		m.Batch = batch
		m.Transaction = l.transaction

		// Real clients give each message a unique key, which brokers index. The wire driver does that only in transactions.
		if l.transaction == driver.TxNone && !l.grpc && l.batch == 0 {
			if m.Token == nil {
				m.Properties = []driver.Property{{Name: protocol.PropUniqKey}}
				m.Token = new([protocol.UniqKeyLen]byte)
			}
			key := m.Token.(*[protocol.UniqKeyLen]byte) // the driver has copied the previous one
			m.Properties[0].Value = protocol.UnsafeString(protocol.AppendUniqKey(key[:0]))
		}

		return true
	}
}

const (
	fillBatch = 32
	fillUnit  = fillBatch * benchQueues // fill spreads a multiple of it equally over the queues
)

// startWithMessages is startWithTopic, and then fill.
func (t *target) startWithMessages(ctx context.Context, topic string, messages int64, size int, keys bool) error {
	if err := t.startWithTopic(ctx, topic); err != nil {
		return err
	}
	return t.fill(ctx, topic, messages, size, keys)
}

// fill adds messages to a topic in batches, round robin over the queues, and returns when all are readable.
func (t *target) fill(ctx context.Context, topic string, messages int64, size int, keys bool) error {
	stored, err := t.countMessages(ctx, t.broker, topic, benchQueues)
	if err != nil {
		return err
	}

	body := make([]byte, size)
	err = t.sendAll(ctx, topic, 16, func(m *driver.Message, number int) bool {
		m.Batch = m.Batch[:0]
		m.Queue = int32(number % benchQueues)

		for i := int64(number) * fillBatch; i < messages && len(m.Batch) < fillBatch; i++ {
			item := driver.Item{Body: body}
			if keys {
				item.Key = keyOf(stored + i)
			}
			m.Batch = append(m.Batch, item)
		}

		return len(m.Batch) > 0
	})
	if err != nil {
		return err
	}

	return t.awaitReadable(ctx, topic, benchQueues, stored+messages)
}

// sendEach sends the messages that build returns for the numbers from 0, one by one, and waits until all are acknowledged.
func (t *target) sendEach(ctx context.Context, topic string, messages int, build func(number int) *driver.Message) error {
	return t.sendAll(ctx, topic, 256, func(m *driver.Message, number int) bool {
		*m = *build(number)
		return number < messages
	})
}

// sendAll sends all messages of next over one connection with a window of sends in flight.
func (t *target) sendAll(ctx context.Context, topic string, window int, next closedloop.NextMessage) error {
	sender, err := closedloop.ConnectSenders(ctx, t.driver, driver.ProducerConfig{
		Group:       "bench",
		Topic:       topic,
		MaxInFlight: window,
	}, 1, next)
	if err == nil {
		_, err = sender.Run(ctx, 0, 0)
	}
	if err = errors.Join(err, sender.Close()); err != nil {
		return fmt.Errorf("sending to %s: %w", topic, err)
	}

	return nil
}

func keyOf(i int64) string { return "k" + strconv.FormatInt(i, 36) }
