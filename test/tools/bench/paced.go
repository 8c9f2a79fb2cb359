package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// everydayStage has loads far below saturation, at which a server mostly pays for waking its threads.
var everydayStage = stage{
	name:     "everyday",
	discards: true,
	limit:    startForwarder,
	prepare:  startBroker,
	settings: map[string]string{"brokerFastFailureEnable": "false"}, // a JVM that is still cold would reject sends
	rows: slices.Concat(pacedRows(10_000), pacedRows(2000), []row{{ // a JVM warms up sooner at the higher rate
		name:    "idle",
		title:   "no messages, 1,000 held pulls, CPU",
		unit:    percentOfCore,
		goal:    goal{atMost: 0.5},
		linux:   true,
		measure: measureIdle,
	}}),
}

// pacedRows returns the rows of one producer and one consumer at a rate.
func pacedRows(rate int) []row {
	name := fmt.Sprint("paced-", rate)
	title := fmt.Sprintf("send and consume at %s/s, ", formatNumber(float64(rate), 0))

	measure := func(ctx context.Context, t *target, round int) (sample, error) {
		cpu, latencies, err := t.measurePaced(ctx, rate, round)
		if err != nil {
			return sample{}, err
		}

		percentile := func(p int) sample { return sample{Value: float64(latencies[len(latencies)*p/100]) / 1e3} }
		return sample{
			Value:   float64(cpu) / 1e3,
			derived: map[string]sample{name + "-p50": percentile(50), name + "-p99": percentile(99)},
		}, nil
	}

	return []row{
		{
			name:    name,
			title:   title + "CPU per message",
			unit:    micros,
			goal:    goal{value: 2},
			limited: true,
			linux:   true,
			warm:    true,
			measure: measure,
		},
		{name: name + "-p50", title: title + "delivery p50", unit: micros, from: name},
		{name: name + "-p99", title: title + "delivery p99", unit: micros, from: name},
	}
}

// measurePaced sends messages of 1 KiB at random times, which depend only on the round, and consumes them with a held pull for
// each queue. It returns the CPU time per message, and the sorted times from each send to its delivery.
func (t *target) measurePaced(ctx context.Context, rate, round int) (time.Duration, []time.Duration, error) {
	messages := int(float64(rate) * t.bench.duration.Seconds())
	r := newReceipts(messages)
	start := time.Now()
	latencies := make([]time.Duration, 0, messages)
	consumer := t.newClient()
	producer := t.newClient()
	defer consumer.Close()
	defer producer.Close()

	for queue := range int32(benchQueues) {
		err := t.followQueue(ctx, consumer, queue, r, func(body []byte) {
			latencies = append(latencies, time.Since(start)-time.Duration(binary.BigEndian.Uint64(body[sentAtOffset:])))
			r.add(body)
		})
		if err != nil {
			return 0, nil, err
		}
	}

	cpu, err := t.measureCPU(ctx, func() (int64, error) {
		random := rand.New(rand.NewPCG(uint64(rate), uint64(round)))
		t.sendPaced(producer, r, start, func() time.Duration { return time.Duration(random.ExpFloat64() * 1e9 / float64(rate)) })
		r.wait(ctx)
		return r.status()
	})
	if err != nil {
		return 0, nil, err
	}

	slices.Sort(latencies)
	return cpu, latencies, nil
}

// sentAtOffset is where a body has the time of its send, in nanoseconds since the start of the measurement. Its number
// comes first.
const sentAtOffset = 4

// maxPacedInFlight keeps a broker that falls behind, as a cold JVM does, from overflowing its queue of requests.
const maxPacedInFlight = 4096

// sendPaced sends the messages that r expects, to the queues in turn, and returns when all are acknowledged.
func (t *target) sendPaced(client *remoting.Client, r *receipts, start time.Time, nextGap func() time.Duration) {
	var pending sync.WaitGroup
	defer pending.Wait()

	window := make(chan struct{}, maxPacedInFlight)
	done := func(resp *protocol.Command, err error) {
		if err == nil {
			err = checkSuccess(resp)
		}
		r.fail(err)
		<-window
		pending.Done()
	}

	header := protocol.SendMessageRequestHeader{ProducerGroup: "bench", Topic: benchTopic, DefaultTopic: protocol.TopicAutoCreate}
	cmd := protocol.Command{Code: protocol.CodeSendMessageV2, Header: &header, Body: make([]byte, 1024)}
	for number, due := 0, time.Now(); number < len(r.seen) && !r.isOver(); number++ {
		due = due.Add(nextGap())
		sleepPrecisely(time.Until(due))
		window <- struct{}{}
		header.QueueID, header.BornTimestamp = int32(number%benchQueues), due.UnixMilli()
		header.Properties = string(protocol.AppendProperty(nil, protocol.PropUniqKey, protocol.NewUniqKey()))
		binary.BigEndian.PutUint32(cmd.Body, uint32(number))
		binary.BigEndian.PutUint64(cmd.Body[sentAtOffset:], uint64(time.Since(start)))
		pending.Add(1)
		if err := client.GoTimeout(t.broker.Address, &cmd, time.Minute, done); err != nil {
			done(nil, err)
		}
	}
}

// pullSuspend is how long Java's client lets a broker hold a pull.
const pullSuspend = 15 * time.Second

// followQueue keeps a pull outstanding for the new messages of a queue of benchTopic, until r is over. It calls handle
// in the reader of the client's connection, and passes later errors to r.
func (t *target) followQueue(
	ctx context.Context, client *remoting.Client, queue int32, r *receipts, handle func(body []byte),
) error {
	end, err := admin.At(client, t.broker.Address).MaxOffset(ctx, &protocol.TopicQueueRequestHeader{
		Topic:   benchTopic,
		QueueID: queue,
	})
	if err != nil {
		return err
	}

	header := protocol.PullMessageRequestHeader{
		ConsumerGroup:        "bench",
		Topic:                benchTopic,
		QueueID:              queue,
		QueueOffset:          end,
		MaxMsgNums:           32,
		SysFlag:              protocol.PullSubscription | protocol.PullSuspend,
		SuspendTimeoutMillis: pullSuspend.Milliseconds(),
		Subscription:         "*",
		ExpressionType:       protocol.ExpressionTag,
	}

	var response protocol.PullMessageResponseHeader
	var onResponse remoting.Callback
	pull := func() error {
		return client.GoTimeout(t.broker.Address, &protocol.Command{Code: protocol.CodePullMessage, Header: &header},
			time.Minute, onResponse)
	}

	read := func(resp *protocol.Command) error {
		if resp.Status == protocol.RespPullNotFound {
			return nil
		}
		if err := errors.Join(checkSuccess(resp), response.Decode(resp.Fields)); err != nil {
			return err
		}

		header.QueueOffset = response.NextBeginOffset
		return protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			handle(m.Body)
			return nil
		})
	}

	onResponse = func(resp *protocol.Command, err error) {
		if r.isOver() {
			return
		}
		if err == nil {
			err = read(resp)
		}
		if err == nil {
			err = pull()
		}

		r.fail(err)
	}
	return pull()
}

// measureIdle measures the CPU time of a broker that only holds pulls, for so long that each of them times out once.
func measureIdle(ctx context.Context, t *target, _ int) (sample, error) {
	const held = 1000
	r := newReceipts(1)
	defer r.end()

	for range held / benchQueues {
		client := t.newClient()
		defer client.Close()
		for queue := range int32(benchQueues) {
			if err := t.followQueue(ctx, client, queue, r, r.add); err != nil {
				return sample{}, err
			}
		}
	}

	before, _, err := t.awaitIdle(ctx, flushInterval)
	if err != nil {
		return sample{}, err
	}

	began := time.Now()
	if err := sleep(ctx, pullSuspend); err != nil {
		return sample{}, err
	}

	after, err := t.cpuTime()
	_, failure := r.status()
	return sample{Value: 100 * float64(after-before) / float64(time.Since(began))}, errors.Join(err, failure)
}
