package namesrv

import (
	"fmt"
	"time"

	"rmqbench/refbroker/protocol"
)

// Limits of the tables, which the memory budget does not cover. They reject only requests that make a table
// larger, and do not apply when kvConfig.json is loaded.
const (
	maxRouteBytes = 128 << 20 // estimated memory of brokers and routes: about a million topic-broker pairs
	maxKVBytes    = 16 << 20  // estimated memory of the key-value table
	maxNameBytes  = 255       // of a broker's names, addresses and zone
)

// Estimated bytes of an entry in memory, without the strings whose lengths are added.
const (
	mapSize    = 384                  // a nested map: a topic, or a namespace
	entrySize  = 96                   // an entry of such a map
	brokerSize = 512 + 3*maxNameBytes // a broker's entry in any one of clusters, groups, their addresses, and live
)

var (
	errRouteLimit = fmt.Errorf("the name server has reached its limit of %d MiB for brokers and routes; delete unused topics",
		maxRouteBytes>>20)
	errKVLimit = fmt.Errorf("the name server has reached its limit of %d MiB for key-value pairs; delete unused ones",
		maxKVBytes>>20)
	errLongName = fmt.Errorf("the names, addresses and zone of a broker may have at most %d bytes each", maxNameBytes)
)

// growth returns by how many bytes a value would grow the table. The caller holds mu.
func (k *kvTable) growth(namespace, key, value string) int {
	if old, ok := k.table[namespace][key]; ok {
		return len(value) - len(old)
	}
	n := entrySize + len(key) + len(value)
	if k.table[namespace] == nil {
		n += mapSize + len(namespace)
	}
	return n
}

// size estimates the bytes of the table. The caller holds mu.
func (k *kvTable) size() (n int) {
	for namespace, values := range k.table {
		n += mapSize + len(namespace)
		for key, value := range values {
			n += entrySize + len(key) + len(value)
		}
	}
	return n
}

// reserve adds growth bytes to the size of the table, or returns errRouteLimit. Before it rejects, it measures
// the table again, at most once a second. The caller holds mu.
func (t *routeTable) reserve(growth int) error {
	if growth <= 0 {
		return nil
	}
	if now := t.now(); t.size+growth > maxRouteBytes && now.Sub(t.measured) >= time.Second {
		t.size = t.measure()
		t.measured = now
	}
	if t.size+growth > maxRouteBytes {
		return errRouteLimit
	}

	t.size += growth
	return nil
}

// measure estimates the bytes of the table. The caller holds mu.
func (t *routeTable) measure() int {
	n := len(t.live) * brokerSize
	for _, names := range t.clusters {
		n += len(names) * brokerSize
	}

	for _, g := range t.groups {
		n += (1 + len(g.BrokerAddrs)) * brokerSize
	}

	for _, servers := range t.filters {
		n += filtersSize(servers)
	}

	for topic, queues := range t.topics {
		n += mapSize + len(topic)
		for name := range queues {
			n += entrySize + len(name)
		}
	}

	for topic, mappings := range t.mappings {
		n += mapSize + len(topic)
		for _, m := range mappings {
			n += mappingSize(&m)
		}
	}

	return n
}

// growth returns an upper bound of what a registration adds to measure. It is 0 for one that
// repeats what the table has. The caller holds mu.
func (t *routeTable) growth(r *registration) int {
	n := max(0, filtersSize(r.filters)-filtersSize(t.filters[r.key]))
	g := t.groups[r.name]
	isInGroup := g != nil && g.BrokerAddrs[r.id] == r.key.addr
	if !isInGroup || t.live[r.key] == nil || !t.clusters[r.key.cluster][r.name] {
		n += 4 * brokerSize
	}

	for _, c := range r.topics.TopicConfigTable {
		n += t.routeGrowth(c.TopicName, r.name)
	}

	for topic, m := range r.topics.TopicQueueMappingInfoMap {
		if old, ok := t.mappings[topic][m.BrokerName]; ok {
			n += max(0, mappingSize(&m)-mappingSize(&old))
		} else {
			n += mapSize + len(topic) + mappingSize(&m)
		}
	}

	return n
}

// routeGrowth returns the bytes that the queues of a topic on a broker name would add. The caller holds mu.
func (t *routeTable) routeGrowth(topic, name string) int {
	switch queues := t.topics[topic]; {
	case queues == nil:
		return mapSize + len(topic) + entrySize + len(name)
	case queues[name] == nil:
		return entrySize + len(name)
	}
	return 0
}

func filtersSize(servers []string) (n int) {
	for _, s := range servers {
		n += entrySize + len(s)
	}
	return n
}

func mappingSize(m *protocol.TopicQueueMappingInfo) int {
	return 2*mapSize + len(m.Topic) + len(m.Scope) + len(m.BrokerName) + 24*len(m.CurrIDMap)
}
