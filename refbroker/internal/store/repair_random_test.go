package store

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

var repairSeeds = flag.Uint64("repair.seeds", 40, "seeds of TestRepairOfRandomDamage")

// TestRepairOfRandomDamage damages several files at once, also between a restart and the repair. With an intact replica, the
// store must end up equal to the original. A seed takes a small fraction of the time that one of the simulator takes.
func TestRepairOfRandomDamage(t *testing.T) {
	t.Parallel()

	o := newOriginal(t, nil)
	for seed := range *repairSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			v := o.damaged(t, []string{afterStop, afterKill}[random.IntN(2)], func(v *victim) { v.damageRandomly(random) })
			for range random.IntN(3) {
				_ = v.Close() // fails if the damage has stopped dispatch
				if random.IntN(2) == 0 {
					t.Log("killed")
					v.files.editCheckpoint(func(c *checkpointData) { c.running = true })
				}
				v.damageRandomly(random)
				v.open()
			}

			v.repair(o.asReplica())
			v.checkRestored()
		})
	}
}

// damageRandomly flips a bit in, truncates or deletes up to three files of a closed store. It leaves one log file and the
// second copies of checkpoint and manifest, without which the store cannot know what it has lost.
func (v *victim) damageRandomly(random *rand.Rand) {
	t := v.files.t
	for range 1 + random.IntN(3) {
		prefix := []string{"commitlog/", "commitlog/", "consumequeue/", "consumequeue/", "index/", manifestFile,
			"checkpoint"}[random.IntN(7)]
		var names []string
		must(t, fs.WalkDir(os.DirFS(v.files.path(".")), ".", func(name string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() && strings.HasPrefix(name, prefix) && !strings.HasSuffix(name, ".bak") {
				names = append(names, name)
			}
			return err
		}))

		if len(names) == 0 {
			continue
		}

		name := names[random.IntN(len(names))]
		b, err := os.ReadFile(v.files.path(name))
		must(t, err)
		used := len(bytes.TrimRight(b, "\x00"))
		if used == 0 {
			continue
		}

		at := random.IntN(used)
		switch kind := random.IntN(3); {
		case kind == 0 && prefix != "index/": // the entries of the index have no checksum
			t.Logf("flipped a bit of %s at %d", name, at)
			b[at] ^= 1 << random.IntN(8)
			must(t, os.WriteFile(v.files.path(name), b, 0o644))
		case kind <= 1 || (len(names) == 1 && prefix == "commitlog/"):
			t.Logf("truncated %s at %d", name, at)
			v.truncateFile(name, int64(at))
		default:
			t.Logf("deleted %s", name)
			must(t, os.Remove(v.files.path(name)))
		}
	}

	t.Log("restarted")
}
