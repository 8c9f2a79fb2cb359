//go:build e2e || java || soak

package refbroker_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// TestFailover kills, stops and freezes masters under load. Every acknowledged message
// has to be there in the end, also those that a frozen master received before it woke
// up.
func TestFailover(t *testing.T) {
	t.Parallel()
	conf, addrs := controllerConf(t, 1)
	goNode(t, "controller", conf[0])
	newReplicaSet(t, addrs, false, false).run(syscall.SIGKILL, syscall.SIGTERM, syscall.SIGSTOP)
}

// replicaSet has two brokers of one name under controllers, and the producers that send
// to them.
type replicaSet struct {
	t           *testing.T
	controllers []string
	nameServer  string // the name server
	java        []bool
	dirs        []*storeDir
	nodes       []*node
	load        *producerLoad
	client      *remoting.Client
}

const failoverTopic = "Failover"

func newReplicaSet(t *testing.T, controllers []string, java ...bool) *replicaSet {
	t.Helper()

	s := &replicaSet{
		t: t, controllers: controllers, java: java, client: remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Second}),
	}
	t.Cleanup(s.client.Close)

	s.nameServer = goNameServer(t)
	for range java {
		s.dirs = append(s.dirs, newStoreDir(t, map[string]string{
			"namesrvAddr": s.nameServer, "enableControllerMode": "true", "controllerAddr": strings.Join(controllers, ";"),
			"brokerRole": "SLAVE", "brokerId": "-1", "allAckInSyncStateSet": "true", "bindAddress": "0.0.0.0",
			"controllerHeartBeatTimeoutMills": "6000", "brokerHeartbeatInterval": "300", "haSendHeartbeatInterval": "1000",
			"mappedFileSizeCommitLog": "4194304", "mappedFileSizeConsumeQueue": "200000", "maxHashSlotNum": "5000", "maxIndexNum": "20000",
			"slaveReadEnable": "true",
		}))
		s.nodes = append(s.nodes, nil)
	}

	return s
}

// start starts the brokers, of which the first becomes master.
func (s *replicaSet) start() {
	s.t.Helper()
	for i := range s.nodes {
		s.nodes[i] = s.dirs[i].start(s.java[i])
		s.await("a master", func(r *protocol.ReplicasInfo) bool { return r.MasterAddress == s.dirs[0].addr })
	}
}

// run injects each fault into the current master.
func (s *replicaSet) run(faults ...syscall.Signal) {
	s.t.Helper()
	s.start()
	s.load = startProducers(s.t, s.dirs)
	s.checkSlaveLagVisible()

	for _, fault := range faults {
		old := s.awaitInSync()
		s.load.await(s.dirs[old].addr, 200)
		s.injectFault(old, fault)
	}

	last := s.awaitInSync()
	s.load.stop()
	s.load.check(s.nodes[last])

	for _, n := range s.nodes {
		n.stop(false)
		n.verify()
	}
}

// checkSlaveLagVisible checks that the driver can read the slave's replication lag from the master.
func (s *replicaSet) checkSlaveLagVisible() {
	s.t.Helper()
	admin, err := wire.NewAdmin(wire.Options{NameServers: []string{s.nameServer}})
	if err != nil {
		s.t.Fatal(err)
	}
	defer admin.Close()

	eventually.NoError(s.t, func() error {
		slaves, err := admin.Slaves(s.t.Context())
		seen := err == nil && len(slaves) == 1 && slaves[storeSettings["brokerName"]].Confirmed > 0
		return harness.Expect(seen, "no slave with messages is seen: %+v, %v", slaves, err)
	})
}

// awaitInSync waits until both replicas are in sync and returns the index of the master.
func (s *replicaSet) awaitInSync() (leader int) {
	s.t.Helper()
	r := s.await("two replicas in sync", func(r *protocol.ReplicasInfo) bool { return len(r.InSyncReplicas) == len(s.nodes) })
	for i, f := range s.dirs {
		if f.addr == r.MasterAddress {
			return i
		}
	}

	s.t.Fatalf("the master is none of the brokers: %+v", r)
	return 0
}

// await polls the controllers until f accepts the state of the replicas.
func (s *replicaSet) await(what string, f func(*protocol.ReplicasInfo) bool) (accepted *protocol.ReplicasInfo) {
	s.t.Helper()
	defer func() {
		for _, n := range s.nodes {
			if accepted == nil && n != nil {
				s.t.Logf("%s broker at %s:\n%s", n, n.addr, n.process.Output)
			}
		}
	}()

	eventually.NoError(s.t, func() (last error) {
		for _, addr := range s.controllers {
			resp, err := s.client.Invoke(s.t.Context(), addr,
				&protocol.Command{Code: protocol.CodeControllerGetSyncStateData, Body: []byte(`["broker-a"]`)})
			var body protocol.BrokerReplicasInfo
			if err == nil {
				err = protocol.Unmarshal(resp.Body, &body)
			}
			if r, ok := body.ReplicasInfoTable["broker-a"]; err == nil && ok && f(&r) {
				accepted = &r
				return nil
			}

			last = errors.Join(err, fmt.Errorf("want %s, but %s has %+v", what, addr, body.ReplicasInfoTable))
		}

		return last
	})
	return accepted
}

// injectFault signals the master, waits until the other broker acknowledges messages, and brings the old master
// back.
func (s *replicaSet) injectFault(old int, fault syscall.Signal) {
	s.t.Helper()
	next := s.dirs[1-old].addr
	began := time.Now()
	count := s.load.count(next)

	switch fault {
	case syscall.SIGSTOP:
		if err := s.nodes[old].process.Process.Signal(fault); err != nil {
			s.t.Fatal(err)
		}
	default:
		s.nodes[old].stop(fault == syscall.SIGKILL)
	}

	s.load.await(next, count+1)
	s.t.Logf("%v of the %s master: the %s one acknowledges %s later", fault, s.nodes[old], s.nodes[1-old],
		s.load.firstAfter(next, began).Round(time.Millisecond))
	if fault != syscall.SIGSTOP {
		s.nodes[old] = s.dirs[old].start(s.java[old])
		return
	}
	if err := s.nodes[old].process.Process.Signal(syscall.SIGCONT); err != nil {
		s.t.Fatal(err)
	}
}

// producerLoad keeps sending to every broker, master or not, with one message in flight for each. It outwaits
// frozen brokers.
type producerLoad struct {
	t      *testing.T
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu    sync.Mutex
	acked map[string][]ack // by address
}

type ack struct {
	body string
	at   time.Time
}

func startProducers(t *testing.T, dirs []*storeDir) *producerLoad {
	ctx, cancel := context.WithCancel(context.Background())
	s := &producerLoad{t: t, cancel: cancel, acked: map[string][]ack{}}
	for _, f := range dirs {
		s.wg.Go(func() { s.send(ctx, f.addr) })
	}
	t.Cleanup(s.stop)
	return s
}

func (s *producerLoad) stop() {
	s.cancel()
	s.wg.Wait()
}

func (s *producerLoad) send(ctx context.Context, addr string) {
	client := remoting.NewClient(remoting.ClientOptions{Timeout: 30 * time.Second})
	defer client.Close()

	for i := 0; ctx.Err() == nil; i++ {
		m := message{topic: failoverTopic, body: fmt.Sprint(addr, "-", i)}
		resp, err := client.Invoke(ctx, addr, &protocol.Command{
			Code: protocol.CodeSendMessageV2, Header: m.header(), Body: []byte(m.body), Language: protocol.LanguageGo,
			Version: protocol.Version,
		})
		if err != nil || resp.Status != protocol.RespSuccess {
			time.Sleep(2 * time.Millisecond) // a slave, or a broker that is gone
			continue
		}

		s.mu.Lock()
		s.acked[addr] = append(s.acked[addr], ack{m.body, time.Now()})
		s.mu.Unlock()
	}
}

func (s *producerLoad) count(addr string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acked[addr])
}

// await waits until a broker has acknowledged n messages.
func (s *producerLoad) await(addr string, n int) {
	s.t.Helper()
	eventually.NoError(s.t, func() error {
		return harness.Expect(s.count(addr) >= n, "%s has acknowledged %d messages, want %d", addr, s.count(addr), n)
	})
}

// firstAfter returns the time from moment to a broker's first acknowledgement after it.
func (s *producerLoad) firstAfter(addr string, moment time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.acked[addr] {
		if a.at.After(moment) {
			return a.at.Sub(moment)
		}
	}
	return -1
}

// check looks for every acknowledged message on a broker.
func (s *producerLoad) check(n *node) {
	s.t.Helper()
	n.awaitQueues() // dispatch follows the acknowledgement

	stored := map[string]int{}
	for q, at := range query[protocol.TopicStatsTable](n, protocol.CodeGetTopicStatsInfo, "topic", failoverTopic).OffsetTable {
		n.pull(failoverTopic, q.QueueID, at, "*", func(m *protocol.Message, _ []byte) { stored[string(m.Body)]++ })
	}

	acked, lost := 0, 0
	for addr, all := range s.acked {
		for _, a := range all {
			acked++
			if stored[a.body] != 1 {
				lost++
				if lost < 10 {
					s.t.Errorf("%s, which %s acknowledged, is there %d times", a.body, addr, stored[a.body])
				}
			}
		}
	}

	s.t.Logf("%d messages acknowledged, %d of them not there once, %d stored", acked, lost, len(stored))
}

// controllerConf writes the config files of a group of n controllers, with the keys of
// conf/controller in the distribution. It returns the addresses for brokers.
func controllerConf(t *testing.T, n int) (files, addrs []string) {
	t.Helper()

	dir := t.TempDir()
	var peers []string
	for i := range n {
		addrs = append(addrs, net.JoinHostPort("127.0.0.1", strconv.Itoa(harness.BrokerPort(t))))
		peers = append(peers, fmt.Sprintf("n%d-%s", i, addrs[i]))
	}

	for i := range n {
		file := filepath.Join(dir, fmt.Sprintf("controller-n%d.conf", i))
		text := fmt.Sprintf("controllerDLegerGroup = group1\ncontrollerDLegerPeers = %s\ncontrollerDLegerSelfId = n%d\n"+
			"controllerStorePath=%s\nconfigStorePath=%s/changed.properties\nmappedFileSize=1048576\n", strings.Join(peers, ";"),
			i, dir, dir)
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}

	return files, addrs
}
