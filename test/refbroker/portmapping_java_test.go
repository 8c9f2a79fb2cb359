//go:build java

package refbroker_test

import (
	"io"
	"net"
	"testing"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
)

// behindPortMapping maps other ports to a cluster, and returns the name server's. Java's mqadmin points the broker at
// its mapped port, as set-ups for Testcontainers do.
func behindPortMapping(t *testing.T, c profiles.Cluster) (nameServer string) {
	t.Helper()

	names := mapPort(t, c.NameServers()[0])
	broker := mapPort(t, harness.Broker(c))
	_, port, _ := net.SplitHostPort(broker)
	a := startAdmin(t)
	for _, setting := range [][2]string{{"brokerIP1", "localhost"}, {"listenPort", port}, {"brokerPermission", "6"}} {
		a.want([]string{"success"}, "updateBrokerConfig", "-n", names, "-b", broker, "-k", setting[0], "-v", setting[1])
	}

	a.want([]string{"localhost:" + port}, "clusterList", "-n", names)
	return names
}

// mapPort forwards a free port to addr, and returns its address. A connection ends when either side closes it.
func mapPort(t *testing.T, addr string) string {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}

	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", addr)
			if err != nil {
				_ = in.Close()
				continue
			}
			go forward(in, out)
			go forward(out, in)
		}
	}()
	return l.Addr().String()
}
