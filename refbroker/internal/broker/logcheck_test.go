package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// outage is a group of replicas that acknowledge together, for tests that stop all of them.
type outage struct {
	*brokertest.Group
	configs []Config
	peers   []*connectedBroker
	half    int64 // the end of the log after half of the messages
}

const outageMessages = 10

// newOutage starts n replicas, of which the first is master, and sends outageMessages.
func newOutage(t *testing.T, n int) *outage {
	t.Parallel()

	o := &outage{
		Group: brokertest.StartGroup(t, func(c *controller.Config) {
			c.ConfigStorePath = filepath.Join(t.TempDir(), "controller.properties")
		}),
	}

	for i := range n {
		o.configs = append(o.configs, o.ReplicaConfig(brokertest.OwnAddress(t), func(c *Config) { c.SyncBrokerMetadataPeriod = 50 }))
		o.peers = append(o.peers, startWith(t, o.configs[i]))
	}

	o.peers[0].awaitInSync(n)

	for i, body := range brokertest.NumberedBodies(0, outageMessages) {
		if i == outageMessages/2 {
			o.half = o.peers[0].b.store.MaxPhysical()
		}
		o.peers[0].Send("T", 0, body, "")
	}

	for _, p := range o.peers {
		eventually.True(t, "the topic on each replica", func() bool { return p.b.tables.Topics.Get("T") != nil })
	}

	return o
}

func (o *outage) path(i int, name string) string {
	return filepath.Join(o.configs[i].StorePathRootDir, name)
}

// crash kills replicas, and marks their stores as not shut down cleanly.
func (o *outage) crash(replicas ...int) {
	for _, i := range replicas {
		o.peers[i].kill()
		if err := os.WriteFile(o.path(i, "abort"), nil, 0o600); err != nil {
			o.T.Fatal(err)
		}
	}
}

// crashAll kills all replicas without a change of the SyncStateSet, and waits until the group has no master.
func (o *outage) crashAll() {
	for _, p := range o.peers[1:] {
		p.b.replica.MuteHeartbeats() // no more heartbeats, so that it is not elected; it still replicates
		eventually.True(o.T, "a slave is considered dead", func() bool {
			p.b.replica.Disconnect()
			return !slices.ContainsFunc(o.info(p).InSyncReplicas, func(r protocol.ReplicaIdentity) bool {
				return r.Alive && r.BrokerAddress == p.b.Addr()
			})
		})
	}

	o.crash(0)
	eventually.True(o.T, "no master", func() bool { return o.info(o.peers[1]).MasterBrokerID == nil })

	for i := range o.peers[1:] {
		o.crash(i + 1)
	}
}

func (o *outage) info(p *connectedBroker) protocol.ReplicasInfo {
	o.T.Helper()
	resp, err := p.Conn.Invoke(o.T.Context(), o.Controller.Addr().String(),
		&protocol.Command{Code: protocol.CodeControllerGetSyncStateData, Body: protocol.Marshal([]string{p.b.Name()})})
	var all protocol.BrokerReplicasInfo
	if err == nil {
		err = protocol.Unmarshal(resp.Body, &all)
	}
	if err != nil {
		o.T.Fatal(err)
	}

	return all.ReplicasInfoTable[p.b.Name()]
}

// isMember reports whether the controller has a replica in the SyncStateSet.
func (o *outage) isMember(p *connectedBroker) bool {
	id := p.b.identity.ID()
	return slices.ContainsFunc(o.info(p).InSyncReplicas, func(r protocol.ReplicaIdentity) bool { return r.BrokerID == id })
}

// loseTail removes the second half of the messages of a stopped replica, as a power cut does if they were not flushed. It removes
// the checkpoint too, because that may show them to be durable.
func (o *outage) loseTail(i int) error {
	return errors.Join(o.zeroTail(i), removeCheckpoint(o.path(i, "")))
}

// zeroTail overwrites the second half of the messages of a stopped replica with zeros.
func (o *outage) zeroTail(i int) error {
	f, err := os.OpenFile(o.path(i, "commitlog/00000000000000000000"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 1<<16), o.half)
	return errors.Join(err, f.Close())
}

// warnings is a log handler that reports the warnings with one message.
type warnings struct {
	slog.Handler
	message string
	seen    chan struct{}
}

func (w warnings) Enabled(context.Context, slog.Level) bool { return true }

func (w warnings) WithAttrs([]slog.Attr) slog.Handler { return w }

func (w warnings) Handle(_ context.Context, r slog.Record) error {
	if r.Message == w.message {
		task.Notify(w.seen)
	}
	return nil
}

// restart starts a replica again. It returns when the replica has a role, or has decided to wait.
func (o *outage) restart(i int) *connectedBroker {
	o.T.Helper()
	waits := warnings{slog.DiscardHandler, "this replica may have lost messages and cannot be elected yet", make(chan struct{}, 1)}
	b, err := New(o.configs[i], slog.New(waits))
	if err != nil {
		o.T.Fatal(err)
	}

	b.roleWait = 0
	if err := b.Start(); err != nil {
		o.T.Fatal(err)
	}

	o.peers[i] = newConnected(o.T, b)
	eventually.True(o.T, "a role, or a reason to wait", func() bool {
		// A replica outside the SyncStateSet silently waits for a master. That is the case with a new id, and if
		// a heartbeat that was in flight during crashAll got another replica elected.
		return b.replica.HasRole() || len(waits.seen) > 0 || b.store.Stats().DamagedBytes > 0 ||
			(b.identity.ID() != 0 && !o.isMember(o.peers[i]))
	})
	return o.peers[i]
}

// awaitMaster waits until all replicas are in sync again, and returns their master.
func (o *outage) awaitMaster() *connectedBroker {
	o.T.Helper()
	var master *connectedBroker
	eventually.True(o.T, "a master with all replicas in sync", func() bool {
		for _, p := range o.peers {
			if set, _ := p.b.ha.SyncStateSet(); p.isMaster() && len(set) == len(o.peers) {
				master = p
			}
		}
		return master != nil
	})
	return master
}

// awaitRecovery waits until all replicas are in sync again, and checks that the master has every message.
func (o *outage) awaitRecovery() {
	o.T.Helper()
	master := o.awaitMaster()
	if n := master.b.store.MaxOffset("T", 0); n != outageMessages {
		o.T.Fatalf("the master has %d of %d acknowledged messages", n, outageMessages)
	}
	master.WantBodies(brokertest.NumberedBodies(0, outageMessages))
}

// TestOutageWithDataLoss: the replicas that have lost data start first after a full outage.
func TestOutageWithDataLoss(t *testing.T) {
	t.Parallel()

	remove := func(names ...string) func(*outage, int) error {
		return func(o *outage, i int) (err error) {
			for _, name := range names {
				err = errors.Join(err, os.RemoveAll(o.path(i, name)))
			}
			return err
		}
	}
	for name, tc := range map[string]struct {
		damage  func(*outage, int) error
		damaged []int
		intact  []int
	}{
		"tail of a slave":           {(*outage).loseTail, []int{1}, []int{0, 2}},
		"tail of master and slave":  {(*outage).loseTail, []int{0, 2}, []int{1}},
		"commitlog":                 {remove("commitlog", "abort"), []int{0}, []int{1, 2}},
		"commitlog with checkpoint": {remove("commitlog", "checkpoint", "checkpoint.bak", "abort"), []int{2}, []int{1, 0}},
		"whole store":               {remove(""), []int{1}, []int{0, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, 3)
			o.crashAll()

			for _, i := range tc.damaged {
				if err := tc.damage(o, i); err != nil {
					t.Fatal(err)
				}
				if o.restart(i).isMaster() {
					t.Fatalf("replica %d has lost data and is master", i)
				}
			}

			for _, i := range tc.intact {
				o.restart(i)
			}

			o.awaitRecovery()
		})
	}
}

// TestOutageWithDamagedTail: zeros in the durable part of a log are damage, and not a lost tail. The replica keeps the
// length of its log, so it may be elected while it is alone. It must then get the damaged messages back from the
// replicas that return.
func TestOutageWithDamagedTail(t *testing.T) {
	o := newOutage(t, 3)
	end := o.peers[0].b.store.MaxPhysical()
	eventually.True(t, "the slave knows that its whole log is confirmed", func() bool {
		return o.peers[1].b.store.ConfirmOffset() == end
	})

	o.crashAll()
	if err := errors.Join(o.zeroTail(1), os.Remove(o.path(1, "abort"))); err != nil {
		t.Fatal(err)
	}

	p := o.restart(1)
	eventually.True(t, "the replica is elected, unless it has left the SyncStateSet", func() bool {
		return p.isMaster() || !o.isMember(p)
	})

	if s := p.b.store.Stats(); s.CommitLogMax != end || s.LostMessages > 0 {
		t.Fatalf("the log ends at %d and has lost %d messages, want %d and none", s.CommitLogMax, s.LostMessages, end)
	}

	o.restart(2)
	o.restart(0)
	o.awaitRecovery()
}

// TestLastReplicaStandingLosesData: the only member of the SyncStateSet loses messages that a former
// member still has. Its own second restart does not make it forget that.
func TestLastReplicaStandingLosesData(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1)
	o.peers[0].awaitInSync(1)
	o.awaitFlushMark(o.peers[0])
	o.crash(0)
	if err := o.loseTail(0); err != nil {
		t.Fatal(err)
	}

	o.restart(0).close()
	if o.restart(0).isMaster() {
		t.Fatal("the replica has lost data and is master")
	}

	o.restart(1)
	o.awaitRecovery()
}

// TestLastReplicaStandingRestarts: a crash does not make the only member wait for former members.
func TestLastReplicaStandingRestarts(t *testing.T) {
	o := newOutage(t, 2)
	o.crash(1)
	o.peers[0].awaitInSync(1)
	o.awaitFlushMark(o.peers[0])
	o.crash(0)
	o.peers = o.peers[:1]
	o.restart(0)
	o.awaitRecovery()
}

// TestReplicaNeverReturns: the operator ends the wait for a replica that is gone for good.
func TestReplicaNeverReturns(t *testing.T) {
	t.Parallel()

	for name, request := range map[string]*protocol.Command{
		"cleanBrokerMetadata": {
			Code:   protocol.CodeCleanBrokerData,
			Fields: protocol.HeaderFields(&protocol.CleanControllerBrokerDataRequestHeader{BrokerName: "broker-t", BrokerIDs: "2"}),
		},
		"enableElectUncleanMaster": {Code: protocol.CodeUpdateControllerConfig, Body: []byte("enableElectUncleanMaster=true")},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, 2)
			o.crashAll()
			o.peers = o.peers[:1]
			p := o.restart(0)
			if p.isMaster() {
				t.Fatal("the replica is master without having seen the other log")
			}

			resp, err := p.Conn.Invoke(t.Context(), o.Controller.Addr().String(), request)
			if err != nil || resp.Err() != nil {
				t.Fatal(resp, err)
			}

			o.awaitRecovery()
		})
	}
}

func (o *outage) awaitFlushMark(p *connectedBroker) {
	_, epoch := p.b.ha.SyncStateSet()
	eventually.True(o.T, "the flush mark", func() bool {
		text, _ := os.ReadFile(filepath.Join(p.b.cfg.Get().StorePathRootDir, "syncStateSetCheckpoint"))
		return strings.Contains(string(text), fmt.Sprintf(`"syncStateSetEpoch":%d,`, epoch)) ||
			strings.Contains(string(text), fmt.Sprintf(`"syncStateSetEpoch":%d}`, epoch))
	})
}

// TestLostConfigWithUnconfirmedLog: a new master finds the topics that it has lost, although it dispatches their
// messages only during its promotion.
func TestLostConfigWithUnconfirmedLog(t *testing.T) {
	o := newOutage(t, 1)
	o.crash(0)
	if err := errors.Join(os.RemoveAll(o.path(0, "config")), removeCheckpoint(o.path(0, ""))); err != nil {
		t.Fatal(err)
	}
	o.restart(0)
	o.awaitRecovery()
}
