package runner

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers"
)

// forwarder makes a name server available at another address.
type forwarder struct {
	listener net.Listener
	port     string
	isLost   atomic.Bool // it discards what it receives, and keeps its connections open, like a machine that is gone
	stop     func()
}

func forward(t *testing.T, from, to string) *forwarder {
	t.Helper()

	listener, err := net.Listen("tcp", from)
	if err != nil {
		t.Skipf("this machine cannot listen at %s: %v", from, err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	f := &forwarder{listener: listener}
	_, f.port, _ = net.SplitHostPort(listener.Addr().String())

	var running sync.WaitGroup
	running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
			running.Go(func() { f.relay(conn, to) })
		}
	})

	f.stop = func() {
		_ = listener.Close()
		cancel()
		running.Wait()
	}
	t.Cleanup(f.stop)
	return f
}

func (f *forwarder) relay(client net.Conn, to string) {
	defer client.Close()

	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()
	go io.Copy(client, server) //nolint:errcheck // it ends with either connection

	request := make([]byte, 4096)
	for n, err := client.Read(request); err == nil; n, err = client.Read(request) {
		if !f.isLost.Load() {
			_, _ = server.Write(request[:n])
		}
	}
}

func startCluster(t *testing.T) *refbroker.Cluster {
	t.Helper()
	cluster := must(refbroker.Start(t.Context(), refbroker.Config{}))
	t.Cleanup(func() { _ = cluster.Stop() })
	return cluster
}

func serveAddresses(t *testing.T, list func() string) (url string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, list()) }))
	t.Cleanup(server.Close)
	return server.URL + "/rocketmq/nsaddr"
}

// A whole run, with its checks, its admin client, its final probe and its cleanup, works with each form of address.
func TestFormsOfNameServers(t *testing.T) {
	t.Parallel()

	setHostName("only-ipv6.test", "::1")
	setHostName("several.test", "127.0.0.9", "::1", "127.0.0.1")
	forms := map[string]func(t *testing.T, nameServer string) string{
		"one of two does not resolve": func(_ *testing.T, nameServer string) string {
			return "http://gone.test:9876;http://" + nameServer + "/"
		},
		"only IPv6": func(t *testing.T, nameServer string) string {
			return "only-ipv6.test:" + forward(t, "[::1]:0", nameServer).port
		},
		"an address server lists a name with several addresses": func(t *testing.T, nameServer string) string {
			port := forward(t, "127.0.0.1:0", nameServer).port
			return serveAddresses(t, func() string { return "several.test:" + port })
		},
	}

	for name, form := range forms {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dir := t.TempDir()
			workload := "consumers: {audit: }\nphases: {load: {arrivals: 100/s, duration: 200ms}}\nlimits: {lateness: 1m}"
			job := must(Prepare(t.Context(), Options{
				Workload: writeFile(t, dir, "light.yaml", workload), Profile: "external", Out: filepath.Join(dir, "run"),
				Set: settingtest.Flags("namesrv="+form(t, startCluster(t).NameServer()), "maxDisk=99%"),
			}))

			record, err := job.Run(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if run := &record.Run; run.Result() != results.ResultPass || findReason(run, "cleanup.failed") != "" {
				t.Errorf("%s: %v", run.Result(), run.Verdict.Reasons)
			}
		})
	}
}

// findReason returns the text of the first reason with a code, or "".
func findReason(run *results.Run, code string) string {
	for _, reason := range run.Verdict.Reasons {
		if reason.Code == code {
			return reason.Text
		}
	}
	return ""
}

// A name server returns with another IP address, as a pod does. A driver that has used the old one finds the new one.
func TestNameServerMoves(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"client-go", wire.Name} {
		for _, how := range []string{"restarted", "lost", "listed"} {
			t.Run(name+" "+how, func(t *testing.T) {
				t.Parallel()
				moveNameServer(t, name, how)
			})
		}
	}
}

func moveNameServer(t *testing.T, driverName, how string) {
	cluster := startCluster(t)
	if err := cluster.CreateTopic(t.Context(), "orders", 1); err != nil {
		t.Fatal(err)
	}

	nameServer := cluster.NameServer()
	before := forward(t, "127.0.0.2:0", nameServer)
	after := forward(t, "127.0.0.3:"+before.port, nameServer)

	host := driverName + "-" + how + ".test"
	setHostName(host, "127.0.0.2")
	addresses := []string{host + ":" + before.port}

	profile := must(profiles.Load(profiles.ExternalName))
	profile.Protocol = profiles.Remoting
	if how == "listed" {
		profile.AddressServer = serveAddresses(t, func() string {
			if before.isLost.Load() {
				return after.listener.Addr().String()
			}
			return addresses[0]
		})
	}

	options := drivers.Options(profile, wire.Access{}, addresses, slog.New(slog.DiscardHandler))
	d := must(must(drivers.Find(driverName)).New(options))
	defer d.Close()

	starts := 0
	startProducer := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		starts++
		producer, err := d.NewProducer(ctx, driver.ProducerConfig{
			Group: "shop", Instance: fmt.Sprint(host, starts), Topic: "orders", Done: func(*driver.Message, driver.Result) {},
		})
		return err == nil && producer.Close(ctx) == nil
	}
	eventually.True(t, "a producer starts", startProducer)

	before.isLost.Store(true)
	if how != "lost" {
		before.stop()
	}
	if how != "listed" {
		setHostName(host, "127.0.0.3")
	}
	eventually.True(t, "a producer starts after the move", startProducer)
}
