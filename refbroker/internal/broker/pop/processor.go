package pop

import (
	"log/slog"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Processor uses.
type Deps struct {
	Config  *conf.Live[config.Config]
	Log     *slog.Logger
	FS      vfs.FS
	Store   *store.Store
	Timer   *timer.Timer // nil with timerWheelEnable=false
	Topics  *meta.Topics
	Groups  *meta.Groups
	Offsets *meta.Offsets
	Filters *meta.Filters
	Stats   *stats.Stats
	Metrics *stats.Metrics // nil without an exporter
	Role    *role.State
	Client  peers.Client
	Routes  *peers.Routes
	Clients *clients.Registry
	Writer  *put.Writer
	Started time.Time
	OnHold  func(*remoting.Conn) // called after a request was held; its connection may have closed meanwhile
}

// Processor serves POP requests and, on a master, redelivers unacknowledged messages.
type Processor struct {
	Deps
	queues            *queueTable
	orders            *orderInfoTable
	heldPops          *waitTable
	heldNotifications *waitTable                 // held NOTIFICATION requests
	revivers          atomic.Pointer[[]*reviver] // nil while another broker reads the revive topic
}

// New returns a Processor. Call RestoreOrderInfo before it serves requests.
func New(d Deps) *Processor {
	p := &Processor{Deps: d, queues: newQueueTable(d.Config.Get())}
	p.heldPops, p.heldNotifications = newWaitTable(p, false), newWaitTable(p, true)
	p.orders = newOrderInfoTable(d.FS, d.Config.Get(), p.hasQueue, p.onOrderExpired)
	return p
}

// Handlers returns the request handlers by code.
func (p *Processor) Handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodePopMessage:                 p.pop,
		protocol.CodeCancelPop:                  remoting.HeaderHandler(p.cancelPop),
		protocol.CodePeekMessage:                p.peek,
		protocol.CodeNotification:               p.notification,
		protocol.CodePollingInfo:                p.pollingInfo,
		protocol.CodeAckMessage:                 p.ackHandler((*ackCall).ackMessage),
		protocol.CodeBatchAckMessage:            p.ackHandler((*ackCall).ackBatch),
		protocol.CodeChangeMessageInvisibleTime: p.ackHandler((*ackCall).changeInvisible),
	}
}

// Start redelivers unacknowledged messages for as long as the tenure lasts. It needs the timer.
func (p *Processor) Start(tenure *role.Tenure) {
	p.queues.resetInFlight()
	tenure.Go(p.runRevive)
}

// RestoreOrderInfo sets the order info that LoadOrderInfo has read.
func (p *Processor) RestoreOrderInfo(f *protocol.PopOrderTable) { p.orders.restore(f) }

// SaveOrderInfo writes consumerOrderInfo.json if it has changed.
func (p *Processor) SaveOrderInfo() error { return p.orders.save() }

// CleanOrderInfo removes order info that is old, or whose queue or group was deleted.
func (p *Processor) CleanOrderInfo() { p.orders.clean() }

// DropOrderInfo removes the order info of the pairs that match.
func (p *Processor) DropOrderInfo(match func(protocol.TopicGroup) bool) { p.orders.drop(match) }

// DropQueues forgets the queues of the pairs that match. After it returns, no earlier pop moves their offsets.
func (p *Processor) DropQueues(match func(protocol.TopicGroup) bool) { p.queues.drop(match) }

// Consumers returns the topics, including retry topics, that each group has popped from.
func (p *Processor) Consumers() map[protocol.TopicGroup]bool { return p.queues.consumers() }

// InFlight returns how many messages of a queue the group has popped and not acknowledged.
func (p *Processor) InFlight(k QueueKey) int64 { return p.queues.inFlight(k) }

// WakeQueue wakes held pops that could read from a queue, for example after an offset reset.
func (p *Processor) WakeQueue(k QueueKey) { p.heldPops.wakeQueue(k) }

// HeldCount returns the number of held pops and notification requests.
func (p *Processor) HeldCount() int64 {
	return p.heldPops.count.Load() + p.heldNotifications.count.Load()
}

// DropOrphans ends the held requests whose connection has closed.
func (p *Processor) DropOrphans() {
	p.heldPops.dropOrphans()
	p.heldNotifications.dropOrphans()
}

// ReviveLag is how far the reader of one revive queue is behind.
type ReviveLag struct {
	Queue   int32
	Records int64 // not read yet
	Millis  int64 // how long the first checkpoint is overdue
}

// ReviveLags returns the lag of each revive queue, or nil if this broker does not read them.
func (p *Processor) ReviveLags() (lags []ReviveLag) {
	if all := p.revivers.Load(); all != nil {
		for _, v := range *all {
			end := p.Store.MaxOffset(p.Topics.ReviveTopic(), v.queue)
			lags = append(lags, ReviveLag{v.queue, max(0, end-v.read.Load()), v.behind.Load()})
		}
	}
	return lags
}

// OnArrival wakes the held requests that may want a dispatched message. It does not block.
func (p *Processor) OnArrival(a store.Arrival) {
	if p.HeldCount() > 0 {
		p.wakeForArrival(a) // a separate function, because the argument escapes to the heap there
	}
}

func (p *Processor) wakeForArrival(a store.Arrival) {
	p.heldPops.arrived(&a)
	p.heldNotifications.arrived(&a)
}

// IsAwaited reports whether a message of a topic may wake a held request.
func (p *Processor) IsAwaited(topic string) bool {
	return p.heldPops.hasTopic(topic) || p.heldNotifications.hasTopic(topic)
}

// Close responds to all held requests. Later requests are not held.
func (p *Processor) Close() {
	p.heldPops.close()
	p.heldNotifications.close()
	p.orders.close()
}

// hasQueue reports whether a queue and a group still exist.
func (p *Processor) hasQueue(k QueueKey) bool {
	t := p.Topics.Get(k.Topic)
	return t != nil && k.Queue < t.ReadQueueNums && p.Groups.Get(k.Group) != nil
}

// onOrderExpired wakes the requests for a queue whose last ordered pop has timed out.
func (p *Processor) onOrderExpired(k QueueKey) {
	if p.Config.Get().NotifyAfterPopOrder {
		p.heldPops.wakeQueue(k)
		p.heldNotifications.wakeQueue(k)
	}
}
