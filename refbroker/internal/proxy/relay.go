package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// relay is the proxy's port for remoting clients (Java: RemotingProtocolServer). They use the proxy as their
// name server. Its routes give the proxy's own address for every broker, and it forwards their requests.
//
// The proxy has separate connections to the brokers for each client. So brokers see each client as if it had
// connected directly: they know who consumes, who has locked a queue, and where to send a transaction check.
type relay struct {
	p      *Proxy
	server *remoting.Server
	client *remoting.Client
	addr   netip.AddrPort
}

// relayHandler handles a request of a client, until ctx ends.
type relayHandler func(s *session, ctx context.Context, r *remoting.Request)

// Requests that name their broker.
var forwardedCodes = []protocol.RequestCode{
	protocol.CodePullMessage, protocol.CodeLitePullMessage, protocol.CodePopMessage, protocol.CodeAckMessage,
	protocol.CodeBatchAckMessage,
	protocol.CodeChangeMessageInvisibleTime, protocol.CodeConsumerSendMsgBack, protocol.CodeEndTransaction,
	protocol.CodeRecallMessage,
	protocol.CodeUpdateConsumerOffset, protocol.CodeQueryConsumerOffset, protocol.CodeSearchOffsetByTimestamp,
	protocol.CodeGetMaxOffset,
	protocol.CodeGetMinOffset, protocol.CodeGetEarliestMsgStoreTime, protocol.CodeSendReplyMessage, protocol.CodeSendReplyMessageV2,
}

// Requests that brokers send to clients.
var brokerRequestCodes = []protocol.RequestCode{
	protocol.CodeCheckTransactionState, protocol.CodeNotifyConsumerIDsChanged, protocol.CodeResetConsumerClientOffset,
	protocol.CodeGetConsumerStatusFromClient, protocol.CodeGetConsumerRunningInfo, protocol.CodeConsumeMessageDirectly,
	protocol.CodePushReplyMessageToClient,
}

const (
	relayWorkers = 4096 // many, because they mostly wait, and exist only while there is work
	// relayShutdownTimeout is how long Close waits for running requests. Pulls take longer, and clients repeat them elsewhere.
	relayShutdownTimeout = time.Second
	// relayTimeout is how long the proxy waits for a broker's response to a client's request. After 3 s the
	// client would close its connection, which here is the one to all brokers.
	relayTimeout = 2500 * time.Millisecond
	lockTimeout  = 800 * time.Millisecond // clients wait for 1 s
	pollGrace    = 5 * time.Second        // added to the polling time, because brokers may respond this much later
	maxPollTime  = 5 * time.Minute
	// clientResponseTimeout is longer than any broker waits for a client. It only keeps requests from staying
	// forever.
	clientResponseTimeout = 5 * time.Minute
)

// startRelay serves remoting clients. upstream is for the connections to brokers. Without
// credentials, requests are forwarded with the client's signature.
func (p *Proxy) startRelay(upstream remoting.ClientOptions) error {
	if p.config.RemotingListenPort < 0 {
		return nil
	}

	options := remoting.ServerOptions{Hooks: p.config.Hooks, Log: p.log, Budget: p.budget}
	options.TLS, options.TLSConfig = p.transport.mode, p.transport.config.Clone()
	if options.TLSConfig != nil {
		options.TLSConfig.NextProtos = nil // "h2" is for the gRPC port
	}

	upstream.Budget = p.budget
	r := &relay{p: p, server: remoting.NewServer(options), client: remoting.NewClient(upstream)}
	p.relay = r
	all := remoting.NewPool("relay", relayWorkers, 10_000)
	r.handle(all, (*session).forward, forwardedCodes...)
	r.handle(all, (*session).send, protocol.CodeSendMessage, protocol.CodeSendMessageV2, protocol.CodeSendBatchMessage)
	r.handle(all, (*session).lock, protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ)
	r.handle(all, (*session).queryAssignment, protocol.CodeQueryAssignment)
	r.handle(all, (*session).forwardToAny, protocol.CodeCheckClientConfig)
	r.handle(all, (*session).connections, protocol.CodeGetConsumerConnectionList)
	r.handle(all, (*session).route, protocol.CodeGetRouteInfoByTopic)

	// These wait for the slowest broker, so they have a pool of their own.
	slow := remoting.NewPool("relay to all", relayWorkers, 10_000)
	r.handle(slow, (*session).forwardToAll, protocol.CodeHeartBeat, protocol.CodeUnregisterClient)
	r.handle(slow, (*session).consumerList, protocol.CodeGetConsumerListByGroup)

	for _, code := range brokerRequestCodes {
		r.client.Handle(code, func(r *remoting.Request) { r.Conn.Value().(*session).forwardToClient(r) })
	}

	r.server.OnConnect(r.startSession)
	r.server.Guard(func(q *remoting.Request) error { // in the reader, so before the session can close
		if q.IsOneway() && r.server.Handles(q.Code) {
			q.Conn.Value().(*session).oneways.Add(1)
		}
		return nil
	})

	var err error
	r.addr, err = r.server.Listen(net.JoinHostPort(p.config.BindAddress, strconv.Itoa(p.config.RemotingListenPort)))
	return err
}

func (r *relay) handle(pool *remoting.Pool, f relayHandler, codes ...protocol.RequestCode) {
	for _, code := range codes {
		r.server.Handle(code, func(q *remoting.Request) {
			s := q.Conn.Value().(*session)
			if q.IsOneway() {
				defer s.oneways.Add(-1)
			}

			ctx, cancel := context.WithDeadline(context.Background(), q.Arrived.Add(r.timeout(&q.Command)))
			defer cancel()

			if err := r.p.authorizeRemoting(ctx, q); err != nil {
				q.Error(protocol.RespNoPermission, err.Error())
				return
			}

			f(s, ctx, q)
		}, remoting.On(pool))
	}
}

// timeout returns how long the proxy waits for a broker's response to a request.
func (r *relay) timeout(cmd *protocol.Command) time.Duration {
	var poll int64
	switch cmd.Code {
	case protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ:
		return min(lockTimeout, r.p.relayTimeout)
	case protocol.CodePullMessage, protocol.CodeLitePullMessage:
		var h protocol.PullMessageRequestHeader
		_ = h.Decode(cmd.Fields)
		if h.SysFlag&protocol.PullSuspend != 0 { // the broker rejects a malformed header
			poll = h.SuspendTimeoutMillis
		}
	case protocol.CodePopMessage:
		var h protocol.PopMessageRequestHeader
		_ = h.Decode(cmd.Fields) // likewise
		poll = h.PollTime
	default:
		return r.p.relayTimeout
	}

	return min(max(ms(poll), 0), maxPollTime) + pollGrace + r.p.relayTimeout
}

// RemotingAddr returns the address for remoting clients, host:port, or "" if the proxy has no port for them.
func (p *Proxy) RemotingAddr() string {
	if p.relay == nil {
		return ""
	}
	return p.relay.addr.String()
}

func (r *relay) close() {
	ctx, cancel := context.WithTimeout(context.Background(), relayShutdownTimeout)
	defer cancel()
	r.server.Shutdown(ctx) //nolint:errcheck // only the timeout; clients repeat their long polls elsewhere
	r.client.Close()
}

func (r *relay) startSession(down *remoting.Conn) {
	s := &session{p: r.p, client: r.client, down: down, up: map[string]*upstream{}, brokers: map[string]bool{}}
	down.SetValue(s)
	down.OnClose(func() { r.p.work.Go(s.close) })
}

// session is a client of the relay, with its connections to the brokers.
type session struct {
	p      *Proxy
	client *remoting.Client
	down   *remoting.Conn // to the client

	oneways atomic.Int64 // one-way requests that have been read and not forwarded yet
	closed  atomic.Bool  // no more connections to brokers are made

	mu            sync.Mutex
	up            map[string]*upstream // by address
	brokers       map[string]bool      // names that the client knows
	user          string               // access key of its last heartbeat
	lastHeartbeat *protocol.Command    // nil: none, or the client has unregistered since
}

// upstream is a client's connection to a broker.
type upstream struct {
	ready chan struct{} // closed when conn or err is set
	conn  *remoting.Conn
	err   error
}

// close closes the client's connections to brokers, which tells them that the client is gone. It first waits up to
// relayTimeout until the one-way requests are written: client-go commits its offsets that way and closes at once.
func (s *session) close() {
	ctx, cancel := context.WithTimeout(s.p.running, s.p.relayTimeout)
	defer cancel()

	wait := func(busy func() bool) {
		for busy() && task.Sleep(ctx.Done(), time.Millisecond) {
		}
	}

	wait(func() bool { return s.oneways.Load() > 0 })
	s.closed.Store(true)

	s.mu.Lock()
	all := slices.Collect(maps.Values(s.up))
	clear(s.up)
	s.mu.Unlock()

	for _, u := range all {
		<-u.ready
		if u.err == nil {
			wait(func() bool { return u.conn.Pending() > 0 && !u.conn.Closed() })
			u.conn.Close()
		}
	}
}

// conn returns the client's connection to an address.
func (s *session) conn(ctx context.Context, addr string) (*remoting.Conn, error) {
	for {
		u := s.upstream(addr)
		select {
		case <-u.ready:
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w", addr, remoting.ErrTimeout)
		}

		if u.err == nil && !u.conn.Closed() {
			return u.conn, nil
		}

		s.mu.Lock()
		if s.up[addr] == u {
			delete(s.up, addr)
		}
		s.mu.Unlock()

		if u.err != nil { // otherwise the connection has closed: dial again
			return nil, u.err
		}
	}
}

// upstream finds or makes the connection to an address.
func (s *session) upstream(addr string) *upstream {
	s.mu.Lock()
	defer s.mu.Unlock()

	u := s.up[addr]
	if u == nil {
		u = &upstream{ready: make(chan struct{})}
		s.up[addr] = u
		go s.dial(addr, u)
	}

	return u
}

func (s *session) dial(addr string, u *upstream) {
	defer close(u.ready)

	ctx, cancel := context.WithTimeout(context.Background(), s.p.requestTimeout)
	defer cancel()

	if u.conn, u.err = s.client.Dial(ctx, addr); u.err != nil {
		return
	}

	u.conn.SetValue(s)

	if s.closed.Load() { // close may have missed this connection
		u.conn.Close()
		u.err = remoting.ErrClosed
		return
	}

	s.replayHeartbeat(ctx, addr, u.conn)
}

// replayHeartbeat repeats the client's last heartbeat on a new connection to a broker. Clients do not notice
// that a broker has restarted, or that another one is master now. Until their next heartbeat, half a minute
// later, the broker would reject their pulls and leave them out of the rebalance.
func (s *session) replayHeartbeat(ctx context.Context, addr string, c *remoting.Conn) {
	s.mu.Lock()
	beat := s.lastHeartbeat
	s.mu.Unlock()

	if beat == nil || s.down.Closed() {
		return
	}
	if _, err := c.Invoke(ctx, beat); err != nil {
		s.p.log.Debug("cannot replay a client's heartbeat", "broker", addr, "err", err)
	}
}

// rememberHeartbeat keeps a heartbeat for replayHeartbeat. An UNREGISTER_CLIENT request makes the last one
// obsolete.
func (s *session) rememberHeartbeat(r *remoting.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastHeartbeat = nil
	if r.Code == protocol.CodeHeartBeat && len(r.Body) <= maxSettingsBytes {
		s.lastHeartbeat = &r.Command
	}
}

// brokerOf returns the name of the broker for a request. If the request does not name it, brokerOf returns the
// only possible broker, or "" if there are several. An error means that the name servers did not respond.
func (s *session) brokerOf(ctx context.Context, r *remoting.Request) (string, error) {
	if name := firstOf(r.Fields, "bname", "n"); name != "" {
		return name, nil
	}

	if r.Code == protocol.CodeEndTransaction { // see forwardToClient
		if h, known := s.p.halfMessages.take(halfKey{transaction: firstOf(r.Fields, "transactionId")}); known && h.broker != "" {
			return h.broker, nil
		}
	}

	var names []string
	var unknown error
	if topic := firstOf(r.Fields, "topic", "b", "originTopic"); topic != "" {
		rt, err := s.p.routes.get(ctx, topic)
		if err == nil {
			names = rt.brokers()
		} else if !isNotFound(err) {
			unknown = err
		}
	}

	if len(names) == 0 {
		var err error
		if names, err = s.knownBrokers(ctx); err != nil {
			unknown = err
		}
	}

	if len(names) != 1 {
		return "", unknown
	}
	return names[0], nil
}

// firstOf returns the first field that is not empty.
func firstOf(fields protocol.Fields, keys ...string) string {
	for _, key := range keys {
		if v, _ := fields.Get(key); v != "" {
			return v
		}
	}
	return ""
}

// forward sends a request to its broker, and the response back to the client.
func (s *session) forward(ctx context.Context, r *remoting.Request) {
	name, err := s.brokerOf(ctx, r)
	switch {
	case err != nil:
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy cannot find the broker of the request: %v", err))
	case name == "":
		r.Error(protocol.RespVersionNotSupported, "Request doesn't have field bname")
	default:
		if !s.p.rejectUnauthorizedOffset(ctx, r, name) {
			s.forwardTo(ctx, name, r)
		}
	}
}

func (s *session) forwardTo(ctx context.Context, name string, r *remoting.Request) {
	c, err := s.brokerConn(ctx, name)
	if err == nil && r.IsOneway() {
		if err = c.Oneway(&r.Command); err == nil {
			r.Ignore()
			return
		}
	}

	if err == nil {
		left := max(timeLeft(ctx, 0), time.Millisecond)
		err = c.Go(&r.Command, left, func(response *protocol.Command, err error) { s.reply(name, r, response, err) })
	}
	if err != nil {
		s.reply(name, r, nil, err)
	}
}

// reply sends a broker's response, or the error, to the client.
func (s *session) reply(name string, r *remoting.Request, response *protocol.Command, err error) {
	if err != nil {
		s.p.refreshRoutesOnError(err, name)
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy got no response from %s: %v", name, err))
		return
	}

	if slices.Contains(staleRouteCodes, response.Status) {
		s.p.routes.refreshAsync(name)
	}
	if r.Code == protocol.CodePopMessage && response.Status == protocol.RespSuccess && s.down.Closed() {
		s.releasePopped(name, r, response)
	}

	r.Reply(response)
}

// releasePopped releases the messages of a pop whose client has left while its connection to the broker was still open.
func (s *session) releasePopped(name string, r *remoting.Request, response *protocol.Command) {
	var h protocol.PopMessageRequestHeader
	_ = h.Decode(r.Fields) // the broker has accepted it
	h.BrokerName = name
	var out protocol.PopMessageResponseHeader
	_ = protocol.DecodeHeader(response.Fields, &out) // a copy, because the response is recycled; without it no message is decoded
	kept := &protocol.Command{Fields: protocol.HeaderFields(&out), Body: slices.Clone(response.Body)}
	s.p.spawn(func() {
		messages, _ := s.p.decodePopped(&h, kept) // after an error it has released them
		s.p.releaseMessages(messages, &h, 0)
	})
}

// brokerConn returns the client's connection to a broker: to the master or, if there is none, to a slave.
func (s *session) brokerConn(ctx context.Context, name string) (*remoting.Conn, error) {
	rt, err := s.p.relayRoute(ctx, name)
	if err != nil {
		return nil, err
	}

	addr := rt.anyAddr(name)
	if addr == "" {
		return nil, fmt.Errorf("the broker %s has no address", name)
	}
	return s.conn(ctx, addr)
}

// send is forward for sends. It rejects messages of a type that the topic does not accept.
func (s *session) send(ctx context.Context, r *remoting.Request) {
	var h protocol.SendMessageRequestHeader
	_ = h.DecodeOf(r.Code, r.Fields) // the broker rejects a malformed header

	if h.Topic != "" {
		if rt, err := s.p.routes.get(ctx, h.Topic); err == nil {
			s.addKnownBrokers(rt) // these brokers need the client's heartbeats, to send it transaction checks
		}
	}

	if h.Topic != "" {
		err := s.p.checkType(ctx, h.Topic, typeOf(h.Properties))
		if rejection, ok := errors.AsType[*statusError](err); ok {
			r.Error(protocol.RespMessageIllegal, rejection.message)
			return
		}
	}

	s.forward(ctx, r)
}

// lock sends a request to the broker of the queues in its body.
func (s *session) lock(ctx context.Context, r *remoting.Request) {
	var body protocol.LockBatchBody
	if err := protocol.UnmarshalRequest(r.Body, &body); err != nil || len(body.MQSet) == 0 {
		r.Error(protocol.RespSystemError, "the request names no queue")
		return
	}
	s.forwardTo(ctx, body.MQSet[0].BrokerName, r)
}

// queryAssignment forwards QUERY_ASSIGNMENT, which Java's push consumer needs before it pops, to
// a broker of the topic in its body. The broker is chosen at random, as the client would choose it.
func (s *session) queryAssignment(ctx context.Context, r *remoting.Request) {
	var body protocol.QueryAssignmentBody
	if r.FailOn(protocol.UnmarshalRequest(r.Body, &body)) {
		return
	}

	rt, err := s.p.routes.get(ctx, body.Topic)
	if err == nil && len(rt.data.BrokerDatas) == 0 {
		err = fmt.Errorf("no broker has %s", body.Topic)
	}
	if err != nil {
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy cannot find the broker of the request: %v", err))
		return
	}

	names := rt.brokers()
	s.forwardTo(ctx, names[rand.IntN(len(names))], r)
}

// knownBrokers returns the names of the brokers in the client's routes. If the client got its routes on another
// connection, it returns all brokers.
func (s *session) knownBrokers(ctx context.Context) ([]string, error) {
	s.mu.Lock()
	names := sortedKeys(s.brokers)
	s.mu.Unlock()

	if len(names) > 0 {
		return names, nil
	}

	rt, err := s.p.cluster(ctx)
	if err != nil {
		return nil, err
	}
	return rt.brokers(), nil
}

func (s *session) addKnownBrokers(rt *route) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range rt.data.BrokerDatas {
		s.brokers[rt.data.BrokerDatas[i].BrokerName] = true
	}
}

// forwardToAll sends a request to all brokers that the client knows. The response is the first success, if
// there is one.
func (s *session) forwardToAll(ctx context.Context, r *remoting.Request) {
	if r.Code == protocol.CodeHeartBeat { // first: a broker may send a check as soon as it has the heartbeat
		s.mu.Lock()
		s.user = strings.Clone(firstOf(r.Fields, protocol.FieldAccessKey))
		s.mu.Unlock()
	}

	s.addSubscribedBrokers(ctx, r)
	responses, err := s.invokeAll(ctx, r)
	s.rememberHeartbeat(r)
	if r.FailOn(err) {
		return
	}

	succeeded := slices.IndexFunc(responses, func(a *protocol.Command) bool { return a.Status == protocol.RespSuccess })
	response := responses[max(succeeded, 0)]

	// A broker's response fields allow later heartbeats to omit the subscriptions. Another broker that restarts
	// would then not get them.
	response.Fields = nil
	r.Reply(response)
}

// invokeAll sends a request to all brokers that the client knows, and returns at least one response, or an error.
func (s *session) invokeAll(ctx context.Context, r *remoting.Request) ([]*protocol.Command, error) {
	names, err := s.knownBrokers(ctx)
	if err != nil {
		return nil, err
	}

	responses := make([]*protocol.Command, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { responses[i], _ = s.invoke(ctx, name, r) })
	}

	wg.Wait()
	responses = slices.DeleteFunc(responses, func(a *protocol.Command) bool { return a == nil })
	if len(responses) == 0 {
		return nil, errors.New("no broker responds to the proxy")
	}

	return responses, nil
}

// consumerList handles GET_CONSUMER_LIST_BY_GROUP. Consumers rebalance by this list, so all must get the same
// one. It is the union over the client's brokers, because a broker that only some members use knows only those.
func (s *session) consumerList(ctx context.Context, r *remoting.Request) {
	responses, err := s.invokeAll(ctx, r)
	if r.FailOn(err) {
		return
	}

	var ids []string
	for _, a := range responses {
		var list protocol.ConsumerList
		if a.Status == protocol.RespSuccess && protocol.Unmarshal(a.Body, &list) == nil {
			ids = append(ids, list.ConsumerIDList...)
		}
	}

	if len(ids) == 0 {
		r.Reply(responses[0])
		return
	}

	slices.Sort(ids)
	r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ConsumerList{ConsumerIDList: slices.Compact(ids)})})
}

// addSubscribedBrokers finds the brokers for a consumer that has reconnected, because it will not query its
// routes again soon.
func (s *session) addSubscribedBrokers(ctx context.Context, r *remoting.Request) {
	var beat protocol.HeartbeatData
	if r.Code != protocol.CodeHeartBeat || protocol.UnmarshalRequest(r.Body, &beat) != nil {
		return
	}

	for _, c := range beat.ConsumerDataSet {
		for _, sub := range c.SubscriptionDataSet {
			if ctx.Err() != nil { // there may be any number, and each unknown one is a request to the name servers
				return
			}
			if rt, err := s.p.routes.get(ctx, sub.Topic); err == nil {
				s.addKnownBrokers(rt)
			}
		}
	}
}

// forwardToAny replies with the result of invokeAny.
func (s *session) forwardToAny(ctx context.Context, r *remoting.Request) {
	response, err := s.invokeAny(ctx, r)
	if response == nil {
		r.Error(protocol.RespSystemError, fmt.Sprintf("the proxy has no broker for the request: %v", err))
		return
	}
	r.Reply(response)
}

// invokeAny tries the brokers that the client knows in order, until one returns success. Otherwise it returns
// the last response, or nil if there was none.
func (s *session) invokeAny(ctx context.Context, r *remoting.Request) (response *protocol.Command, err error) {
	names, err := s.knownBrokers(ctx)
	for _, name := range names {
		half, cancel := context.WithTimeout(ctx, timeLeft(ctx, 0)/2) // leaves time for the next broker
		received, failed := s.invoke(half, name, r)
		cancel()
		if failed != nil {
			err = failed
			continue
		}

		response = received
		if response.Status == protocol.RespSuccess {
			break
		}
	}

	return response, err
}

func (s *session) invoke(ctx context.Context, name string, r *remoting.Request) (response *protocol.Command, err error) {
	c, err := s.brokerConn(ctx, name)
	if err == nil {
		response, err = c.Invoke(ctx, &r.Command)
	}
	s.p.refreshRoutesOnError(err, name)
	return response, err
}

// route replies with the route of a topic, in which all brokers have the proxy's address.
func (s *session) route(ctx context.Context, r *remoting.Request) {
	var h protocol.GetRouteInfoRequestHeader
	_ = h.Decode(r.Fields) // no field is required, and a malformed one counts as absent
	rt, err := s.p.relayRoute(ctx, h.Topic)
	if rejection, ok := errors.AsType[*protocol.ResponseError](err); ok {
		r.Error(rejection.Code, rejection.Remark)
		return
	}
	if r.FailOn(err) {
		return
	}

	s.addKnownBrokers(rt)
	data := rt.data
	access := s.accessAddr()
	data.BrokerDatas = slices.Clone(data.BrokerDatas)
	for i := range data.BrokerDatas {
		addrs := map[int64]string{}
		for id := range data.BrokerDatas[i].BrokerAddrs {
			addrs[id] = access
		}
		data.BrokerDatas[i].BrokerAddrs = addrs
	}

	r.Reply(&protocol.Command{Body: data.Marshal(r.Version >= protocol.VersionStandardJSON || h.AcceptStandardJSONOnly)})
}

// accessAddr returns the address at which clients reach the relay: the one in the settings, or
// else the one to which this client is connected.
func (s *session) accessAddr() string {
	host := cmp.Or(s.p.config.RemotingAccessAddr, s.p.config.LocalServeAddr)
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	if host == "" {
		host = s.down.Local().Addr().String()
	}
	return net.JoinHostPort(host, strconv.Itoa(int(s.p.relay.addr.Port())))
}

// forwardToClient sends a broker's request to the client, and the response back to the broker.
func (s *session) forwardToClient(r *remoting.Request) {
	if r.Code == protocol.CodeCheckTransactionState {
		if !s.canReceiveCheck(r) {
			r.Error(protocol.RespNoPermission, "the client of the proxy may not send to the topic of the message")
			return
		}
		// client-go does not name the broker in the END_TRANSACTION that follows.
		s.p.halfMessages.add(halfKey{transaction: firstOf(r.Fields, "transactionId")}, halfMessage{broker: firstOf(r.Fields, "bname")})
	}

	r.Fields = r.Fields.Unsigned() // Java's brokers pass the administrator's signature on

	if r.IsOneway() {
		_ = s.down.Oneway(&r.Command) // fails only if the client is gone, which the broker learns too
		r.Ignore()
		return
	}

	reply := func(response *protocol.Command, err error) {
		if err != nil {
			r.Error(protocol.RespSystemError, "the client of the proxy does not respond")
			return
		}
		r.Reply(response)
	}
	if err := s.down.Go(&r.Command, clientResponseTimeout, reply); err != nil {
		reply(nil, err)
	}
}
