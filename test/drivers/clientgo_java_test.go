//go:build java && !race

package drivers

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
)

// TestClientGoDriverOnJava tests each feature of the driver on Java's broker.
func TestClientGoDriverOnJava(t *testing.T) {
	t.Parallel()

	// After a rewind, the client commits the new offset one-way and queries it at once. If several of the broker's
	// threads handle these requests, the query can overtake the commit, and the queue is not rewound.
	settings := withACL(clientGoSettings)
	settings["consumerManageThreadPoolNums"] = "1"
	c := harness.StartCluster(t, "java-single", settings)
	g := newClientGoTarget(t, c.NameServers()[0], harness.Broker(c), true)
	var slow sync.WaitGroup
	defer slow.Wait()

	slow.Go(func() { t.Run("two orderly members", func(t *testing.T) { clientGoTwoOrderly(t, g) }) })
	runClientGoFeatures(t, g)
}

// clientGoTwoOrderly lets a second member join an orderly group, and the first one leave.
// The client does not unlock the queues that it loses, so the second member waits until
// the locks expire at the broker, for a minute or more.
func clientGoTwoOrderly(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 4)
	group := g.group(t)
	k := &orderChecker{
		t: t, moved: make(chan struct{}, 1000), next: map[int32]int64{}, owner: map[int32]string{}, busy: map[int32]bool{},
	}
	member := func(name string) *clientGoConsumer {
		return g.receiver(t, &clientGoConsumer{got: make(chan driver.Received, 1000), fail: k.handler(name)}, topic, group, orderly)
	}

	p := g.producer(t, topic)
	round := func(upTo int64, want map[string]int) {
		t.Helper()
		for i := range int32(20) {
			p.text(i%4, fmt.Sprint(i))
		}
		if d := cmp.Diff(want, k.wait(upTo)); d != "" {
			t.Errorf("queues of each member (-want +got):\n%s", d)
		}
	}

	one := member("one")
	one.ready(harness.Timeout)
	round(5, map[string]int{"one": 4})
	begin := time.Now()
	member("two").ready(2 * harness.Timeout)
	t.Logf("the second member owns its queues after %s", time.Since(begin).Round(time.Second))
	round(10, map[string]int{"one": 2, "two": 2})
	if err := one.Close(t.Context()); err != nil {
		t.Error(err)
	}

	round(15, map[string]int{"two": 4})
}
