//go:build java

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
)

const javaProxyWorkload = `
topics: {orders: {queues: 2}}
producers: {shop: {ordered: true, keys: uniform, timeout: 1m}}
consumers: {fulfilment: {}}
phases:
  load: {duration: 1s, arrivals: 10/s}
  drain: {duration: 5m}
thresholds: [lost == 0, {threshold: send.errorRate < 100%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%}
`

// The drivers client-go and wire, the latter over both protocols, work through Java's proxy, which validates the type of
// messages, and its ports are recognized.
func TestJavaProxyRemotingPort(t *testing.T) {
	t.Parallel()

	c := harness.StartCluster(t, "java-proxy", nil)
	file := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(file, []byte(javaProxyWorkload), 0o600); err != nil {
		t.Fatal(err)
	}

	addresses := strings.NewReplacer("NS", c.NameServers()[0], "BROKER", harness.Broker(c),
		"GRPC", c.Endpoints(profiles.GRPC)[0], "REMOTING", c.Endpoints(profiles.Remoting)[0])
	expand := func(args string) []string {
		return append([]string{"run", file, "--out", "out"}, strings.Fields(addresses.Replace(args))...)
	}

	for _, driver := range []string{"wire", "client-go"} {
		harness.Attempt(t, func() error { // the first requests to a cold JVM may time out
			cmd := rmqbench(t, expand("--namesrv NS --endpoint REMOTING --driver "+driver)...)
			cmd.start(t)
			if err := cmd.Wait(); err != nil || cmd.record(t, "out").Run.Ledger.Received == 0 {
				return errors.Join(err, fmt.Errorf("%s: %s%s", driver, cmd.stdout, cmd.stderr))
			}
			return nil
		})
	}

	runGRPCWorkload(t, "--namesrv", c.NameServers()[0], "--endpoint", c.Endpoints(profiles.GRPC)[0])

	for args, want := range map[string]string{
		"--namesrv GRPC": "is a gRPC proxy", "--namesrv REMOTING": "is the remoting port of a proxy",
		"--endpoint NS": "is a name server", "--endpoint BROKER": "is a broker",
		"--namesrv NS --endpoint REMOTING --driver wire --set consumers.fulfilment.mode=pop": "does not offer",
	} {
		runOnColdJava(t, 2, want, expand(args))
	}
}

func TestSharedClusterOnJava(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "java-proxy", nil)
	checkSharedCluster(t, 3, sharedCluster{
		nameServer: c.NameServers()[0], broker: harness.Broker(c), endpoint: c.Endpoints(profiles.GRPC)[0],
		pullExpiry: 21 * time.Second, // wire asks for 15 s, and the broker checks every 5 s
	}, "down")
}
