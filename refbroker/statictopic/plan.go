package statictopic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// Scope is the only scope that Java's tools create.
const Scope = "__global__"

// Brokers has the configuration of a static topic on each broker, by broker name.
type Brokers map[string]*protocol.TopicConfigAndMapping

// Kinds of a Plan.
const (
	Create = "CREATE_OR_UPDATE"
	Remap  = "REMAPPING"
)

// Plan is a change of a static topic. Its JSON is that of the files that mqadmin writes
// (Java's TopicRemappingDetailWrapper).
type Plan struct {
	Topic   string   `json:"topic"`
	Type    string   `json:"type"`
	Epoch   int64    `json:"epoch"` // ms since 1970, or later
	Brokers Brokers  `json:"brokerConfigMap"`
	In      []string `json:"brokerToMapIn"`  // brokers that get queues from others
	Out     []string `json:"brokerToMapOut"` // brokers that queues leave
}

// Queues returns the histories of a topic's queues, by queue ID. It returns an error if the brokers contradict
// each other, or if the topic is not static.
func (b Brokers) Queues(topic string) ([]History, error) {
	found := map[int32]History{}
	var first *Mapping
	for _, name := range slices.Sorted(maps.Keys(b)) {
		if b[name] == nil || b[name].MappingDetail == nil {
			return nil, fmt.Errorf("topic %s is on %s already, and is not static", topic, name)
		}

		m := b[name].MappingDetail
		switch {
		case m.Dirty || m.BrokerName != name || m.Topic != topic:
			return nil, fmt.Errorf("%s has a mapping of topic %s for broker %s", name, m.Topic, m.BrokerName)
		case first == nil:
			first = m
		case m.Epoch != first.Epoch || m.TotalQueues != first.TotalQueues || m.Scope != first.Scope:
			return nil, fmt.Errorf("%s knows topic %s in epoch %d with %d queues, %s in epoch %d with %d",
				name, topic, m.Epoch, m.TotalQueues, first.BrokerName, first.Epoch, first.TotalQueues)
		}

		for id := range m.HostedQueues {
			h := LedHistory(m, id)
			if h != nil && found[id] != nil {
				return nil, fmt.Errorf("both %s and another broker lead queue %d of topic %s", name, id, topic)
			}
			if h != nil {
				found[id] = h
			}
		}
	}

	if first == nil {
		return nil, nil
	}
	return b.checkComplete(found, first.TotalQueues)
}

// checkComplete checks that every queue has a leader and that all its parts exist, and returns the queues by
// ID.
func (b Brokers) checkComplete(found map[int32]History, total int32) ([]History, error) {
	if len(found) != int(total) {
		return nil, fmt.Errorf("%d queues have a leader, want %d", len(found), total)
	}

	queues := make([]History, total)
	used := map[protocol.MessageQueue]bool{}
	for id, h := range found {
		if id < 0 || id >= total {
			return nil, fmt.Errorf("queue ID %d is out of range for %d queues", id, total)
		}

		queues[id] = h
		if err := h.Check(); err != nil {
			return nil, fmt.Errorf("queue %d: %w", id, err)
		}
		if h.At(0) == nil {
			return nil, fmt.Errorf("queue %d has no logical start offset yet", id)
		}

		for i := range h {
			physical := protocol.MessageQueue{BrokerName: h[i].BrokerName, QueueID: h[i].QueueID}
			home := b[physical.BrokerName]
			exists := home != nil && physical.QueueID < home.WriteQueueNums && home.ReadQueueNums >= home.WriteQueueNums
			if !exists || h[i].StartOffset != 0 || used[physical] {
				return nil, fmt.Errorf("queue %d has an invalid part: %+v", id, h[i])
			}
			used[physical] = true
		}
	}

	return queues, nil
}

// Grow plans the creation of a topic, or more queues for it. It balances the new queues over the targets and
// the brokers that have the topic. now is in ms since 1970.
func (b Brokers) Grow(topic string, total int32, targets []string, now int64) (*Plan, error) {
	queues, err := b.Queues(topic)
	switch {
	case err != nil:
		return nil, err
	case total <= int32(len(queues)):
		return nil, fmt.Errorf("topic %s has %d queues, and their number can only grow", topic, len(queues))
	case total > maxQueues:
		return nil, fmt.Errorf("a static topic can have %d queues at most", maxQueues)
	}

	led := countLed(queues)
	names := slices.Concat(targets, slices.Collect(maps.Keys(b)))
	for id := int32(len(queues)); id < total; id++ {
		name := slices.MinFunc(names, func(x, y string) int {
			return cmp.Or(cmp.Compare(led[x], led[y]), cmp.Compare(x, y))
		})
		led[name]++
		part := b.newPart(topic, name) // first, because it creates HostedQueues
		b[name].MappingDetail.HostedQueues[id] = []Part{part}
	}

	return b.finish(&Plan{Topic: topic, Type: Create}, total, now)
}

// Move plans a remapping that balances all queues over the targets, and moves as few as possible. now is in ms
// since 1970.
func (b Brokers) Move(topic string, targets []string, now int64) (*Plan, error) {
	queues, err := b.Queues(topic)
	switch {
	case err != nil:
		return nil, err
	case len(queues) == 0:
		return nil, fmt.Errorf("there is no static topic %s", topic)
	}

	quota := quotas(queues, targets)
	var toMove []int32
	for id, h := range queues {
		if quota[h.Leader()] > 0 {
			quota[h.Leader()]--
		} else {
			toMove = append(toMove, int32(id))
		}
	}

	p := &Plan{Topic: topic, Type: Remap}
	for _, name := range slices.Sorted(maps.Keys(quota)) {
		for range quota[name] {
			b.moveQueue(p, queues[toMove[0]], toMove[0], name)
			toMove = toMove[1:]
		}
	}

	return b.finish(p, int32(len(queues)), now)
}

// countLed returns how many queues each broker leads.
func countLed(queues []History) map[string]int {
	led := map[string]int{}
	for _, h := range queues {
		led[h.Leader()]++
	}
	return led
}

// quotas returns how many queues each target is to lead. The remainder goes to those that lead the most now.
func quotas(queues []History, targets []string) map[string]int {
	led := countLed(queues)
	targets = slices.Compact(slices.Sorted(slices.Values(targets)))
	slices.SortStableFunc(targets, func(x, y string) int { return cmp.Compare(led[y], led[x]) })
	quota := map[string]int{}
	for i := range queues {
		quota[targets[i%len(targets)]]++
	}
	return quota
}

// moveQueue appends a part on another broker to the history of a queue.
func (b Brokers) moveQueue(p *Plan, h History, id int32, to string) {
	from := h.Leader()
	part := b.newPart(p.Topic, to)
	part.Gen = h[len(h)-1].Gen + 1
	part.LogicOffset = -1
	h = append(slices.Clone(h), part)
	b[from].MappingDetail.HostedQueues[id] = h
	b[to].MappingDetail.HostedQueues[id] = h
	if !slices.Contains(p.In, to) {
		p.In = append(p.In, to)
	}
	if !slices.Contains(p.Out, from) {
		p.Out = append(p.Out, from)
	}
}

// newPart gives a broker one more physical queue.
func (b Brokers) newPart(topic, name string) Part {
	b.addBroker(topic, name)
	c := b[name]
	c.ReadQueueNums++
	c.WriteQueueNums++
	return Part{QueueID: c.WriteQueueNums - 1, BrokerName: name, EndOffset: -1, TimeOfStart: -1, TimeOfEnd: -1}
}

// addBroker adds a broker without queues, unless it is present.
func (b Brokers) addBroker(topic, name string) {
	if b[name] == nil {
		c := protocol.NewTopicConfig(topic)
		c.ReadQueueNums = 0
		c.WriteQueueNums = 0
		b[name] = &protocol.TopicConfigAndMapping{TopicConfig: c, MappingDetail: &Mapping{
			TopicQueueMappingInfo: protocol.TopicQueueMappingInfo{Topic: topic, Scope: Scope, BrokerName: name},
		}}
	}

	if m := b[name].MappingDetail; m.HostedQueues == nil {
		m.HostedQueues = map[int32][]Part{}
	}
}

// epochStep is the minimum increase of the epoch with each change.
const epochStep = 1000

// finish gives all brokers a new epoch and the number of queues, and checks the result.
func (b Brokers) finish(p *Plan, total int32, now int64) (*Plan, error) {
	p.Brokers = b
	p.Epoch = now
	for _, c := range b {
		p.Epoch = max(p.Epoch, c.MappingDetail.Epoch+epochStep)
	}

	for _, c := range b {
		c.MappingDetail.Epoch = p.Epoch
		c.MappingDetail.TotalQueues = total
	}

	if _, err := b.Queues(p.Topic); err != nil {
		return nil, fmt.Errorf("the plan is inconsistent: %w", err)
	}
	return p, nil
}

// AddBrokers adds brokers without queues to the plan. All brokers of a cluster have to know its
// static topics.
func (p *Plan) AddBrokers(names ...string) {
	var total int32
	for _, c := range p.Brokers {
		total = max(total, c.MappingDetail.TotalQueues)
	}

	for _, name := range names {
		if p.Brokers[name] == nil {
			p.Brokers.addBroker(p.Topic, name)
			m := p.Brokers[name].MappingDetail
			m.Epoch = p.Epoch
			m.TotalQueues = total
		}
	}
}

// AssignOffsets sets the first logical offset of each new part. end returns the physical end offset of a part
// that accepts no more messages.
func (p *Plan) AssignOffsets(end func(*Part) (int64, error)) error {
	for _, name := range p.In {
		m := p.Brokers[name].MappingDetail
		for id := range m.HostedQueues {
			h := LedHistory(m, id)
			if len(h) < 2 || h[len(h)-1].LogicOffset >= 0 {
				continue
			}

			old := &h[len(h)-2]
			at, err := end(old)
			if err != nil {
				return err
			}

			h[len(h)-1].LogicOffset = nextPartOffset(Logical(old, at))
		}
	}

	return nil
}

// blockSize is the alignment of the first logical offset of a part.
const blockSize = 10_000

// nextPartOffset returns where a part starts if the previous one ends at end: at a multiple of blockSize, more
// than half a block later.
func nextPartOffset(end int64) int64 { return (end + blockSize + blockSize/2) / blockSize * blockSize }
