//go:build java

package drivers

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// Java's consumer reads what the wire driver compresses, and the wire driver what Java's producer does.
func TestCompressionWithJavaClients(t *testing.T) {
	t.Parallel()

	names := harness.StartCluster(t, "go-single", map[string]string{"brokerFastFailureEnable": "false"}).NameServers()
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

	for _, topic := range []string{"ToJava", "FromJava"} {
		if _, err := w.admin.CreateTopic(t.Context(), topic, 1, ""); err != nil {
			t.Fatal(err)
		}
	}

	var want []string
	for _, algorithm := range []workloads.Compression{workloads.Zlib, workloads.LZ4, workloads.Zstd} {
		body := strings.Repeat(string(algorithm)+" body ", 30_000) // several blocks of each format
		w.producer("ToJava", func(c *driver.ProducerConfig) { c.Compression = algorithm }).
			send(&driver.Message{Topic: "ToJava", Tag: string(algorithm), Body: []byte(body), Queue: -1})
		want = append(want, body)
	}

	harness.RunJavaClient(t, "Compressed", names[0])
	var got []string
	err = w.admin.Messages(t.Context(), "FromJava", func(r *driver.Received) { got = append(got, string(r.Body)) })
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%d bodies came back, which are not those that were sent: %v", len(got), err)
	}
}
