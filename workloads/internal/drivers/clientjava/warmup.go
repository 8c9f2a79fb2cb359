package clientjava

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker"
	"rmqbench/workloads/driver"
)

// A JVM is several times slower until its JIT compilers have compiled the client. The warm-up therefore sends and consumes
// until the compilers are idle. It uses a broker inside this process, so that the target gets no load that the workload does
// not describe.
//
// A JVM that is to stay cold still sends a few messages to that broker. Loading the client's classes can take longer than the
// client's timeouts on a busy machine, and the first requests to the target would then fail.
const (
	warmUpName     = "warm-up" // of the topic, the groups and the clients
	warmUpInFlight = 8
	warmUpSizeStep = 200 // bytes between the sizes of the messages

	// minWarmUpSends is above the 15,000 calls after which HotSpot compiles a method with its optimizing compiler.
	minWarmUpSends     = 20_000
	maxWarmUp          = time.Minute
	warmUpRound        = 3 * time.Second
	maxIdleCompileTime = warmUpRound / 10 // for which idle compilers may work in a round
	grpcCloseTimeout   = 200 * time.Millisecond
)

// warmUpTimeouts lets the first requests of a cold JVM take their time. Each client takes the settings that it has.
var warmUpTimeouts = map[string]string{"mqClientApiTimeout": "60000", "sendMsgTimeout": "60000", "requestTimeout": "60s"}

// Start implements driver.Subprocess.
func (d *subprocess) Start(ctx context.Context) error {
	running, err := d.runningJVM(ctx)
	if err != nil {
		return err
	}

	// The errors of the warm-up's clients are not the target's.
	report := d.report.Swap(nil)
	defer d.report.Store(report)

	began := time.Now()
	isWarm, err := d.warmUp(ctx, running)
	if err != nil {
		return i18n.Errorf("warming up the JVM of the driver %s: %w", Name, err)
	}

	switch took := time.Since(began).Round(time.Second); {
	case isWarm:
		d.options.Log.Info("the JVM of the clients is warm", "after", took)
	case !d.options.Cold:
		d.options.Log.Warn("the JIT compilers of the clients' JVM were still busy at the end of its warm-up", "after", took)
	}
	return nil
}

// warmUp reports whether the compilers became idle within maxWarmUp.
func (d *subprocess) warmUp(ctx context.Context, running *jvm) (isWarm bool, err error) {
	dataDir := filepath.Join(running.dir.Dir(), warmUpName)
	cluster, err := refbroker.Start(ctx, refbroker.Config{Proxy: running.isGRPC(), Dir: dataDir})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, cluster.Stop(), os.RemoveAll(dataDir)) }()

	if err := cluster.CreateTopic(ctx, warmUpName, warmUpInFlight); err != nil {
		return false, err
	}

	c := &clients{jvm: running, target: d.connection(), nameOf: func(name string) string { return name }}
	c.settings = warmUpTimeouts
	c.target.addresses = cluster.NameServer()
	if running.isGRPC() {
		c.target.addresses = cluster.Proxy()
	}

	if d.options.Cold {
		_, err := c.runWarmUpRound(ctx, 0, 0)
		return false, err
	}
	return c.repeatUntilWarm(ctx)
}

// repeatUntilWarm runs rounds until one of them leaves the compilers idle. Each round has new clients. Starting and closing a
// client takes branches that the compiled code lacks, so the JVM would otherwise compile much of it again during the load.
func (c *clients) repeatUntilWarm(ctx context.Context) (isWarm bool, err error) {
	var acked int64
	began := time.Now()
	for round := 0; time.Since(began) < maxWarmUp; round++ {
		compiledBefore := c.jvm.compileTime()
		n, err := c.runWarmUpRound(ctx, round, warmUpRound)
		if err != nil {
			return false, err
		}

		acked += n
		if acked >= minWarmUpSends && c.jvm.compileTime()-compiledBefore <= maxIdleCompileTime {
			return true, nil
		}
	}

	return false, nil
}

// runWarmUpRound starts a consumer and a producer, sends for some time, and closes both. It returns how many sends were
// acknowledged.
func (c *clients) runWarmUpRound(ctx context.Context, round int, length time.Duration) (acked int64, err error) {
	member, err := c.startConsumer(ctx, driver.ConsumerConfig{
		Group:         warmUpName,
		Instance:      fmt.Sprint(warmUpName, "-consumer-", round),
		Topic:         warmUpName,
		Threads:       warmUpInFlight,
		Handle:        func(*driver.Received) error { return nil },
		HandlesAtOnce: true,
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.closeWarmUpClient(member)) }()

	var acks atomic.Int64
	free := make(chan *driver.Message, warmUpInFlight)
	sender, err := c.startProducer(ctx, driver.ProducerConfig{
		Group:    warmUpName,
		Instance: fmt.Sprint(warmUpName, "-producer-", round),
		Topic:    warmUpName,
		Done: func(m *driver.Message, r driver.Result) {
			if r.Outcome == driver.Acked {
				acks.Add(1)
			}
			free <- m
		},
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.closeWarmUpClient(sender)) }()

	for n := range warmUpInFlight {
		sender.Send(newWarmUpMessage(n))
	}

	began := time.Now()
	for inFlight := warmUpInFlight; inFlight > 0; {
		select {
		case m := <-free:
			if time.Since(began) < length {
				sender.Send(m)
			} else {
				inFlight--
			}
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}

	return acks.Load(), context.Cause(c.jvm.ctx)
}

// newWarmUpMessage returns the n-th of the messages in flight. They differ, so that the compiled code suits most workloads.
func newWarmUpMessage(n int) *driver.Message {
	m := &driver.Message{Topic: warmUpName, Queue: -1, Body: make([]byte, (n+1)*warmUpSizeStep)}
	if n%2 == 0 {
		m.Tag = "tag"
		m.Key = "key"
	}
	return m
}

func (c *clients) closeWarmUpClient(client interface{ Close(context.Context) error }) error {
	timeout := hangTimeout
	if c.jvm.isGRPC() { // its consumer only waits for long polls, which the JVM can do in the background
		timeout = grpcCloseTimeout
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return client.Close(ctx)
}
