package oracle

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const defaultSeeds = 200

var (
	firstSeed = flag.Uint64("from", 1, "the first seed")
	seedCount = flag.Uint64("seeds", defaultSeeds, "the number of seeds; a single one is printed in full")
)

func TestSeeds(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // little memory stays live
	var (
		next    atomic.Uint64
		workers sync.WaitGroup
		mu      sync.Mutex
		rules   = map[string]bool{}
	)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < *seedCount; i = next.Add(1) - 1 {
				t.Run(fmt.Sprint(*firstSeed+i), func(t *testing.T) {
					applied := checkSeed(t, *firstSeed+i)
					mu.Lock()
					defer mu.Unlock()
					maps.Copy(rules, applied)
				})
			}
		})
	}
	workers.Wait()
	if *firstSeed == 1 && *seedCount >= defaultSeeds && !t.Failed() {
		checkFieldCoverage(t, rules)
	}
}

// TestRegressionSeeds runs seeds beyond the default ones that once had a difference. A change to how scenarios are drawn
// makes them ordinary seeds.
func TestRegressionSeeds(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{
		11961, 12309, 13982, 14071, 14078, 14233, 14845, 15250, 15443, 17509, 17897, 17927, 18651, 1798588639412, 1798588668271,
		1798588701991,
	} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkSeed(t, seed) })
	}
}

// checkSeed returns the fields that it has checked.
func checkSeed(t *testing.T, seed uint64) map[string]bool {
	s := drawScenario(seed)
	log, encoded := runScenario(t, s)
	var run map[string]any
	if err := json.Unmarshal(encoded, &run); err != nil {
		t.Fatal(err)
	}
	c := compareWithReference(s, log, run)
	if *seedCount == 1 {
		t.Logf("%s\n%s", encoded, s)
	} else {
		c.differences = c.differences[:min(len(c.differences), 5)]
	}
	if len(c.differences) > 0 {
		t.Errorf("seed %d: %s\nreplay it with: make oracle SEED=%[1]d", seed, strings.Join(c.differences, "\n"))
	}
	return c.rules
}

func TestSeedsReplay(t *testing.T) {
	t.Parallel()
	trace := func(seed uint64) (lines []string) {
		log, _ := runScenario(t, drawScenario(seed))
		for _, m := range log.messages {
			lines = append(lines, fmt.Sprint(m.producer, m.sequence, m.called, m.done, m.outcome))
		}
		for _, d := range log.deliveries {
			lines = append(lines, fmt.Sprint(d.subscriber, d.place, d.handed))
		}
		return slices.Sorted(slices.Values(lines))
	}
	for seed := range *seedCount / 20 {
		if diff := cmp.Diff(trace(seed), trace(seed)); diff != "" {
			t.Errorf("two runs of seed %d have different logs:\n%.1000s", seed, diff)
		}
	}
}
