package ha

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store"
)

// controller is a fake that responds to the nodes' requests.
type controller struct {
	mu     sync.Mutex
	ids    []int64
	epoch  int32
	master int64
	all    []*replica
	silent int   // requests that get no response
	reject int64 // a replica that it does not know
}

func (c *controller) change(master int64, want []int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.master != master {
		return errors.New("not the master")
	}

	c.ids = slices.Clone(want)
	c.epoch++
	for _, r := range c.all {
		r.SetSyncStateSet(c.ids, c.epoch)
	}

	return nil
}

// handle handles a master's request.
func (c *controller) handle(master int64, want []int64) error {
	c.mu.Lock()
	silent := c.silent > 0
	same := slices.Equal(c.ids, want)
	c.silent = max(0, c.silent-1)
	c.mu.Unlock()

	switch {
	case silent:
		return errors.New("no response")
	case same, slices.Contains(want, c.reject):
		return ErrRejected
	}

	return c.change(master, want)
}

func (c *controller) set() []int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ids)
}

// node starts a replica of the group.
func (c *controller) node(t *testing.T, s replicaOptions) *replica {
	s.change = func(want []int64) error { return c.handle(s.id, want) }
	r := start(t, s)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, r)
	return r
}

// elect makes one replica the master of the others.
func (c *controller) elect(t *testing.T, epoch int32, master *replica, slaves ...*replica) {
	t.Helper()

	c.mu.Lock()
	c.master = master.opt.ID()
	c.mu.Unlock()

	if err := c.change(c.master, []int64{c.master}); err != nil {
		t.Fatal(err)
	}

	master.lead(epoch)

	for _, s := range slaves {
		s.follow(epoch, master)
	}
}

func (c *controller) waitFor(t *testing.T, ids ...int64) {
	t.Helper()
	eventually.True(t, "the SyncStateSet is as expected", func() bool { return slices.Equal(c.set(), ids) })
}

func allAck(c *Config) { c.AllAckInSyncStateSet = true }

func TestFailover(t *testing.T) {
	t.Parallel()

	for name, cfg := range map[string]func(*store.Config){
		"ASYNC_FLUSH": func(*store.Config) {},
		"SYNC_FLUSH":  func(c *store.Config) { c.FlushDiskType = store.SyncFlush },
		"pool": func(c *store.Config) {
			c.TransientStorePoolEnable = true
			c.CommitIntervalCommitLog = 5
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			failover(t, cfg)
		})
	}
}

func failover(t *testing.T, cfg func(*store.Config)) {
	var c controller
	a := c.node(t, replicaOptions{id: 1, cfg: allAck, store: cfg})
	b := c.node(t, replicaOptions{id: 2, cfg: allAck, store: cfg})
	d := c.node(t, replicaOptions{id: 3, cfg: allAck, store: cfg})
	c.elect(t, 1, a, b, d)
	a.put("first", 700)
	c.waitFor(t, 1, 2, 3)
	b.sameAs(a)
	d.sameAs(a)

	// The master is partitioned away, and still writes for a while.
	a.closeLinks()
	b.stopFollower()
	d.stopFollower()
	shared := a.st.MaxPhysical()
	a.put("lost", 500)
	c.elect(t, 2, b, d)
	b.put("second", 300)
	a.follow(2, b)
	a.sameAs(b)
	d.sameAs(b)
	c.waitFor(t, 1, 2, 3)
	want := []Epoch{{1, 0, shared}, {2, shared, b.st.MaxPhysical()}}
	for _, r := range c.all {
		if got := r.Epochs(); !slices.Equal(got, want) {
			t.Errorf("epochs of %d: %v, want %v", r.opt.ID(), got, want)
		}
	}
	if err := a.BecomeMaster(1); !errors.Is(err, ErrStaleEpoch) {
		t.Errorf("lead with an old epoch: %v", err)
	}
	if err := a.BecomeSlave(1, ""); !errors.Is(err, ErrStaleEpoch) {
		t.Errorf("follow with an old epoch: %v", err)
	}
	c.elect(t, 3, a, b, d)
	a.put("third", 300)
	b.sameAs(a)
	d.sameAs(a)
}

func TestSlaveLeavesTheSet(t *testing.T) {
	t.Parallel()
	var c controller
	quick := func(cfg *Config) {
		cfg.AllAckInSyncStateSet = true
		cfg.HaMaxTimeSlaveNotCatchup = 300
		cfg.CheckSyncStateSetPeriod = 3_600_000
		cfg.SlaveTimeout = 3_600_000
		cfg.HaSendHeartbeatInterval, cfg.HaHousekeepingInterval = 3_600_000, 7_200_000 // slaves learn in time without
	}
	a := c.node(t, replicaOptions{id: 1, cfg: quick})
	b := c.node(t, replicaOptions{id: 2, cfg: quick})
	c.elect(t, 1, a, b)
	a.put("m", 10)
	c.waitFor(t, 1, 2)
	b.stopFollower()
	c.waitFor(t, 1)
	b.follow(1, a)
	c.waitFor(t, 1, 2)

	// A connected slave that does not read leaves the set, too.
	stalled := dial(t, a.addr)
	if _, err := stalled.Write((&handshakeRequest{id: 3}).encode()); err != nil {
		t.Fatal(err)
	}
	head := make([]byte, masterHandshake+epochSize)
	if _, err := stalled.Read(head); err != nil {
		t.Fatal(err)
	}
	s := stream{conn: stalled, autoSwitch: true, follower: &follower{node: a.Node}}
	if err := s.sendReport(a.st.MaxPhysical()); err != nil {
		t.Fatal(err)
	}
	c.waitFor(t, 1, 2, 3)
	w := make(waiter, 1)
	confirmed := a.ConfirmOffset()
	a.AwaitAcks(a.put("m", 1), AllAcks, w)
	if a.ConfirmOffset() != confirmed && slices.Contains(c.set(), 3) { // in this order, because it may leave at any moment
		t.Error("consumers see what not all replicas have")
	}
	if wait := a.nextCheck(time.Now()); wait > 301*time.Millisecond && slices.Contains(c.set(), 3) { // in this order, too
		t.Errorf("who takes nothing is looked after in %s", wait)
	}
	c.waitFor(t, 1, 2)
	if got := <-w; got != store.PutOK {
		t.Error(got)
	}
	b.sameAs(a)
}

// TestControllerDoesNotRespond: a joining slave must acknowledge until the controller responds to a later
// request. If it has disconnected, messages do not wait for it forever.
func TestControllerDoesNotRespond(t *testing.T) {
	t.Parallel()

	var c controller
	quick := func(cfg *Config) {
		cfg.AllAckInSyncStateSet = true
		cfg.CheckSyncStateSetPeriod = 100
	}

	a := c.node(t, replicaOptions{id: 1, cfg: quick})
	b := c.node(t, replicaOptions{id: 2, cfg: quick})
	c.elect(t, 1, a)

	c.mu.Lock()
	c.silent = 1
	c.mu.Unlock()

	b.follow(1, a)
	eventually.True(t, "the controller was asked", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.silent == 0
	})

	b.stopFollower()
	w := make(waiter, 1)
	a.AwaitAcks(a.put("m", 1), AllAcks, w)
	if got := <-w; got != store.PutOK {
		t.Error(got)
	}
}

// TestRejectedSlave: other slaves join and leave although the controller rejects one.
func TestRejectedSlave(t *testing.T) {
	t.Parallel()

	c := controller{reject: 2}
	quick := func(cfg *Config) {
		cfg.AllAckInSyncStateSet = true
		cfg.CheckSyncStateSetPeriod = 100
	}

	a := c.node(t, replicaOptions{id: 1, cfg: quick})
	b := c.node(t, replicaOptions{id: 2, cfg: quick})
	d := c.node(t, replicaOptions{id: 3, cfg: quick})
	c.elect(t, 1, a, b)
	a.put("m", 10)
	b.sameAs(a)
	d.follow(1, a)
	c.waitFor(t, 1, 3)
	d.stopFollower()
	c.waitFor(t, 1)
}

func TestLearnerNeverJoins(t *testing.T) {
	t.Parallel()

	var c controller
	a := c.node(t, replicaOptions{id: 1})

	b := c.node(t, replicaOptions{id: 2, cfg: func(cfg *Config) {
		cfg.AsyncLearner = true
		cfg.SyncFromLastFile = true
	}})

	a.startAsMaster(t, &c, 1000)
	b.follow(1, a)
	b.sameAs(a)
	if b.st.MinPhysical() == 0 {
		t.Error("it copied more than the last file")
	}

	d := c.node(t, replicaOptions{id: 3})
	d.follow(1, a)
	c.waitFor(t, 1, 3)
	d.sameAs(a)
	if d.st.MinPhysical() != 0 {
		t.Error("it did not copy everything")
	}
	if err := c.change(1, []int64{1, 2, 3}); err != nil { // it was a member before its settings changed
		t.Fatal(err)
	}

	c.waitFor(t, 1, 3)
}

// startAsMaster makes a replica the first master, with some messages.
func (r *replica) startAsMaster(t *testing.T, c *controller, n int) {
	c.elect(t, 1, r)
	r.put("m", n)
}

// TestExpiredLog: a slave is rejected if it lacks records that have expired on its master. A new slave starts
// where the master's log starts, and learns its epochs.
func TestExpiredLog(t *testing.T) {
	t.Parallel()
	var c controller
	expires := func(cfg *store.Config) {
		cfg.CleanResourceInterval = 5
		cfg.FileReservedTime = 0
		cfg.DeleteCommitLogFilesInterval = 1
	}
	a := c.node(t, replicaOptions{id: 1, store: expires})
	b := c.node(t, replicaOptions{id: 2})
	c.elect(t, 1, a, b)
	a.put("one", 100)
	b.sameAs(a)
	b.stopFollower()
	for epoch := range int32(3) {
		a.lead(epoch + 2)
		a.put("more", 600)
	}
	stopped := b.st.MaxPhysical()
	if err := a.st.Flush(); err != nil { // what is not durable does not expire
		t.Fatal(err)
	}
	// What the queues lack does not expire either.
	eventually.True(t, "the queues have everything", func() bool { return a.st.Stats().Dispatched == a.st.MaxPhysical() })
	a.st.DeleteExpired()
	eventually.True(t, "the first files expire", func() bool { return a.st.MinPhysical() > stopped })
	eventually.True(t, "only the last file is left", func() bool { return a.st.MaxPhysical()-a.st.MinPhysical() < testFileSize })
	// The cleaner moves the queues' first offsets only after it has deleted the files.
	eventually.True(t, "the queues begin in that file", func() bool { return len(a.bodies(0)) > 0 && len(a.bodies(1)) > 0 })

	b.follow(4, a)
	d := c.node(t, replicaOptions{id: 3})
	d.follow(4, a)
	d.sameAs(a)
	if got := d.Epochs(); len(got) == 0 || !slices.Equal(got, a.Epochs()) || got[0].Epoch == 1 {
		t.Errorf("epochs: %v, the master's: %v", got, a.Epochs())
	}
	if b.st.MaxPhysical() != stopped {
		t.Error("the slave that lacked expired records has copied later ones")
	}
}

// A member that is elected before it has a record still makes the former master truncate its log.
func TestEmptySlaveIsElected(t *testing.T) {
	t.Parallel()

	var c controller
	a := c.node(t, replicaOptions{id: 1})
	b := c.node(t, replicaOptions{id: 2})
	c.elect(t, 1, a, b)
	c.waitFor(t, 1, 2)
	c.elect(t, 2, b)
	a.put("lost", 1)
	b.put("m", 2)
	a.follow(2, b)
	a.sameAs(b)
}
