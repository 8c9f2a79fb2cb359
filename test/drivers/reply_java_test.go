//go:build java

package drivers

import (
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// TestJavaRepliesOnGo runs request-reply on the Go broker between Java clients, and between a Java and a Go
// client.
func TestJavaRepliesOnGo(t *testing.T) {
	t.Parallel()

	names := harness.StartCluster(t, "go-single", nil).NameServers()
	w := goReplies(t, names)
	cmd := harness.Java(t, t.TempDir(), "-Drocketmq.client.logUseSlf4j=true", "Replies", names[0])
	in, err := cmd.StdinPipe()
	harness.Must(t, err)
	java := harness.Start(t, cmd)
	java.Await(`(?m)^ready$`) // Java's requests have had their replies
	w.request("JavaReplies", 5)
	in.Close()
	if err := java.AwaitExit(); err != nil || !strings.HasSuffix(java.Output.String(), "ready\nok\n") {
		t.Errorf("%v\n%s", err, java.Output)
	}
}

// goReplies starts a Go consumer that replies on the topic GoReplies.
func goReplies(t *testing.T, names []string) *wireTarget {
	t.Helper()

	w := &wireTarget{T: t, nameServers: names}
	var err error
	if w.admin, err = wire.NewAdmin(wire.Options{NameServers: names}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.admin.Close() })
	if w.client, err = wire.New(wire.Options{NameServers: names}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.client.Close() })

	for _, topic := range []string{"GoReplies", "JavaReplies"} {
		if _, err := w.admin.CreateTopic(t.Context(), topic, 1, ""); err != nil {
			t.Fatal(err)
		}
	}

	w.consumer("GoReplies", "go-repliers", &wireInbox{}, func(c *driver.ConsumerConfig) {
		c.Reply = func(r *driver.Received) []byte { return append([]byte("re: "), r.Body...) }
	})
	return w
}

// request sends n requests to a topic, each of which must get a reply.
func (w *wireTarget) request(topic string, n int) {
	p := w.producer(topic, func(c *driver.ProducerConfig) { c.Request = true })
	for range n {
		p.send(&driver.Message{Topic: topic, Body: []byte("of Go"), Queue: -1, Request: true})
	}
}
