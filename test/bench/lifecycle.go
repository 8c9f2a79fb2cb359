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

// recoveryState is what the recovery stage remembers about a target.
type recoveryState struct {
	emptyBoot  time.Duration
	checkpoint []byte
	took       []time.Duration // by round
}

// measureBoot starts the broker on an empty directory.
func measureBoot(ctx context.Context, _ *bench, t *target, _ int) (sample, error) {
	if err := t.start(ctx); err != nil {
		return sample{}, err
	}
	boot := t.broker.Boot
	err := t.stop()
	return sample{value: float64(boot.Microseconds()) / 1000}, errors.Join(err, os.RemoveAll(t.dir))
}

const (
	recoveryMessages = 950_000
	recoverySize     = 1024
)

// prepareRecovery fills a broker with a GiB and kills it. It saves the checkpoint file, so that every round
// recovers from the same state.
func prepareRecovery(ctx context.Context, _ *bench, t *target) error {
	if err := t.startWithTopic(ctx, benchTopic); err != nil {
		return err
	}
	t.recovery.emptyBoot = t.broker.Boot
	if err := t.fill(ctx, benchTopic, recoveryMessages, recoverySize, true); err != nil {
		return err
	}
	if err := t.kill(); err != nil {
		return err
	}
	return t.saveCheckpoint()
}

func (t *target) store() string { return filepath.Join(t.dir, "broker-a", "store") }

func (t *target) saveCheckpoint() (err error) {
	t.recovery.checkpoint, err = os.ReadFile(filepath.Join(t.store(), "checkpoint"))
	if errors.Is(err, fs.ErrNotExist) { // it was not written yet
		return nil
	}
	return err
}

func (t *target) restoreCheckpoint() error {
	path := filepath.Join(t.store(), "checkpoint")
	if t.recovery.checkpoint == nil {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	return os.WriteFile(path, t.recovery.checkpoint, 0o644)
}

// measureRecovery measures the time from starting the killed broker until all messages are readable, and kills
// it again.
func measureRecovery(ctx context.Context, _ *bench, t *target, _ int) (sample, error) {
	if err := t.restoreCheckpoint(); err != nil {
		return sample{}, err
	}
	if err := t.start(ctx); err != nil {
		return sample{}, err
	}
	ready := time.Now()
	if err := t.awaitReadable(ctx, benchTopic, benchQueues, recoveryMessages); err != nil {
		return sample{}, err
	}
	took := t.broker.Boot + time.Since(ready)
	t.recovery.took = append(t.recovery.took, took)
	s := sample{value: recoveryRate(took), note: fmt.Sprintf("%.2f s, ready after %.2f s", took.Seconds(), t.broker.Boot.Seconds())}
	return s, t.kill()
}

func recoveryRate(took time.Duration) float64 {
	m := protocol.Message{Topic: benchTopic, Body: make([]byte, recoverySize), Properties: "KEYS\x01kxxxx\x02WAIT\x01true\x02"}
	return float64(recoveryMessages) * float64(m.Size()) / 1e9 / took.Seconds()
}

// measureNetRecovery is the recovery of the same round, minus the start time of an empty broker.
func measureNetRecovery(_ context.Context, _ *bench, t *target, _ int) (sample, error) {
	took := t.recovery.took
	if len(took) == 0 {
		return sample{}, errors.New("this row depends on the row recovery: select both")
	}
	net := max(time.Millisecond, took[len(took)-1]-t.recovery.emptyBoot)
	return sample{value: recoveryRate(net), note: fmt.Sprintf("empty %.2f s", t.recovery.emptyBoot.Seconds())}, nil
}

// fillMillion sends a million messages.
func fillMillion(ctx context.Context, t *target) error {
	if err := t.createTopic(ctx, benchTopic, benchQueues); err != nil {
		return err
	}
	return t.fill(ctx, benchTopic, 1_000_000, 128, false)
}

const (
	manyTopics = 50
	manyQueues = 100 // of each topic
)

// fillQueues makes many queues with a few messages in each.
func fillQueues(ctx context.Context, t *target) error {
	for i := range manyTopics {
		topic := "many-" + strconv.Itoa(i)
		if err := t.createTopic(ctx, topic, manyQueues); err != nil {
			return err
		}
		if err := t.sendToEachQueue(ctx, topic, manyQueues, 4); err != nil {
			return fmt.Errorf("filling %s: %w", topic, err)
		}
	}
	return nil
}

// sendToEachQueue sends a number of messages to each queue of a topic.
func (t *target) sendToEachQueue(ctx context.Context, topic string, queues, each int) error {
	const window = 32
	responses := make(chan driver.Result, window)
	p, err := t.producer(ctx, "each", topic, window, func(_ *driver.Message, r driver.Result) { responses <- r })
	if err != nil {
		return err
	}
	defer p.Close(context.Background()) //nolint:errcheck // nothing is in flight, or an error is returned
	inFlight, total := 0, queues*each
	for sent, acked := 0, 0; acked < total; {
		for inFlight < window && sent < total {
			p.Send(&driver.Message{Topic: topic, Body: make([]byte, 128), Queue: int32(sent % queues), Called: time.Now()})
			sent++
			inFlight++
		}
		r := <-responses
		inFlight--
		switch r.Outcome {
		case driver.Acked:
			acked++
		case driver.Busy:
			sent-- // the replacement may go to another queue
		default:
			return fmt.Errorf("%s (code %d %s)", r.Outcome, r.Code, r.Remark)
		}
	}
	return t.awaitReadable(ctx, topic, queues, int64(total))
}

// measureAnonRSS restarts and fills the broker in each round, because memory use varies between starts.
func measureAnonRSS(fill func(ctx context.Context, t *target) error) func(context.Context, *bench, *target, int) (sample, error) {
	return func(ctx context.Context, _ *bench, t *target, _ int) (sample, error) {
		if err := errors.Join(t.stop(), os.RemoveAll(t.dir)); err != nil {
			return sample{}, err
		}
		if err := t.start(ctx); err != nil {
			return sample{}, err
		}
		if err := fill(ctx, t); err != nil {
			return sample{}, err
		}
		v, _, err := t.memory()
		return sample{value: v}, err
	}
}

// measureFileRSS measures the broker that measureAnonRSS has just filled.
func measureFileRSS(_ context.Context, _ *bench, t *target, _ int) (sample, error) {
	if t.cluster == nil {
		return sample{}, errors.New("this row depends on the row for anonymous RSS: select both")
	}
	_, v, err := t.memory()
	return sample{value: v}, err
}
