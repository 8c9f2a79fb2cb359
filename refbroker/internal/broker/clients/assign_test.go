package clients

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/protocol"
)

func TestAllocation(t *testing.T) {
	t.Parallel()

	queues := peers.AppendQueues(nil, "T", "b", 5)
	ids := func(qs []protocol.MessageQueue) (n []int32) {
		for _, q := range qs {
			n = append(n, q.QueueID)
		}
		return n
	}

	members := []string{"a", "b", "c"}
	for _, tc := range []struct {
		name   string
		member string
		share  allocator
		want   []int32
	}{
		{"first", "a", allocateAveragely, []int32{0, 1}}, {"second", "b", allocateAveragely, []int32{2, 3}}, {"third", "c",
			allocateAveragely, []int32{4}},
		{"stranger", "d", allocateAveragely, nil}, {"circle", "b", allocateByCircle, []int32{1, 4}},
	} {
		if diff := cmp.Diff(tc.want, ids(tc.share(tc.member, queues, members))); diff != "" {
			t.Errorf("%s: %s", tc.name, diff)
		}
	}

	if diff := cmp.Diff([]int32{-1}, ids(allocatePop(allocateAveragely, "a", queues, members, -1))); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]int32{4, 0, 1}, ids(allocatePop(allocateAveragely, "c", queues, members, 1))); diff != "" {
		t.Error(diff)
	}
}
