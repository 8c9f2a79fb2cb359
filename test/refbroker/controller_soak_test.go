//go:build soak && java

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles/javadist"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// The oracle: the same transcript as TestMqadminOnGoController holds for Java's controller.
func TestSoakMqadminOnJavaController(t *testing.T) {
	peer := RequireJava(t)
	conf, addrs := controllerConf(t, 1)
	javaNode(t, peer, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf[0])
	controllerTranscript(t, startAdmin(t, peer), addrs[0])
}

// Two Java brokers under three Go controllers: one becomes the master, the other
// catches up, and takes over when the first is killed. The first comes back as
// its slave. The leader of the controllers dies in between.
func TestSoakJavaBrokersUnderGoControllers(t *testing.T) {
	peer := RequireJava(t)
	ns := goNameServer(t)
	conf, addrs := controllerConf(t, 3)
	var nodes []*goNode
	for _, file := range conf {
		nodes = append(nodes, goController(t, file))
	}
	g := &javaPair{t: t, peer: peer, ns: ns, controllers: addrs, client: remoting.NewClient(remoting.ClientOptions{}), kill: map[string]func(){}, dirs: map[string]string{}}
	t.Cleanup(g.client.Close)
	t.Cleanup(func() {
		for _, n := range nodes {
			for line := range strings.Lines(n.output.String()) {
				if interesting.MatchString(line) {
					t.Log(strings.TrimSpace(line))
				}
			}
		}
	})
	first, second := g.newBroker(), g.newBroker()
	g.start(first)
	g.await("a first master", func(r protocol.ReplicasInfo) bool { return r.MasterAddress == first })
	g.start(second)
	g.await("two in sync", func(r protocol.ReplicasInfo) bool { return len(r.InSyncReplicas) == 2 })
	g.route(first)

	leader := g.leader()
	nodes[leader].stop()
	g.await("another leader", func(r protocol.ReplicasInfo) bool { return r.MasterAddress == first })

	killed := time.Now()
	g.kill[first]()
	g.await("the other as master", func(r protocol.ReplicasInfo) bool { return r.MasterAddress == second })
	t.Logf("elected %s after the kill", time.Since(killed).Round(time.Millisecond))
	g.route(second)
	t.Logf("in the route %s after the kill", time.Since(killed).Round(time.Millisecond))

	g.start(first)
	r := g.await("the first in sync again", func(r protocol.ReplicasInfo) bool { return len(r.InSyncReplicas) == 2 })
	if r.MasterAddress != second {
		t.Errorf("master is %s, want %s still", r.MasterAddress, second)
	}
}

var interesting = regexp.MustCompile(`master|replica|role|leads|lost|appeared`)

// javaPair are Java brokers of one name with their controllers.
type javaPair struct {
	t           *testing.T
	peer        *javadist.Distribution
	ns          string
	controllers []string
	client      *remoting.Client
	kill        map[string]func()
	dirs        map[string]string
}

// newBroker reserves an address and a directory.
func (g *javaPair) newBroker() (addr string) {
	addr = fmt.Sprintf("127.0.0.1:%d", brokerPort(g.t))
	g.dirs[addr] = g.t.TempDir()
	return addr
}

// start starts the broker of an address, with the settings of the quick start.
func (g *javaPair) start(addr string) {
	g.t.Helper()
	dir := g.dirs[addr]
	file := filepath.Join(dir, "broker.conf")
	settings := fmt.Sprintf("brokerClusterName=DefaultCluster\nbrokerName=broker-a\nbrokerId=-1\nbrokerRole=SLAVE\nenableControllerMode=true\n"+
		"controllerAddr=%s\nnamesrvAddr=%s\nallAckInSyncStateSet=true\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nlistenPort=%s\n"+
		"storePathRootDir=%s\nstorePathCommitLog=%s/commitlog\nmappedFileSizeCommitLog=16777216\n",
		strings.Join(g.controllers, ";"), g.ns, strings.TrimPrefix(addr, "127.0.0.1:"), dir, dir)
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		g.t.Fatal(err)
	}
	g.kill[addr] = javaNode(g.t, g.peer, "org.apache.rocketmq.broker.BrokerStartup", "-c", file)
}

// await waits until f accepts what the leader knows about the brokers.
func (g *javaPair) await(what string, f func(protocol.ReplicasInfo) bool) (r protocol.ReplicasInfo) {
	g.t.Helper()
	cmd := &protocol.Command{Code: protocol.CodeControllerGetSyncStateData, Body: []byte(`["broker-a"]`)}
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		for _, addr := range g.controllers {
			resp, err := g.client.Invoke(g.t.Context(), addr, cmd)
			if err != nil || resp.Status != 0 {
				continue
			}
			var info protocol.BrokerReplicasInfo
			if err := protocol.Unmarshal(resp.Body, &info); err != nil {
				g.t.Fatal(err)
			}
			if r = info.ReplicasInfoTable["broker-a"]; f(r) {
				return r
			}
		}
	}
	g.t.Fatalf("%s: not in time: %+v", what, r)
	return r
}

// leader returns the number of the controller that leads.
func (g *javaPair) leader() int {
	for {
		for i, addr := range g.controllers {
			resp, err := g.client.Invoke(g.t.Context(), addr, &protocol.Command{Code: protocol.CodeControllerGetMetadataInfo})
			if err != nil {
				g.t.Fatal(err)
			}
			var m protocol.GetMetaDataResponseHeader
			if err := protocol.DecodeHeader(resp.Fields, &m); err != nil {
				g.t.Fatal(err)
			}
			if m.IsLeader {
				return i
			}
		}
	}
}

// route waits until the name server knows the master at an address.
func (g *javaPair) route(addr string) {
	g.t.Helper()
	var info protocol.ClusterInfo
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		resp, err := g.client.Invoke(g.t.Context(), g.ns, &protocol.Command{Code: protocol.CodeGetBrokerClusterInfo})
		if err != nil {
			g.t.Fatal(err)
		}
		if err := protocol.Unmarshal(resp.Body, &info); err != nil {
			g.t.Fatal(err)
		}
		if info.BrokerAddrTable["broker-a"].BrokerAddrs[0] == addr {
			return
		}
	}
	g.t.Fatalf("the name server knows %v", slices.Collect(maps.Values(info.BrokerAddrTable)))
}

// javaNode starts a Java node and waits until it is ready. kill ends it as a crash does.
func javaNode(t *testing.T, peer *javadist.Distribution, class string, args ...string) (kill func()) {
	t.Helper()
	cmd := javaCommand(t, peer, t.TempDir(), []string{"-Xms200m", "-Xmx200m"}, class, args...)
	out := &processOutput{ready: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = out, out
	if err := startChild(cmd); err != nil {
		t.Fatal(err)
	}
	killed := false
	kill = func() {
		if !killed {
			killed = true
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
	t.Cleanup(kill)
	out.await(t)
	return kill
}
