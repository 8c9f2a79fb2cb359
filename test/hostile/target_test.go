//go:build e2e

package hostile

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// The names in the workloads. A run may add a prefix or a suffix to those of topics and groups.
const (
	firstTopic   = "orders"
	secondTopic  = "refunds"
	firstGroup   = "billing"
	secondGroup  = "audit"
	userProperty = "region" // only the producer of the first topic sets it
)

// access is how a run reaches the cluster.
type access string

const (
	admin        access = "admin"       // by the name server, with admin rights
	clientOnly   access = "client-only" // by the name server, with existing topics and groups
	endpointOnly access = "endpoint"    // by the cluster's own proxy alone
)

// client is a driver in one of its consumer modes. With the suffix -grpc, the driver gets a proxy's gRPC port.
type client struct{ driver, mode string }

func (c client) usesGRPC() bool     { return strings.HasSuffix(c.driver, "-grpc") }
func (c client) usesJava() bool     { return strings.HasPrefix(c.driver, "client-java") }
func (c client) hasConsumers() bool { return c.mode != "none" }

// receivers returns how many consumers of the first group must receive each message.
func (c client) receivers() int64 {
	if c.mode == "broadcast" {
		return 2
	}
	return 1
}

// object is a mapping of a workload or a profile. Both are written as JSON, which is valid YAML.
type object = map[string]any

// workload has the parts of a workload file that scenarios change.
type workload struct {
	file, producer, consumer, load, drain object
}

// messages is the length of a load, unless a scenario changes it.
const messages = 200

// newWorkload returns two seconds of load. Its timeout and limits are wide, so that a busy machine causes no errors.
func newWorkload(c client) *workload {
	w := &workload{
		producer: object{
			"topic": firstTopic, "size": "256B", "timeout": "30s", "ordered": c.mode == "orderly",
			"tags": []string{"paid", "sent"}, "keys": object{"kind": "uniform", "count": 1000},
			"properties": object{userProperty: []string{"cn", "us"}},
		},
		consumer: object{"topic": firstTopic, "mode": c.mode},
		load:     object{"messages": messages, "arrivals": "100/s"},
		drain:    object{"duration": "3s"},
	}

	switch c.mode {
	case "broadcast":
		w.consumer = object{"topic": firstTopic, "broadcast": true, "members": c.receivers()}
	case "pop":
		w.consumer["invisible"] = "10s"
	}

	w.file = object{
		"topics":    object{firstTopic: object{"queues": 2}},
		"producers": object{"shop": w.producer},
		"limits":    object{"lateness": "30s"},
	}
	if c.hasConsumers() {
		w.file["consumers"] = object{firstGroup: w.consumer}
	}
	return w
}

// add puts an entry into the topics, the producers or the consumers.
func (w *workload) add(section, name string, entry object) { w.file[section].(object)[name] = entry }

func (w *workload) encode(t *testing.T) []byte {
	// The keys of an object are sorted, and the phases run in the order in which they are written.
	w.file["phases"] = struct {
		Load  object `json:"load"`
		Drain object `json:"drain"`
	}{w.load, w.drain}
	return encode(t, w.file)
}

func encode(t *testing.T, value any) []byte {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	harness.Must(t, encoder.Encode(value))
	return []byte(text.String())
}

// target is a cluster behind the hostile proxy, together with the directory in which rmqbench runs.
type target struct {
	*proxy
	cluster    *refbroker.Cluster
	nameServer string // of the proxy
	dir        string

	storedAtKill int // guarded by mu
}

// timerPrecision is by how much the brokers may miss the time of a timer message.
const timerPrecision = 100 * time.Millisecond

func startTarget(t *testing.T, h harm, brokers int, withProxy bool) *target {
	p := newProxy(t, h)
	dir := t.TempDir()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{
		Brokers: brokers, Proxy: withProxy, Network: p, MaxDelay: time.Second,
		Broker: map[string]string{"enablePropertyFilter": "true", "timerPrecisionMs": fmt.Sprint(timerPrecision.Milliseconds())},
	})
	harness.Must(t, err)
	t.Cleanup(func() {
		p.workers.Wait()
		harness.Must(t, cluster.Stop())
	})

	for _, broker := range cluster.Brokers() {
		p.serveBroker(broker.Name, broker.Addr)
	}
	return &target{proxy: p, cluster: cluster, nameServer: p.serve("", cluster.NameServer()), dir: dir}
}

// connect returns the flags with which a client reaches the target. Without admin rights, it creates the topic and the group.
func (g *target) connect(c client, a access) []string {
	flags := []string{"--driver", strings.TrimSuffix(c.driver, "-grpc")}
	if c.usesJava() {
		flags = append(flags, "--set", "java.warmUp=false")
	}
	if a != endpointOnly {
		flags = append(flags, "--namesrv", g.nameServer)
	}

	switch {
	case c.usesGRPC():
		flags = append(flags, "--endpoint", g.cluster.Proxy())
	case a == endpointOnly:
		flags = append(flags, "--endpoint", g.cluster.RemotingProxy())
	}

	if a == admin {
		return flags
	}

	messageType := "NORMAL"
	if c.mode == "orderly" {
		messageType = "FIFO"
	}
	harness.Must(g.t, g.cluster.CreateTopic(g.t.Context(), firstTopic, 2, "message.type="+messageType))

	flags = append(flags, "--yes", "--set", "provision=false")
	if !c.hasConsumers() {
		return flags
	}

	group := protocol.NewSubscriptionGroupConfig(firstGroup)
	group.ConsumeMessageOrderly = c.mode == "orderly"
	harness.Must(g.t, g.cluster.CreateGroup(g.t.Context(), group))

	if c.usesGRPC() || c.mode == "pop" {
		flags = append(flags, "--set", "allowSharedGroups="+firstGroup)
	}
	return flags
}

// allowFaults returns the flags of a profile whose commands kill and start the first broker. The commands ask for that
// with one file, and wait until another file confirms it.
func (g *target) allowFaults() []string {
	broker := g.cluster.Brokers()[0]
	command := func(action string) string {
		return fmt.Sprintf("cd '%s'; touch %s; until [ -e %[2]s.done ]; do sleep 0.1; done", g.dir, action)
	}

	g.workers.Go(func() {
		g.serveCommand("kill", func() error {
			g.mu.Lock()
			g.killed = true
			g.storedAtKill = len(g.stored)
			g.mu.Unlock()
			return g.cluster.Kill(broker.Addr)
		})
		g.serveCommand("start", func() error { return g.cluster.Restart(g.t.Context(), broker.Addr) })
	})

	node := object{
		"name": "one", "role": "broker", "address": g.fronts[broker.Addr], "kill": command("kill"), "start": command("start"),
	}
	profile := object{"name": "hostile", "kind": "external", "namesrv": []string{g.nameServer}, "nodes": []object{node}}
	g.writeFile("profile.yaml", encode(g.t, profile))
	return []string{"--profile", "profile.yaml"}
}

func (g *target) serveCommand(action string, do func() error) {
	path := filepath.Join(g.dir, action)
	for g.t.Context().Err() == nil {
		if _, err := os.Stat(path); err == nil {
			g.check(do())
			g.check(os.WriteFile(path+".done", nil, 0o600))
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (g *target) writeFile(name string, content []byte) {
	harness.Must(g.t, os.WriteFile(filepath.Join(g.dir, name), content, 0o600))
}

// starting limits how many programs prepare their load at once. That takes most of their CPU time, and has short timeouts.
var starting = make(chan struct{}, 4)

// runningJVMs limits the runs with a Java client. A cold JVM that waits for a CPU exceeds the client's fixed timeouts.
var runningJVMs = make(chan struct{}, 3*runtime.GOMAXPROCS(0))

// rmqbench runs the program to its end, and returns its exit code and its standard output. The test's log gets all output.
func (g *target) rmqbench(args ...string) (code int, stdout string) {
	program := *otherBuild
	if program == "" {
		program = harness.Program(g.t, "rmqbench")
	}

	output := new(harness.Output)
	cmd := exec.Command(program, args...)
	cmd.Dir = g.dir
	cmd.Stdout = output
	cmd.Env = append(os.Environ(), harness.QuickClientJVM())
	if slices.Contains(args, "client-go") { // it keeps the offsets of broadcast consumers there
		cmd.Env = append(cmd.Env, "HOME="+g.dir)
	}

	ctx, exited := context.WithCancel(g.t.Context())
	defer exited()

	starting <- struct{}{}
	go func() {
		select {
		case <-g.loaded:
		case <-ctx.Done():
		}
		<-starting
	}()

	process := harness.Start(g.t, cmd)
	err := process.AwaitExit()
	g.t.Logf("rmqbench %s: %v\n%s%s", strings.Join(args, " "), err, process.Output, output)
	return cmd.ProcessState.ExitCode(), output.String()
}
