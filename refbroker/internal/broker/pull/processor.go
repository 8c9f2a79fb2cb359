package pull

import (
	"log/slog"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Processor uses.
type Deps struct {
	Config  *conf.Live[config.Config]
	Log     *slog.Logger
	Store   *store.Store
	Topics  *meta.Topics
	Groups  *meta.Groups
	Offsets *meta.Offsets
	Filters *meta.Filters
	Stats   *stats.Stats
	Role    *role.State
	Routes  *peers.Routes
	Clients *clients.Registry
	Stop    <-chan struct{}      // closed when the broker stops
	OnHold  func(*remoting.Conn) // called after a request was held; its connection may have closed meanwhile
}

// Processor serves pulls and the requests about consumer and queue offsets.
type Processor struct {
	Deps
	holds *heldPulls
	cold  *coldReads
}

// New returns a Processor. Held pulls time out only while Run is running.
func New(d Deps) *Processor {
	held := newHeldPulls(d.Store, d.Config.Get)
	return &Processor{d, held, &coldReads{
		Deps:    d,
		holds:   held,
		readers: map[string]protocol.ColdReads{},
		limits:  map[string]int64{},
		adapted: map[string]int64{},
	}}
}

// Handlers returns the request handlers by code.
func (p *Processor) Handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodePullMessage:                 p.pull,
		protocol.CodeLitePullMessage:             p.pull,
		protocol.CodeUpdateConsumerOffset:        p.updateConsumerOffset,
		protocol.CodeQueryConsumerOffset:         p.queryConsumerOffset,
		protocol.CodeSearchOffsetByTimestamp:     p.queryQueueOffset,
		protocol.CodeGetMaxOffset:                p.queryQueueOffset,
		protocol.CodeGetMinOffset:                p.queryQueueOffset,
		protocol.CodeGetEarliestMsgStoreTime:     p.queryQueueOffset,
		protocol.CodeUpdateColdDataFlowCtrConfig: p.cold.updateLimits,
		protocol.CodeRemoveColdDataFlowCtrConfig: p.cold.removeLimit,
		protocol.CodeGetColdDataFlowCtrInfo:      p.cold.getInfo,
		protocol.CodeSetCommitLogReadMode:        remoting.LenientHandler(setReadAhead),
	}
}

// Run times out held pulls and runs the periodic tasks. It returns when the broker stops.
func (p *Processor) Run() {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { task.Every(p.Stop, coldInterval, p.cold.endInterval) })
	wg.Go(func() { task.Every(p.Stop, slowGroupCheckInterval, p.DisableSlowGroups) })
	wg.Go(func() { task.Every(p.Stop, time.Hour, p.CleanMappings) })
	p.holds.run(p.Stop)
}

// OnArrival wakes the held pulls that want a dispatched message. It does not block. After an inline arrival, the caller of
// Store.Dispatch must call RunWoken.
func (p *Processor) OnArrival(a store.Arrival) { p.holds.onArrival(a) }

// RunWoken runs the pulls that inline arrivals have woken, and writes their responses.
func (p *Processor) RunWoken() { p.holds.runInline() }

// IsAwaited reports whether a pull is held for a queue.
func (p *Processor) IsAwaited(topic string, queue int32) bool {
	return p.holds.countFor(queueKey{topic, queue}) > 0
}

// WakeGroup runs a group's held pulls for a queue again, after the group's offset was reset.
func (p *Processor) WakeGroup(k protocol.TopicGroup, queue int32) {
	p.holds.wakeGroup(queueKey{k.Topic, queue}, k.Group)
}

// WakeTopic runs all held pulls for a topic again.
func (p *Processor) WakeTopic(topic string) { p.holds.wakeTopic(topic) }

// HeldCount returns the number of held pulls.
func (p *Processor) HeldCount() int64 { return p.holds.count.Load() }

// DropOrphans ends the held pulls whose connection has closed.
func (p *Processor) DropOrphans() { p.holds.dropOrphans() }

// Close responds to all held pulls. Later pulls are not held.
func (p *Processor) Close() { p.holds.close() }
