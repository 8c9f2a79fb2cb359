package broker

import (
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// A slave gets the first messages of a new topic before it copies the master's tables
// again. If the master dies in between, clients would not find the topic. So the slave asks
// the master about each unknown topic, and keeps the answer. If it gets none, it creates
// the topic itself when it becomes master.

// topicPatience is how long dispatch waits for the master's answer about a topic.
const topicPatience = 5 * time.Second

// batchQueue reports whether a topic has batch queues. A slave first asks the master if it
// does not know the topic.
func (u *upstream) batchQueue(topic string) bool {
	if u.topics.get(topic) == nil && u.isSlave() {
		u.hearOf(topic)
	}
	return u.topics.hasBatchQueues(topic)
}

// hearOf asks the master for the settings of a topic, as long as the slave follows it.
func (u *upstream) hearOf(topic string) {
	if u.leader.address() == "" { // while the broker starts, unknown topics are deleted ones
		return
	}
	ctx, cancel := task.Until(u.term.Load().stop)
	defer cancel()
	for end := time.Now().Add(topicPatience); ctx.Err() == nil && time.Now().Before(end); time.Sleep(seekFirst) {
		addr := u.leader.address()
		if addr == "" {
			return
		}
		var c protocol.TopicConfigAndMapping
		err := u.client.ask(ctx, addr, protocol.CodeGetTopicConfig, protocol.Fields{{Key: "topic", Value: topic}, {Key: "lo", Value: "true"}}, &c)
		if err == nil {
			c.TopicName = topic
			u.topics.learn(&c)
			return
		}
		if protocol.IsResponseError(err) { // the topic was deleted meanwhile
			return
		}
	}
	u.topics.miss(topic)
}

// makeUpTopics creates the topics that no other broker could tell about, but that have
// messages. They get as many queues as have messages, or the default number.
func (u *upstream) makeUpTopics() {
	var made []protocol.TopicConfig
	for _, name := range u.topics.missing() {
		queues := u.store.Queues(name)
		if len(queues) == 0 || u.topics.get(name) != nil {
			continue
		}
		n := slices.Max(queues) + 1
		if !ofGroup(name) {
			n = max(n, u.config().DefaultTopicQueueNums)
		}
		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums, c.WriteQueueNums = n, n
		made = append(made, c)
		u.log.Warn("the settings of a topic are lost: it gets the defaults", "topic", name, "queues", n)
	}
	u.topics.update(made...)
}

// unlisted returns the topics that have messages, but no settings.
func (u *upstream) unlisted() []string {
	return slices.DeleteFunc(u.store.Topics(), func(name string) bool {
		return u.topics.get(name) != nil || u.topics.isSystem(name) || strings.HasPrefix(name, protocol.PrefixLMQ)
	})
}

// learn adds a topic of the master, if it does not exist yet.
func (t *topics) learn(c *protocol.TopicConfigAndMapping) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	isNew := t.table[c.TopicName] == nil
	if isNew {
		made := t.place(c.TopicConfig)
		if c.MappingDetail != nil {
			made.mapping = &mapping{Mapping: *c.MappingDetail}
			t.mappings.changed()
		}
	}
	t.mu.Unlock()
	if isNew {
		t.save()
	}
}

// miss records a topic about which the master did not answer.
func (t *topics) miss(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.missed = append(t.missed, name)
}

// missing returns the topics recorded by miss, and removes them from the list.
func (t *topics) missing() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.missed
	t.missed = nil
	return all
}

// names returns the names of all topics.
func (t *topics) names() map[string]bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(map[string]bool, len(t.table))
	for name := range t.table {
		all[name] = true
	}
	return all
}
