package ha

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
)

// killed returns a copy of the store directory as kill -9 would leave it. The log is copied last, so that
// nothing is ahead of it.
func (r *replica) killed() string {
	r.t.Helper()
	dir := storetest.TempDir(r.t)
	for _, part := range []string{"abort", "checkpoint", "epochFileCheckpoint", "index", "consumequeue", "commitlog"} {
		if _, err := os.Stat(filepath.Join(r.dir, part)); err != nil {
			continue
		}
		err := filepath.WalkDir(filepath.Join(r.dir, part), func(path string, d os.DirEntry, err error) error {
			to := filepath.Join(dir, strings.TrimPrefix(path, r.dir))
			if err != nil || d.IsDir() {
				return os.MkdirAll(to, 0o755)
			}
			b, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(to, b, 0o644)
			}
			if errors.Is(err, os.ErrNotExist) { // an unused spare segment
				err = nil
			}
			return err
		})
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return dir
}

// TestLivesOfAGroup elects, kills, restarts and partitions the replicas of a group under load. In the end each
// message that the whole SyncStateSet acknowledged is in the queues of all replicas exactly once.
func TestLivesOfAGroup(t *testing.T) {
	t.Parallel()
	livesOfGroups(t, 8)
}

func livesOfGroups(t *testing.T, seeds uint64) {
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			g := group{t: t, r: rand.New(rand.NewPCG(seed, 1)), seen: map[string]bool{}}
			for id := range int64(3) {
				g.nodes = append(g.nodes, g.c.node(t, replicaOptions{id: id + 1, cfg: allAck}))
			}
			g.elect(0)
			for range 25 {
				g.step()
			}
			g.check()
		})
	}
}

type group struct {
	t      *testing.T
	r      *rand.Rand
	c      controller
	nodes  []*replica
	master int
	epoch  int32
	sent   int
	acked  []string
	seen   map[string]bool
	did    []string
}

func (g *group) elect(i int) {
	g.epoch++
	g.master = i
	g.did = append(g.did, fmt.Sprintf("%d leads epoch %d", i+1, g.epoch))
	others := slices.Clone(g.nodes)
	master := others[i]
	for _, r := range others {
		r.stopFollower() // of the old master: nothing more arrives from it
	}
	g.c.elect(g.t, g.epoch, master, slices.Delete(others, i, i+1)...)
}

// step makes one event happen, and then sends some messages.
func (g *group) step() {
	i := g.r.IntN(len(g.nodes))
	switch g.r.IntN(5) {
	case 0:
		if slices.Contains(g.c.set(), int64(i+1)) {
			g.elect(i)
		}
	case 1:
		g.kill(i)
	case 2:
		g.did = append(g.did, fmt.Sprintf("%d is partitioned", i+1))
		if i == g.master {
			g.nodes[i].closeLinks()
		} else if f := g.nodes[i].currentFollower(); f != nil {
			f.mu.Lock()
			if f.conn != nil {
				f.conn.Close()
			}
			f.mu.Unlock()
		}
	}
	g.put(g.r.IntN(120))
}

// kill ends a node and starts it again. If it was the master, another member of the set
// succeeds it; if there is none, it continues its epoch.
func (g *group) kill(i int) {
	old := g.nodes[i]
	if err := old.Close(); err != nil {
		g.t.Fatal(err)
	}
	g.did = append(g.did, fmt.Sprintf("%d is killed at %d", i+1, old.st.MaxPhysical()))
	dir := old.killed()
	old.stop()
	g.c.mu.Lock()
	g.c.all = slices.DeleteFunc(g.c.all, func(r *replica) bool { return r == old })
	g.c.mu.Unlock()
	g.nodes[i] = g.c.node(g.t, replicaOptions{id: int64(i + 1), cfg: allAck, dir: dir})
	g.nodes[i].SetSyncStateSet(g.c.now())
	if i != g.master {
		g.nodes[i].follow(g.epoch, g.nodes[g.master])
		return
	}
	heirs := slices.DeleteFunc(g.c.set(), func(id int64) bool { return id == int64(i+1) })
	if len(heirs) > 0 && g.r.IntN(2) == 0 {
		g.elect(int(heirs[0]) - 1)
		return
	}
	g.nodes[i].lead(g.epoch)
	for j, r := range g.nodes {
		if j != i {
			r.SetMaster(g.nodes[i].addr)
		}
	}
}

func (c *controller) now() ([]int64, int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ids), c.epoch
}

// put sends messages, and records those that all replicas must have.
func (g *group) put(n int) {
	master := g.nodes[g.master]
	w := make(waiter, 1)
	for range n {
		g.sent++
		body := fmt.Sprintf("%06d %s", g.sent, strings.Repeat("x", g.r.IntN(400)))
		res := master.st.Append(message("T", int32(g.sent%2), body))
		if res.Status != store.PutOK {
			g.t.Fatalf("append: %v after\n%s", res.Status, strings.Join(g.did, "\n"))
		}
		master.AwaitAcks(res.End, AllAcks, w)
		if <-w == store.PutOK {
			g.acked = append(g.acked, body)
		}
	}
}

func (g *group) check() {
	g.c.waitFor(g.t, 1, 2, 3)
	for i, r := range g.nodes {
		if i != g.master {
			r.sameAs(g.nodes[g.master])
		}
	}
	for _, body := range append(g.nodes[g.master].bodies(0), g.nodes[g.master].bodies(1)...) {
		if g.seen[body] {
			g.t.Errorf("%q is there twice", body[:6])
		}
		g.seen[body] = true
	}
	for _, body := range g.acked {
		if !g.seen[body] {
			g.t.Fatalf("%q was acknowledged and is gone, after\n%s", body[:6], strings.Join(g.did, "\n"))
		}
	}
	g.t.Logf("%d of %d messages were acknowledged by all; %d events", len(g.acked), g.sent, len(g.did))
}
