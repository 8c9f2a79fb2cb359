package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

const (
	benchTopic  = "bench"
	benchQueues = 8
)

// target is one broker, or the limit.
type target struct {
	name         string
	dir          string // its data
	node         string // the refbroker binary
	settings     map[string]string
	cluster      profiles.Cluster // nil while it is stopped
	broker       profiles.Node
	driver       driver.Driver
	admin        *wire.Admin
	client       *remoting.Client // for administrative requests
	measureLimit func(ctx context.Context, l load, length time.Duration) (sample, error)
	stopLimit    func() // stops the limit

	recovery recoveryState
}

// start starts the broker and its name server on the target's directory.
func (t *target) start(ctx context.Context) error {
	p, err := profiles.Load(t.name + "-single")
	if err != nil {
		return err
	}
	t.cluster, err = p.Start(ctx, profiles.Options{
		Command: []string{t.node}, Data: t.dir, Overrides: t.settings,
		Notice: func(string) {}, // the table mentions the warm-up
	})
	if err != nil {
		return err
	}
	for _, n := range t.cluster.Nodes() {
		if n.Role == profiles.RoleBroker {
			t.broker = n
		}
	}
	return t.connect(t.cluster.NameServers())
}

// startWithTopic starts the broker, and returns when a topic of benchQueues queues is in its route.
func (t *target) startWithTopic(ctx context.Context, topic string) error {
	if err := t.start(ctx); err != nil {
		return err
	}
	return t.createTopic(ctx, topic, benchQueues)
}

func (t *target) connect(names []string) (err error) {
	t.client = remoting.NewClient(remoting.ClientOptions{Encoding: protocol.Binary, Timeout: time.Minute})
	if t.driver, err = wire.New(wire.Options{NameServers: names}); err != nil {
		return err
	}
	t.admin, err = wire.NewAdmin(wire.Options{NameServers: names})
	return err
}

// stopTimeout bounds a graceful shutdown, which flushes the broker's data.
const stopTimeout = 60 * time.Second

// stop stops the broker gracefully, and keeps its data.
func (t *target) stop() error {
	if t.client != nil {
		t.client.Close()
		t.driver.Close() //nolint:errcheck // no request is outstanding
		t.admin.Close()  //nolint:errcheck // the same
		t.client = nil
	}
	if t.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	err := t.cluster.Stop(ctx)
	t.cluster = nil
	return err
}

// kill ends the broker with SIGKILL, and keeps its data.
func (t *target) kill() error {
	if err := syscall.Kill(t.broker.PID, syscall.SIGKILL); err != nil {
		return fmt.Errorf("killing the broker: %w", err)
	}
	return t.stop()
}

// remove stops the target and deletes its data.
func (t *target) remove() {
	t.stop() //nolint:errcheck // the stage is over
	if t.stopLimit != nil {
		t.stopLimit()
	}
	if t.dir != "" {
		os.RemoveAll(t.dir) //nolint:errcheck // it is in a temporary directory
	}
}

// readyTimeout is how long a broker may take to register with its name server, or to dispatch its messages.
const readyTimeout = 60 * time.Second

// createTopic creates a topic, retrying until the broker has registered.
func (t *target) createTopic(ctx context.Context, name string, queues int) error {
	return retryUntil(ctx, readyTimeout, func() (bool, error) {
		_, err := t.admin.CreateTopic(ctx, name, queues)
		return !errors.Is(err, driver.ErrNoBroker), err
	})
}

// awaitReadable waits until the queues of a topic hold this many messages.
func (t *target) awaitReadable(ctx context.Context, topic string, queues int, messages int64) error {
	err := retryUntil(ctx, readyTimeout, func() (bool, error) {
		var sum int64
		for q := range int32(queues) {
			end, err := admin.At(t.client, t.broker.Address).MaxOffset(ctx, &protocol.TopicQueueRequestHeader{Topic: topic, QueueID: q})
			if err != nil {
				return false, err
			}
			sum += end
		}
		return sum == messages, fmt.Errorf("%d of %d messages", sum, messages)
	})
	if err != nil {
		return fmt.Errorf("waiting until all messages of %s are readable: %w", topic, err)
	}
	return nil
}

// memory returns the broker's anonymous and file-backed RSS, in MB.
func (t *target) memory() (anon, file float64, err error) {
	p, err := procfs.NewProc(t.broker.PID)
	if err != nil {
		return 0, 0, err
	}
	status, err := p.NewStatus()
	return float64(status.RssAnon) / 1e6, float64(status.RssFile) / 1e6, err
}
