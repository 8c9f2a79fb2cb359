package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// proxyWorkload has a topic for each type of message, which proxies validate, and one that mixes two.
const proxyWorkload = `
topics: {plain: {queues: 1}, fifo: {queues: 1}, tx: {queues: 1}, mixed: {queues: 1}}
producers:
  plain: {topic: plain, batch: 2, timeout: 1m}
  fifo: {topic: fifo, ordered: true, keys: uniform, timeout: 1m}
  tx: {topic: tx, transaction: {commit: 100%}, timeout: 1m}
  mixed: {topic: mixed, delay: {level: 1, share: 50%}, timeout: 1m}
consumers:
  pull: {topic: plain, mode: pull}
  orderly: {topic: fifo, mode: orderly}
  tx: {topic: tx}
  mixed: {topic: mixed}
phases:
  load: {duration: 500ms, arrivals: {plain: 24/s, fifo: 24/s, tx: 24/s, mixed: 24/s}}
  drain: {duration: 5m}
thresholds: [lost == 0, {threshold: send.errorRate < 100%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%}
`

// runThroughProxy runs a workload, which has to pass, and returns its record.
func runThroughProxy(t *testing.T, workload string, args ...string) *results.Run {
	t.Helper()

	file := filepath.Join(t.TempDir(), "w.yaml")
	out := t.TempDir()
	if err := os.WriteFile(file, []byte(workload), 0o600); err != nil {
		t.Fatal(err)
	}

	stdout, stderr, code := executeWith(t, map[string]string{runner.SecretKeyEnv: "hush-hush"},
		append([]string{"run", file, "--out", out}, args...)...)
	rec, err := runner.Open(out)
	if code != exitOK || err != nil || !strings.Contains(strings.Join(strings.Fields(stdout), " "), "through proxy 127.0.0.1:") {
		t.Fatalf("exit code %d, %v\nstdout: %s\nstderr: %s", code, err, stdout, stderr)
	}

	return &rec.Run
}

func wantUsageError(t *testing.T, args, want string) {
	t.Helper()
	_, stderr, code := execute(t, append([]string{"run", "smoke.yaml", "--out", t.TempDir()}, strings.Fields(args)...)...)
	if code != exitUsage || !strings.Contains(stderr, want) {
		t.Errorf("%s: exit code %d, want %q in %s", args, code, want, stderr)
	}
}

// advertiser starts a name server or, if it has clients, a proxy. Its routes name an address at which nothing listens.
func advertiser(t *testing.T, hasClients bool) string {
	t.Helper()

	gone := protocol.BrokerData{Cluster: "c", BrokerName: "broker-a", BrokerAddrs: map[int64]string{0: "127.0.0.1:1"}}
	server := remoting.NewServer(remoting.ServerOptions{})
	reply := func(code protocol.RequestCode, body []byte) {
		server.Handle(code, func(r *remoting.Request) { r.Reply(&protocol.Command{Body: body}) })
	}

	reply(protocol.CodeGetRouteInfoByTopic, (&protocol.TopicRouteData{BrokerDatas: []protocol.BrokerData{gone}}).Marshal(true))
	reply(protocol.CodeGetBrokerClusterInfo,
		protocol.Marshal(&protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": gone}}))
	if hasClients {
		reply(protocol.CodeUnregisterClient, nil)
	}

	addr, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return addr.String()
}

func TestUnreachableAdvertisedAddress(t *testing.T) {
	t.Parallel()
	names := advertiser(t, false)
	wantUsageError(t, "--namesrv "+names, "advertises 127.0.0.1:1 for broker-a")
	wantUsageError(t, "--namesrv "+names+" --set provision=false", "brokerIP1")
	wantUsageError(t, "--endpoint "+advertiser(t, true), "remotingAccessAddr")
}

func TestProxyProfileErrors(t *testing.T) {
	t.Parallel()

	for args, want := range map[string]string{
		"--profile go-proxy --set proxy.maxMessageSise=1": "no proxy setting maxMessageSise; did you " +
			"mean maxMessageSize?",
		"--profile go-single --set proxy.maxMessageSize=1":          "starts no proxy",
		"--profile go-single --set protocol=grpc":                   "needs a proxy",
		"--profile go-proxy --set protocol=http":                    "want remoting or grpc",
		"--profile kafka-single --set profile.protocol=grpc":        "applies only to RocketMQ",
		"--profile go-proxy --set protocol=grpc --driver client-go": "client-go does not speak gRPC: use --driver",
		"--profile go-proxy --driver grpc":                          "use --driver wire, and give --endpoint",
		"--profile go-proxy --driver client-grpc":                   "use --driver client-java, and give --endpoint",
		"--profile java-proxy-local --driver client-go":             "serves only gRPC clients",
		"--profile java-proxy-local --set protocol=remoting":        "use --set protocol=grpc",
		"--profile java-proxy --driver wire --set consumers.payments.mode=pop": "which the remoting port of the proxy of " +
			"java-proxy does not offer",
	} {
		wantUsageError(t, args, want)
	}
}

// A dry run may be given the address of a production cluster, as those of the documentation are.
func TestDryRunDoesNotConnect(t *testing.T) {
	t.Parallel()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	address := listener.Addr().String()
	for _, args := range [][]string{
		{"run", "smoke.yaml"}, {"capacity", "flashsale.yaml", "--max-rate", "1k/s"}, {"compare", "smoke.yaml", "--vary",
			"intensity=1,2"},
	} {
		if _, stderr, code := executeWith(t, nil,
			append(args, "--namesrv", address, "--endpoint", address, "--dry-run")...); code != exitOK {
			t.Errorf("%q ends with %d: %s", args, code, stderr)
		}
	}

	own, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()

	first, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	if first.RemoteAddr().String() != own.LocalAddr().String() {
		t.Error("a dry run has connected to the target")
	}
}
