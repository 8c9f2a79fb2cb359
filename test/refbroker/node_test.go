//go:build e2e || java || soak

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/refbroker/cli"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// storeDir is a store directory that Go and Java brokers open one after the other, always with the same broker
// name and address.
type storeDir struct {
	t            *testing.T
	peer         *javadist.Distribution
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
	"reviveInterval": "100",
}

// newStoreDir creates a store directory and its config file. In settings, {} stands for the directory's path.
func newStoreDir(t *testing.T, peer *javadist.Distribution, settings map[string]string) *storeDir {
	t.Helper()
	f := &storeDir{t: t, peer: peer, dir: filepath.Join(t.TempDir(), "store"), port: brokerPort(t)}
	if l, err := net.Listen("tcp", "[::1]:0"); err == nil {
		f.v6 = true
		l.Close()
	}
	all := maps.Clone(storeSettings)
	maps.Copy(all, javaSettings)
	maps.Copy(all, settings)
	if f.allFeatures = settings["enableLmq"] == "true"; f.allFeatures {
		f.lightQueues = []string{"%LMQ%a", "%LMQ%b"}
	}
	all["listenPort"], all["storePathRootDir"] = strconv.Itoa(f.port), f.dir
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
	java   bool
	home   string // Java's user.home, which holds its logs
	cmd    *exec.Cmd
	output *processOutput
	exited chan struct{} // closed when the process is gone; err is set then
	err    error
	client *remoting.Client
}

// processOutput collects a node's output, and closes ready when the node has started.
type processOutput struct {
	mu    sync.Mutex
	text  bytes.Buffer
	ready chan struct{}
}

func (o *processOutput) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	was := bytes.Contains(o.text.Bytes(), []byte("boot success"))
	o.text.Write(b)
	if !was && bytes.Contains(o.text.Bytes(), []byte("boot success")) {
		close(o.ready)
	}
	return len(b), nil
}

func (o *processOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// start starts a broker on the directory and waits until it is ready.
func (f *storeDir) start(java bool) *node {
	f.t.Helper()
	f.starts++
	n := &node{storeDir: f, java: java, output: &processOutput{ready: make(chan struct{})}}
	if java {
		defer acquireJVMSlot(f.t)()
		n.home = filepath.Join(filepath.Dir(f.dir), fmt.Sprint("home", f.starts))
		n.cmd = n.javaCommand()
	} else {
		n.cmd = exec.Command(program, "node", "broker", "-c", f.conf)
	}
	n.cmd.Stdout, n.cmd.Stderr = n.output, n.output
	n.cmd.WaitDelay = 5 * time.Second
	if err := startChild(n.cmd); err != nil {
		f.t.Fatal(err)
	}
	n.exited = make(chan struct{})
	go func() { n.err = n.cmd.Wait(); close(n.exited) }()
	n.client = remoting.NewClient(remoting.ClientOptions{Timeout: waitTimeout})
	f.t.Cleanup(func() { n.client.Close(); _ = n.cmd.Process.Kill(); <-n.exited })
	select {
	case <-n.output.ready:
	case <-n.exited:
		f.t.Fatalf("%s broker did not start: %v\n%s", n, n.err, n.output)
	case <-time.After(waitTimeout):
		f.t.Fatalf("%s broker is not ready\n%s", n, n.output)
	}
	f.startTimes = append(f.startTimes, time.Now())
	return n
}

func (n *node) String() string {
	if n.java {
		return "Java"
	}
	return "Go"
}

func (n *node) javaCommand() *exec.Cmd {
	n.t.Helper()
	return javaCommand(n.t, n.peer, n.home, []string{"-Xms128m", "-Xmx256m"}, "org.apache.rocketmq.broker.BrokerStartup", "-c", n.conf)
}

// stop ends the broker with SIGKILL if kill is set, and otherwise with SIGTERM.
func (n *node) stop(kill bool) {
	n.t.Helper()
	n.client.Close()
	s := syscall.SIGTERM
	if kill {
		s, n.killed = syscall.SIGKILL, true
	}
	if err := n.cmd.Process.Signal(s); err != nil {
		n.t.Fatalf("%s broker is gone: %v\n%s", n, err, n.output)
	}
	select {
	case <-n.exited:
	case <-time.After(waitTimeout):
		n.t.Fatalf("%s broker does not stop\n%s", n, n.output)
	}
	if _, left := os.Stat(filepath.Join(n.dir, "abort")); kill != (left == nil) {
		n.t.Errorf("%s broker stopped (%v, kill=%v): the file abort: %v\n%s", n, n.err, kill, left, n.output)
	}
}

// call sends a request and returns the response, whatever its code.
func (n *node) call(cmd *protocol.Command) (*protocol.Command, error) {
	cmd.Language, cmd.Version = protocol.LanguageGo, protocol.Version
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
		n.t.Fatalf("%v\n%s", err, n.output)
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

// goNameServer runs a name server in the test's process and returns its address.
func goNameServer(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "namesrv.conf")
	settings := "bindAddress=127.0.0.1\nlistenPort=0\nkvConfigPath=" + filepath.Join(dir, "kv.json") + "\n"
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	out, in := io.Pipe()
	code := make(chan int, 1)
	go func() {
		code <- cli.Run(ctx, []string{"namesrv", "-c", file}, in, io.Discard)
		in.Close()
	}()
	t.Cleanup(func() {
		cancel()
		if c := <-code; c != 0 {
			t.Errorf("name server's exit code %d", c)
		}
	})
	ready := regexp.MustCompile(`boot success.*:(\d+)$`)
	for s := bufio.NewScanner(out); s.Scan(); {
		if m := ready.FindStringSubmatch(s.Text()); m != nil {
			go io.Copy(io.Discard, out) //nolint:errcheck // until the pipe is closed
			return "127.0.0.1:" + m[1]
		}
	}
	t.Fatal("the name server did not start")
	return ""
}

// brokerPort reserves the ports of a broker, outside the ephemeral range.
func brokerPort(t *testing.T) int {
	t.Helper()
	port, err := profiles.ReservePort(profiles.RoleBroker)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { profiles.ReleasePort(profiles.RoleBroker, port) })
	return port
}

// await waits until the node is ready.
func (o *processOutput) await(t *testing.T) {
	t.Helper()
	select {
	case <-o.ready:
	case <-time.After(waitTimeout):
		t.Fatalf("the node did not start:\n%s", o)
	}
}
