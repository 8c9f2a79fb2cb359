package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

var bootStage = stage{
	name: "boot",
	rows: []row{{name: "boot", title: "start to `boot success`, empty store", unit: millis, measure: measureBoot}},
}

var recoveryStage = stage{
	name:    "recovery",
	prepare: prepareRecovery,
	rows: []row{{
		name:    "recovery",
		title:   "recovery after kill -9 of 1 GiB, start of the process to readable",
		unit:    gigabytes,
		measure: measureRecovery,
	}},
}

var millionStage = memoryStage("million", "1,000,000 messages", fillMillion)

var queuesStage = memoryStage("queues", "5,000 queues", fillQueues)

// measureBoot starts the broker on an empty directory.
func measureBoot(ctx context.Context, t *target, _ int) (sample, error) {
	defer t.remove()
	err := t.start(ctx)
	return sample{Value: float64(t.broker.Boot.Microseconds()) / 1000}, err
}

const (
	recoveryMessages = 950_000
	recoverySize     = 1024
)

// prepareRecovery fills a broker with a GiB and kills it. It saves the checkpoint file, so that every round
// recovers from the same state.
func prepareRecovery(ctx context.Context, t *target) error {
	if err := t.startWithMessages(ctx, benchTopic, recoveryMessages, recoverySize, true); err != nil {
		return err
	}
	if err := t.kill(); err != nil {
		return err
	}
	return t.saveCheckpoint()
}

func (t *target) store() string { return filepath.Join(t.dir, "broker-a", "store") }

func (t *target) saveCheckpoint() (err error) {
	t.checkpoint, err = os.ReadFile(filepath.Join(t.store(), "checkpoint"))
	if errors.Is(err, fs.ErrNotExist) { // it was not written yet
		return nil
	}
	return err
}

func (t *target) restoreCheckpoint() error {
	path := filepath.Join(t.store(), "checkpoint")
	if t.checkpoint == nil {
		return os.RemoveAll(path) // it may not exist
	}
	return os.WriteFile(path, t.checkpoint, 0o644)
}

// measureRecovery measures the time from starting the killed broker until all messages are readable, and kills
// it again.
func measureRecovery(ctx context.Context, t *target, _ int) (sample, error) {
	if err := t.restoreCheckpoint(); err != nil {
		return sample{}, err
	}

	took, err := t.startToReadable(ctx, benchTopic, recoveryMessages)
	if err != nil {
		return sample{}, err
	}

	s := sample{
		Value: recoveryRate(took),
		Note:  fmt.Sprintf("took %.2f s, and was ready after %.2f s", took.Seconds(), t.broker.Boot.Seconds()),
	}
	return s, t.kill()
}

// startToReadable starts the broker, and returns the time from the start of its process until a topic's messages are readable.
func (t *target) startToReadable(ctx context.Context, topic string, messages int64) (time.Duration, error) {
	if err := t.start(ctx); err != nil {
		return 0, err
	}
	ready := time.Now()
	err := t.awaitReadable(ctx, topic, benchQueues, messages)
	return t.broker.Boot + time.Since(ready), err
}

func recoveryRate(took time.Duration) float64 {
	m := protocol.Message{Topic: benchTopic, Body: make([]byte, recoverySize), Properties: "KEYS\x01kxxxx\x02WAIT\x01true\x02"}
	return float64(recoveryMessages) * float64(m.Size()) / 1e9 / took.Seconds()
}

// fillMillion sends a million messages.
func fillMillion(ctx context.Context, t *target) error {
	return t.startWithMessages(ctx, benchTopic, 1_000_000, 128, false)
}

const (
	manyTopics = 50
	manyQueues = 100 // of each topic
)

// fillQueues makes many queues with a few messages in each.
func fillQueues(ctx context.Context, t *target) error {
	const messages = 4 * manyQueues
	for i := range manyTopics {
		topic := "many-" + strconv.Itoa(i)
		if err := t.createTopic(ctx, topic, manyQueues); err != nil {
			return err
		}

		err := t.sendEach(ctx, topic, messages, func(number int) *driver.Message {
			return &driver.Message{Body: make([]byte, 128), Queue: int32(number % manyQueues)}
		})
		if err != nil {
			return err
		}
		if err := t.awaitReadable(ctx, topic, manyQueues, messages); err != nil {
			return err
		}
	}

	return nil
}

// memoryStage measures the RSS of a broker that fill has filled. Each round starts a new one, because memory use varies
// between starts. Java is left out, because a JVM's RSS is mostly the heap that it was given; see heapStage.
func memoryStage(name, content string, fill func(ctx context.Context, t *target) error) stage {
	measure := func(ctx context.Context, t *target, _ int) (sample, error) {
		defer t.remove()

		if err := t.start(ctx); err != nil {
			return sample{}, err
		}
		if err := fill(ctx, t); err != nil {
			return sample{}, err
		}

		anon, file, err := t.memory()
		return sample{Value: anon, derived: map[string]sample{name + "-file": {Value: file}}}, err
	}

	return stage{
		name:   name,
		goOnly: true,
		rows: []row{
			{name: name + "-anon", title: "anonymous RSS at " + content, unit: megabytes, linux: true, measure: measure},
			{name: name + "-file", title: "mapped files (RssFile) at " + content, unit: megabytes, linux: true, from: name + "-anon"},
		},
	}
}
