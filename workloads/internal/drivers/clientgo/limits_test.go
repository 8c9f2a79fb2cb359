package clientgo

import (
	"strings"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

func TestLimits(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ topic, consumer, want string }{
		{"count: 10000", "members: 4", ""},
		{"queues: 10000", "mode: pull", ""},
		{"count: 1000", "churn: {every: 2s, for: 1s}", ""},
		{"count: 10000", "members: 10", "would hold 110000 routes"},
		{"count: 2", "mode: pull", "single topic"},
		{"count: 1001", "churn: {every: 2s, for: 1s}", "at most 1000 topics"},
		{"count: 1001", "broadcast: true", "at most 1000 topics"},
		{"queues: 50000", "members: 1", "the consumer groups read 50000"},
		{"queues: 10000", "broadcast: true, members: 5", "the consumer groups read 50000"},
	} {
		text := "topics: {t: {" + c.topic + "}}\nconsumers: {g: {" + c.consumer + "}}\nphases: {a: {duration: 9s, arrivals: 9/s}}"
		plan, err := language.Parse("x.yaml", []byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}

		err = driver.CheckPlan(plan, Capabilities)
		if (err == nil) != (c.want == "") ||
			(err != nil && !(strings.Contains(err.Error(), c.want) && strings.Contains(err.Error(), "--driver wire"))) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// The client gets the queues of all topics in one allocation, and the members share topics with one queue.
func TestAllocateManyTopics(t *testing.T) {
	t.Parallel()

	c := newConsumer(driver.ConsumerConfig{Topic: "t", TopicCount: 4, Together: 2})
	pass := func(members ...string) (got string) {
		for _, topic := range c.cfg.Topics() {
			got += strings.Repeat("q", len(c.allocate("g", "a", []*primitive.MessageQueue{{Topic: topic}}, members))) + ","
		}
		return got
	}

	c.ctx = t.Context()
	c.began = c.began.AddDate(1, 0, 0) // the wait for the other member does not time out
	if alone, first, later := pass("a"), pass("a", "b"), pass("a", "b"); alone != ",,,," || first != ",,,qq," || later != "q,,q,," {
		t.Errorf("alone %q, first %q, later %q", alone, first, later)
	}
}
