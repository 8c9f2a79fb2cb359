package generator

import (
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/paths"
)

const (
	deliveryReportInterval = 10 * time.Second
	// maxQueuesApart bounds the queues of a member that get separate samples.
	maxQueuesApart = 64
	// waitingStride selects the messages whose waiting time is measured, which takes an extra clock reading. It is prime,
	// so that the selection does not align with batches.
	waitingStride = 7
)

// deliveryLog sums up where the messages of one member spent their time. It allocates only for a queue's first message
// after a report.
type deliveryLog struct {
	group    string
	member   int
	handlers *paths.Member

	mu    sync.Mutex
	times map[deliveryKey]*queueTimes
	left  bool // the member has left its group

	spansEnded bool // takeSpans has run since
}

// queueTimes has the deliveries from a queue that have not been reported yet.
type queueTimes struct {
	ofInterval results.DeliveryTimes
	earlier    results.DeliveryTimes // of the intervals that have ended
}

type deliveryKey struct {
	broker string
	queue  int32
	phase  uint8
}

// recordTimes adds a delivery that reached the handler at a time. The handler took some time for a batch of that size.
func (m *member) recordTimes(d *delivery, at time.Time, took time.Duration, batchSize int) {
	r := d.Received
	id := &d.id
	isHeldBack := r.Retry || r.Attempt > 0 || id.Due != 0 // such a message is late on purpose
	if isHeldBack {
		return
	}

	times := results.DeliveryTimes{Count: 1, Latency: (at.UnixNano() - id.Intended) / 1000}
	if took > 0 {
		times.Processing = took.Microseconds() / int64(batchSize)
	}
	if r.Offset%waitingStride == 0 && !r.Fetched.IsZero() {
		times.Fetched = 1
		times.Waiting = max(0, time.Since(r.Fetched)-took).Microseconds()
	}
	if !r.Stored.IsZero() && !m.readsTransactions { // transactional messages are stored again when they are committed
		times.Stored = 1
		times.UntilStored = (r.Stored.UnixNano() - id.Intended) / 1000
		times.MinUntilStored = times.UntilStored
		times.MaxAfterStored = times.Latency - times.UntilStored
	}

	key := deliveryKey{r.Broker, r.Queue, id.Phase}
	log := m.deliveries

	log.mu.Lock()
	defer log.mu.Unlock()

	sum := log.times[key]
	if sum == nil && (len(log.times) >= maxQueuesApart || m.topics.Count > 0) {
		key.queue = -1 // stands for all further queues of the broker
		sum = log.times[key]
	}

	if sum == nil {
		key.broker = strings.Clone(key.broker) // the name may alias a frame
		sum = new(queueTimes)
		log.times[key] = sum
	}

	sum.ofInterval.Add(times)
}

func (l *deliveryLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left = true
}

// deliveryLogs holds the logs of a generator's members. A log is kept until its member has left and the log has been
// reported.
type deliveryLogs struct {
	mu   sync.Mutex
	logs []*deliveryLog
}

func (d *deliveryLogs) open(group string, member int, handlers *paths.Member) *deliveryLog {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &deliveryLog{group: group, member: member, handlers: handlers, times: map[deliveryKey]*queueTimes{}}
	d.logs = append(d.logs, l)
	return l
}

// takeSpans appends the spans of all members to out.
func (d *deliveryLogs) takeSpans(out []history.Span, now time.Duration) []history.Span {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, l := range d.logs {
		l.mu.Lock()
		l.spansEnded = l.left
		out = l.handlers.Take(out, now, l.left)
		l.mu.Unlock()
	}
	return out
}

// endInterval returns the deliveries since the last call, as in results.Samples.ByBroker.
func (d *deliveryLogs) endInterval() (all []results.DeliverySample) {
	d.mu.Lock()
	defer d.mu.Unlock()

	indexes := map[results.DeliverySample]int{} // in all, by the sample without its times
	for _, l := range d.logs {
		l.mu.Lock()
		for key, t := range l.times {
			if t.ofInterval.Count == 0 {
				continue
			}

			empty := results.DeliverySample{Group: l.group, Member: -1, Broker: key.broker, Queue: -1}
			if _, isListed := indexes[empty]; !isListed {
				indexes[empty] = len(all)
				all = append(all, empty)
			}

			all[indexes[empty]].Add(t.ofInterval)
			t.earlier.Add(t.ofInterval)
			t.ofInterval = results.DeliveryTimes{}
		}
		l.mu.Unlock()
	}

	return all
}

// take empties all logs. It should follow endInterval, which would otherwise miss some deliveries.
func (d *deliveryLogs) take(phaseName func(int) string) (all []results.DeliverySample) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.logs = slices.DeleteFunc(d.logs, func(l *deliveryLog) bool {
		l.mu.Lock()
		defer l.mu.Unlock()

		for key, t := range l.times {
			t.earlier.Add(t.ofInterval)
			all = append(all, results.DeliverySample{
				Phase:         phaseName(int(key.phase)),
				Group:         l.group,
				Member:        l.member,
				Broker:        key.broker,
				Queue:         key.queue,
				DeliveryTimes: t.earlier,
			})
		}

		clear(l.times)
		return l.spansEnded
	})
	return all
}
