package clients

import (
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// setRequestMode handles SET_MESSAGE_REQUEST_MODE.
func (m *Manager) setRequestMode(r *remoting.Request, mode *protocol.MessageRequestMode) {
	switch {
	case meta.IsRetryTopic(mode.Topic):
		r.Error(protocol.RespNoPermission, "retry topic is not allowed to set mode")
	case mode.Mode != meta.ModePull && mode.Mode != meta.ModePop:
		r.Error(protocol.RespInvalidParameter, "the mode is neither PULL nor POP")
	case m.Topics.Get(mode.Topic) == nil:
		r.Error(protocol.RespTopicNotExist, "topic["+mode.Topic+"] not exist")
	case m.Groups.GetOrCreate(mode.ConsumerGroup) == nil:
		r.Error(protocol.RespSubscriptionGroupNotExist,
			m.Groups.MissingRemark(mode.ConsumerGroup, "subscription group does not exist"))
	case !r.FailOn(m.Modes.Set(*mode)):
		r.Reply(r.Response())
	}
}

// queryAssignment handles QUERY_ASSIGNMENT, the broker-side rebalance. If the topic's queues are not cached,
// the request waits for the name servers without blocking a worker.
func (m *Manager) queryAssignment(r *remoting.Request, q *protocol.QueryAssignmentBody) {
	loading := m.Routes.Refresh(q.Topic)
	if loading == nil {
		m.replyAssignment(r, q)
		return
	}

	go func() {
		select {
		case <-loading:
		case <-time.After(routeLookupWait):
		}
		m.replyAssignment(r, q)
	}()
}

// routeLookupWait is how long a request waits for the name servers. After a second, a client would
// conclude that the broker does not support QUERY_ASSIGNMENT.
const routeLookupWait = 500 * time.Millisecond

func (m *Manager) replyAssignment(r *remoting.Request, q *protocol.QueryAssignmentBody) {
	mode, ok := m.Modes.Get(q.Topic, q.ConsumerGroup)
	if !ok {
		mode = m.defaultMode(q.Topic)
	}

	result := protocol.AssignmentResult{}
	if queues, ok := m.assign(q, &mode); ok {
		list := []protocol.MessageQueueAssignment{}
		for i := range queues {
			list = append(list, protocol.MessageQueueAssignment{MessageQueue: &queues[i], Mode: mode.Mode})
		}
		result.MessageQueueAssignments = &list
	}

	r.ReplyJSON(&result)
}

func (m *Manager) defaultMode(topic string) protocol.MessageRequestMode {
	cfg := m.Config.Get()
	if cfg.DefaultMessageRequestMode == meta.ModePop && !meta.IsRetryTopic(topic) {
		return protocol.MessageRequestMode{Mode: meta.ModePop, PopShareQueueNum: cfg.DefaultPopShareQueueNum}
	}
	return protocol.MessageRequestMode{Mode: meta.ModePull}
}

// assign returns the queues of one client. If ok is false, the client keeps the queues that it has.
func (m *Manager) assign(q *protocol.QueryAssignmentBody, mode *protocol.MessageRequestMode) ([]protocol.MessageQueue, bool) {
	broadcast := strings.EqualFold(q.MessageModel, ModelBroadcasting)
	var queues []protocol.MessageQueue
	if strings.HasPrefix(q.Topic, protocol.PrefixLMQ) && !broadcast { // name servers do not know light message queues
		queues = peers.AppendQueues(nil, q.Topic, m.Config.Get().BrokerName, 1)
	} else {
		queues = m.Routes.Queues(q.Topic, mode.Mode == meta.ModePop)
		if queues == nil {
			return nil, false
		}
	}

	if broadcast || !m.Config.Get().ServerLoadBalancerEnable {
		return queues, true
	}

	allocate := allocators[q.StrategyName]
	members := m.Registry.ConsumerIDs(q.ConsumerGroup)
	if allocate == nil || len(members) == 0 {
		return nil, false
	}
	if mode.Mode == meta.ModePop {
		return allocatePop(allocate, q.ClientID, queues, members, int(mode.PopShareQueueNum)), true
	}

	return allocate(q.ClientID, queues, members), true
}

// allocator returns the queues of one member. queues and members are sorted.
type allocator func(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue

var allocators = map[string]allocator{"AVG": allocateAveragely, "AVG_BY_CIRCLE": allocateByCircle}

// allocateAveragely gives each member a run of adjacent queues. If the numbers do not divide
// evenly, the first members get one more.
func allocateAveragely(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue {
	at := slices.Index(members, member)
	if at < 0 {
		return nil
	}
	each := len(queues) / len(members)
	rest := len(queues) % len(members)
	start := func(i int) int { return i*each + min(i, rest) }
	return slices.Clone(queues[start(at):start(at+1)])
}

// allocateByCircle assigns the queues round robin.
func allocateByCircle(member string, queues []protocol.MessageQueue, members []string) []protocol.MessageQueue {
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

// allocatePop gives a member its own queues and the queues of the next members; sharing is the number of these members. If
// sharing is not positive or includes all other members, the member gets queue -1 (any queue) of each broker instead.
func allocatePop(
	allocate allocator, member string, queues []protocol.MessageQueue, members []string, sharing int,
) []protocol.MessageQueue {
	if sharing <= 0 || sharing >= len(members)-1 {
		var perBroker []protocol.MessageQueue
		for _, q := range queues {
			q.QueueID = -1
			if !slices.Contains(perBroker, q) {
				perBroker = append(perBroker, q)
			}
		}
		return perBroker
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
		mine = append(mine, allocate(members[(at+i)%len(members)], queues, members)...)
	}

	return mine
}
