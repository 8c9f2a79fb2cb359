//go:build simgo

package process

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	processID = sync.OnceValue(func() string { return cryptorand.Text() })
	counters  = sync.Pool{New: func() any { return new(int) }}
	garbage   []byte
)

// trace runs goroutines that depend on every source of nondeterminism, and returns what they saw, in order.
func trace(t *testing.T, seed uint64, collect bool) string {
	var b strings.Builder
	synctest.Test(t, func(*testing.T) {
		Seed(seed)
		var mu sync.Mutex
		var wg sync.WaitGroup

		record := func(values ...any) {
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintln(&b, values...)
			time.Sleep(time.Duration(rand.IntN(2)) * time.Millisecond)
		}

		ctx, cancel := context.WithCancel(context.Background())
		byAddress := map[*int]int{}
		byName := map[string]int{}
		closed := make(chan int)
		close(closed)

		for i := range 40 {
			byAddress[new(int)] = i
			byName[fmt.Sprint(i)] = i
			wg.Add(1)

			context.AfterFunc(ctx, func() {
				record("canceled", i)
				wg.Done()
			})

			wg.Go(func() {
				next, stop := iter.Pull(slices.Values([]int{1, 2, 3}))
				defer stop()

				for _, ok := next(); ok; _, ok = next() {
					select {
					case <-time.After(time.Second):
					case <-time.After(time.Second):
						record("tie", i)
					}

					if collect {
						garbage = make([]byte, i<<14)
					}

					runtime.Gosched()
					n := counters.Get().(*int)
					*n++
					select {
					case <-closed:
						record("first", i, *n, processID())
					case <-closed:
						record("second", i, time.Now())
					}

					counters.Put(n)
				}
			})
		}

		for _, i := range byAddress {
			record(i)
		}

		for name := range byName {
			record(name)
		}

		cancel()
		wg.Wait()
	})
	return b.String()
}

func TestSeedReplays(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(20) {
		first := trace(t, seed, false)
		if first != trace(t, seed, true) {
			t.Errorf("seed %d gave two traces", seed)
		}
		if seen[first] {
			t.Errorf("seed %d gave the trace of an earlier seed", seed)
		}
		seen[first] = true
	}
}

func TestSeedsFindALostUpdate(t *testing.T) {
	lost := 0
	for seed := range uint64(50) {
		synctest.Test(t, func(*testing.T) {
			Seed(seed)
			var mu sync.Mutex
			var wg sync.WaitGroup
			total := 0
			for range 20 {
				wg.Go(func() {
					mu.Lock()
					read := total
					mu.Unlock()
					mu.Lock()
					total = read + 1
					mu.Unlock()
				})
			}

			wg.Wait()
			lost += 20 - total
		})
	}

	if lost == 0 {
		t.Error("no goroutine was interrupted between two critical sections")
	}
}

func TestPauseHoldsGoroutinesAndTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Seed(1)
		start := time.Now()
		p := New()
		var slept, fired, outside time.Duration
		p.Run(func() {
			go func() {
				time.Sleep(2 * time.Second)
				slept = time.Since(start)
			}()
			time.AfterFunc(2*time.Second, func() { fired = time.Since(start) })
			(*Process)(nil).Run(func() { time.AfterFunc(2*time.Second, func() { outside = time.Since(start) }) })
		})

		time.Sleep(time.Second)
		p.Pause()
		time.Sleep(4 * time.Second)
		p.Resume()
		synctest.Wait()
		if slept != 5*time.Second || fired != 5*time.Second || outside != 2*time.Second {
			t.Errorf("slept until %v, fired at %v, and outside at %v; want 5s, 5s and 2s", slept, fired, outside)
		}
	})
}

func TestProcessHasItsOwnClockAndGlobals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Seed(1)
		start := time.Now()
		id := processID()
		p := New()
		p.SetClockOffset(-time.Hour)

		p.Run(func() {
			now := <-time.After(time.Second)
			if wall, mono := now.Unix()-start.Unix(), now.Sub(start); wall != -3599 || mono != time.Second {
				t.Errorf("the wall clock advanced by %d s, and the monotonic clock by %v", wall, mono)
			}
			if own := processID(); own == id || own != processID() {
				t.Error("the process does not have one value of its own")
			}
		})

		if wall := time.Now().Unix() - start.Unix(); wall != 1 {
			t.Errorf("outside the process, the wall clock advanced by %d s", wall)
		}
	})
}
