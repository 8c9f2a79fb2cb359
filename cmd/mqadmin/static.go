package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// staticFlags are those of commands that change a static topic.
var staticFlags = flags{
	topicFlag,
	{"b", "brokers", "names of brokers, separated by commas", oneOf},
	{"c", "clusters", "all brokers of these clusters, separated by commas", oneOf},
	{"mf", "mapFile", "apply the plan in this file, which an earlier run has written", 0},
	{"fr", "forceReplace", "true: replace the mapping on the brokers, even if theirs is newer", boolValue},
}

func updateStaticTopic(c *invocation) error {
	return c.changeStatic(func(b statictopic.Brokers, targets []string) (*statictopic.Plan, error) {
		return b.Grow(c.options["t"], c.int32("qn", 0), targets, time.Now().UnixMilli())
	})
}

func remappingStaticTopic(c *invocation) error {
	return c.changeStatic(func(b statictopic.Brokers, targets []string) (*statictopic.Plan, error) {
		return b.Move(c.options["t"], targets, time.Now().UnixMilli())
	})
}

// planner derives a plan from the current mappings of a topic. targets are the brokers of -b or -c.
type planner func(b statictopic.Brokers, targets []string) (*statictopic.Plan, error)

// changeStatic plans a change of a static topic, or reads the plan from a file, and applies it.
func (c *invocation) changeStatic(plan planner) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}

	var p *statictopic.Plan
	file := c.options["mf"]
	if c.has("mf") {
		p, err = readPlan(file, c.options["t"])
	} else {
		p, file, err = c.planStatic(&info, plan)
	}
	if err != nil {
		return err
	}

	for _, members := range info.ClusterAddrTable {
		if slices.ContainsFunc(members, func(name string) bool { return p.Brokers[name] != nil }) {
			p.AddBrokers(members...)
		}
	}

	if err := c.applyPlan(&info, p); err != nil {
		return fmt.Errorf("%w; after fixing that, apply the whole plan again with -mf %s -fr true", err, file)
	}
	return nil
}

// planStatic makes a plan. Like Java's tool, it saves the current mappings and the plan to files; file is the
// plan's.
func (c *invocation) planStatic(info *protocol.ClusterInfo, plan planner) (p *statictopic.Plan, file string, err error) {
	topic := c.options["t"]
	targets, err := c.staticTargets(info)
	if err != nil {
		return nil, "", err
	}

	now, err := c.mappings(topic, slices.Collect(maps.Values(info.BrokerAddrTable)))
	if err != nil {
		return nil, "", err
	}
	if _, err := now.Queues(topic); err != nil {
		return nil, "", err
	}

	before := &statictopic.Plan{Topic: topic, Type: statictopic.Create, Epoch: time.Now().UnixMilli(), Brokers: now}
	for _, t := range now {
		before.Epoch = t.MappingDetail.Epoch // the same for all
	}

	old := protocol.Marshal(before) // planning modifies the mappings
	if p, err = plan(now, targets); err != nil {
		return nil, "", err
	}
	if _, err := c.savePlan("old", "before", before.Epoch, old); err != nil {
		return nil, "", err
	}

	file, err = c.savePlan("new", "after", p.Epoch, protocol.Marshal(p))
	return p, file, err
}

// savePlan writes a plan for the topic of -t to a temporary file, and prints the path.
func (c *invocation) savePlan(which, suffix string, epoch int64, text []byte) (path string, err error) {
	path = filepath.Join(os.TempDir(), fmt.Sprintf("%s-%d.%s", c.options["t"], epoch, suffix))
	if err := os.WriteFile(path, text, 0o644); err != nil {
		return "", fmt.Errorf("saving the %s mapping: %w", which, err)
	}
	c.printf("The %s mapping data is written to file %s\n", which, path)
	return path, nil
}

func readPlan(path, topic string) (*statictopic.Plan, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading the plan: %w", err)
	}

	p := &statictopic.Plan{}
	err = protocol.Unmarshal(text, p)
	p.Topic = topic
	if err == nil {
		_, err = p.Brokers.Queues(topic)
	}

	for _, name := range p.In {
		if err == nil && p.Brokers[name] == nil {
			err = errors.New("it has no settings for " + name)
		}
	}
	if err != nil {
		return nil, usagef("%s: %v", path, err)
	}
	return p, nil
}

// staticTargets returns the broker names of -b or -c. It fails if one has no master.
func (c *invocation) staticTargets(info *protocol.ClusterInfo) ([]string, error) {
	names := split(c.options["b"], ", ")
	for _, cluster := range split(c.options["c"], ", ") {
		names = append(names, info.ClusterAddrTable[cluster]...)
	}

	if len(names) == 0 {
		return nil, errors.New("the name servers know no such cluster; `mqadmin clusterList` shows them")
	}

	for _, name := range names {
		if _, err := masterOf(info, name); err != nil {
			return nil, err
		}
	}

	return names, nil
}

// mappings fetches the mapping of a static topic from each broker that has the topic.
func (c *invocation) mappings(topic string, brokers []protocol.BrokerData) (statictopic.Brokers, error) {
	known := statictopic.Brokers{}
	return known, forEach(brokers, func(b protocol.BrokerData) error {
		t, err := c.node(preferredAddr(b)).TopicMapping(c.ctx, topic)
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			return nil
		}
		known[b.BrokerName] = &t
		return err
	})
}

// applyPlan sends the new mappings to the brokers. The new leaders of moved queues get them first and accept
// messages at once; then the old leaders stop accepting. Only then are the logical start offsets of the new
// parts known, and a second round lets consumers continue there.
func (c *invocation) applyPlan(info *protocol.ClusterInfo, p *statictopic.Plan) error {
	var others []string
	masters := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(p.Brokers)) {
		addr, err := masterOf(info, name)
		if err != nil {
			return err
		}
		masters[name] = addr
		if !slices.Contains(p.In, name) && !slices.Contains(p.Out, name) {
			others = append(others, name)
		}
	}

	putMappings := func(names []string) error {
		for _, name := range names {
			if err := c.putStaticTopic(masters[name], p.Brokers[name]); err != nil {
				return err
			}
		}
		return nil
	}
	if err := putMappings(slices.Concat(p.In, p.Out)); err != nil {
		return err
	}

	err := p.AssignOffsets(func(part *statictopic.Part) (int64, error) {
		return clampOffset(c.node(masters[part.BrokerName]).MaxOffset(c.ctx,
			&protocol.TopicQueueRequestHeader{Topic: p.Topic, QueueID: part.QueueID, Logical: protocol.Some(false)}))
	})
	if err != nil {
		return err
	}
	return putMappings(slices.Concat(p.In, others))
}

// putStaticTopic sends the configuration and mapping of a static topic to one broker.
func (c *invocation) putStaticTopic(addr string, t *protocol.TopicConfigAndMapping) error {
	h := topicHeader(&t.TopicConfig, "")
	h.TopicFilterType, h.Force = t.TopicFilterType, protocol.Some(c.bool("fr", false))
	return c.exec(c.node(addr), protocol.NewRequest(protocol.CodeUpdateAndCreateStaticTopic, h).WithJSON(t.MappingDetail))
}

// histories returns the histories of a static topic's queues, or nil if the topic is not static.
func (c *invocation) histories(topic string) ([]statictopic.History, error) {
	route, err := c.namesrv().Route(c.ctx, topic)
	if err != nil || len(route.TopicQueueMappingByBroker) == 0 {
		return nil, ignoreAbsent(err)
	}

	brokers, err := c.mappings(topic, route.BrokerDatas)
	if err != nil {
		return nil, err
	}
	return brokers.Queues(topic)
}

// addLogical adds the offsets of a static topic's logical queues to those of its parts.
func (c *invocation) addLogical(topic string, offsets map[protocol.MessageQueue]protocol.TopicOffset) error {
	queues, err := c.histories(topic)
	for id, h := range queues {
		first := h.At(0)
		last := h.At(math.MaxInt64)
		begin := offsets[queueOf(topic, first)]
		end := offsets[queueOf(topic, last)]
		offsets[logicalQueue(topic, id)] = protocol.TopicOffset{
			MinOffset:           statictopic.Logical(first, begin.MinOffset),
			MaxOffset:           statictopic.Logical(last, end.MaxOffset),
			LastUpdateTimestamp: end.LastUpdateTimestamp,
		}
	}

	return err
}

func logicalQueue(topic string, id int) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: topic, BrokerName: statictopic.LogicalBroker, QueueID: int32(id)}
}

func queueOf(topic string, p *statictopic.Part) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: topic, BrokerName: p.BrokerName, QueueID: p.QueueID}
}

// toLogical replaces a group's offsets in the parts of static topics by those in logical queues.
func (c *invocation) toLogical(offsets map[protocol.MessageQueue]protocol.OffsetWrapper) error {
	topics := map[string]bool{}
	for q := range offsets {
		topics[q.Topic] = true
	}

	return forEach(slices.Sorted(maps.Keys(topics)), func(topic string) error {
		queues, err := c.histories(topic)
		logical := map[protocol.MessageQueue]protocol.OffsetWrapper{}
		for id, h := range queues {
			logical[logicalQueue(topic, id)] = logicalProgress(topic, h, offsets)
		}

		if len(logical) > 0 {
			maps.DeleteFunc(offsets, func(q protocol.MessageQueue, _ protocol.OffsetWrapper) bool { return q.Topic == topic })
		}

		maps.Copy(offsets, logical)
		return err
	})
}

// logicalProgress returns a group's offsets in a logical queue, from the latest part in which it has committed.
func logicalProgress(
	topic string, h statictopic.History, offsets map[protocol.MessageQueue]protocol.OffsetWrapper,
) protocol.OffsetWrapper {
	last := h.At(math.MaxInt64)
	sum := protocol.OffsetWrapper{BrokerOffset: statictopic.Logical(last, offsets[queueOf(topic, last)].BrokerOffset)}
	for i := range h {
		o, has := offsets[queueOf(topic, &h[i])]
		if has && o.ConsumerOffset >= 0 && h[i].LogicOffset >= 0 {
			sum.ConsumerOffset = statictopic.Logical(&h[i], o.ConsumerOffset)
			sum.LastTimestamp = o.LastTimestamp
			sum.PullOffset = statictopic.Logical(&h[i], o.PullOffset)
		}
	}

	return sum
}
