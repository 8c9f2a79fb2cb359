package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

// These stages measure the paths besides plain sends and pulls. The brokers keep their defaults, except for what a
// path requires. A measurement fails unless every message was stored or delivered exactly once.

var pathsStage = stage{
	name:     "paths",
	settings: map[string]string{"enablePropertyFilter": "true"},
	prepare:  preparePaths,
	rows: []row{
		pathRow("pop", "POP with acknowledgement, 8 consumers", perSecond, measurePop),
		pathRow("filter-tag", "pull with a tag filter that matches 1%, messages scanned", perSecond,
			measureFilter(driver.ConsumerConfig{Group: "tag", Tags: rareTag})),
		pathRow("filter-sql", "pull with an SQL filter that matches 1%, messages scanned", perSecond,
			measureFilter(driver.ConsumerConfig{Group: "sql", SQL: rareSQL})),
		pathRow("transaction", "transactions, 8 × 32, 256 B", perSecond,
			measureStored(load{shape: shape{8, 32}, size: 256, transaction: driver.TxCommit})),
		pathRow("timer", "100,000 timers due in the same second, lateness p99", millis, measureTimers),
	},
}

// In cluster mode, the CPU time is that of proxy and broker together.
var (
	proxyStage      = grpcStage("proxy", "grpc-", "the proxy")
	localProxyStage = grpcStage("proxy-local", "local-", "the proxy in local mode")
)

func grpcStage(profile, prefix, through string) stage {
	rows := []row{
		pathRow(prefix+"send", "gRPC send through "+through+", 8 × 32", perSecond,
			measureStored(load{shape: shape{8, 32}, size: 1024, grpc: true})),
		pathRow(prefix+"receive", "gRPC receive with acknowledgement through "+through+", 8 consumers", perSecond, measureReceive),
	}

	for i := range rows {
		rows[i].limited = true
		rows[i].goal = goal{value: 2.5}
	}

	return stage{name: profile, profile: profile, limit: startGRPCLimit, prepare: prepareProxy, rows: rows}
}

// replicationStage has one master and its slave. The CPU time is that of both.
var replicationStage = stage{
	name:     "replication",
	profile:  "2m-2s-sync",
	discards: true,
	prepare:  prepareReplication,
	adjust: func(p *profiles.Profile) {
		p.Nodes = slices.DeleteFunc(p.Nodes, func(n profiles.NodeSpec) bool { return strings.HasPrefix(n.Name, "broker-b") })
	},
	rows: []row{
		pathRow("replication", "send, 8 × 32, SYNC_MASTER with one slave", perSecond,
			measureStored(load{shape: shape{8, 32}, size: 1024})),
	},
}

func pathRow(name, title string, u unit, measure measureFunc) row {
	return row{name: name, title: title, unit: u, goal: goal{value: 2}, warm: true, measure: measure}
}

func preparePaths(ctx context.Context, t *target) error {
	if err := t.startWithOrders(ctx, popMessages); err != nil {
		return err
	}
	return errors.Join(t.createTopic(ctx, benchTopic, benchQueues), t.createTopic(ctx, timerTopic, benchQueues))
}

// prepareProxy leaves the target with the driver wire over gRPC.
func prepareProxy(ctx context.Context, t *target) error {
	if err := t.startWithOrders(ctx, receiveMessages); err != nil {
		return err
	}
	if _, err := t.admin.CreateTopic(ctx, benchTopic, benchQueues, driver.TypeNormal); err != nil { // a proxy checks the type
		return err
	}
	return t.useGRPC(t.cluster.Endpoints(profiles.GRPC))
}

// useGRPC replaces the target's driver with the driver wire over gRPC.
func (t *target) useGRPC(endpoints []string) error {
	spec, ok := runner.BuiltInDriver("wire")
	if !ok {
		return errors.New("there is no driver wire")
	}

	d, err := spec.New(driver.Options{Protocol: driver.GRPC, Addresses: endpoints})
	if err != nil {
		return err
	}
	err = t.driver.Close()
	t.driver = d
	return err
}

// prepareReplication returns when the master acknowledges sends, and has shown that it waits for its slave.
func prepareReplication(ctx context.Context, t *target) error {
	const probeTopic = "probe"
	if err := startBroker(ctx, t); err != nil {
		return err
	}
	if err := t.createTopic(ctx, probeTopic, 1); err != nil {
		return err
	}

	probe := func() error {
		return t.sendEach(ctx, probeTopic, 1, func(int) *driver.Message { return &driver.Message{Body: []byte("probe")} })
	}
	if err := retry(ctx, probe); err != nil {
		return fmt.Errorf("waiting for the slave: %w", err)
	}

	freeze, err := t.cluster.Fault(ctx, faults.Fault{Action: faults.Freeze, Target: t.servers()[1].Name})
	if err != nil {
		return err
	}

	err = sleep(ctx, 100*time.Millisecond) // the signal takes effect asynchronously
	if err == nil && probe() == nil {
		err = errors.New("the master acknowledged a send while its slave was frozen")
	}
	return errors.Join(err, freeze.Undo(ctx))
}

// measureStored measures sends, and checks that the topic has grown by exactly the acknowledged messages on every
// broker. That also shows that each transaction was committed.
func measureStored(l load) measureFunc {
	return func(ctx context.Context, t *target, _ int) (sample, error) {
		if t.name == limitName {
			return t.measureSends(ctx, l)
		}

		before, err := t.countMessages(ctx, t.broker, benchTopic, benchQueues)
		if err != nil {
			return sample{}, err
		}

		s, err := t.measureSends(ctx, l)
		if err != nil {
			return s, err
		}
		return s, t.awaitReadable(ctx, benchTopic, benchQueues, before+s.acked)
	}
}

// The topic of orders is what consumers read. Its messages have 1 KiB and are numbered, and every hundredth of each
// queue matches rareTag and rareSQL.
const (
	ordersTopic = "orders"
	rareTag     = "large"
	rareSQL     = "region = 'eu' AND amount >= 99"
)

func orderAmount(number int) int { return number / benchQueues % 100 }

func isRare(number int) bool { return orderAmount(number) == 99 }

// startWithOrders starts the target and fills the topic of orders.
func (t *target) startWithOrders(ctx context.Context, messages int) error {
	if err := t.startWithTopic(ctx, ordersTopic); err != nil {
		return err
	}

	err := t.sendEach(ctx, ordersTopic, messages, func(number int) *driver.Message {
		m := numberedMessage(number, 1024)
		m.Properties = append(m.Properties,
			driver.Property{Name: "region", Value: "eu"}, driver.Property{Name: "amount", Value: strconv.Itoa(orderAmount(number))})
		m.Tag = "small"
		if isRare(number) {
			m.Tag = rareTag
		}
		return m
	})
	if err != nil {
		return err
	}
	return t.awaitReadable(ctx, ordersTopic, benchQueues, int64(messages))
}

// numberedMessage returns a message whose body begins with its number. Consecutive ones go to the queues in turn.
func numberedMessage(number, size int) *driver.Message {
	body := make([]byte, size)
	binary.BigEndian.PutUint32(body, uint32(number))
	key := driver.Property{Name: protocol.PropUniqKey, Value: protocol.NewUniqKey()}
	return &driver.Message{Body: body, Queue: int32(number % benchQueues), Properties: []driver.Property{key}}
}

// numberOf returns the number in the body of a numberedMessage, or -1.
func numberOf(body []byte) int {
	if len(body) < 4 {
		return -1
	}
	return int(binary.BigEndian.Uint32(body))
}
