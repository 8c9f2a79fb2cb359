//go:build soak

package refbroker_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

var (
	damageRounds = flag.Int("damage.rounds", 200, "rounds of the damage tests")
	damageFrom   = flag.Int("damage.from", 1, "first round of the damage tests, so that a long run can be divided")
	damageSeed   = flag.Uint64("damage.seed", 1, "seed of the damage tests")
)

const (
	damageTopic      = "Damage"
	damageQueues     = 4
	initialMessages  = 400 // so that the log has several files from the first round on
	messagesPerRound = 20
	rejoinTimeout    = 45 * time.Second // after this, a group needs an operator
	stallTimeout     = 15 * time.Second // after this, messages that are not delivered count as lost
)

// TestSoakDamage damages one file of one replica in each round, in a group of three with the recommended settings. No
// message may be lost or delivered damaged, and the group must recover without an operator.
func TestSoakDamage(t *testing.T) {
	if total := runDamageRounds(t, false, time.Hour); total.failed() {
		t.Errorf("%+v", total)
	}
}

// damageTally counts the results of rounds. A group that does not recover counts as outOfSync if all its brokers run and
// one of them does not catch up, and as operator otherwise.
type damageTally struct{ rounds, lost, damaged, operator, outOfSync int }

func (a damageTally) plus(b damageTally) damageTally {
	return damageTally{
		a.rounds + b.rounds, a.lost + b.lost, a.damaged + b.damaged, a.operator + b.operator, a.outOfSync + b.outOfSync,
	}
}

func (a damageTally) failed() bool { return a.lost+a.damaged+a.operator+a.outOfSync > 0 }

// runDamageRounds runs the rounds that begin within a time limit, and prints a table. A failed round is followed by a new
// group, so that its damage is not counted again.
func runDamageRounds(t *testing.T, java bool, limit time.Duration) (total damageTally) {
	began := time.Now()
	byKind := map[string]damageTally{}
	more := func() bool { return total.rounds < *damageRounds && time.Since(began) < limit }
	for ok := true; ok && more(); {
		ok = t.Run(fmt.Sprint("from round ", *damageFrom+total.rounds), func(t *testing.T) {
			g := newDamageGroup(t, java)
			for result := (damageTally{}); !result.failed() && more(); {
				plan := planDamage(*damageFrom + total.rounds)
				result = g.runRound(plan)
				total = total.plus(result)
				byKind[plan.String()] = byKind[plan.String()].plus(result)
			}
		})
	}

	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "damage\trounds\tmessages lost\tdamaged deliveries\tneeded an operator\tdid not rejoin")

	printRow := func(name string, a damageTally) {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\n", name, a.rounds, a.lost, a.damaged, a.operator, a.outOfSync)
	}

	for _, inLog := range []bool{true, false} {
		for _, kind := range damageKinds {
			name := damagePlan{inLog: inLog, kind: kind}.String()
			printRow(name, byKind[name])
		}
	}

	printRow("total", total)
	harness.Must(t, w.Flush())
	t.Logf("%s, seed %d, %v:\n%s", &node{java: java}, *damageSeed, time.Since(began).Round(time.Second), &table)
	return total
}

var damageKinds = []string{"bit flip", "truncation", "deletion"}

// otherFiles groups the files outside the commit log, so that the many consume queue files do not get most of the damage,
// and so that both brokers get it in the same kind of file. A file belongs to the first group that matches.
var otherFiles = []*regexp.Regexp{
	regexp.MustCompile(`^consumequeue/`), regexp.MustCompile(`^index/`), regexp.MustCompile(`^checkpoint`),
	regexp.MustCompile(`^epoch`), regexp.MustCompile(`^brokerIdentity`), regexp.MustCompile(`^config/topics`),
	regexp.MustCompile(`^config/`), regexp.MustCompile(``),
}

// damagePlan is what happens in a round. It depends only on the seed and the round's number. File and position are
// fractions, because the brokers' files differ in number and length.
type damagePlan struct {
	round          int
	victim         int // counted from the master, which is 0
	signal         syscall.Signal
	inLog          bool
	group          int // of otherFiles, unless inLog
	kind           string
	file, position float64
	bit            int
	elect          bool // the victim becomes master afterwards
	random         *rand.Rand
}

func planDamage(round int) damagePlan {
	r := rand.New(rand.NewPCG(*damageSeed, uint64(round)))
	return damagePlan{
		round: round, victim: max(r.IntN(4)-1, 0), signal: []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[round%2],
		inLog: r.IntN(2) == 0, group: r.IntN(len(otherFiles)), kind: damageKinds[r.IntN(len(damageKinds))],
		file: r.Float64(), position: r.Float64(), bit: r.IntN(8), elect: r.IntN(5) > 0, random: r,
	}
}

func (p damagePlan) String() string {
	if p.inLog {
		return "commit log, " + p.kind
	}
	return "other file, " + p.kind
}

// candidates returns the files of a store that the plan chooses from, relative to dir.
func (p damagePlan) candidates(dir string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		group := slices.IndexFunc(otherFiles, func(re *regexp.Regexp) bool { return re.MatchString(name) })
		if inLog := strings.HasPrefix(name, "commitlog/"); inLog == p.inLog && (inLog || group == p.group) {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// apply damages a file before its last nonzero byte, and describes the damage.
func (p damagePlan) apply(t *testing.T, dir string) string {
	names, err := p.candidates(dir)
	harness.Must(t, err)

	for i := range names {
		name := names[(i+int(p.file*float64(len(names))))%len(names)]
		path := filepath.Join(dir, name)
		b, err := os.ReadFile(path)
		harness.Must(t, err)
		used := len(bytes.TrimRight(b, "\x00"))
		if used == 0 {
			continue
		}

		at := int(p.position * float64(used))
		switch p.kind {
		case "bit flip":
			b[at] ^= 1 << p.bit
			harness.Must(t, os.WriteFile(path, b, 0o644))
		case "truncation":
			harness.Must(t, os.Truncate(path, int64(at)))
		default:
			harness.Must(t, os.Remove(path))
			return "deletion of " + name
		}

		return fmt.Sprintf("%s of %s at byte %d of %d", p.kind, name, at, used)
	}

	p.group = (p.group + 1) % len(otherFiles) // nothing has been written to these files yet
	return p.apply(t, dir)
}

// damageGroup is three replicas under a Go controller, and the messages that were sent to them.
type damageGroup struct {
	t          *testing.T
	client     *remoting.Client
	controller admin.Client
	nodes      []*node
	ids        map[string]int64 // by address
	master     int
	sent       map[string]*sentMessage // by body
}

// sentMessage is a message as it must be delivered. Its offsets are known only if it was acknowledged.
type sentMessage struct {
	protocol.Message
	acked bool
}

func newDamageGroup(t *testing.T, java bool) *damageGroup {
	conf, addrs := controllerConf(t, 1)
	goNode(t, "controller", conf[0])
	g := &damageGroup{t: t, client: remoting.NewClient(remoting.ClientOptions{Timeout: 10 * time.Second}),
		ids: map[string]int64{}, sent: map[string]*sentMessage{}}
	t.Cleanup(g.client.Close)
	g.controller = admin.At(g.client, addrs[0])

	settings := map[string]string{
		"allAckInSyncStateSet": "true", "minInSyncReplicas": "2", "flushDiskType": "SYNC_FLUSH",
		"namesrvAddr": goNameServer(t), "enableControllerMode": "true", "controllerAddr": addrs[0],
		"brokerRole": "SLAVE", "brokerId": "-1", "bindAddress": "0.0.0.0", "autoCreateTopicEnable": "false",
		"brokerHeartbeatInterval": "300", "haSendHeartbeatInterval": "200", "syncBrokerMetadataPeriod": "1000",
		"checkSyncStateSetPeriod": "1000", "mappedFileSizeCommitLog": "65536", "maxMessageSize": "8192",
		"mappedFileSizeConsumeQueue": "4000", "maxIndexNum": "2000", "timerFlushIntervalMs": "3600000",
		"flushConsumerOffsetInterval": "5000", "flushDelayOffsetInterval": "10000", "reviveInterval": "1000",
		"transactionOpBatchInterval": "3000",
		// A Java slave learns its master's HA address when it registers. This is the shortest period that Java accepts.
		"registerNameServerPeriod": "10000",
	}
	if java { // no message uses the timer, which only costs CPU time
		settings["timerWheelEnable"] = "false"
	}

	for range 3 {
		f := newStoreDir(t, settings)
		n := &node{storeDir: f, java: java, home: filepath.Join(filepath.Dir(f.dir), "home")}
		n.process = harness.Start(t, n.command())
		g.nodes = append(g.nodes, n)
	}

	for _, n := range g.nodes {
		n.process.Await("boot success")
	}

	eventually.NoError(t, g.checkInSync)

	for _, n := range g.nodes {
		harness.Must(t, admin.At(g.client, n.addr).CreateTopic(t.Context(), &protocol.CreateTopicRequestHeader{
			Topic: damageTopic, DefaultTopic: "TBW102", ReadQueueNums: damageQueues, WriteQueueNums: damageQueues, Perm: 6,
			TopicFilterType: "SINGLE_TAG",
		}))
	}

	random := rand.New(rand.NewPCG(*damageSeed, 0))
	for range initialMessages {
		eventually.NoError(t, func() error { return g.send(random) })
	}

	return g
}

func (g *damageGroup) runRound(p damagePlan) damageTally {
	began := time.Now()
	result := damageTally{rounds: 1}

	for range messagesPerRound {
		eventually.NoError(g.t, func() error { return g.send(p.random) })
	}

	victim := g.nodes[(g.master+p.victim)%len(g.nodes)]
	_ = victim.process.Stop(p.signal) // the exit code does not matter
	what := p.apply(g.t, victim.dir)
	victim.process = harness.Start(g.t, victim.command())

	err := g.awaitRecovery(p.random)
	if err == nil && p.elect && victim != g.nodes[g.master] {
		if err = g.elect(victim); err == nil {
			err = g.awaitRecovery(p.random)
		}
	}
	if err != nil { // the operator stops the replica, and the others must have the messages
		if errors.Is(err, errOutOfSync) {
			result.outOfSync++
		} else {
			result.operator++
		}

		what = fmt.Sprintf("%s: no recovery: %v", what, err)
		victim.process.Kill()

		_ = retryFor(rejoinTimeout, func() error { // without a master, all messages count as lost
			_, err := g.findMaster()
			return errors.Join(err, harness.Expect(g.nodes[g.master] != victim, "no failover"))
		})
	}

	result.lost, result.damaged = g.readAll()
	g.t.Logf("round %d (%v): %s %v, elect=%v, %s: %d lost, %d damaged", p.round, time.Since(began).Round(100*time.Millisecond),
		[]string{"master", "slave", "slave"}[p.victim], p.signal, p.elect, what, result.lost, result.damaged)

	if result.failed() {
		for _, n := range g.nodes {
			g.t.Logf("broker at %s, damaged=%v:\n%s", n.addr, n == victim, n.recentLog())
		}
	}

	return result
}

// recentLog returns the end of the broker's output and, for Java, of the warnings in its store's log.
func (n *node) recentLog() string {
	lines := slices.Collect(strings.Lines(n.process.Output.String()))
	if !n.java {
		return strings.Join(lines[max(len(lines)-40, 0):], "")
	}

	for _, name := range []string{"store.log", "broker.log"} {
		b, _ := os.ReadFile(filepath.Join(n.home, "logs", "rocketmqlogs", name))
		warnings := regexp.MustCompile(`(?m)^.* (WARN|ERROR) .*\n`).FindAllString(string(b), -1)
		lines = append(lines, warnings[max(len(warnings)-4, 0):]...)
	}

	return strings.Join(lines[max(len(lines)-16, 0):], "")
}

var (
	errExited    = errors.New("a broker has exited")
	errOutOfSync = errors.New("a replica is not in sync")
)

// retryFor calls check until it returns nil or errExited, or the timeout has passed.
func retryFor(timeout time.Duration, check func() error) error {
	for began := time.Now(); ; time.Sleep(min(10*time.Millisecond+time.Since(began)/10, 250*time.Millisecond)) {
		if err := check(); err == nil || errors.Is(err, errExited) || time.Since(began) > timeout {
			return err
		}
	}
}

// awaitRecovery waits until all replicas are in sync and a send is acknowledged.
func (g *damageGroup) awaitRecovery(random *rand.Rand) error {
	return retryFor(rejoinTimeout, func() error {
		if err := g.checkInSync(); err != nil {
			return err
		}
		return g.send(random)
	})
}

// elect makes a slave the master, and waits until another replica follows it.
//
// Java's third replica is frozen meanwhile. Otherwise it often gets the old master's address from the name server, replicates
// from that broker, and never rejoins the SyncStateSet. That has nothing to do with the damage.
func (g *damageGroup) elect(master *node) error {
	third := g.nodes[slices.IndexFunc(g.nodes, func(n *node) bool { return n != master && n != g.nodes[g.master] })]
	if third.java {
		harness.Must(g.t, third.process.Process.Signal(syscall.SIGSTOP))
		defer func() { harness.Must(g.t, third.process.Process.Signal(syscall.SIGCONT)) }()
	}

	return retryFor(rejoinTimeout, func() error {
		inSync, err := g.findMaster()
		switch {
		case master.process.Exited():
			return errExited
		case err == nil && g.nodes[g.master] == master && inSync > 1:
			return nil
		case err == nil && g.nodes[g.master] == master:
			return fmt.Errorf("%w: none follows the new master", errOutOfSync)
		}

		_, _, err = g.controller.ElectMaster(g.t.Context(), &protocol.ElectMasterRequestHeader{
			ClusterName: "DefaultCluster", BrokerName: storeSettings["brokerName"], BrokerID: g.ids[master.addr], Designate: true,
		})
		return errors.Join(errors.New("the replica does not stay master"), err)
	})
}

// findMaster sets g.master to the controller's choice, and returns the size of the SyncStateSet.
func (g *damageGroup) findMaster() (inSync int, _ error) {
	sets, err := g.controller.SyncStateSets(g.t.Context(), storeSettings["brokerName"])
	set := sets[storeSettings["brokerName"]]
	i := slices.IndexFunc(g.nodes, func(n *node) bool { return n.addr == set.MasterAddress })
	if i < 0 {
		return 0, errors.Join(errors.New("there is no master"), err)
	}

	for _, r := range set.InSyncReplicas {
		if r.Alive {
			g.ids[r.BrokerAddress] = r.BrokerID
			inSync++
		}
	}

	g.master = i
	return inSync, nil
}

// checkInSync returns nil if all replicas are in the SyncStateSet, and the slaves have the master's log. The set alone may
// still list a replica from before its restart.
func (g *damageGroup) checkInSync() error {
	if slices.ContainsFunc(g.nodes, func(n *node) bool { return n.process.Exited() }) {
		return errExited
	}
	if inSync, err := g.findMaster(); err != nil || inSync < len(g.nodes) {
		return errors.Join(fmt.Errorf("%w: %d are in the SyncStateSet", errOutOfSync, inSync), err)
	}

	status, err := admin.At(g.client, g.nodes[g.master].addr).HAStatus(g.t.Context())
	slaves := slices.DeleteFunc(status.HAConnectionInfo, func(c protocol.HAConnectionRuntimeInfo) bool {
		return c.SlaveAckOffset < status.MasterCommitLogMaxOffset
	})
	if err == nil && len(slaves) < len(g.nodes)-1 {
		return fmt.Errorf("%w: %d slaves have the master's log", errOutOfSync, len(slaves))
	}

	return err
}

func (g *damageGroup) callMaster(code protocol.RequestCode, h protocol.Header, body []byte) (*protocol.Command, error) {
	return g.client.Invoke(g.t.Context(), g.nodes[g.master].addr,
		&protocol.Command{Code: code, Header: h, Body: body, Language: protocol.LanguageGo, Version: protocol.Version})
}

// send sends a new message to the master, and returns nil if it is acknowledged.
func (g *damageGroup) send(random *rand.Rand) error {
	n := len(g.sent)
	m := message{topic: damageTopic, queue: random.Int32N(damageQueues), flag: random.Int32(),
		body: fmt.Sprint(n, strings.Repeat(fmt.Sprintf(" %08x", random.Uint32()), 1+random.IntN(60))),
		props: map[string]string{
			protocol.PropKeys: fmt.Sprint("key", n), protocol.PropTags: fmt.Sprint("tag", random.IntN(3)),
			protocol.PropUniqKey: fmt.Sprintf("%032X", n), "color": fmt.Sprint(random.Uint64()),
		}}

	h := m.header()
	sent := &sentMessage{Message: protocol.Message{
		Topic: m.topic, QueueID: m.queue, Flag: m.flag, BornTimestamp: h.BornTimestamp, Body: []byte(m.body), Properties: h.Properties,
	}}
	g.sent[m.body] = sent
	resp, err := g.callMaster(protocol.CodeSendMessageV2, h, sent.Body)
	if err != nil {
		return err
	}
	if resp.Status != protocol.RespSuccess {
		return fmt.Errorf("send: code %d, %s", resp.Status, resp.Remark)
	}

	var ack protocol.SendMessageResponseHeader
	harness.Must(g.t, ack.Decode(resp.Fields))
	sent.acked = true
	sent.QueueOffset = ack.QueueOffset
	sent.PhysicalOffset, err = strconv.ParseInt(ack.MsgID[len(ack.MsgID)-16:], 16, 64)
	return err
}

// matches reports whether a delivery has everything that the producer set, and the offsets that were acknowledged.
func (s *sentMessage) matches(m *protocol.Message) bool {
	same := m.Topic == s.Topic && m.QueueID == s.QueueID && m.Flag == s.Flag && m.SysFlag == s.SysFlag &&
		m.BornTimestamp == s.BornTimestamp && m.ReconsumeTimes == s.ReconsumeTimes && bytes.Equal(m.Body, s.Body) &&
		(!s.acked || (m.QueueOffset == s.QueueOffset && m.PhysicalOffset == s.PhysicalOffset))
	protocol.EachProperty(s.Properties, func(name, want string) bool {
		got, _ := protocol.Property(m.Properties, name)
		same = same && got == want
		return same
	})
	return same
}

// readAll consumes all queues from the master. A message that is delivered damaged does not count as lost too.
func (g *damageGroup) readAll() (lost, damaged int) {
	deadline := time.Now().Add(stallTimeout)
	for queue := range int32(damageQueues) {
		missing := map[*sentMessage]bool{}
		var end int64
		byOffset := map[int64]*sentMessage{}
		for _, s := range g.sent {
			if s.acked && s.QueueID == queue {
				missing[s] = true
				byOffset[s.QueueOffset] = s
				end = max(end, s.QueueOffset+1)
			}
		}

		for at := int64(0); at < end; {
			deliveries, next := g.pull(queue, at, 32)
			if next <= at && time.Now().After(deadline) {
				break
			} else if next <= at {
				time.Sleep(20 * time.Millisecond)
				continue
			}

			for _, m := range deliveries {
				s := g.sent[string(m.Body)]
				if s == nil {
					s = byOffset[m.QueueOffset]
				}
				delete(missing, s)
				if s == nil || !s.matches(&m) {
					damaged++
				}
			}

			at = next
		}

		lost += len(missing)
	}

	return lost, damaged
}

// pull returns the messages from a queue offset on, and the offset at which a consumer would continue. It subscribes to the
// tags, so that the tags codes in the queue matter. A record that cannot be decoded is returned with only its offset.
func (g *damageGroup) pull(queue int32, at int64, limit int32) (all []protocol.Message, next int64) {
	resp, err := g.callMaster(protocol.CodePullMessage, &protocol.PullMessageRequestHeader{
		ConsumerGroup: "TOOLS_CONSUMER", Topic: damageTopic, QueueID: queue, QueueOffset: at, MaxMsgNums: limit,
		SysFlag: protocol.PullSubscription, Subscription: "tag0 || tag1 || tag2", ExpressionType: protocol.ExpressionTag,
	}, nil)
	var h protocol.PullMessageResponseHeader
	if err != nil || h.Decode(resp.Fields) != nil {
		return nil, at
	}

	for b := resp.Body; len(b) > 0; {
		var m protocol.Message
		size, err := protocol.DecodeMessage(b, &m)
		if err != nil && limit > 1 {
			return g.pull(queue, at, 1)
		} else if err != nil {
			return []protocol.Message{{QueueOffset: at}}, h.NextBeginOffset
		}
		all, b = append(all, m), b[size:]
	}

	return all, h.NextBeginOffset
}
