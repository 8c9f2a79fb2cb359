package refbroker_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"os"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/refbroker"
	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	m.Run()
}

func startCluster(t *testing.T, cfg refbroker.Config) *refbroker.Cluster {
	t.Helper()

	c, err := refbroker.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// mustInvoke sends a request and returns the response, which must be a success.
func mustInvoke(t *testing.T, addr string, code protocol.RequestCode, kv ...string) *protocol.Command {
	t.Helper()

	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()

	cmd := &protocol.Command{Code: code}
	for i := 0; i < len(kv); i += 2 {
		cmd.Fields.Set(kv[i], kv[i+1])
	}

	resp, err := client.Invoke(context.Background(), addr, cmd)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Status != protocol.RespSuccess {
		t.Fatalf("request %d: code %d %s", code, resp.Status, resp.Remark)
	}

	return resp
}

// TestNoGoroutineLeak runs before the parallel tests.
func TestNoGoroutineLeak(t *testing.T) {
	before := goleak.IgnoreCurrent()
	c, err := refbroker.Start(t.Context(), refbroker.Config{Brokers: 2})
	if err != nil {
		t.Fatal(err)
	}

	mustInvoke(t, c.Brokers()[0].Addr, protocol.CodeGetAllTopicConfig)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := leaktest.Check(before); err != nil {
		t.Error(err)
	}
}

// TestLongMessage sends and pops a message that is longer than frames are by default.
func TestLongMessage(t *testing.T) {
	t.Setenv("JAVA_OPT", "-Dcom.rocketmq.remoting.frameMaxLength=33554432")
	c := startCluster(t,
		refbroker.Config{Broker: map[string]string{"maxMessageSize": "25165824", "mappedFileSizeCommitLog": "33554432"}})
	body := bytes.Repeat([]byte("0123456789"), 2<<20)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()

	resp, err := client.Invoke(t.Context(), c.Brokers()[0].Addr,
		&protocol.Command{Code: protocol.CodeSendMessageV2, Body: body, Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "P", Topic: "Popped", DefaultTopic: "TBW102", DefaultTopicQueueNums: 4, QueueID: -1,
			BornTimestamp: time.Now().UnixMilli(),
		}})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatalf("%v %+v", err, resp)
	}

	popUntil(t, c, func(m *protocol.Message) (ack, done bool) {
		if !bytes.Equal(m.Body, body) {
			t.Errorf("%d bytes came back, not the %d that were sent", len(m.Body), len(body))
		}
		return true, true
	})
}

// TestManyClusters starts clusters concurrently and checks that each knows only its own brokers.
func TestManyClusters(t *testing.T) {
	t.Parallel()

	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			c, err := refbroker.Start(context.Background(), refbroker.Config{Brokers: 2})
			if err != nil {
				t.Error(err)
				return
			}

			var info protocol.ClusterInfo
			if err := protocol.Unmarshal(mustInvoke(t, c.NameServer(), protocol.CodeGetBrokerClusterInfo).Body, &info); err != nil {
				t.Error(err)
			}

			for _, n := range c.Brokers() {
				if got := info.BrokerAddrTable[n.Name].BrokerAddrs[0]; got != n.Addr {
					t.Errorf("name server says %s is at %q, want %s", n.Name, got, n.Addr)
				}
			}

			if err := c.Stop(); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(c.Dir()); !os.IsNotExist(err) {
				t.Errorf("temporary directory is still there: %v", err)
			}
		})
	}

	wg.Wait()
}

// BenchmarkStart measures how long a test waits for its cluster.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		c, err := refbroker.Start(b.Context(), refbroker.Config{})
		if err != nil {
			b.Fatal(err)
		}

		b.StopTimer()
		if err := c.Stop(); err != nil {
			b.Fatal(err)
		}

		b.StartTimer()
	}
}

// Nodes that enforce TLS reach each other.
func TestEnforcedTLS(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	enforced := map[string]string{"tls.server.mode": "enforcing"}
	c, err := refbroker.Start(ctx, refbroker.Config{Slaves: 1, Controllers: 1, NameServer: enforced, Broker: enforced})
	if err == nil {
		err = c.Stop()
	}
	if err != nil {
		t.Error(err)
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{Broker: map[string]string{"brokerClusterName": "mine", "defaultTopicQueueNums": "3"}})
	var route protocol.TopicRouteData
	body := mustInvoke(t, c.NameServer(), protocol.CodeGetRouteInfoByTopic, "topic", "TBW102", "acceptStandardJsonOnly", "true").Body
	if err := protocol.Unmarshal(body, &route); err != nil {
		t.Fatal(err)
	}
	if route.BrokerDatas[0].Cluster != "mine" || route.QueueDatas[0].WriteQueueNums != 3 {
		t.Errorf("route %s", body)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel() // else Master would wait for a broker that never comes
	if _, err := c.Master(ended, "broker-b"); !errors.Is(err, refbroker.ErrNoBroker) {
		t.Errorf("master of a broker that is not there: %v", err)
	}

	for _, broken := range []map[string]string{{"noSuchKey": "1"}, {"listenPort": "many"}, {"listenPort": "70000"}} {
		if c, err := refbroker.Start(t.Context(), refbroker.Config{Broker: broken}); err == nil {
			t.Errorf("started with %v", broken)
			c.Stop() //nolint:errcheck // it should not have started
		} else {
			t.Log(err)
		}
	}
}
