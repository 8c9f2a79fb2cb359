package broker

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// Requests name the logical queues of a static topic, whose offsets have a meaning in the
// whole cluster. The handlers translate them to parts, which are physical queues, and the
// answers back. The store, waiting pulls and consumers' offsets know only physical queues. A
// request with the field lo=false, which comes from another broker, names a physical queue.

// mapping is what the broker knows about a static topic. It never changes, but is replaced by
// a new one.
type mapping struct {
	statictopic.Mapping
	sends atomic.Int64 // sends that go by it and are not in the log yet
}

// mappings is the state of topicQueueMapping.json, which holds the mappings of all topics. The
// lock of topics guards the version, and topics.changing the rest.
type mappings struct {
	path    string
	version protocol.DataVersion
	unsaved bool
}

func newMappings(cfg *Config) mappings {
	return mappings{path: filepath.Join(cfg.configDir(), "topicQueueMapping.json")}
}

// changed gives the file a new version.
func (m *mappings) changed() {
	m.version.Next(m.version.StateVersion, time.Now().UnixMilli())
	m.unsaved = true
}

// setMapping creates or changes a static topic. It returns the mapping that the topic had, nil
// if there was none.
func (t *topics) setMapping(c protocol.TopicConfig, next *statictopic.Mapping, force bool) (old *mapping, err error) {
	t.change(func() ([]string, bool) {
		var was *statictopic.Mapping
		if topic := t.table[c.TopicName]; topic != nil && topic.mapping != nil {
			old, was = topic.mapping, &topic.mapping.Mapping
		}
		if err = statictopic.Update(was, next, force); err != nil {
			return nil, false
		}
		made := t.place(c)
		made.mapping = &mapping{Mapping: *next}
		t.mappings.changed()
		return []string{made.TopicName}, true
	})
	return old, err
}

// details returns the mappings of all static topics, and their version.
func (t *topics) details() (map[string]statictopic.Mapping, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := map[string]statictopic.Mapping{}
	for name, topic := range t.table {
		if topic.mapping != nil {
			all[name] = topic.mapping.Mapping
		}
	}
	return all, t.mappings.version
}

// mappingInfos returns what name servers are told about the static ones of some topics.
func (t *topics) mappingInfos(some map[string]protocol.TopicConfig) map[string]protocol.TopicQueueMappingInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()
	infos := map[string]protocol.TopicQueueMappingInfo{}
	for name := range some {
		if topic := t.table[name]; topic != nil && topic.mapping != nil {
			infos[name] = statictopic.Info(&topic.mapping.Mapping)
		}
	}
	return infos
}

// saveMappings writes the file if a mapping has changed. The caller holds changing.
func (t *topics) saveMappings() {
	if !t.mappings.unsaved {
		return
	}
	all, version := t.details()
	if err := jsonfile.Save(t.fs, t.mappings.path, &protocol.TopicQueueMappingTable{DataVersion: version, TopicQueueMappingInfoMap: all}); err != nil {
		t.failed("mappings of static topics", err)
		return
	}
	t.mappings.unsaved = false
}

// loadMappings reads the file. The topics must have been loaded before.
func (t *topics) loadMappings() error {
	return jsonfile.Load(t.fs, t.mappings.path, func(file *protocol.TopicQueueMappingTable) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.replaceMappings(file.TopicQueueMappingInfoMap, file.DataVersion)
	})
}

// followMappings replaces the mappings by the master's.
func (t *topics) followMappings(f *protocol.TopicConfigTable) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	if f.MappingDataVersion != nil && *f.MappingDataVersion != t.mappings.version {
		t.replaceMappings(f.TopicQueueMappingDetailMap, *f.MappingDataVersion)
		t.mappings.unsaved = true
	}
	t.mu.Unlock()
	t.saveMappings()
}

// replaceMappings gives all topics the mappings in a table. The caller holds mu. If the table is
// another broker's, because its files were copied, this broker leads none of the queues.
func (t *topics) replaceMappings(all map[string]statictopic.Mapping, version protocol.DataVersion) {
	for name, old := range t.table {
		m, static := all[name]
		if !static && old.mapping == nil {
			continue
		}
		next := *old
		next.mapping = nil
		if static {
			m.BrokerName = t.cfg().BrokerName
			next.mapping = &mapping{Mapping: m}
		}
		t.table[name] = &next
	}
	t.mappings.version = version
}

// updateStaticTopic handles UPDATE_AND_CREATE_STATIC_TOPIC. When it answers, all messages that
// were sent by the old mapping are in their queues. So a consumer that has come to the end of a
// part has all of it.
func (b *Broker) updateStaticTopic(r *remoting.Request) {
	c, ok := b.admin.topicInRequest(r)
	if !ok {
		return
	}
	var next statictopic.Mapping
	err := protocol.UnmarshalRequest(r.Body, &next)
	if err == nil && (next.Topic != c.TopicName || next.BrokerName != b.Name()) {
		err = fmt.Errorf("the mapping is of topic %s on broker %s, want %s on %s", next.Topic, next.BrokerName, c.TopicName, b.Name())
	}
	if err == nil {
		err = b.topics.admit(&next, c)
	}
	var old *mapping
	if err == nil {
		f := protocol.FieldReader{Fields: r.Fields}
		old, err = b.topics.setMapping(c, &next, f.BoolOr("force", false))
	}
	if err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	b.log.Info("static topic updated", "topic", describeTopic(&c), "epoch", next.Epoch, "by", r.Conn.Remote())
	b.names.await(adminRouteWait)
	if old != nil && !b.queued(old) {
		b.log.Warn("messages of a static topic are not in their queues yet: consumers may miss them if their queue has moved", "topic", c.TopicName)
	}
	b.holds.wakeTopic(c.TopicName) // consumers that wait look for the new leaders
	r.Reply(r.Response())
}

// queuedWait is how long an administrator waits for messages to come into their queues.
const queuedWait = 3 * time.Second

// queued waits until all messages that were sent by an old mapping are in their queues. It
// returns false if that takes too long.
func (b *Broker) queued(old *mapping) bool {
	deadline := time.Now().Add(queuedWait)
	for end := int64(-1); ; time.Sleep(time.Millisecond) {
		if end < 0 && old.sends.Load() == 0 {
			end = b.store.MaxPhysical()
		}
		if end >= 0 && b.store.Stats().Dispatched >= end {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
	}
}

// physicalOnly reports whether a request names a physical queue of a static topic.
func physicalOnly(fields protocol.Fields) bool {
	f := protocol.FieldReader{Fields: fields}
	return !f.BoolOr("lo", true)
}

// notLeader returns the answer to a request about a queue that another broker leads.
func notLeader(m *mapping, queue int32) (protocol.ResponseCode, string) {
	return protocol.RespNotLeaderForQueue, fmt.Sprintf("%s does not lead queue %d of static topic %s", m.BrokerName, queue, m.Topic)
}

// masterIn returns the address of a broker's master, "" if the route has none. route may be nil.
func masterIn(route *protocol.TopicRouteData, name string) string {
	if route == nil {
		return ""
	}
	for _, d := range route.BrokerDatas {
		if d.BrokerName == name {
			return d.BrokerAddrs[masterID]
		}
	}
	return ""
}

// askPart asks the master of the broker that has a part of a static topic. The command must
// name the topic and the part's queue. Another code than success is an error, with an answer.
func (b *Broker) askPart(topic string, p *statictopic.Part, cmd *protocol.Command) (*protocol.Command, error) {
	addr, err := b.routes.masterOf(topic, p.BrokerName)
	if err != nil {
		return nil, err
	}
	cmd.Fields.Set("lo", strconv.FormatBool(false))
	cmd.Fields.Set("bname", p.BrokerName)
	resp, err := b.client.call(context.Background(), addr, cmd)
	if resp == nil {
		b.routes.doubt(p.BrokerName)
	}
	return resp, err
}

// knownMaster is the address of another broker's master.
type knownMaster struct {
	addr string
	at   time.Time // when a name server has told it; zero: it is doubtful
}

// masterAge is how long the address of a master is used before the name servers are asked again.
const masterAge = 5 * time.Second

// masterOf returns the address of the master of another broker, which has the topic. If no name
// server answers, it is the one that was known last.
func (t *routes) masterOf(topic, broker string) (string, error) {
	t.mu.Lock()
	known := t.masters[broker]
	t.mu.Unlock()
	if time.Since(known.at) < masterAge {
		return known.addr, nil
	}
	addr := known.addr
	route, err := t.fetch(context.Background(), topic)
	switch {
	case err == nil:
		addr = masterIn(route, broker)
	case addr == "":
		return "", err
	}
	if addr == "" {
		return "", fmt.Errorf("no name server knows a master of %s, which has a part of static topic %s", broker, topic)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = knownMaster{addr, time.Now()}
	return addr, nil
}

// doubt has masterOf ask for the master of a broker again.
func (t *routes) doubt(broker string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = knownMaster{addr: t.masters[broker].addr}
}
