//go:build e2e || java || soak

package refbroker_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// storeDir is a store directory that Go and Java brokers open one after the other, always with the same broker
// name and address.
type storeDir struct {
	t            *testing.T
	dir          string // the store
	conf         string // the file that -c names
	addr         string // the broker's address for clients
	port         int
	v6           bool     // the machine has ::1
	allFeatures  bool     // all features that are off by default are on
	lightQueues  []string // light message queues
	killed       bool     // a broker was killed on it
	noAttributes bool     // topics get no attributes, because Java slaves cannot copy them
	starts       int
	startTimes   []time.Time // when each broker was ready
}

// storeSettings make files small and periodic flushes frequent, and keep background tasks from changing the
// store.
var storeSettings = map[string]string{
	"brokerName": "broker-a", "brokerIP1": "127.0.0.1", "brokerIP2": "127.0.0.1", "bindAddress": "::",
	"mappedFileSizeCommitLog": "131072", "mappedFileSizeConsumeQueue": "1000", "mappedFileSizeConsumeQueueExt": "4096",
	"mapperFileSizeBatchConsumeQueue": "4600", "mappedFileSizeTimerLog": "1040", "compactionMappedFileSize": "131072",
	"compactionCqMappedFileSize": "4600",
	"maxHashSlotNum":             "500", "maxIndexNum": "400", "messageIndexSafe": "true",
	"maxMessageSize": "65536", "flushConsumerOffsetInterval": "300", "flushDelayOffsetInterval": "300",
	"transactionCheckInterval": "3600000", "transactionOpBatchInterval": "100", "enablePropertyFilter": "true",
	"reviveInterval": "100", "timerFlushIntervalMs": "5000",
}

// newStoreDir creates a store directory and its config file. In settings, {} stands for the directory's path.
func newStoreDir(t *testing.T, settings map[string]string) *storeDir {
	t.Helper()

	f := &storeDir{t: t, dir: filepath.Join(t.TempDir(), "store"), port: harness.BrokerPort(t)}
	if l, err := net.Listen("tcp", "[::1]:0"); err == nil {
		f.v6 = true
		l.Close()
	}

	all := maps.Clone(harness.JavaSettings)
	maps.Copy(all, storeSettings)
	maps.Copy(all, settings)
	f.allFeatures = settings["enableLmq"] == "true"
	if f.allFeatures {
		f.lightQueues = []string{"%LMQ%a", "%LMQ%b"}
	}

	all["listenPort"] = strconv.Itoa(f.port)
	all["storePathRootDir"] = f.dir
	if !f.v6 {
		all["bindAddress"] = "0.0.0.0"
	}

	f.addr = net.JoinHostPort(all["brokerIP1"], all["listenPort"])
	var text strings.Builder
	for _, k := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&text, "%s=%s\n", k, strings.ReplaceAll(all[k], "{}", f.dir))
	}

	f.conf = filepath.Join(filepath.Dir(f.dir), "broker.conf")
	if err := os.WriteFile(f.conf, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	return f
}

// node is a broker process that runs on a storeDir.
type node struct {
	*storeDir
	java    bool
	home    string // Java's user.home, which holds its logs
	process *harness.Process
	client  *remoting.Client
}

// start starts a broker on the directory and waits until it is ready.
func (f *storeDir) start(java bool) *node {
	f.t.Helper()
	f.starts++
	n := &node{storeDir: f, java: java, home: filepath.Join(filepath.Dir(f.dir), fmt.Sprint("home", f.starts))}
	if java {
		defer harness.AcquireJVMSlot()()
	}

	n.process = harness.StartNode(f.t, n.command())
	n.client = remoting.NewClient(remoting.ClientOptions{Timeout: harness.Timeout})
	f.t.Cleanup(n.client.Close)
	f.startTimes = append(f.startTimes, time.Now())
	return n
}

func (n *node) String() string {
	if n.java {
		return "Java"
	}
	return "Go"
}

func (n *node) command() *exec.Cmd {
	if n.java {
		return harness.Java(n.t, n.home, "-Xms128m", "-Xmx256m", "org.apache.rocketmq.broker.BrokerStartup", "-c", n.conf)
	}
	return exec.Command(harness.Program(n.t, "refbroker"), "broker", "-c", n.conf)
}

// await polls until missing returns the empty string.
func (n *node) await(missing func() string) {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		what := missing()
		return harness.Expect(what == "", "%s broker: waited in vain for %s\n%s", n, what, n.process.Output)
	})
}

// stop ends the broker with SIGKILL if kill is set, and otherwise with SIGTERM.
func (n *node) stop(kill bool) {
	n.t.Helper()
	n.client.Close()
	s := syscall.SIGTERM
	if kill {
		s = syscall.SIGKILL
		n.killed = true
	}

	err := n.process.Stop(s)
	if _, left := os.Stat(filepath.Join(n.dir, "abort")); kill != (left == nil) {
		n.t.Errorf("%s broker stopped (%v, kill=%v): the file abort: %v\n%s", n, err, kill, left, n.process.Output)
	}
}

// call sends a request and returns the response, whatever its code.
func (n *node) call(cmd *protocol.Command) (*protocol.Command, error) {
	cmd.Language = protocol.LanguageGo
	cmd.Version = protocol.Version
	resp, err := n.client.Invoke(context.Background(), n.addr, cmd)
	if err != nil {
		return nil, fmt.Errorf("%s broker, request %d: %w", n, cmd.Code, err)
	}
	return resp, nil
}

// mustCall sends a request that must succeed.
func (n *node) mustCall(cmd *protocol.Command) *protocol.Command {
	n.t.Helper()
	resp, err := n.call(cmd)
	if err != nil {
		n.t.Fatalf("%v\n%s", err, n.process.Output)
	}
	if resp.Status != protocol.RespSuccess {
		n.t.Fatalf("%s broker, request %d %v: code %d, %s", n, cmd.Code, cmd.Fields, resp.Status, resp.Remark)
	}

	return resp
}

// query sends a request with header fields from key-value pairs, and decodes the body of the successful
// response.
func query[T any](n *node, code protocol.RequestCode, kv ...string) (body T) {
	n.t.Helper()
	resp := n.mustCall(&protocol.Command{Code: code, Fields: fieldsOf(kv...)})
	if err := protocol.Unmarshal(resp.Body, &body); err != nil {
		n.t.Fatalf("%s broker, response to %d: %v", n, code, err)
	}
	return body
}

func fieldsOf(kv ...string) (f protocol.Fields) {
	for i := 0; i < len(kv); i += 2 {
		f = append(f, protocol.Field{Key: kv[i], Value: kv[i+1]})
	}
	return f
}

// goNameServer starts a name server and returns its address.
func goNameServer(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "namesrv.conf")
	settings := "bindAddress=127.0.0.1\nlistenPort=0\nkvConfigPath=" + filepath.Join(dir, "kv.json") + "\n"
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	return "127.0.0.1:" + goNode(t, "namesrv", file).Await(`boot success.*:(\d+)\n`)[1]
}

// goNode starts a Go node, which has to stop cleanly when the test ends.
func goNode(t *testing.T, role, conf string) *harness.Process {
	t.Helper()

	p := harness.StartNode(t, exec.Command(harness.Program(t, "refbroker"), role, "-c", conf))
	t.Cleanup(func() {
		_ = p.Process.Signal(syscall.SIGTERM) // the test may have stopped it
		if err := p.AwaitExit(); err != nil {
			t.Errorf("%s: %v\n%s", role, err, p.Output)
		}
	})
	return p
}
