package cli

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// asNode, when set, makes the test's binary a node: the tests of signals need a process.
const asNode = "REFBROKER_TEST_NODE"

func TestMain(m *testing.M) {
	if os.Getenv(asNode) != "" {
		os.Exit(Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
	}
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	os.Exit(m.Run())
}

// node is a node that runs in the test's process.
type node struct {
	t      *testing.T
	ready  string // the line that says so
	stderr *log
	stop   func() int // stops it and returns its exit code
}

// log is what a node writes, which can be read while it writes more.
type log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// startNode runs a node until it says that it is ready.
func startNode(t *testing.T, args ...string) *node {
	t.Helper()
	return startNodeUntil(t, "boot success", args...)
}

// startNodeUntil runs a node until it says something.
func startNodeUntil(t *testing.T, sign string, args ...string) *node {
	t.Helper()

	ctx, cancel := context.WithCancel(context.Background())
	out, in := io.Pipe()
	n := &node{t: t, stderr: &log{}}
	code := make(chan int, 1)
	go func() {
		code <- Run(ctx, args, in, n.stderr)
		in.Close()
	}()

	lines := bufio.NewScanner(out)
	for lines.Scan() {
		n.ready = lines.Text()
		if strings.Contains(n.ready, sign) {
			break
		}
	}

	n.stop = func() int {
		cancel()
		return <-code
	}
	if !strings.Contains(n.ready, sign) {
		t.Fatalf("node %v ended: %d, %s", args, n.stop(), n.stderr)
	}

	go io.Copy(io.Discard, out)
	return n
}

// addr returns the address in the ready line, with its port only on 127.0.0.1.
func (n *node) addr() string {
	m := regexp.MustCompile(`[0-9.]+:([0-9]+)`).FindStringSubmatch(n.ready)
	return "127.0.0.1:" + m[1]
}

func write(t *testing.T, name string, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func namesrvConf(t *testing.T, more ...string) string {
	return write(t, "namesrv.conf",
		append([]string{"listenPort=0", "bindAddress=127.0.0.1", "kvConfigPath=" + filepath.Join(t.TempDir(), "kv.json")}, more...)...)
}

// brokerConf is Java's conf/2m-noslave/broker-a.properties, with settings that keep tests apart.
func brokerConf(t *testing.T, more ...string) string {
	return write(t, "broker-a.properties", append([]string{
		"brokerClusterName=DefaultCluster", "brokerName=broker-a", "brokerId=0", "deleteWhen=04", "fileReservedTime=48",
		"useEpollNativeSelector=false",
		"brokerRole=ASYNC_MASTER", "flushDiskType=ASYNC_FLUSH",
		"listenPort=0", "bindAddress=127.0.0.1", "brokerIP1=127.0.0.1", "brokerIP2=127.0.0.1",
		"storePathRootDir=" + t.TempDir(), "mappedFileSizeCommitLog=1048576", "maxHashSlotNum=100", "maxIndexNum=400",
	}, more...)...)
}

func TestNodes(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t))
	if !regexp.MustCompile(`^The Name Server boot success\. serializeType=JSON, address 127\.0\.0\.1:\d+$`).MatchString(ns.ready) {
		t.Errorf("name server says %q", ns.ready)
	}

	b := startNode(t, "broker", "-n", ns.addr(), "-c", brokerConf(t, "namesrvAddr=127.0.0.1:1"))
	want := `^The broker\[broker-a, 127\.0\.0\.1:\d+\] boot success\. serializeType=JSON and name server is ` +
		regexp.QuoteMeta(ns.addr()) + `$`
	if !regexp.MustCompile(want).MatchString(b.ready) {
		t.Errorf("broker says %q", b.ready)
	}
	if !strings.Contains(b.stderr.String(), "keys=useEpollNativeSelector") {
		t.Errorf("no word of a setting that is not honoured: %s", b.stderr)
	}

	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()

	resp, err := client.Invoke(context.Background(), ns.addr(), &protocol.Command{Code: protocol.CodeGetBrokerClusterInfo})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(resp.Body), `{0:"`+b.addr()+`"}`) {
		t.Errorf("cluster %s", resp.Body)
	}
	if code := b.stop(); code != 0 {
		t.Errorf("broker's exit code %d: %s", code, b.stderr)
	}
	if code := ns.stop(); code != 0 {
		t.Errorf("name server's exit code %d: %s", code, ns.stderr)
	}
}

func TestNodeWithoutNameServer(t *testing.T) {
	t.Parallel()
	b := startNode(t, "broker", "-c", brokerConf(t, "namesrvAddr="))
	if !strings.HasSuffix(b.ready, "serializeType=JSON") {
		t.Errorf("broker says %q", b.ready)
	}
	b.stop()
}

func TestNodeStartErrors(t *testing.T) {
	t.Parallel()

	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { busy.Close() })
	port := fmt.Sprint("listenPort=", busy.Addr().(*net.TCPAddr).Port)
	store := "storePathRootDir=" + t.TempDir()
	holder := startNode(t, "broker", "-c", brokerConf(t, store))
	t.Cleanup(func() { holder.stop() })

	unreadable := t.TempDir()
	file := write(t, "file")
	for _, tc := range []struct {
		name string
		args []string
		want []string // of the one line on standard error
	}{
		{"unknown command", []string{"brokr"}, []string{`"brokr"`, "--help"}},
		{"stray argument", []string{"namesrv", "x"}, []string{`"x"`, "refbroker namesrv --help"}},
		{"unknown flag", []string{"broker", "--nope"}, []string{"--nope", "refbroker broker --help"}},
		{"missing file", []string{"broker", "-c", "/none/b.conf"}, []string{"/none/b.conf does not exist", "-c"}},
		{"a directory for a file", []string{"namesrv", "-c", unreadable}, []string{unreadable, "cannot be read"}},
		{"damaged file", []string{"namesrv", "-c", write(t, "n.conf", "a=1", `b=\u1`)}, []string{"n.conf:2", `\u`}},
		{"busy port, name server", []string{"namesrv", "-c", namesrvConf(t, port)},
			[]string{busy.Addr().String(), "in use", "set listenPort"}},
		{"busy port, broker", []string{"broker", "-c", brokerConf(t, port)},
			[]string{busy.Addr().String(), "in use", "set listenPort"}},
		{"port out of range", []string{"namesrv", "-c", namesrvConf(t, "listenPort=99999")}, []string{"99999", "65535"}},
		{"locked store", []string{"broker", "-c", brokerConf(t, store)}, []string{"store is in use", "set storePathRootDir"}},
		{"bad name server", []string{"broker", "-n", "nowhere", "-c", brokerConf(t)}, []string{"nowhere", "host:port"}},
		{"slave without a number", []string{"broker", "-c", brokerConf(t, "brokerRole=SLAVE")},
			[]string{"brokerId is 0", "greater than 0", "broker-a.properties"}},
		{"identity of another", []string{"broker", "-c", brokerConf(t, "enableControllerMode=true", "controllerAddr=127.0.0.1:1",
			"storePathBrokerIdentity="+write(t, "brokerIdentity", "DefaultCluster#broker-x#1"))}, []string{
			"is of broker broker-x", "correct brokerName",
		}},
		{"a role that is none", []string{"broker", "-c", brokerConf(t, "brokerRole=SYNC_MASTR")},
			[]string{`brokerRole is "SYNC_MASTR"`, "SYNC_MASTER", "broker-a.properties"}},
		{"flush type", []string{"broker", "-c", brokerConf(t, "flushDiskType=BANANA")},
			[]string{`flushDiskType is "BANANA"`, "fix it in", "broker-a.properties"}},
		{"store below a file", []string{"broker", "-c", brokerConf(t, "storePathRootDir="+file+"/store")},
			[]string{file, "set storePathRootDir"}},
		{"proxy without brokers", []string{"proxy", "-n", ";"}, []string{"no name server", "-n"}},
		{"proxy without its file", []string{"proxy", "-pc", "/none/p.json"}, []string{"/none/p.json does not exist", "-pc"}},
		{"proxy of no mode", []string{"proxy", "-n", "127.0.0.1:1", "-pm", "both"},
			[]string{`proxyMode is "both"`, "cluster or local"}},
		{"busy port, proxy", []string{
			"proxy", "-n", "127.0.0.1:1", "-pc", write(t, "p.json",
				strings.Replace(`{"bindAddress": "127.0.0.1", "`+port+`}`, "listenPort=", `grpcServerPort": `, 1)),
		},
			[]string{busy.Addr().String(), "in use", "set grpcServerPort", "-pc"}},
		{"log level", []string{"namesrv", "--log", "loud"}, []string{"loud", "debug"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			var stdout, stderr bytes.Buffer
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()

			if code := Run(ctx, tc.args, &stdout, &stderr); code != 2 {
				t.Errorf("exit code %d, want 2", code)
			}
			if ctx.Err() != nil {
				t.Error("it ran")
			}

			said := stderr.String()
			last := said[strings.LastIndex("\n"+strings.TrimSuffix(said, "\n"), "\n"):]
			for _, want := range tc.want {
				if !strings.Contains(last, want) {
					t.Errorf("says %q, lacks %q", last, want)
				}
			}

			if strings.Contains(stdout.String(), "boot success") {
				t.Errorf("printed %s", &stdout)
			}
		})
	}
}

// Nodes reject an invalid frame limit with a one-line error.
func TestWrongFrameLimit(t *testing.T) {
	t.Setenv("JAVA_OPT_EXT", "-Dcom.rocketmq.remoting.frameMaxLength=32m")

	for _, role := range []string{"namesrv", "broker", "controller"} {
		var stdout, stderr bytes.Buffer
		code := Run(t.Context(), []string{role, "-p"}, &stdout, &stderr)
		if said := stderr.String(); code != 2 || strings.Count(said, "\n") != 1 ||
			!strings.Contains(said, "frameMaxLength=32m in JAVA_OPT") {
			t.Errorf("%s: exit code %d, %s", role, code, said)
		}
	}
}

func TestPrintSettings(t *testing.T) {
	t.Parallel()

	over, cancel := context.WithCancel(t.Context())
	cancel() // a node that starts instead ends at once

	run := func(args ...string) []string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		if code := Run(over, args, &stdout, &stderr); code != 0 {
			t.Fatalf("%v: exit code %d, %s", args, code, &stderr)
		}
		return strings.Split(strings.TrimSpace(stdout.String()), "\n")
	}

	file := brokerConf(t, "brokerName = broker-z ", "listenPort=30000")
	all := run("broker", "-c", file, "-n", "10.0.0.1:9876", "-p")
	some := run("broker", "-c", file, "-n", "10.0.0.1:9876", "-m")
	for _, want := range []string{
		"brokerName=broker-z", "listenPort=30000", "namesrvAddr=10.0.0.1:9876", "flushDiskType=ASYNC_FLUSH",
	} {
		if !slices.Contains(all, want) || !slices.Contains(some, want) {
			t.Errorf("%s is not among\n%s\nand\n%s", want, all, some)
		}
	}

	if within := run("broker", "--enable-proxy", "-c", file, "-n", "10.0.0.1:9876", "-p"); !slices.Equal(within, all) {
		t.Errorf("with a proxy around it: %s", within)
	}

	byKey := func(a, b string) int { return strings.Compare(a[:strings.Index(a, "=")], b[:strings.Index(b, "=")]) }
	if !slices.IsSortedFunc(all, byKey) || len(all) < 2*len(some) || !slices.Contains(all, "syncFlushTimeout=5000") {
		t.Errorf("-p: %s", all)
	}
	if strings.Contains(strings.Join(all, "\n"), "Password=") {
		t.Errorf("-p shows passwords: %s", all)
	}

	conf := namesrvConf(t)
	if lines := run("namesrv", "-c", conf, "-p"); lines[0] != "load config properties file OK, "+conf ||
		!slices.Contains(lines, "configStorePath="+conf) {
		t.Errorf("name server's -p: %s", lines)
	}
}

// TestSharedTLSSettings reads a file as RocketMQ's guide to TLS makes it.
func TestSharedTLSSettings(t *testing.T) {
	t.Parallel()

	own := &conf.Properties{}
	own.Set("tls.config.file", write(t, "tls.properties", "tls.test.mode.enable=false   ", "tls.server.need.client.auth=REQUIRE",
		"tls.server.keyPath=k", "tls.server.keyPassword=123456", "tls.server.certPath=c", "tls.server.authClient=false",
		"tls.server.trustCertPath=t",
		"tls.client.keyPath=k", "tls.client.keyPassword=123456", "tls.client.certPath=c", "tls.client.authServer=false",
		"tls.client.trustCertPath=t",
		"tls.server.mode=forced"))

	got := remoting.DefaultTLSSettings()
	said := &log{}
	err := loadTLS(slog.New(slog.NewTextHandler(said, nil)), own, &got)
	if err != nil || got.SelfSigned || got.ClientAuth != "require" || got.KeyPassword != "123456" ||
		got.ClientKeyPassword != "123456" {
		t.Errorf("%v, %+v", err, got)
	}
	if text := said.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "tls.server.mode") {
		t.Errorf("log: %s", text)
	}

	own.Set("tls.config.file", "/none.properties")
	if err := loadTLS(slog.New(slog.DiscardHandler), own, &got); err == nil || !strings.Contains(err.Error(), "/none.properties") {
		t.Errorf("a file that is not there: %v", err)
	}
}

func TestHelpAndCompletion(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		args []string
		want string
	}{
		{nil, "refbroker broker -n 127.0.0.1:9876"},
		{[]string{"namesrv", "--help"}, "refbroker namesrv -c namesrv.conf"},
		{[]string{"broker", "-h"}, "conf/2m-noslave/broker-a.properties"},
		{[]string{"--version"}, "refbroker version "},
		{[]string{"completion", "bash"}, "__start_refbroker"},
		{[]string{"__complete", "broker", "--log", ""}, "debug\ninfo\nwarn\nerror"},
		{[]string{"__complete", "b"}, "broker"},
	} {
		var stdout, stderr bytes.Buffer
		if code := Run(context.Background(), tc.args, &stdout, &stderr); code != 0 || !strings.Contains(stdout.String(), tc.want) {
			t.Errorf("%v: exit code %d, %s%s", tc.args, code, &stdout, &stderr)
		}
	}
}

// TestStopWhileRecovering: a node that is told to stop does not recover its store first. The next start does.
func TestStopWhileRecovering(t *testing.T) {
	t.Parallel()

	over, cancel := context.WithCancel(t.Context())
	cancel()

	conf := brokerConf(t)
	for _, args := range [][]string{
		{"broker", "-c", conf},
		{"container", "-c", write(t, "container.conf", "listenPort=0", "bindAddress=127.0.0.1"), "-b", conf},
	} {
		var stdout, stderr bytes.Buffer
		if code := Run(over, args, &stdout, &stderr); code != 0 || strings.Contains(stdout.String(), "The broker[") ||
			strings.Contains(stdout.String(), "Broker [") {
			t.Errorf("%s: exit code %d, %s%s", args[0], code, &stdout, &stderr)
		}
	}

	if code := startNode(t, "broker", "-c", conf).stop(); code != 0 {
		t.Errorf("the next start: exit code %d", code)
	}
}

func TestSignals(t *testing.T) {
	t.Parallel()

	for _, sig := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}

		cmd := exec.Command(self, "broker", "-c", brokerConf(t))
		cmd.Env = append(os.Environ(), asNode+"=1")
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(out).ReadString('\n'); !strings.Contains(line, "boot success") {
			t.Errorf("says %q, %v", line, err)
		}
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("after %v: %v, want exit code 0", sig, err)
		}
	}
}
