//go:build e2e

package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestCrashSeeds tries a few hundred random histories, different ones on each run. Their findings are in
// crash_found_test.go.
func TestCrashSeeds(t *testing.T) {
	t.Parallel()

	if *oneSeed != 0 {
		c, err := trySeed(t, *oneSeed)
		t.Logf("%s\n%v", strings.Join(c.did, "\n"), c.disk)
		if err != nil {
			t.Errorf("seed %d: %v", *oneSeed, err)
		}
		return
	}

	trySeeds(t, uint64(time.Now().UnixNano()), 200/stride)
}

// TestCrashAtEveryOperation interrupts the same run at its k-th disk operation, by a kill and by a power loss,
// for every k. The run covers open, appends and batches over several segments, both flush modes, dispatch, a
// full index file, the checkpoint and a clean shutdown.
func TestCrashAtEveryOperation(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{AsyncFlush, SyncFlush} {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/power=%v", mode, power), func(t *testing.T) {
				t.Parallel()

				for k := int64(0); ; k += stride {
					var ended bool
					var err error
					synctest.Test(t, func(*testing.T) { ended, err = crashAt(mode, power, k) })
					if err != nil {
						t.Fatalf("operation %d: %v", k, err)
					}
					if ended {
						t.Logf("%d operations", k)
						return
					}
				}
			})
		}
	}
}

// TestDamageAnywhere corrupts any file of a store and opens it. The store must open, serve only real messages,
// and log if it cannot serve them all.
func TestDamageAnywhere(t *testing.T) {
	t.Parallel()

	for _, d := range damageables(t) {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			seed := uint64(time.Now().UnixNano())
			t.Logf("seed %d", seed)
			random := rand.New(rand.NewPCG(seed, 0))
			for round := 0; round < damageRounds; round += stride {
				d.round(t, round, random)
			}
		})
	}
}

// TestEveryFailure fails the k-th disk operation, for every k, either once or from then on. No acknowledged
// message may be lost or duplicated, and the store must work after a restart.
func TestEveryFailure(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{AsyncFlush, SyncFlush} {
		for _, forever := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/forever=%v", mode, forever), func(t *testing.T) {
				t.Parallel()
				for k := int64(1); ; k += stride {
					if !failAt(t, mode, forever, k) {
						t.Logf("%d operations", k-1)
						return
					}
				}
			})
		}
	}
}
