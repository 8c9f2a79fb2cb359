package probe

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

const (
	// maxTopics and maxQueuesPerBroker keep the check of a healthy broker to about a second, at a millisecond for a request.
	maxTopics          = 64
	maxQueuesPerBroker = 256
	// brokerTime is how long requests to one broker are begun. The read-back waits as long for a broker's dispatch.
	brokerTime = 30 * time.Second
	// minAttempts keeps one lost response from deciding anything.
	minAttempts = 3
	// retryPause gives a queue 50 attempts within passTime, so that random errors do not make it fail.
	retryPause = passTime / 50
)

// queueCheck is the state of one queue that has not yet returned its message.
type queueCheck struct {
	topic    string
	queue    driver.Queue
	readBack func(context.Context) error // nil until the queue has acknowledged a message
	err      error                       // of the last attempt
}

// CheckQueues sends a message to each writable queue of some topics, and reads it back. Of very many queues, it checks a sample.
// It leaves out the brokers that have accepted none of the sends of a Probe, and those in leftDown.
func CheckQueues(
	ctx context.Context, target driver.QueueProber, topics []string, sends Result, leftDown []string,
) (result history.QueueProbe) {
	hasSuccess := func(count history.SendCount) bool { return count.Failed < count.All }
	if !slices.ContainsFunc(slices.Collect(maps.Values(sends.ByBroker)), hasSuccess) {
		return result
	}

	result.IsPartial = len(topics) > maxTopics
	byBroker := map[string][]queueCheck{}
	for _, topic := range takeSample(topics, maxTopics) {
		queues, err := listQueues(ctx, target, topic)
		if err != nil {
			// The other lookups would probably take as long to fail.
			result.IsPartial = true
			result.Failures = append(result.Failures, history.QueueFailure{Topic: topic, Broker: results.Unattributed, Error: err.Error()})
			break
		}

		for _, queue := range queues {
			byBroker[queue.Broker] = append(byBroker[queue.Broker], queueCheck{topic: topic, queue: queue})
		}
	}

	brokers := slices.DeleteFunc(slices.Sorted(maps.Keys(byBroker)), func(broker string) bool {
		count, wasReached := sends.ByBroker[broker]
		return slices.Contains(leftDown, broker) || (wasReached && !hasSuccess(count))
	})

	parts := make([]history.QueueProbe, len(brokers))
	_ = driver.ForEach(ctx, len(brokers), maxInFlight, func(ctx context.Context, i int) error {
		parts[i] = checkBroker(ctx, target, byBroker[brokers[i]])
		return nil // errors are results of the probe
	})

	for _, part := range parts {
		result.Served += part.Served
		result.IsPartial = result.IsPartial || part.IsPartial
		result.Failures = append(result.Failures, part.Failures...)
	}
	return result
}

func listQueues(ctx context.Context, target driver.QueueProber, topic string) ([]driver.Queue, error) {
	for attempt := 1; ; attempt++ {
		queues, err := target.WritableQueues(ctx, topic)
		if err == nil || attempt == minAttempts || !driver.Sleep(ctx, retryPause) {
			return queues, err
		}
	}
}

// takeSample returns at most n elements. They are chosen at random, because a fixed stride could hit the same queue
// of every topic.
func takeSample[T any](all []T, n int) []T {
	sample := slices.Clone(all)
	if len(sample) <= n {
		return sample
	}

	rand.New(rand.NewPCG(0, 0)).Shuffle(len(sample), func(i, j int) { sample[i], sample[j] = sample[j], sample[i] })
	return sample[:n]
}

// checkBroker checks the queues of one broker, with one request in flight.
//
// A healthy broker may limit the rate, or reject some sends at random, so the queues that fail are tried again in rounds.
// They are proven not to serve once none of them has succeeded for passTime. If the time is up before that, they are undecided.
func checkBroker(ctx context.Context, target driver.QueueProber, all []queueCheck) (result history.QueueProbe) {
	start := time.Now()
	lastSuccess := start
	hasTime := func() bool { return ctx.Err() == nil && time.Since(start) < brokerTime }
	isStuck := func() bool { return ctx.Err() == nil && time.Since(lastSuccess) >= passTime }

	pending := takeSample(all, maxQueuesPerBroker)
	for round := 1; ; round++ {
		var remaining []queueCheck
		for _, check := range pending {
			if hasTime() && check.attempt(ctx, target) {
				result.Served++
				lastSuccess = time.Now()
			} else if !errors.Is(check.err, driver.ErrForbidden) { // a missing right says nothing about the queue
				remaining = append(remaining, check)
			}
		}
		pending = remaining

		if len(pending) == 0 || !hasTime() || (round >= minAttempts && isStuck()) {
			break
		}
		driver.Sleep(ctx, retryPause)
	}

	for _, check := range pending {
		if check.err != nil { // otherwise there was no time for it
			result.Failures = append(result.Failures, check.describeFailure(isStuck()))
		}
	}

	result.IsPartial = result.Served+len(result.Failures) < len(all)
	return result
}

// attempt sends the message unless that has succeeded before, and reports whether the queue has returned it.
func (c *queueCheck) attempt(ctx context.Context, target driver.QueueProber) bool {
	if c.readBack == nil {
		key := fmt.Sprintf("probe-%s-%d", c.queue.Broker, c.queue.ID)
		c.readBack, c.err = target.SendToQueue(ctx, c.topic, c.queue, key, Body)
		if c.err != nil {
			return false
		}
	}

	c.err = c.readBack(ctx)
	return c.err == nil
}

func (c *queueCheck) describeFailure(isProven bool) history.QueueFailure {
	return history.QueueFailure{
		Topic:    c.topic,
		Broker:   c.queue.Broker,
		Queue:    int(c.queue.ID),
		WasAcked: c.readBack != nil,
		IsProven: isProven,
		Error:    c.err.Error(),
	}
}
