//go:build java

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
)

// An ordinary Java consumer parses each message of a captured file, and finds it unchanged.
func TestCapturedMessagesWithJavaConsumer(t *testing.T) {
	t.Parallel()

	s := newEmptySource(t, harness.StartCluster(t, "go-single", map[string]string{"brokerFastFailureEnable": "false"}))
	s.create(t, "orders", 4)

	var lines strings.Builder
	for i := range 200 { // the larger ones are compressed
		fmt.Fprintf(&lines, `{"id": %d, "buyer":"张三", "items":[{"price":1.50}],"note":"%s"}`+"\n", i, strings.Repeat("x", 40*i))
	}

	file := filepath.Join(t.TempDir(), "orders.jsonl")
	harness.Must(t, os.WriteFile(file, []byte(lines.String()), 0o600))

	c := s.prepareText(t, `
topics: {orders: }
producers: {shop: {timeout: 1m, compression: zlib, content: {kind: lines, path: orders.jsonl}}}
phases: {load: {messages: 200, arrivals: 1000/s}}
limits: {lateness: 1m}`)

	harness.Must(t, os.Link(file, filepath.Join(c.dir, "orders.jsonl")))
	c.run(t, 0)
	harness.RunJavaClient(t, "Captured", s.nameServer, file)
}
