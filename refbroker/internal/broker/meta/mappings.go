package meta

import (
	"fmt"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// Requests name the logical queues of a static topic, whose offsets are valid across the cluster. Handlers translate logical
// queues to parts, which are physical queues, and translate the responses back. The store, held pulls and consumer offsets know
// only physical queues. A request with lo=false comes from another broker and names a physical queue.

// Mapping is the queue mapping of a static topic. A change replaces it.
type Mapping struct {
	statictopic.Mapping
	sends atomic.Int64 // see PendingSends
}

// mappingFile is the state of topicQueueMapping.json, which holds the mappings of all topics. Topics.mu guards version, and
// Topics.changing guards the other fields.
type mappingFile struct {
	path    string
	version protocol.DataVersion
	unsaved bool
}

// changed gives the file a new version.
func (m *mappingFile) changed() {
	m.version.Next(m.version.StateVersion, time.Now().UnixMilli())
	m.unsaved = true
}

// SetMapping creates or changes a static topic. It returns the mapping that the topic had, nil if there was none.
func (t *Topics) SetMapping(c protocol.TopicConfig, next *statictopic.Mapping, force bool) (old *Mapping, err error) {
	t.change(func() ([]string, bool) {
		var was *statictopic.Mapping
		if topic := t.table[c.TopicName]; topic != nil && topic.Mapping != nil {
			old = topic.Mapping
			was = &topic.Mapping.Mapping
		}
		if err = statictopic.Update(was, next, force); err != nil {
			return nil, false
		}

		result := t.place(c)
		result.Mapping = &Mapping{Mapping: *next}
		t.mappings.changed()
		return []string{result.TopicName}, true
	})
	return old, err
}

// Mappings returns the mappings of all static topics, and their version.
func (t *Topics) Mappings() (map[string]statictopic.Mapping, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	all := map[string]statictopic.Mapping{}
	for name, topic := range t.table {
		if topic.Mapping != nil {
			all[name] = topic.Mapping.Mapping
		}
	}

	return all, t.mappings.version
}

// MappingInfos returns the mappings to register with the name servers, for the static topics in some.
func (t *Topics) MappingInfos(some map[string]protocol.TopicConfig) map[string]protocol.TopicQueueMappingInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()

	infos := map[string]protocol.TopicQueueMappingInfo{}
	for name := range some {
		if topic := t.table[name]; topic != nil && topic.Mapping != nil {
			infos[name] = statictopic.Info(&topic.Mapping.Mapping)
		}
	}

	return infos
}

// saveMappings writes the file if a mapping has changed. The caller holds changing.
func (t *Topics) saveMappings() {
	if !t.mappings.unsaved {
		return
	}
	all, version := t.Mappings()
	file := protocol.TopicQueueMappingTable{DataVersion: version, TopicQueueMappingInfoMap: all}
	err := jsonfile.Save(t.fs, t.mappings.path, &file)
	LogUnsaved(t.log, "mappings of static topics", err)
	t.mappings.unsaved = err != nil
}

// loadMappings reads the file. The topics must have been loaded before.
func (t *Topics) loadMappings() error {
	return jsonfile.Load(t.fs, t.log, t.mappings.path, func(file *protocol.TopicQueueMappingTable) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.replaceMappings(file.TopicQueueMappingInfoMap, file.DataVersion)
	})
}

// SyncMappings replaces the mappings by the master's.
func (t *Topics) SyncMappings(f *protocol.TopicConfigTable) {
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

// replaceMappings gives all topics the mappings in a table. The caller holds mu. If the table was copied from another broker's
// files, this broker leads none of the queues.
func (t *Topics) replaceMappings(all map[string]statictopic.Mapping, version protocol.DataVersion) {
	for name, old := range t.table {
		m, static := all[name]
		if !static && old.Mapping == nil {
			continue
		}

		next := *old
		next.Mapping = nil
		if static {
			m.BrokerName = t.cfg().BrokerName
			next.Mapping = &Mapping{Mapping: m}
		}

		t.table[name] = &next
	}

	t.mappings.version = version
}

// PhysicalOnly reports whether a request names a physical queue of a static topic.
func PhysicalOnly(fields protocol.Fields) bool {
	var h protocol.TopicQueueRequestHeader
	_ = h.Decode(fields) // sends and pulls have the same field
	return !h.Logical.Or(true)
}

// NotLeader returns the code and remark for a request about a logical queue that another broker leads.
func NotLeader(m *Mapping, queue int32) (protocol.ResponseCode, string) {
	return protocol.RespNotLeaderForQueue, fmt.Sprintf("%s does not lead queue %d of static topic %s", m.BrokerName, queue, m.Topic)
}

// LogicalQueue returns the logical queue that a local physical queue is part of, and whether it is the last
// part. The queue is -1 if the part has been cleaned up.
func (m *Mapping) LogicalQueue(physical int32) (queue int32, last bool) {
	for id, parts := range m.HostedQueues {
		for i := range parts {
			if parts[i].BrokerName == m.BrokerName && parts[i].QueueID == physical {
				return id, i == len(parts)-1
			}
		}
	}
	return -1, false
}

// SwapMapping replaces a topic's mapping with next, unless the current mapping is no longer old.
func (t *Topics) SwapMapping(name string, old *Mapping, next statictopic.Mapping) {
	t.change(func() ([]string, bool) {
		topic := t.table[name]
		if topic == nil || topic.Mapping != old {
			return nil, false
		}

		changed := *topic
		changed.Mapping = &Mapping{Mapping: next}
		t.table[name] = &changed
		t.mappings.changed()
		return nil, true
	})
}

// mappingSize estimates the memory of a static topic's mapping, which may be nil.
func mappingSize(m *protocol.TopicQueueMappingDetail) int {
	if m == nil {
		return 0
	}

	size := len(m.Scope) + config.EntryCost*(len(m.CurrIDMap)+len(m.HostedQueues))
	for _, items := range m.HostedQueues {
		for i := range items {
			size += config.EntryCost + len(items[i].BrokerName)
		}
	}

	return config.SavedCost * size
}

// AddPendingSends adjusts the number of sends that use this mapping and are not in the log yet.
func (m *Mapping) AddPendingSends(delta int64) { m.sends.Add(delta) }

// PendingSends returns the number of sends that use this mapping and are not in the log yet.
func (m *Mapping) PendingSends() int64 { return m.sends.Load() }
