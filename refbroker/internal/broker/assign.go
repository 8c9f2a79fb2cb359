package broker

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// The ways in which consumers get messages.
const (
	modePull = "PULL"
	modePop  = "POP"
)

// requestModes says for each topic and group whether messages are pulled or popped. Its file is
// messageRequestMode.json.
type requestModes struct {
	fs     vfs.FS
	path   string
	failed func(what string, err error)

	mu    sync.RWMutex
	table map[string]map[string]protocol.MessageRequestMode // topic → group
}

func newRequestModes(fs vfs.FS, cfg *Config) *requestModes {
	return &requestModes{
		fs: fs, path: filepath.Join(cfg.configDir(), "messageRequestMode.json"),
		failed: func(string, error) {}, table: map[string]map[string]protocol.MessageRequestMode{},
	}
}

func (m *requestModes) get(topic, group string) (protocol.MessageRequestMode, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	mode, ok := m.table[topic][group]
	return mode, ok
}

func (m *requestModes) set(mode protocol.MessageRequestMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.table[mode.Topic][mode.ConsumerGroup]; !known {
		size := pairSize(mode.Topic, mode.ConsumerGroup)
		for topic, groups := range m.table {
			for group := range groups {
				size += pairSize(topic, group)
			}
		}
		if size > maxDetailBytes {
			return errModeLimit
		}
	}
	if m.table[mode.Topic] == nil {
		m.table[mode.Topic] = map[string]protocol.MessageRequestMode{}
	}
	m.table[mode.Topic][mode.ConsumerGroup] = mode
	return m.save()
}

// save writes the file. The caller holds mu.
func (m *requestModes) save() error {
	return jsonfile.Save(m.fs, m.path, &protocol.MessageRequestModeTable{MessageRequestModeMap: m.table})
}

func (m *requestModes) load() error {
	return jsonfile.Load(m.fs, m.path, func(f *protocol.MessageRequestModeTable) {
		if f.MessageRequestModeMap != nil {
			m.table = f.MessageRequestModeMap
		}
	})
}

// setRequestMode handles SET_MESSAGE_REQUEST_MODE.
func (b *Broker) setRequestMode(r *remoting.Request) {
	var mode protocol.MessageRequestMode
	if err := protocol.UnmarshalRequest(r.Body, &mode); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if isRetryTopic(mode.Topic) {
		r.Error(protocol.RespNoPermission, "retry topic is not allowed to set mode")
		return
	}
	if mode.Mode != modePull && mode.Mode != modePop {
		r.Error(protocol.RespInvalidParameter, "the mode is neither PULL nor POP")
		return
	}
	if b.topics.get(mode.Topic) == nil {
		r.Error(protocol.RespTopicNotExist, "topic["+mode.Topic+"] not exist")
		return
	}
	if b.groups.find(mode.ConsumerGroup) == nil {
		r.Error(protocol.RespSubscriptionGroupNotExist, b.groups.whyMissing(mode.ConsumerGroup, "subscription group does not exist"))
		return
	}
	if err := b.modes.set(mode); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	r.Reply(r.Response())
}

// allRequestModes handles GET_ALL_MESSAGE_REQUEST_MODE.
func (b *Broker) allRequestModes(r *remoting.Request) {
	b.modes.mu.RLock()
	body := protocol.Marshal(&protocol.MessageRequestModeTable{MessageRequestModeMap: b.modes.table})
	b.modes.mu.RUnlock()
	resp := r.Response()
	resp.Body = body
	r.Reply(resp)
}

// queryAssignment handles QUERY_ASSIGNMENT: the broker, instead of the consumers themselves,
// shares the queues of a topic among the consumers of a group. If the broker does not know the
// queues yet, the request waits for the name servers, without blocking a worker.
func (b *Broker) queryAssignment(r *remoting.Request) {
	var q protocol.QueryAssignmentBody
	if err := protocol.UnmarshalRequest(r.Body, &q); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	asked := b.routes.refresh(q.Topic)
	if asked == nil {
		b.replyAssignment(r, &q)
		return
	}
	go func() {
		select {
		case <-asked:
		case <-time.After(askedWait):
		}
		b.replyAssignment(r, &q)
	}()
}

// askedWait is how long a request waits for the name servers. After a second, a client would
// conclude that the broker does not support QUERY_ASSIGNMENT.
const askedWait = 500 * time.Millisecond

func (b *Broker) replyAssignment(r *remoting.Request, q *protocol.QueryAssignmentBody) {
	mode, ok := b.modes.get(q.Topic, q.ConsumerGroup)
	if !ok {
		mode = b.defaultMode(q.Topic)
	}
	result := protocol.AssignmentResult{}
	if queues, ok := b.assign(q, &mode); ok {
		list := []protocol.MessageQueueAssignment{}
		for i := range queues {
			list = append(list, protocol.MessageQueueAssignment{MessageQueue: &queues[i], Mode: mode.Mode})
		}
		result.MessageQueueAssignments = &list
	}
	replyJSON(r, &result)
}

func (b *Broker) defaultMode(topic string) protocol.MessageRequestMode {
	cfg := b.config()
	if cfg.DefaultMessageRequestMode == modePop && !isRetryTopic(topic) {
		return protocol.MessageRequestMode{Mode: modePop, PopShareQueueNum: cfg.DefaultPopShareQueueNum}
	}
	return protocol.MessageRequestMode{Mode: modePull}
}

// assign returns the queues of one client. If ok is false, the client keeps the queues that it has.
func (b *Broker) assign(q *protocol.QueryAssignmentBody, mode *protocol.MessageRequestMode) ([]protocol.MessageQueue, bool) {
	everybody := strings.EqualFold(q.MessageModel, broadcasting)
	var queues []protocol.MessageQueue
	if strings.HasPrefix(q.Topic, protocol.PrefixLMQ) && !everybody { // name servers do not know light queues
		queues = appendQueues(nil, q.Topic, b.Name(), 1)
	} else if queues = b.routes.queues(q.Topic, mode.Mode == modePop); queues == nil {
		return nil, false
	}
	if everybody || !b.config().ServerLoadBalancerEnable {
		return queues, true
	}
	share := allocators[q.StrategyName]
	members := b.clients.ids(q.ConsumerGroup)
	if share == nil || len(members) == 0 {
		return nil, false
	}
	if mode.Mode == modePop {
		return sharePop(share, q.ClientID, queues, members, int(mode.PopShareQueueNum)), true
	}
	return share(q.ClientID, queues, members), true
}

// allocator returns the queues of one member. queues and members are sorted.
type allocator func(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue

var allocators = map[string]allocator{"AVG": shareEvenly, "AVG_BY_CIRCLE": shareByCircle}

// shareEvenly gives each member a run of adjacent queues. If the numbers do not divide
// evenly, the first members get one more.
func shareEvenly(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue {
	at := slices.Index(members, member)
	if at < 0 {
		return nil
	}
	each, rest := len(queues)/len(members), len(queues)%len(members)
	from := at*each + min(at, rest)
	size := each
	if at < rest {
		size++
	}
	return slices.Clone(queues[from : from+size])
}

// shareByCircle gives each member one queue after the other, in turn.
func shareByCircle(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue {
	at := slices.Index(members, member)
	if at < 0 {
		return nil
	}
	var mine []protocol.MessageQueue
	for i := at; i < len(queues); i += len(members) {
		mine = append(mine, queues[i])
	}
	return mine
}

// sharePop lets a member pop from its own queues, and from those of the next members, as many as
// sharing says. Without a limit it may pop from any queue of each broker.
func sharePop(share allocator, member string, queues []protocol.MessageQueue, members []string, sharing int) []protocol.MessageQueue {
	if sharing <= 0 || sharing >= len(members)-1 {
		var any []protocol.MessageQueue
		for _, q := range queues {
			q.QueueID = -1
			if !slices.Contains(any, q) {
				any = append(any, q)
			}
		}
		return any
	}
	at := slices.Index(members, member)
	if at < 0 {
		return nil
	}
	if len(members) > len(queues) {
		return []protocol.MessageQueue{queues[at%len(queues)]}
	}
	var mine []protocol.MessageQueue
	for i := range sharing + 1 {
		mine = append(mine, share(members[(at+i)%len(members)], queues, members)...)
	}
	return mine
}

// routes knows the queues of topics on all brokers, which it gets from the name servers. Without
// a name server it knows only the queues of this broker.
type routes struct {
	b *Broker

	mu      sync.Mutex
	known   map[string]*knownRoute // by topic
	masters map[string]knownMaster // by name of the broker
}

type knownRoute struct {
	queues  []protocol.MessageQueue // nil: no name server has told them yet
	logical []protocol.MessageQueue // those of a static topic: they are pulled from, and the others popped
	at      time.Time               // when the name servers were asked last
	asking  chan struct{}           // closed when the request to the name servers has ended; nil: there is none
}

func newRoutes(b *Broker) *routes {
	return &routes{b: b, known: map[string]*knownRoute{}, masters: map[string]knownMaster{}}
}

// queues returns the known queues of a topic from which consumers can pop, or pull. They are sorted, or nil
// if none are known. It never returns only those of this broker, because consumers would then leave the
// queues of all others.
func (t *routes) queues(topic string, pop bool) []protocol.MessageQueue {
	if t.b.config().alone() {
		return t.own(topic)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.known[topic]
	switch {
	case known == nil:
		return nil
	case known.logical != nil && !pop:
		return known.logical
	}
	return known.queues
}

// refresh asks the name servers for the queues of a topic if they are old or unknown. Only one
// request at a time runs for a topic. If the caller should wait for the answer, refresh returns a
// channel that is closed then. That is so for queues that nobody has asked about for a long time:
// they may have changed, and a consumer that got the old ones would drop queues that another broker
// has just assigned to it.
func (t *routes) refresh(topic string) <-chan struct{} {
	cfg := t.b.config()
	if cfg.alone() || strings.HasPrefix(topic, protocol.PrefixLMQ) { // name servers do not know light queues
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.known[topic]
	if known == nil {
		known = &knownRoute{}
		t.known[topic] = known
	}
	age, interval := t.b.now().Sub(known.at), time.Duration(cfg.LoadBalancePollInterval)*time.Millisecond
	if known.asking == nil && (age >= interval || known.queues == nil) {
		known.asking = make(chan struct{})
		go t.ask(topic, known)
	}
	if known.queues != nil && age < 2*interval {
		return nil
	}
	return known.asking
}

// ask gets the queues of a topic from the name servers. If none answers, the known ones stay.
func (t *routes) ask(topic string, known *knownRoute) {
	ctx, cancel := task.Until(t.b.stop)
	defer cancel()
	route, err := t.fetch(ctx, topic)
	t.mu.Lock()
	defer t.mu.Unlock()
	known.at = t.b.now()
	if err == nil {
		known.queues, known.logical = readable(topic, route), statictopic.Queues(topic, route)
	}
	if len(known.queues) == 0 {
		delete(t.known, topic)
	}
	close(known.asking)
	known.asking = nil
}

// own returns the queues on this broker.
func (t *routes) own(topic string) []protocol.MessageQueue {
	c := t.b.topics.get(topic)
	if c == nil || c.Perm&protocol.PermRead == 0 {
		return nil
	}
	return appendQueues(nil, topic, t.b.Name(), c.ReadQueueNums)
}

func appendQueues(queues []protocol.MessageQueue, topic, broker string, n int32) []protocol.MessageQueue {
	for id := range n {
		queues = append(queues, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
	}
	return queues
}

// fetch gets the route of a topic from the first name server that answers. It is nil if the topic
// has none.
func (t *routes) fetch(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	err := errNoNameServer
	for _, addr := range t.b.names.addresses() {
		var resp *protocol.Command
		cmd := &protocol.Command{
			Code:   protocol.CodeGetRouteInfoByTopic,
			Fields: protocol.Fields{{Key: "topic", Value: topic}},
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		resp, err = t.b.client.Invoke(ctx, addr, cmd)
		cancel()
		if err != nil {
			continue
		}
		if resp.Status == protocol.RespTopicNotExist {
			return nil, nil
		}
		var route protocol.TopicRouteData
		if err = protocol.Unmarshal(resp.Body, &route); err == nil {
			return &route, nil
		}
	}
	return nil, err
}

// readable returns the queues in a route that consumers can read, sorted. route may be nil.
func readable(topic string, route *protocol.TopicRouteData) []protocol.MessageQueue {
	if route == nil {
		return nil
	}
	var queues []protocol.MessageQueue
	for _, d := range route.QueueDatas {
		if d.Perm&protocol.PermRead != 0 {
			queues = appendQueues(queues, topic, d.BrokerName, d.ReadQueueNums)
		}
	}
	slices.SortFunc(queues, protocol.MessageQueue.Compare)
	return queues
}
