package load

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/load/internal/generator"
	"rmqbench/workloads/load/internal/layout"
	"rmqbench/workloads/payload"
)

// If the last sends of the load leave a doubt that a broker serves, the fault may be the broker's, or that of a client with a
// stale route. A probe tells the two apart: a new producer of the run's own driver sends the workload's messages once more.
// The consumers have left by then, and the messages carry the identity of another run, so they are in no result.

const (
	// minProbeSends is enough to tell a broker that rejects a few percent of the sends from a healthy one.
	minProbeSends = 100
	// probeSendsPerBroker makes it all but certain that queues chosen at random include every broker.
	probeSendsPerBroker = 25
	// maxProbesInFlight keeps a probe from being a burst, which a healthy broker may reject.
	maxProbesInFlight = 20
	// maxProbeStarts allows for clients that give up their start after a few seconds, which a slow target can exceed.
	maxProbeStarts = 3
)

// inspectBrokers returns the state of the target after the load. unreachable is as in judge.EndState.
func (co *coordinator) inspectBrokers(ctx context.Context, outages []results.Outage, unreachable bool) judge.EndState {
	end := judge.EndState{Down: co.events.down, LeftDown: co.events.leftDown, Unrouted: co.route.absentBrokers(), Unreachable: unreachable}
	if co.nodeDeath != nil {
		end.Down = append(end.Down, co.nodeDeath.Target)
	}

	brokers, needsProbe := co.collector.judge.NeedsProbe(outages, &end)
	if needsProbe && !co.end.isAborted() {
		end.Probe = co.probe(ctx, max(minProbeSends, brokers*probeSendsPerBroker))
	}
	if end.Probe != nil && ctx.Err() != nil {
		co.end.fail(interrupted(ctx, co.clock.Elapsed()))
	}
	return end
}

// probe sends n messages for each producer group, and returns the results by broker. It uses only topics that the run has
// created, because others would consume the messages. The result is nil if there is no such topic.
func (co *coordinator) probe(ctx context.Context, n int) (byBroker map[string]judge.SendCount) {
	var mu sync.Mutex
	record := func(r driver.Result) {
		mu.Lock()
		defer mu.Unlock()

		broker := cmp.Or(r.Broker, results.Unattributed)
		count := byBroker[broker]
		count.All++
		if r.Outcome != driver.Acked {
			count.Failed++
		}
		byBroker[broker] = count
	}

	var groups []int
	for i, p := range co.plan.Producers {
		if slices.Contains(co.created.topics, co.layout.Topics[p.Topic].Names[0]) {
			groups = append(groups, i)
		}
	}
	if len(groups) == 0 {
		return nil
	}

	byBroker = map[string]judge.SendCount{}
	_ = driver.ForEach(ctx, len(groups), maxChecks, func(ctx context.Context, i int) error {
		err := co.sendProbes(ctx, groups[i], n, record)
		for attempt := 1; err != nil && attempt < maxProbeStarts; attempt++ {
			err = co.sendProbes(ctx, groups[i], n, record)
		}
		if err != nil {
			co.log.Warn("probing the brokers after the load", "error", err)
			record(driver.Result{Outcome: driver.Unsent})
		}
		return nil // the error is a result of the probe
	})
	return byBroker
}

// sendProbes sends n messages like those of a producer group, and calls record for each result. The error says that
// the producer did not start.
func (co *coordinator) sendProbes(ctx context.Context, group, n int, record func(driver.Result)) error {
	p := &co.plan.Producers[group]
	topic := co.layout.Topics[p.Topic].Names[0]
	free := make(chan *driver.Message, maxProbesInFlight)
	for range maxProbesInFlight {
		free <- new(driver.Message)
	}

	producer, err := co.cfg.Driver.NewProducer(ctx, driver.ProducerConfig{
		Group: co.layout.ProducerGroup(p), Instance: "probe-" + p.Name + co.layout.RunMark(), Topic: topic,
		MaxInFlight: maxProbesInFlight, Timeout: p.Timeout, DelayLevels: co.layout.DelayLevels, Transaction: p.Transaction.Enabled(),
		MaxSend: p.LargestSend(), Compression: p.Compression, CompressFrom: p.CompressFrom,
		Done: func(m *driver.Message, r driver.Result) {
			record(r)
			free <- m
		},
	})
	if err != nil {
		return err
	}

	messages := payload.NewGenerator(co.plan, group)
	messages.Start = co.clock.Start
	queues := rand.New(rand.NewPCG(co.plan.Seed, uint64(group)))
	timeout := cmp.Or(p.Timeout, driver.DefaultTimeout)
	deadline := co.clock.Now().Add(2 * timeout) // a broker that does not respond holds each send until its timeout
	for i := 0; i < n && ctx.Err() == nil && co.clock.Now().Before(deadline); i++ {
		m := <-free
		m.Intended = co.clock.Now()
		m.Called = m.Intended
		messages.Fill(m, int64(i), 1)

		m.Topic = topic
		m.Queue = queues.Int32N(math.MaxInt32) // the driver reduces it modulo the number of queues
		m.Sequence = int64(i)
		m.FIFO = p.Ordered && m.Key != "" && co.layout.Proxied
		m.Request = false // no consumer is left to reply
		m.OneWay = false
		payload.StampMessage(m, layout.Hash("probe-"+co.layout.RunID), co.layout.DelayLevels)
		producer.Send(m)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout+generator.CloseTimeout)
	defer cancel()
	if err := producer.Close(ctx); err != nil {
		co.log.Warn("closing the probe", "error", err)
	}
	return nil
}
