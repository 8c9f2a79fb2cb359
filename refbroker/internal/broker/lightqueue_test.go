package broker

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestLightQueueOffsets keeps the offsets of light message queues, beside the
// others, in the file that Java keeps them in.
func TestLightQueueOffsets(t *testing.T) {
	t.Parallel()
	cfg := brokertest.Config(storetest.TempDir(t))
	commit := func(p *connectedBroker, group, topic, offset string) protocol.ResponseCode {
		return p.Call(protocol.CodeUpdateConsumerOffset,
			fields("consumerGroup", group, "topic", topic, "queueId", "0", "commitOffset", offset), nil).Status
	}
	p := startWith(t, cfg)
	p.Send("T", 0, "x", "")
	p.b.tables.Groups.GetOrCreate("G")
	commit(p, "G", "T", "1")
	if code := commit(p, "%LMQ%g", "%LMQ%a", "7"); code != protocol.RespSubscriptionGroupNotExist {
		t.Errorf("without enableLmq: code %d", code)
	}
	p.close()

	cfg.EnableLmq = true
	p = startWith(t, cfg) // finds its offsets in consumerOffset.json
	for _, c := range [][3]string{
		{"%LMQ%g", "%LMQ%a", "7"}, {"%LMQ%g", "T", "8"}, {"G", "%LMQ%a", "9"}, {"%LMQ%g@@@1", "%LMQ%a%b@c", "5"}, {"G",
			"%LMQ%a%b@c", "6"},
	} {
		if code := commit(p, c[0], c[1], c[2]); code != protocol.RespSuccess {
			t.Errorf("commit %v: code %d", c, code)
		}
	}
	if resp := p.TrySend(brokertest.SendHeader("%LMQ%a/b", 0, ""), "x"); resp.Status != protocol.RespInvalidParameter {
		t.Errorf("send to a queue without a possible name: code %d", resp.Status)
	}
	p.b.tables.Topics.Update(protocol.NewTopicConfig("%LMQ%a"))
	p.b.tables.Groups.Update(protocol.NewSubscriptionGroupConfig("%LMQ%g"))
	p.close()

	var f protocol.ConsumerOffsetTable
	text, err := os.ReadFile(filepath.Join(cfg.ConfigDir(), "lmqConsumerOffset.json"))
	if err != nil || protocol.Unmarshal(text, &f) != nil {
		t.Fatalf("%v: %s", err, text)
	}
	if !maps.Equal(f.LmqOffsetTable, map[string]int64{"%LMQ%a@%LMQ%g": 7, "T@%LMQ%g": 8, "%LMQ%a%b@c@%LMQ%g@@@1": 5}) ||
		f.OffsetTable["T@G"][0] != 1 || f.OffsetTable["%LMQ%a@G"][0] != 9 {
		t.Errorf("the file has %+v", f)
	}
	p = startWith(t, cfg)
	b := p.b
	for k, want := range map[protocol.TopicGroup]int64{
		{Topic: "%LMQ%a", Group: "%LMQ%g"}: 7, {Topic: "T", Group: "%LMQ%g"}: 8, {Topic: "%LMQ%a", Group: "G"}: 9,
		{Topic: "T", Group: "G"}:                   1,
		{Topic: "%LMQ%a%b@c", Group: "%LMQ%g@@@1"}: 5, {Topic: "%LMQ%a%b@c", Group: "G"}: 6, // names of MQTT's topics and clients
	} {
		if got := b.tables.Offsets.Query(k, 0); got != want || b.tables.Offsets.Committed(k)[0] != want ||
			b.tables.Offsets.OfGroup(k.Group)[k.Topic][0] != want {
			t.Errorf("%v: %d, want %d", k, got, want)
		}
	}
	if all, _ := b.tables.Topics.Snapshot(); b.tables.Topics.Get("%LMQ%a") == nil || all["%LMQ%a"].TopicName != "" ||
		len(b.tables.Groups.Snapshot().SubscriptionGroupTable) != len(meta.DefaultGroups)+1 {
		t.Error("a light message queue is among topics and groups")
	}
	b.tables.Offsets.Drop(func(k protocol.TopicGroup) bool { return k.Group == "%LMQ%g" })
	if at := b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "%LMQ%g"}, 0); at != -1 {
		t.Errorf("dropped offset: %d", at)
	}
}
