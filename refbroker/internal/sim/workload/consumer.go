package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/task"
	"rmqbench/workloads/driver"
)

// Group is a consumer group, named after the way in which it consumes.
type Group string

// The groups.
const (
	Push    Group = "push"    // handles messages concurrently, and commits every second
	Pull    Group = "pull"    // commits after each batch
	Orderly Group = "orderly" // locks its queues
	Pop     Group = "pop"
)

var modes = map[Group]driver.Mode{Push: driver.Push, Pull: driver.Pull, Orderly: driver.Orderly, Pop: driver.Pop}

const (
	maxLifetime    = time.Minute     // of a member, after which it leaves its group and joins again
	crashShare     = 0.2             // of the deliveries that fail: the member crashes before it has finished
	crashDelay     = time.Second / 2 // from such a delivery to the crash, while the member finishes later messages
	closeTimeout   = 3 * time.Second
	offsetInterval = 3 * time.Second
)

var errNotProcessed = errors.New("the message was not processed")

// member is one life of a consumer. The next life has the same client id, like a process that is restarted.
type member struct {
	w       *Workload
	host    string
	group   Group
	rand    *rand.Rand    // guarded by Workload.mu
	crashed chan struct{} // notified by a handler that will not finish
	closed  chan struct{}
}

// runMember keeps a member of a group running on a host until Close.
func (w *Workload) runMember(d driver.Driver, host string, g Group) {
	r := w.newRand(host + string(g))
	for task.Sleep(w.ctx.Done(), drawDuration(r, 2*retryPause)) {
		m := &member{w, host, g, rand.New(rand.NewPCG(r.Uint64(), 0)), make(chan struct{}, 1), make(chan struct{})}
		m.run(d, drawDuration(r, maxLifetime))
	}
}

func (m *member) run(d driver.Driver, lifetime time.Duration) {
	defer close(m.closed)

	c, err := d.NewConsumer(m.w.ctx, driver.ConsumerConfig{
		Group:     string(m.group),
		Instance:  m.host,
		Topic:     Topic,
		Mode:      modes[m.group],
		Threads:   2,
		Invisible: m.w.Mix.InvisibleTime,
		Handle:    m.handle,
	})
	if err != nil {
		m.w.Log.Debug("a member cannot join its group", "node", m.host, "err", err)
		return
	}

	ctx, cancel := context.WithTimeout(m.w.ctx, m.awaitEnd(lifetime))
	defer cancel()

	_ = c.Close(ctx) // the history has the commits that failed
}

// awaitEnd waits for the end of this life, and returns how much time the member gets to leave its group.
func (m *member) awaitEnd(lifetime time.Duration) time.Duration {
	for expired := time.After(lifetime); ; {
		select {
		case <-expired:
			if !m.w.draining.Load() {
				return closeTimeout
			}
		case <-m.crashed:
			task.Sleep(m.w.ctx.Done(), crashDelay)
			return 0
		case <-m.w.ctx.Done():
			return 0
		}
	}
}

// handle processes a message, or fails to. After an error the driver asks for a retry. After a crash the broker hears
// nothing, and has to deliver the message again by itself.
func (m *member) handle(r *driver.Received) error {
	w := m.w
	message := identify(r.Body, r.Key)
	message.Queue = history.Queue{Topic: Topic, Broker: r.Broker, ID: int(r.Queue)}
	message.Retry = r.Retry
	if !r.Retry {
		message.Offset = r.Offset
	}

	op := history.Op{
		Kind:     history.Consume,
		Client:   m.host,
		Group:    string(m.group),
		Start:    w.now(),
		Outcome:  history.OK,
		Offset:   history.NoOffset,
		Messages: []history.Message{message},
	}

	w.mu.Lock()
	chance := m.rand.Float64()
	if r.Attempt == 0 && chance < w.Mix.FailRate && !w.draining.Load() {
		op.Outcome = history.Fail
	}
	w.record(&op)
	w.mu.Unlock()

	if op.Outcome == history.OK {
		return nil
	}
	if chance < w.Mix.FailRate*crashShare {
		task.Notify(m.crashed)
		<-m.closed
	}
	return errNotProcessed
}

// queryOffsets asks the masters for the committed offsets, so that the history has them.
func (w *Workload) queryOffsets() {
	ctx, cancel := context.WithTimeout(w.ctx, offsetInterval)
	defer cancel()
	for _, g := range w.Mix.Groups {
		if g != Pop {
			_, _ = w.admin.Positions(ctx, string(g), Topic) // the tap records responses and failures
		}
	}
}
