//go:build java

package proxy

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/profilestest"
)

// javaCluster starts a name server and a broker of Apache RocketMQ, and returns their
// addresses.
func javaCluster(t *testing.T) (dist *javadist.Distribution, names, broker string) {
	t.Helper()

	dist = profilestest.JavaDistribution(t)
	p, err := profiles.Load("java-single")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Java.SetHeap("512m"); err != nil {
		t.Fatal(err)
	}

	p.Java.Options = []string{"-XX:TieredStopAtLevel=1", "-XX:-UseG1GC", "-XX:+UseSerialGC", "-Dtls.server.mode=disabled"}

	for key, value := range map[string]string{
		"recallMessageEnable": "true", "enableMixedMessageType": "true",
		"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "120000",
		// With their defaults, these would keep a CPU busy.
		"timerFlushIntervalMs": "5000", "timerProgressLogIntervalMs": "3600000", "transactionMetricFlushInterval": "300",
	} {
		p.Settings[key] = value
	}

	c, err := p.Start(t.Context(),
		profiles.Options{Dir: t.TempDir(), Data: t.TempDir(), Notice: func(text i18n.Message) { t.Log(text) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(t.Context()); err != nil { // the context has ended, so Java is killed: a clean stop would take half a minute
			t.Error(err)
		}
	})

	for _, n := range c.Nodes() {
		if n.Role == profiles.RoleBroker {
			broker = n.Address
		}
	}

	return dist, c.NameServers()[0], broker
}

// javaProxy starts Java's proxy and returns its address. One that ends is followed by
// another: its ports were free seconds before it binds them, and it gives up when a busy
// broker does not make a topic for it in time.
func javaProxy(t *testing.T, dist *javadist.Distribution, names string) string {
	t.Helper()
	for range 5 {
		if addr := tryJavaProxy(t, dist, names); addr != "" {
			return addr
		}
	}
	t.Fatal("Java's proxy ended, again and again")
	return ""
}

// tryJavaProxy returns nothing if the proxy ends before it serves.
func tryJavaProxy(t *testing.T, dist *javadist.Distribution, names string) string {
	t.Helper()

	ports := freePorts(t, 2)
	config := filepath.Join(t.TempDir(), "rmq-proxy.json")
	text := fmt.Sprintf(`{"grpcServerPort": %d, "remotingListenPort": %d, "grpcClientConsumerMinLongPollingTimeoutMillis": %d}`,
		ports[0], ports[1], shortPoll)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	args := append([]string{"-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.home=" + t.TempDir()},
		dist.ModuleFlags()...)
	args = append(args, "-cp", dist.Classpath, "org.apache.rocketmq.proxy.ProxyStartup", "-n", names, "-pc", config,
		"-pm", "cluster")
	cmd := exec.CommandContext(context.Background(), dist.Java, args...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+t.TempDir())
	cmd.Stderr = newTestLog(t)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	stuck := time.AfterFunc(5*testTimeout, func() { _ = cmd.Process.Kill() })
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it would wait for the end of its transactions
		_ = cmd.Wait()
		stuck.Stop()
	})

	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), "startup successfully") {
			return fmt.Sprintf("127.0.0.1:%d", ports[0])
		}
		t.Log(lines.Text())
	}

	return ""
}

func freePorts(t *testing.T, n int) (ports []int) {
	t.Helper()

	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}

	return ports
}
