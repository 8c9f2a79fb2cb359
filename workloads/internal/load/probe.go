package load

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/generator"
	"rmqbench/workloads/internal/payload"
)

// After the load, a probe shows whether every broker serves: a new producer of the run's own driver sends small messages of
// the workload's types. The load itself cannot show that. Its last errors may be those of a client with a stale route, it
// may get no responses, and it has ended long before a drain does. The consumers have left by the time of the probe, and
// the read-back is over, so its messages are in no result.

const (
	// minProbeSends is enough to tell a broker that rejects a few percent of the sends from a healthy one.
	minProbeSends = 100
	// probeSendsPerBroker makes it all but certain that queues chosen at random give every broker a usable sample.
	probeSendsPerBroker = 50
	// maxProbesInFlight keeps a probe from being a burden to the target.
	maxProbesInFlight = 20
	// slowProbeTime is the longest time of the first probe, and the shortest time over which a second one is spread.
	slowProbeTime = 5 * time.Second
	// maxProbeStarts allows for clients that give up their start after a few seconds, which a slow target can exceed.
	maxProbeStarts = 3

	probeBody = "rmqbench checks that this broker accepts messages"
)

// probeSchedule says how each producer group takes part in a probe.
type probeSchedule struct {
	sends    int
	interval time.Duration // between two sends; 0 if each waits only for a free slot
}

// inspectBrokers returns the state of the target after the load. unreachable is as in judge.EndState.
func (co *coordinator) inspectBrokers(ctx context.Context, unreachable bool) judge.EndState {
	end := judge.EndState{
		Down:        co.events.down,
		LeftDown:    co.events.leftDown,
		Unrouted:    co.route.absentBrokers(),
		Unreachable: unreachable,
	}
	if co.nodeDeath != nil {
		end.Down = append(end.Down, co.nodeDeath.Target)
	}

	groups := co.probedGroups()
	if len(groups) == 0 || co.end.isAborted() {
		return end
	}

	sends := max(minProbeSends, co.collector.judge.CountBrokers(&end)*probeSendsPerBroker)
	schedule := probeSchedule{sends: (sends + len(groups) - 1) / len(groups)}
	end.Probe, end.ProbeError = co.probe(ctx, groups, schedule)

	// A healthy broker may limit the rate, so the errors of a burst prove nothing. The second probe is no faster than the load.
	if isAmbiguous(end.Probe) {
		total, _ := co.collector.ledger.Progress()
		loadInterval := co.clock.LoadEnd() / time.Duration(max(1, total.Sent))
		schedule.interval = max(slowProbeTime/time.Duration(sends), loadInterval) * time.Duration(len(groups))
		end.Probe, end.ProbeError = co.probe(ctx, groups, schedule)
	}

	if ctx.Err() != nil {
		co.end.fail(interrupted(ctx, co.clock.Elapsed()))
	}
	return end
}

// isAmbiguous reports whether a broker may have accepted some sends of a probe, and not others.
func isAmbiguous(byBroker map[string]judge.SendCount) bool {
	hasUnattributedErrors := byBroker[results.Unattributed].Failed > 0
	for _, sends := range byBroker {
		if sends.Failed < sends.All && (sends.Failed > 0 || hasUnattributedErrors) {
			return true
		}
	}
	return false
}

// probedGroups returns the producer groups whose topics the run has created. Others would consume the messages of a probe in
// any other topic.
func (co *coordinator) probedGroups() (groups []int) {
	for i, p := range co.plan.Producers {
		if slices.Contains(co.created.topics, co.layout.Topics[p.Topic].Names[0]) {
			groups = append(groups, i)
		}
	}
	return groups
}

// probe sends messages like those of some producer groups. It returns the results by broker, and the text of the last error.
func (co *coordinator) probe(
	ctx context.Context, groups []int, schedule probeSchedule,
) (byBroker map[string]judge.SendCount, lastError string) {
	var mu sync.Mutex
	byBroker = map[string]judge.SendCount{}
	record := func(r driver.Result) {
		mu.Lock()
		defer mu.Unlock()

		broker := cmp.Or(r.Broker, results.Unattributed)
		count := byBroker[broker]
		count.All++
		if r.Outcome != driver.Acked {
			count.Failed++
			lastError = strings.Clone(cmp.Or(r.Remark, r.Outcome.String()))
		}
		byBroker[broker] = count
	}

	_ = driver.ForEach(ctx, len(groups), maxChecks, func(ctx context.Context, i int) error {
		err := co.sendProbes(ctx, groups[i], schedule, record)
		for attempt := 1; err != nil && attempt < maxProbeStarts; attempt++ {
			err = co.sendProbes(ctx, groups[i], schedule, record)
		}

		if err != nil {
			for range schedule.sends {
				record(driver.Result{Outcome: driver.Unsent, Remark: err.Error()})
			}
		}

		return nil // the error is a result of the probe
	})
	return byBroker, lastError
}

// sendProbes sends messages like those of a producer group, and calls record for each result. The error says that the
// producer did not start.
func (co *coordinator) sendProbes(ctx context.Context, group int, schedule probeSchedule, record func(driver.Result)) error {
	p := &co.plan.Producers[group]
	topic := co.layout.Topics[p.Topic].Names[0]
	timeout := cmp.Or(p.Timeout, driver.DefaultTimeout)

	// The first probe must not build a queue at a slow broker. It begins with one send in flight, and each prompt
	// acknowledgement allows one more.
	free := make(chan *driver.Message, maxProbesInFlight)
	var slots atomic.Int64
	addSlot := func() {
		if slots.Add(1) <= maxProbesInFlight {
			free <- new(driver.Message)
		}
	}
	addSlot()
	for schedule.interval > 0 && slots.Load() < maxProbesInFlight {
		addSlot()
	}

	producer, err := co.cfg.Driver.NewProducer(ctx, driver.ProducerConfig{
		Group:        co.layout.ProducerGroup(p),
		Instance:     "probe-" + p.Name + co.layout.RunMark(),
		Topic:        topic,
		MaxInFlight:  maxProbesInFlight,
		Timeout:      p.Timeout,
		DelayLevels:  co.layout.DelayLevels,
		Transaction:  p.Transaction.Enabled(),
		MaxSend:      p.LargestSend(),
		Compression:  p.Compression,
		CompressFrom: p.CompressFrom,
		Done: func(m *driver.Message, r driver.Result) {
			record(r)
			if r.Outcome == driver.Acked && co.clock.Since(m.Called) < timeout/10 {
				addSlot()
			}
			free <- m
		},
	})
	if err != nil {
		return err
	}

	// A broker that does not respond holds each send until its timeout, so the number of sends does not bound the time.
	limit := slowProbeTime
	if schedule.interval > 0 {
		limit *= 2
	}
	deadline := co.clock.Now().Add(limit)

	body := []byte(probeBody)
	messages := payload.NewBuilder(co.plan, group)
	messages.Start = co.clock.Start
	queues := rand.New(rand.NewPCG(co.plan.Seed, uint64(group)))
	for i := 0; i < schedule.sends && ctx.Err() == nil && co.clock.Now().Before(deadline); i++ {
		var m *driver.Message
		select {
		case m = <-free:
		case <-ctx.Done():
			continue // which ends the loop
		}

		m.Intended = co.clock.Now()
		m.Called = m.Intended
		m.Body = nil // Fill would overwrite the shared body
		messages.Fill(m, int64(i), 1)
		isOrdered := p.Ordered && m.Key != ""
		simplifyProbe(m, co.layout.Proxied)

		m.Body = body
		m.Key = "probe-" + strconv.Itoa(i) // a proxy chooses the queue of an ordered message by its key
		m.Topic = topic
		m.Sequence = int64(i)
		m.FIFO = isOrdered && co.layout.Proxied

		// Taking the queues in turn may not get past the first broker. Through a proxy, however, only an ordered message can
		// name its queue. The driver reduces the number modulo the number of queues.
		m.Queue = -1
		if isOrdered || !co.layout.Proxied {
			m.Queue = queues.Int32N(math.MaxInt32)
		}
		producer.Send(m)

		clock.Sleep(min(schedule.interval, slowProbeTime), ctx.Done())
	}

	ctx, cancel := context.WithTimeout(ctx, timeout+generator.CloseTimeout)
	defer cancel()
	if err := producer.Close(ctx); err != nil {
		co.log.Warn("closing the probe", "error", err)
	}
	return nil
}

// simplifyProbe makes a message of the workload one that gets a response, and that leaves no work for the brokers after the
// run. It keeps the type of the message where a proxy checks that.
func simplifyProbe(m *driver.Message, proxied bool) {
	m.Tag = ""
	m.Properties = nil
	m.Request = false // no consumer is left to reply
	m.OneWay = false

	if m.Transaction != driver.TxNone {
		m.Transaction = driver.TxCommit
		m.Check = driver.TxCommit
	}
	if !m.DeliverAt.IsZero() {
		m.DeliverAt = m.Intended
	}
	m.DelayLevel = min(m.DelayLevel, 1)
	if !proxied {
		m.DelayLevel = 0
	}
}
