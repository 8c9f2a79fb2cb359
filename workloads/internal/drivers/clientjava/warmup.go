package clientjava

import (
	"context"
	"errors"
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
	warmUpBodySize = 256

	// minWarmUpSends is above the 15,000 calls after which HotSpot compiles a method with its optimizing compiler.
	minWarmUpSends    = 20_000
	maxWarmUp         = time.Minute
	jitSampleInterval = time.Second
	jitIdleShare      = 0.1 // of the time, for which idle compilers may work
	jitIdleSamples    = 2   // consecutive samples that must find the compilers idle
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

	member, err := c.startConsumer(ctx, driver.ConsumerConfig{
		Group:         warmUpName,
		Instance:      warmUpName + "-consumer",
		Topic:         warmUpName,
		Threads:       warmUpInFlight,
		Handle:        func(*driver.Received) error { return nil },
		HandlesAtOnce: true,
	})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, closeWarmUpClient(member)) }()

	return c.sendUntilWarm(ctx, d.options.Cold)
}

// sendUntilWarm sends until the compilers are idle or, if the JVM stays cold, until the first send has been acknowledged.
func (c *clients) sendUntilWarm(ctx context.Context, staysCold bool) (isWarm bool, err error) {
	free := make(chan *driver.Message, warmUpInFlight)
	for range warmUpInFlight {
		free <- &driver.Message{Topic: warmUpName, Tag: "tag", Key: "key", Queue: -1, Body: make([]byte, warmUpBodySize)}
	}

	var acked atomic.Int64
	sender, err := c.startProducer(ctx, driver.ProducerConfig{
		Group:    warmUpName,
		Instance: warmUpName + "-producer",
		Topic:    warmUpName,
		Done: func(m *driver.Message, r driver.Result) {
			if r.Outcome == driver.Acked {
				acked.Add(1)
			}
			free <- m
		},
	})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, closeWarmUpClient(sender)) }()

	samples := time.NewTicker(jitSampleInterval)
	defer samples.Stop()
	timeUp := time.After(maxWarmUp)
	var compilers jitWatch

	for {
		select {
		case m := <-free:
			if staysCold && acked.Load() > 0 {
				return false, nil
			}
			sender.Send(m)
		case <-samples.C:
			if compilers.areIdle(c.jvm.compileTime()) && acked.Load() >= minWarmUpSends {
				return true, nil
			}
		case <-timeUp:
			return false, nil
		case <-c.jvm.ctx.Done():
			return false, context.Cause(c.jvm.ctx)
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

func closeWarmUpClient(client interface{ Close(context.Context) error }) error {
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	return client.Close(ctx)
}

// jitWatch follows the compile time of a JVM, which is sampled every jitSampleInterval.
type jitWatch struct {
	compiled    time.Duration
	idleSamples int
}

func (w *jitWatch) areIdle(compiled time.Duration) bool {
	w.idleSamples++
	if compiled-w.compiled > time.Duration(jitIdleShare*float64(jitSampleInterval)) {
		w.idleSamples = 0
	}

	w.compiled = compiled
	return w.idleSamples >= jitIdleSamples
}
