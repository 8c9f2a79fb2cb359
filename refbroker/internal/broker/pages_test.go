package broker

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
)

// NumberedTopics returns topics T0, T1 and so on, from one number up to another.
func NumberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

// TestManyTopics: a slave gets a table of more than one page from its master.
func TestManyTopics(t *testing.T) {
	t.Parallel()
	names := StartNameServer(t)
	master := startPeer(t, WithNameServer(names, func(*Config) {}))
	slave := startPeer(t, WithNameServer(names, func(c *Config) { AsSlave(c); c.SlaveSyncInterval = 20 }))
	many := NumberedTopics(0, meta.PageSize)
	master.b.tables.Topics.Update(slices.Collect(maps.Values(many))...)
	eventually(t, "all topics on the slave", func() bool {
		known := slave.b.tables.Topics.Names()
		maps.DeleteFunc(many, func(name string, _ protocol.TopicConfig) bool { return known[name] })
		return len(many) == 0
	})
}

// TestPageTotal: only a request for a page gets the size of the table.
func TestPageTotal(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	for want, request := range map[string]protocol.Fields{"": nil, number(p.b.tables.Topics.Count()): fields("topicSeq", "1")} {
		if total, _ := p.MustCall(protocol.CodeGetAllTopicConfig, request, nil).Fields.Get("totalTopicNum"); total != want {
			t.Errorf("%v: total %q, want %q", request, total, want)
		}
	}
}
