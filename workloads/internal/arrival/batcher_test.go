package arrival

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads"
)

func tenBytes(int64) int { return 10 }

func TestBatcher(t *testing.T) {
	t.Parallel()

	const ms = time.Millisecond
	plan := planOf(1, trace(100*ms, 0, 1*ms, 2*ms, 3*ms, 40*ms, 95*ms), trace(100*ms, 0))
	for _, c := range []struct {
		name      string
		producers int
		limits    workloads.AutoBatch
		want      []string // the time of each batch, and the index and wait of its messages
	}{
		{"time", 1, workloads.AutoBatch{Linger: 10 * ms, Bytes: 1000, Messages: 100},
			[]string{"10ms 0:10ms 1:9ms 2:8ms 3:7ms", "50ms 4:10ms", "99.999999ms 5:4.999999ms", "110ms 6:10ms"}},
		{"size", 1, workloads.AutoBatch{Linger: 10 * ms, Bytes: 25, Messages: 100},
			[]string{"2ms 0:2ms 1:1ms 2:0s", "13ms 3:10ms", "50ms 4:10ms", "99.999999ms 5:4.999999ms", "110ms 6:10ms"}},
		{"count, for each producer", 2, workloads.AutoBatch{Linger: time.Second, Bytes: 1000, Messages: 2},
			[]string{
				"2ms 0:2ms 2:0s", "3ms 1:2ms 3:0s", "99.999999ms 4:59.999999ms", "99.999999ms 5:4.999999ms", "199.999999ms 6:99.999999ms",
			}},
	} {
		var got []string
		b := NewBatcher(NewSchedule(plan, 0), c.limits, c.producers, tenBytes)
		for a, ok := b.Next(); ok; a, ok = b.Next() {
			text := a.At.String()
			for _, item := range a.Items {
				text += fmt.Sprintf(" %d:%s", item.Index, item.Waited)
			}
			got = append(got, text)
		}

		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestBatcherSkipsPhase(t *testing.T) {
	t.Parallel()

	plan := planOf(1, flat(time.Second, 1000), flat(time.Second, 1000))
	b := NewBatcher(NewSchedule(plan, 0), workloads.AutoBatch{Linger: time.Second, Bytes: 1000, Messages: 4}, 3, tenBytes)
	b.Next()
	b.SkipPhase()

	var messages [2]int
	for a, ok := b.Next(); ok; a, ok = b.Next() {
		messages[a.Phase] += a.Messages
	}

	if messages != [2]int{0, 1000} {
		t.Errorf("the phases have %v more messages, want only all of the second", messages)
	}
}

func TestBatcherDoesNotAllocate(t *testing.T) {
	limits := workloads.AutoBatch{Linger: time.Second, Bytes: 1000, Messages: 8}
	b := NewBatcher(NewSchedule(planOf(1, flat(time.Hour, 1000)), 0), limits, 3, tenBytes)
	hundred := func() {
		for range 100 {
			b.Next()
		}
	}
	if n := testing.AllocsPerRun(10, hundred); n > 0 {
		t.Errorf("%g allocations for 100 batches", n)
	}
}
