package ledger

import (
	"slices"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

func TestQueueTableGrows(t *testing.T) {
	t.Parallel()

	var table queueTable[int]
	key := func(i int) uint64 { return tableKey(int32(i%3), QueueID(i/6, 0), i%6 >= 3) }
	const n = 6000
	for i := range 2 * n {
		if got := *table.getOrAdd(key(i%n), func() *int { return &i }); got != i%n {
			t.Fatalf("queue %d has the value %d", i%n, got)
		}
	}

	if got := len(slices.Collect(table.all)); got != n || table.get(key(n)) != nil {
		t.Errorf("%d values, want %d and none for another key", got, n)
	}
}

// A violation names the topic and the real queue, up to the limits of the workload language.
func TestViolationNamesTopicOfCount(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ topic, queue int }{{0, 0}, {workloads.MaxQueues - 1, 0}, {1, workloads.MaxQueues/2 - 1}} {
		l := newDirect(Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}})
		m := &driver.Message{}
		l.RecordSend(m)
		l.RecordResult(m, &driver.Result{Broker: "b", Queue: QueueID(c.topic, int32(c.queue)), Offset: 7})
		all := l.Finish([]bool{true}).Violations
		if len(all) != 1 || all[0].Kind != results.KindLost || all[0].TopicIndex == nil || *all[0].TopicIndex != c.topic ||
			all[0].Queue != c.queue {
			t.Errorf("%+v: %+v", c, all)
		}
	}
}
