package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// relay is the proxy's second port, for remoting clients. They use the proxy as their
// name server. It tells them its own address as that of every broker, and forwards
// their requests.
//
// The proxy has separate connections to the brokers for each client. So brokers see each
// client as if it had connected itself: they know who consumes, who has locked a queue, and
// whom to ask about a transaction.
type relay struct {
	p      *Proxy
	server *remoting.Server
	client *remoting.Client
	addr   netip.AddrPort
}

// relaying handles a request of a client, until ctx ends.
type relaying func(s *session, ctx context.Context, r *remoting.Request)

// Requests that name their broker.
var relayed = []protocol.RequestCode{
	protocol.CodePullMessage, protocol.CodeLitePullMessage, protocol.CodePopMessage, protocol.CodeAckMessage, protocol.CodeBatchAckMessage,
	protocol.CodeChangeMessageInvisibleTime, protocol.CodeConsumerSendMsgBack, protocol.CodeEndTransaction, protocol.CodeRecallMessage,
	protocol.CodeUpdateConsumerOffset, protocol.CodeQueryConsumerOffset, protocol.CodeSearchOffsetByTimestamp, protocol.CodeGetMaxOffset,
	protocol.CodeGetMinOffset, protocol.CodeGetEarliestMsgStoreTime, protocol.CodeSendReplyMessage, protocol.CodeSendReplyMessageV2,
}

// Requests that brokers send to clients.
var fromBrokers = []protocol.RequestCode{
	protocol.CodeCheckTransactionState, protocol.CodeNotifyConsumerIDsChanged, protocol.CodeResetConsumerClientOffset,
	protocol.CodeGetConsumerStatusFromClient, protocol.CodeGetConsumerRunningInfo, protocol.CodeConsumeMessageDirectly,
	protocol.CodePushReplyMessageToClient,
}

const (
	relayWorkers = 4096        // many, because they mostly wait, and exist only while there is work
	relayEnd     = time.Second // how long Close waits for running requests; pulls take longer, and clients repeat them elsewhere
	// relayPatience is how long the proxy waits for a broker's answer to a client's
	// request. After 3 s the client would close its connection, which here is the one
	// to all brokers.
	relayPatience = 2500 * time.Millisecond
	lockPatience  = 800 * time.Millisecond // clients wait for 1 s
	pollPatience  = 5 * time.Second        // added to the time that a poll may wait, because brokers may answer this much later
	longestPoll   = 5 * time.Minute
	// backPatience is longer than any broker waits. It only prevents requests from
	// staying for ever.
	backPatience = 5 * time.Minute
)

// startRelay serves remoting clients. encrypted and who are for the connections to brokers.
// If who is nil, requests are forwarded with the client's signature.
func (p *Proxy) startRelay(encrypted *tls.Config, who *protocol.Credentials) error {
	if p.config.RemotingListenPort < 0 {
		return nil
	}
	options := remoting.ServerOptions{Hooks: p.config.Hooks, Log: p.log, TLS: p.front.mode, TLSConfig: p.front.config.Clone(), Budget: p.budget}
	if options.TLSConfig != nil {
		options.TLSConfig.NextProtos = nil // of gRPC
	}
	upstream := remoting.ClientOptions{Network: p.config.Hooks.Network, Log: p.log, TLS: encrypted, Credentials: who, Budget: p.budget}
	r := &relay{p: p, server: remoting.NewServer(options), client: remoting.NewClient(upstream)}
	p.relay = r
	all := remoting.NewPool("relay", relayWorkers, 10_000)
	r.handle(all, (*session).forward, relayed...)
	r.handle(all, (*session).send, protocol.CodeSendMessage, protocol.CodeSendMessageV2, protocol.CodeSendBatchMessage)
	r.handle(all, (*session).lock, protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ)
	r.handle(all, (*session).queryAssignment, protocol.CodeQueryAssignment)
	r.handle(all, (*session).toAny, protocol.CodeCheckClientConfig)
	r.handle(all, (*session).connections, protocol.CodeGetConsumerConnectionList)
	r.handle(all, (*session).route, protocol.CodeGetRouteInfoByTopic)
	// These wait for the slowest broker, so they have a pool of their own.
	slow := remoting.NewPool("relay to all", relayWorkers, 10_000)
	r.handle(slow, (*session).toAll, protocol.CodeHeartBeat, protocol.CodeUnregisterClient)
	r.handle(slow, (*session).members, protocol.CodeGetConsumerListByGroup)
	for _, code := range fromBrokers {
		r.client.Handle(code, func(r *remoting.Request) { r.Conn.Value().(*session).back(r) })
	}
	r.server.OnConnect(r.meet)
	var err error
	r.addr, err = r.server.Listen(net.JoinHostPort(p.config.BindAddress, strconv.Itoa(p.config.RemotingListenPort)))
	return err
}

func (r *relay) handle(pool *remoting.Pool, f relaying, codes ...protocol.RequestCode) {
	for _, code := range codes {
		r.server.Handle(code, func(q *remoting.Request) {
			ctx, cancel := context.WithDeadline(context.Background(), q.Arrived.Add(r.patience(&q.Command)))
			defer cancel()
			if err := r.p.admitRemoting(ctx, q); err != nil {
				q.Error(protocol.RespNoPermission, err.Error())
				return
			}
			f(q.Conn.Value().(*session), ctx, q)
		}, remoting.On(pool))
	}
}

// patience returns how long the proxy waits for a broker's answer to a request.
func (r *relay) patience(cmd *protocol.Command) time.Duration {
	poll := int64(0)
	switch cmd.Code {
	case protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ:
		return min(lockPatience, r.p.relayPatience)
	case protocol.CodePullMessage, protocol.CodeLitePullMessage:
		var h protocol.PullMessageRequestHeader
		if _ = h.Decode(cmd.Fields); h.SysFlag&protocol.PullSuspend != 0 { // the broker rejects a malformed header
			poll = h.SuspendTimeoutMillis
		}
	case protocol.CodePopMessage:
		var h protocol.PopMessageRequestHeader
		_ = h.Decode(cmd.Fields) // likewise
		poll = h.PollTime
	default:
		return r.p.relayPatience
	}
	return min(max(ms(poll), 0), longestPoll) + pollPatience + r.p.relayPatience
}

// RemotingAddr returns the address for remoting clients, host:port.
func (p *Proxy) RemotingAddr() string { return p.relay.addr.String() }

func (r *relay) close(ctx context.Context) error {
	if r == nil {
		return nil
	}
	err := r.server.Shutdown(ctx)
	r.client.Close()
	if errors.Is(err, context.DeadlineExceeded) { // clients that wait for messages ask again elsewhere
		return nil
	}
	return err
}

func (r *relay) meet(down *remoting.Conn) {
	s := &session{p: r.p, client: r.client, down: down, up: map[string]*upstream{}, brokers: map[string]bool{}}
	down.SetValue(s)
	down.OnClose(func() { r.p.work.Go(s.close) })
}
