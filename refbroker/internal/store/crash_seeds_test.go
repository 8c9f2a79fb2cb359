package store

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

var oneSeed = flag.Uint64("seed", 0, "the one seed that TestCrashSeeds tries, with all that happens")

// TestSeedRepeats: a seed is reproducible, so that its failure can be debugged.
func TestSeedRepeats(t *testing.T) {
	t.Parallel()

	for seed := range uint64(5) {
		var did [2][]string
		var files [2]map[string][]byte
		for i := range did {
			c, err := trySeed(t, seed)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			did[i], files[i] = c.did, c.disk.Files()
		}

		equal(t, did[1], did[0])
		if !maps.EqualFunc(files[1], files[0], bytes.Equal) {
			t.Errorf("seed %d leaves other files the second time", seed)
		}
	}
}

// trySeeds tries n seeds from first on, on all CPUs.
func trySeeds(t *testing.T, first uint64, n int64) {
	t.Logf("seeds from %d on", first)
	var tried atomic.Int64
	var mu sync.Mutex
	var counts trialCounts
	t.Cleanup(func() { t.Logf("%d seeds: %v", tried.Load(), counts) })

	for worker := range runtime.GOMAXPROCS(0) {
		t.Run(fmt.Sprint(worker), func(t *testing.T) {
			t.Parallel()

			for i := tried.Add(1); i <= n && !t.Failed(); i = tried.Add(1) {
				seed := first + uint64(i)
				c, err := trySeed(t, seed)
				if err != nil {
					t.Errorf("seed %d: %v\nagain: go test -tags e2e ./refbroker/internal/store -run TestCrashSeeds -v -seed=%d", seed, err, seed)
				}
				mu.Lock()
				counts.add(c.counts)
				mu.Unlock()
			}
		})
	}
}

func trySeed(t *testing.T, seed uint64) (c *trial, err error) {
	synctest.Test(t, func(*testing.T) {
		c = newTrial(seed)
		err = c.run()
	})
	return c, err
}
