package send

import (
	"log/slog"

	"rmqbench/refbroker/internal/broker/acl"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/delay"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Processor uses.
type Deps struct {
	Config    *conf.Live[config.Config]
	Log       *slog.Logger
	Store     *store.Store
	Timer     *timer.Timer // nil with timerWheelEnable=false
	Topics    *meta.Topics
	Groups    *meta.Groups
	Stats     *stats.Stats
	Metrics   *stats.Metrics // nil without an exporter
	Role      *role.State
	ACL       *acl.Manager
	Registrar *peers.Registrar
	Clients   *clients.Registry
	Locks     *clients.QueueLocks
	Writer    *put.Writer
	Delay     *delay.Service
	Txn       *txn.Service
	Deliver   func() // calls Store.Dispatch, and responds to the pulls that the dispatch has woken
}

// Processor serves the requests that store a client's message. It has no state of its own.
type Processor struct{ Deps }

// New returns a Processor.
func New(d Deps) *Processor { return &Processor{d} }

// Handlers returns the request handlers by code.
func (p *Processor) Handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeSendMessage:         p.send,
		protocol.CodeSendMessageV2:       p.send,
		protocol.CodeSendBatchMessage:    p.send,
		protocol.CodeConsumerSendMsgBack: p.sendBack,
		protocol.CodeRecallMessage:       remoting.HeaderHandler(p.recall),
		protocol.CodeSendReplyMessage:    p.sendReply,
		protocol.CodeSendReplyMessageV2:  p.sendReply,
	}
}
