//go:build soak && java

package refbroker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// The oracle: the same transcript as TestMqadminOnGoController holds for Java's controller.
func TestSoakMqadminOnJavaController(t *testing.T) {
	conf, addrs := controllerConf(t, 1)
	javaNode(t, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf[0])
	controllerTranscript(t, startAdmin(t), addrs[0])
}

// Two Java brokers under three Go controllers: one becomes the master, the other
// catches up, and takes over when the first is killed. The first comes back as
// its slave. The leader of the controllers dies in between.
func TestSoakJavaBrokersUnderGoControllers(t *testing.T) {
	ns := goNameServer(t)
	conf, addrs := controllerConf(t, 3)
	var nodes []*harness.Process
	for _, file := range conf {
		nodes = append(nodes, goNode(t, "controller", file))
	}
	g := &javaPair{replicaSet: replicaSet{
		t: t, nameServer: ns, controllers: addrs, client: remoting.NewClient(remoting.ClientOptions{}),
	},
		kill: map[string]func(){}, dirs: map[string]string{}}
	t.Cleanup(g.client.Close)
	t.Cleanup(func() {
		for _, n := range nodes {
			for line := range strings.Lines(n.Output.String()) {
				if interesting.MatchString(line) {
					t.Log(strings.TrimSpace(line))
				}
			}
		}
	})
	first := g.newBroker()
	second := g.newBroker()
	g.start(first)
	g.await("a first master", func(r *protocol.ReplicasInfo) bool { return r.MasterAddress == first })
	g.start(second)
	g.await("two in sync", func(r *protocol.ReplicasInfo) bool { return len(r.InSyncReplicas) == 2 })
	g.route(first)

	leader := g.leader()
	harness.Must(t, nodes[leader].Stop(syscall.SIGTERM))
	g.await("another leader", func(r *protocol.ReplicasInfo) bool { return r.MasterAddress == first })

	killed := time.Now()
	g.kill[first]()
	g.await("the other as master", func(r *protocol.ReplicasInfo) bool { return r.MasterAddress == second })
	t.Logf("elected %s after the kill", time.Since(killed).Round(time.Millisecond))
	g.route(second)
	t.Logf("in the route %s after the kill", time.Since(killed).Round(time.Millisecond))

	g.start(first)
	r := g.await("the first in sync again", func(r *protocol.ReplicasInfo) bool { return len(r.InSyncReplicas) == 2 })
	if r.MasterAddress != second {
		t.Errorf("master is %s, want %s still", r.MasterAddress, second)
	}
}

var interesting = regexp.MustCompile(`master|replica|role|leads|lost|appeared`)

// javaPair are Java brokers of one name with their controllers.
type javaPair struct {
	replicaSet // without nodes
	kill       map[string]func()
	dirs       map[string]string
}

// newBroker reserves an address and a directory.
func (g *javaPair) newBroker() (addr string) {
	addr = fmt.Sprintf("127.0.0.1:%d", harness.BrokerPort(g.t))
	g.dirs[addr] = g.t.TempDir()
	return addr
}

// start starts the broker of an address, with the settings of the quick start.
func (g *javaPair) start(addr string) {
	g.t.Helper()
	dir := g.dirs[addr]
	file := filepath.Join(dir, "broker.conf")

	settings := fmt.Sprintf(
		"brokerClusterName=DefaultCluster\nbrokerName=broker-a\nbrokerId=-1\nbrokerRole=SLAVE\nenableControllerMode=true\n"+
			"controllerAddr=%s\nnamesrvAddr=%s\nallAckInSyncStateSet=true\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nlistenPort=%s\n"+
			"storePathRootDir=%s\nstorePathCommitLog=%s/commitlog\nmappedFileSizeCommitLog=16777216\n",
		strings.Join(g.controllers, ";"), g.nameServer, strings.TrimPrefix(addr, "127.0.0.1:"), dir, dir)
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		g.t.Fatal(err)
	}

	g.kill[addr] = javaNode(g.t, "org.apache.rocketmq.broker.BrokerStartup", "-c", file)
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
	eventually.NoError(g.t, func() error {
		info, err := admin.At(g.client, g.nameServer).ClusterInfo(g.t.Context())
		harness.Must(g.t, err)
		return harness.Expect(info.BrokerAddrTable["broker-a"].BrokerAddrs[0] == addr, "the name server knows %v", info.BrokerAddrTable)
	})
}

// javaNode starts a Java node and waits until it is ready. kill ends it as a crash does.
func javaNode(t *testing.T, class string, args ...string) (kill func()) {
	t.Helper()
	return harness.StartNode(t, harness.Java(t, t.TempDir(), append([]string{"-Xms200m", "-Xmx200m", class}, args...)...)).Kill
}
