package broker

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/exporter/exportertest"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

const (
	repairMessages = 1000
	bodyOffset     = 88 // in a record with IPv4 hosts
)

// withRepairSettings spreads repairMessages over several log files, and exposes every replica's messages and metrics.
func withRepairSettings(c *Config) {
	c.MappedFileSizeCommitLog = 64 << 10
	c.MaxIndexNum = 4 * repairMessages
	c.SlaveReadEnable = true
	c.Metrics.Type = "PROM"
	c.Metrics.Port = 0
}

// withRecommendedSettings applies the three settings of guarantees.md.
func withRecommendedSettings(c *Config) {
	c.AllAckInSyncStateSet = true
	c.MinInSyncReplicas = 2
	c.FlushDiskType = store.SyncFlush
}

// startSafeGroup starts three replicas with the recommended settings, of which the first is master. fsys, if not nil, is the
// slaves' file system.
func startSafeGroup(t *testing.T, fsys vfs.FS, change ...func(*Config)) *outage {
	o := &outage{Group: brokertest.StartGroup(t)}
	change = append(change, withRepairSettings, withRecommendedSettings, func(c *Config) { c.SyncBrokerMetadataPeriod = 50 })
	for i := range 3 {
		o.configs = append(o.configs, o.ReplicaConfig(append(change, brokertest.OwnAddress(t))...))
		b, err := New(o.configs[i], brokertest.Log(t))
		if err != nil {
			t.Fatal(err)
		}
		if i > 0 && fsys != nil {
			b.fs = fsys
		}
		if err := b.Start(); err != nil {
			t.Fatal(err)
		}

		o.peers = append(o.peers, newConnected(t, b))
		o.peers[0].awaitInSync(i + 1)
	}

	return o
}

// sendNumbered sends repairMessages, and returns them as stored.
func (p *connectedBroker) sendNumbered() []protocol.Message {
	p.T.Helper()
	var senders sync.WaitGroup
	for bodies := range slices.Chunk(brokertest.NumberedBodies(0, repairMessages), 20) {
		senders.Go(func() {
			for _, body := range bodies {
				p.Send("T", 0, body, "")
			}
		})
	}

	senders.Wait()
	return p.PullAll("T", 0, repairMessages)
}

// flipBit damages the byte at a physical offset of a broker's log.
func flipBit(t *testing.T, cfg *Config, at int64) {
	t.Helper()

	base := at - at%cfg.MappedFileSizeCommitLog
	f, err := os.OpenFile(filepath.Join(cfg.StorePathRootDir, "commitlog", fmt.Sprintf("%020d", base)), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}

	b := make([]byte, 1)
	if _, err = f.ReadAt(b, at-base); err == nil {
		_, err = f.WriteAt([]byte{b[0] ^ 1}, at-base)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// wantIntact consumes queue 0 of topic T, and checks that it begins with the same records as before.
func (p *connectedBroker) wantIntact(want []protocol.Message) {
	p.T.Helper()
	var got []protocol.Message
	var at int64
	eventually.True(p.T, "all messages from "+p.b.Addr(), func() bool {
		if res := p.Pull(brokertest.PullHeader("reader", "T", 0, at, 0, "*")); len(res.Messages) > 0 {
			got = append(got, res.Messages...)
			at = res.Header.NextBeginOffset
		}
		return at > want[len(want)-1].QueueOffset
	})

	for i := range want {
		if !bytes.Equal(protocol.AppendMessage(nil, &got[i]), protocol.AppendMessage(nil, &want[i])) {
			p.T.Fatalf("%s serves %+v, want %+v", p.b.Addr(), got[i], want[i])
		}
	}
}

// awaitDamageMetrics waits until the three metrics of damage have these values.
func (p *connectedBroker) awaitDamageMetrics(damagedBytes, repairedBytes, lostMessages int32) {
	p.T.Helper()
	eventually.True(p.T,
		fmt.Sprint(damagedBytes, " damaged bytes, ", repairedBytes, " repaired bytes, ", lostMessages, " lost messages"), func() bool {
			s := exportertest.Fetch(p.T, p.b.exporter.Addr())
			return s.Value("rocketmq_storage_damaged_bytes") == float64(damagedBytes) &&
				s.Value("rocketmq_storage_repaired_bytes") == float64(repairedBytes) &&
				s.Value("rocketmq_storage_lost_messages") == float64(lostMessages)
		})
}

// TestSafeGroupRepairsMaster: one bit flips in the log of the master of a stopped group. The group becomes available again,
// and every replica serves every message intact.
func TestSafeGroupRepairsMaster(t *testing.T) {
	t.Parallel()

	for name, tc := range map[string]struct {
		message int
		at      int64 // in its record
	}{
		"born timestamp near the end": {repairMessages - 5, protocol.OffBornTimestamp + 7},
		"body in an older file":       {100, bodyOffset},
	} {
		for how, stop := range map[string]func(*outage){
			"killed": (*outage).crashAll,
			"stopped": func(o *outage) { // the master remains the only member of the SyncStateSet
				o.peers[2].close()
				o.peers[1].close()
				o.peers[0].close()
			},
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				t.Parallel()

				o := startSafeGroup(t, nil)
				sent := o.peers[0].sendNumbered()

				for _, p := range o.peers {
					eventually.True(t, "the topic on each replica", func() bool { return p.b.tables.Topics.Get("T") != nil })
				}

				stop(o)
				flipBit(t, &o.configs[0], sent[tc.message].PhysicalOffset+tc.at)

				for i := range o.peers {
					o.restart(i)
				}

				master := o.awaitMaster()
				if at := master.Send("T", 0, "next", "").QueueOffset; at != repairMessages {
					t.Errorf("the next message has offset %d", at)
				}

				for _, p := range o.peers {
					p.wantIntact(sent)
				}

				o.peers[0].awaitDamageMetrics(0, sent[tc.message].StoreSize, 0)
			})
		}
	}
}

// syncPairConfigs returns the configs of a SYNC_MASTER and its slave, and starts their name server.
func syncPairConfigs(t *testing.T) (master, slave Config) {
	names := brokertest.StartNameServer(t)
	for _, cfg := range []*Config{&master, &slave} {
		*cfg = brokertest.Config(storetest.TempDir(t))
		brokertest.OwnAddress(t)(cfg)
		brokertest.WithNameServer(names, withRepairSettings)(cfg)
	}

	master.BrokerRole = config.RoleSyncMaster
	master.InSyncReplicas = 2
	brokertest.AsSlave(&slave)
	slave.SlaveSyncInterval = 20
	return master, slave
}

func (p *connectedBroker) awaitOneSlave() {
	p.T.Helper()
	eventually.True(p.T, "the slave follows", func() bool { return p.isMaster() && p.b.ha.Status().InSync == 1 })
}

// startWithoutRole starts a broker, and does not wait long for it to take its role.
func startWithoutRole(t *testing.T, cfg Config) *connectedBroker {
	b, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	b.roleWait /= 100
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	return newConnected(t, b)
}

// TestPowerCutOfMasterAndSlave: the master has lost the end of its log, which leaves no damage, and starts before its slave.
func TestPowerCutOfMasterAndSlave(t *testing.T) {
	t.Parallel()

	masterCfg, slaveCfg := syncPairConfigs(t)
	master := startWith(t, masterCfg)
	slave := startWith(t, slaveCfg)
	master.awaitOneSlave()

	// The copy is what a power cut leaves if nothing more is flushed.
	master.Send("T", 0, "flushed", "")
	master.kill()
	flushed := t.TempDir()
	abortFile := filepath.Join(flushed, "abort")
	err := errors.Join(os.CopyFS(flushed, os.DirFS(masterCfg.StorePathRootDir)), os.WriteFile(abortFile, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	master = startWith(t, masterCfg)
	master.awaitOneSlave()
	master.Send("T", 0, "only replicated", "")
	sent := master.PullAll("T", 0, 2)
	master.kill()
	slave.kill()

	err = errors.Join(os.RemoveAll(masterCfg.StorePathRootDir), os.CopyFS(masterCfg.StorePathRootDir, os.DirFS(flushed)))
	if err != nil {
		t.Fatal(err)
	}

	master = startWithoutRole(t, masterCfg)
	startWith(t, slaveCfg)
	master.awaitOneSlave()
	master.wantIntact(sent)
}

// TestSyncMasterRepairsFromSlave: damage in the log of a killed master does not truncate it. The master waits for its slave,
// which then follows it again.
func TestSyncMasterRepairsFromSlave(t *testing.T) {
	t.Parallel()

	for _, dispatched := range []bool{true, false} {
		t.Run(fmt.Sprint("dispatched=", dispatched), func(t *testing.T) {
			t.Parallel()
			masterCfg, slaveCfg := syncPairConfigs(t)
			master := startWith(t, masterCfg)
			slave := startWith(t, slaveCfg)
			master.awaitOneSlave()
			sent := master.sendNumbered()
			if dispatched { // recovery then starts after the damage
				master.close()
				master = startWith(t, masterCfg)
			}
			master.kill()
			slave.kill()
			if !dispatched {
				if err := removeCheckpoint(masterCfg.StorePathRootDir); err != nil {
					t.Fatal(err)
				}
			}
			flipBit(t, &masterCfg, sent[100].PhysicalOffset+bodyOffset)

			master = startWithoutRole(t, masterCfg)
			if got := master.Pull(brokertest.PullHeader("reader", "T", 0, 100, 0, "*")); len(got.Messages) > 0 ||
				got.Header.NextBeginOffset != 100 {
				t.Errorf("a pull of the damaged message gets %v %q, and continues at %d", got.Code, got.Bodies(), got.Header.NextBeginOffset)
			}
			master.awaitDamageMetrics(sent[100].StoreSize, 0, 0)
			slave = startWith(t, slaveCfg)
			master.awaitOneSlave()
			master.wantIntact(sent)
			master.awaitDamageMetrics(0, sent[100].StoreSize, 0)
			if at := master.Send("T", 0, "next", "").QueueOffset; at != repairMessages {
				t.Errorf("the next message has offset %d", at)
			}
			slave.wantIntact(master.PullAll("T", 0, repairMessages+1))
		})
	}
}

// TestDamageWithoutReplica: a single broker counts a damaged message as lost, and serves the others.
func TestDamageWithoutReplica(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withRepairSettings)
	for _, body := range brokertest.NumberedBodies(0, 3) {
		p.Send("T", 0, body, "")
	}

	sent := p.PullAll("T", 0, 3)
	p.awaitDamageMetrics(0, 0, 0)
	flipBit(t, p.b.cfg.Get(), sent[1].PhysicalOffset+bodyOffset)
	p.wantIntact([]protocol.Message{sent[0], sent[2]})
	p.awaitDamageMetrics(0, 0, 1)
}

func removeCheckpoint(store string) error {
	return errors.Join(os.Remove(filepath.Join(store, "checkpoint")), os.Remove(filepath.Join(store, "checkpoint.bak")))
}

// TestFrozenSlaves: consumers get no message that only the master has, also after the slaves have left the SyncStateSet.
func TestFrozenSlaves(t *testing.T) {
	t.Parallel()

	var frozen sync.RWMutex
	o := startSafeGroup(t, vfstest.Inject(vfs.OS, func(op vfstest.Op, path string) error {
		if op == vfstest.OpWrite && strings.Contains(path, "commitlog") {
			frozen.RLock()
			defer frozen.RUnlock()
		}
		return nil
	}), func(c *Config) { c.CheckSyncStateSetPeriod = 20 })

	master := o.peers[0]
	master.Send("T", 0, "m0", "")

	frozen.Lock()
	thaw := sync.OnceFunc(frozen.Unlock)
	defer thaw()

	for _, body := range brokertest.NumberedBodies(1, 10) {
		master.Send("T", 0, body, props(protocol.PropWait, "false"))
	}

	checkHidden := func() {
		t.Helper()
		if got := master.Pull(brokertest.PullHeader("reader", "T", 0, 0, 0, "*")); len(got.Messages) != 1 ||
			got.Header.NextBeginOffset != 1 {
			t.Fatalf("a consumer gets %q, and continues at %d", got.Bodies(), got.Header.NextBeginOffset)
		}
	}

	checkHidden()
	master.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("haMaxTimeSlaveNotCatchup=100\n"))
	master.awaitInSync(1)
	checkHidden()
	master.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("haMaxTimeSlaveNotCatchup=60000\n"))
	checkHidden()
	thaw()
	master.WantBodies(brokertest.NumberedBodies(0, 10))
}

// TestPullAfterSendOK: a pull that does not wait finds the message that was just acknowledged, while other queues are busy.
func TestPullAfterSendOK(t *testing.T) {
	t.Parallel()

	for name, start := range map[string]func(*testing.T) *connectedBroker{
		"single broker": func(t *testing.T) *connectedBroker { return startConnected(t) },
		"safe group":    func(t *testing.T) *connectedBroker { return startSafeGroup(t, nil).peers[0] },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			p := start(t)
			var clients sync.WaitGroup
			for i := range int32(20) {
				clients.Go(func() {
					for range repairMessages / 20 {
						at := p.Send("T", i%4, "m", "").QueueOffset
						if got := p.Pull(brokertest.PullHeader("reader", "T", i%4, at, 0, "*")); len(got.Messages) == 0 {
							t.Errorf("offset %d of queue %d was acknowledged, but a pull gets %v %s", at, i%4, got.Code, got.Remark)
							return
						}
					}
				})
			}

			clients.Wait()
		})
	}
}

// TestTwoDamagedMembers: both members of the SyncStateSet have damage in the unconfirmed ends of their logs. The third replica is
// intact, but lacks the messages, so it must not be elected.
func TestTwoDamagedMembers(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil, func(c *Config) { c.CheckSyncStateSetPeriod = 20 })
	o.peers[0].Send("U", 0, "on all replicas", "")
	o.crash(2)
	o.peers[0].awaitInSync(2)
	stored := o.peers[0].sendNumbered()
	eventually.True(t, "the topic on the slave", func() bool { return o.peers[1].b.tables.Topics.Get("T") != nil })
	o.crash(1, 0)

	for i := range 2 {
		if err := removeCheckpoint(o.path(i, "")); err != nil { // it has the confirm offset
			t.Fatal(err)
		}
		flipBit(t, &o.configs[i], stored[len(stored)-10-i].PhysicalOffset+bodyOffset)
	}

	for _, i := range []int{2, 1, 0} {
		o.restart(i)
	}

	master := o.awaitMaster()
	if n := master.b.store.MaxOffset("T", 0); n != repairMessages {
		t.Fatalf("the master has %d of %d acknowledged messages", n, repairMessages)
	}

	master.wantIntact(stored)
}

// TestAllReplicasDamaged: all replicas crash, and each has a different sector of zeros among its last records. On its own, each
// would take that for a torn write.
func TestAllReplicasDamaged(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil)
	stored := o.peers[0].sendNumbered()
	for _, p := range o.peers {
		eventually.True(t, "the topic on each replica", func() bool { return p.b.tables.Topics.Get("T") != nil })
	}
	o.crashAll()

	for i := range o.peers {
		at := stored[len(stored)-30+10*i].PhysicalOffset
		if err := errors.Join(removeCheckpoint(o.path(i, "")), o.zeroSector(i, at)); err != nil {
			t.Fatal(err)
		}
		o.restart(i)
	}

	o.awaitMaster().wantIntact(stored)
}

// TestDamagedFillerOnUnverifiedSlave: no replica has a copy of a filler, so the slave must give the range up again. It cannot
// wait until its log is verified, because the damage keeps it from catching up.
func TestDamagedFillerOnUnverifiedSlave(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil)
	stored := o.peers[0].sendNumbered()
	damageAndRestart := func(i int) {
		if err := errors.Join(removeCheckpoint(o.path(i, "")), o.zeroSector(i, stored[len(stored)-5].PhysicalOffset)); err != nil {
			t.Fatal(err)
		}
		o.restart(i)
	}

	o.crashAll()
	for i := range o.peers {
		damageAndRestart(i)
	}

	master := o.awaitMaster()
	slave := slices.IndexFunc(o.peers, func(p *connectedBroker) bool { return p != master })
	o.crash(slave)
	master.awaitInSync(2)
	master.Send("T", 0, "the slave lacks this message", "")

	damageAndRestart(slave)
	o.awaitMaster()
}

// TestGroupRecoversWithItsLastReplica: crashed members end their wait when the replica outside the SyncStateSet is back. They may
// have several reasons to wait here; package replica tests that this replica alone is one.
func TestGroupRecoversWithItsLastReplica(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil)
	stored := o.peers[0].sendNumbered()
	o.crash(2)
	o.peers[0].awaitInSync(2)
	o.awaitFlushMark(o.peers[0])
	o.crash(1, 0)

	// An election between the two crashes may have removed either replica from the SyncStateSet. That one need not wait.
	for _, p := range []*connectedBroker{o.restart(1), o.restart(0)} {
		if o.isMember(p) && !p.b.identity.Unverified() {
			t.Fatal("a member is electable, although one replica has not reported its log")
		}
	}

	o.restart(2)
	o.awaitMaster().wantIntact(stored)
}

// zeroSector overwrites the disk sector with a physical offset in the log of a stopped replica.
func (o *outage) zeroSector(i int, at int64) error {
	inFile := at % o.configs[i].MappedFileSizeCommitLog
	f, err := os.OpenFile(o.path(i, fmt.Sprintf("commitlog/%020d", at-inFile)), os.O_WRONLY, 0)
	if err != nil {
		return err
	}

	_, err = f.WriteAt(make([]byte, vfs.SectorSize), inFile-inFile%vfs.SectorSize)
	return errors.Join(err, f.Close())
}

// TestOldCheckpointWaitsForTheNew: a change of the invisible time acknowledges the message in its old checkpoint only when the
// replicas have the new one. Otherwise the loss of the new checkpoint would end the message's redeliveries.
func TestOldCheckpointWaitsForTheNew(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil)
	p := o.peers[0]
	p.Send("T", 0, "first", "")
	p.Send("T", 0, "second", "")
	eventually.True(t, "the messages are readable", func() bool { return p.b.store.MaxOffset("T", 0) == 2 })
	popped := p.Pop("g", "T").Info

	change := func(info *protocol.PopInfo) *protocol.Command {
		fields := brokertest.AckFields("g", "T", info, "invisibleTime", "600000")
		return &protocol.Command{Code: protocol.CodeChangeMessageInvisibleTime, Fields: fields}
	}

	from := p.b.store.MaxPhysical()
	p.Invoke(change(&popped[0]))
	if n := p.countPopAcks(from); n != 1 {
		t.Errorf("%d acknowledgements with all replicas, want 1", n)
	}

	o.crash(1, 2)
	from = p.b.store.MaxPhysical()
	if err := p.Conn.Oneway(p.b.Addr(), change(&popped[1])); err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the new checkpoint", func() bool { return p.b.store.MaxPhysical() > from })
	if n := p.countPopAcks(from); n != 0 {
		t.Errorf("%d acknowledgements while no replica has the new checkpoint", n)
	}
}

// countPopAcks returns how many acknowledgements of popped messages the log has from a physical offset on.
func (p *connectedBroker) countPopAcks(from int64) (acks int) {
	p.T.Helper()

	tag := []byte(props(protocol.PropTags, protocol.TagPopAck))
	for at := from; at < p.b.store.MaxPhysical(); {
		err := p.b.store.LookupUnconfirmed(at, func(record []byte) error {
			acks += bytes.Count(record, tag)
			at += int64(len(record))
			return nil
		})
		if err != nil {
			p.T.Fatal(err)
		}
	}

	return acks
}

// TestOffsetsWaitForTheReplicas: a master does not save offsets that depend on a record of which it has the only copy.
func TestOffsetsWaitForTheReplicas(t *testing.T) {
	t.Parallel()

	o := startSafeGroup(t, nil)
	b := o.peers[0].b
	k := protocol.TopicGroup{Topic: "T", Group: "waiting"}
	isSaved := func() bool {
		if err := b.saveOffsets(); err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(o.path(0, "config/consumerOffset.json")) // it may not exist yet
		return strings.Contains(string(text), k.String())
	}

	o.peers[0].Send("T", 0, "on all replicas", "")
	o.crash(1, 2)
	if res := b.store.Append(&protocol.Message{Topic: "T", Body: []byte("only on the master")}); res.Status != store.PutOK {
		t.Fatal(res.Status)
	}

	b.tables.Offsets.RequireLogFlush()
	b.tables.Offsets.Commit(k, 0, 1)
	if isSaved() {
		t.Fatal("the offset was saved while no replica had the record")
	}

	o.restart(1)
	o.restart(2)
	eventually.True(t, "the offset is saved", isSaved)
}
