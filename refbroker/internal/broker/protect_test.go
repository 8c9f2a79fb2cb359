package broker

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestSlowGroups: with disableConsumeIfConsumerReadSlowly, groups that are far behind are stopped.
func TestSlowGroups(t *testing.T) {
	t.Parallel()
	p := startPeer(t, func(c *Config) { c.ConsumerFallBehindThreshold = 1000 })
	for range 20 {
		p.Send("T", 0, "a message", "")
	}
	p.PullAll("T", 0, 20)
	for group, at := range map[string]string{"slow": "1", "quick": "19"} {
		p.b.tables.Groups.GetOrCreate(group)
		p.heartbeat(p.Conn, "c-"+group, group, "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*"})
		p.MustCall(protocol.CodeUpdateConsumerOffset, fields("consumerGroup", group, "topic", "T", "queueId", "0", "commitOffset", at), nil)
	}
	may := func() [2]bool {
		return [2]bool{p.b.tables.Groups.Get("slow").ConsumeEnable, p.b.tables.Groups.Get("quick").ConsumeEnable}
	}
	if p.b.pull.DisableSlowGroups(); may() != [2]bool{true, true} {
		t.Error("groups are stopped without the setting")
	}
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("disableConsumeIfConsumerReadSlowly=true\n"))
	if p.b.pull.DisableSlowGroups(); may() != [2]bool{false, true} {
		t.Errorf("slow and quick may consume: %v", may())
	}
}
