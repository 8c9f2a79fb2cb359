package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/sim"
	"rmqbench/refbroker/internal/sim/check"
	"rmqbench/refbroker/internal/sim/history"
)

// nondeterminism is the violation of a seed that gave two hashes.
const nondeterminism check.Kind = "nondeterminism"

// A campaign runs consecutive seeds, and adds up their results.
type campaign struct {
	count uint64
	limit time.Duration // 0 for none
	start time.Time

	mu                      sync.Mutex
	started, compared       uint64
	failed, recommended     int
	all, full               speed // full: the seeds with 3 controllers and 3 replicas
	acknowledged, protected int
	faults                  map[history.FaultKind]int
	excused                 map[check.Excuse]int
	failures                map[check.Kind][]uint64 // seeds
}

// speed compares simulated time with the CPU time that it took.
type speed struct {
	seeds          int
	simulated, cpu time.Duration
}

func (s *speed) add(r *response) {
	s.seeds++
	s.simulated += r.Simulated
	s.cpu += r.CPU
}

func (s *speed) print(label string) {
	if s.cpu > 0 {
		fmt.Printf("%s (%d seeds): %v simulated in %.1f s of CPU time, %.0f times real time on one core\n",
			label, s.seeds, s.simulated.Round(time.Second), s.cpu.Seconds(), s.simulated.Seconds()/s.cpu.Seconds())
	}
}

func newCampaign(count uint64, limit time.Duration) *campaign {
	return &campaign{
		count:    count,
		limit:    limit,
		start:    time.Now(),
		faults:   map[history.FaultKind]int{},
		excused:  map[check.Excuse]int{},
		failures: map[check.Kind][]uint64{},
	}
}

func (c *campaign) run() error {
	errs := make([]error, *workers)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			var w worker
			defer w.stop()

			if *profile && i == 0 {
				w.profileDir = *out
			}

			for errs[i] == nil {
				seed, ok := c.nextSeed()
				if !ok {
					return
				}
				errs[i] = c.runSeed(&w, seed)
			}
		})
	}

	wg.Wait()
	return errors.Join(errs...)
}

func (c *campaign) nextSeed() (seed uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	isOutOfTime := c.limit > 0 && time.Since(c.start) > c.limit
	stopsAtFailure := c.failed > 0 && !*keepGoing
	if c.started == c.count || isOutOfTime || stopsAtFailure {
		return 0, false
	}

	c.started++
	return *from + c.started - 1, true
}

func (c *campaign) runSeed(w *worker, seed uint64) error {
	compare := seed-*from < *twice
	req := request{Scenario: sim.Draw(seed), Timeline: compare}
	r, err := w.run(req)
	if os.Getenv("GOCOVERDIR") != "" {
		w.stop() // a process writes its coverage when it exits, so the crash of a later seed would lose it
	}
	if err == nil && compare {
		err = compareWithNewProcess(req, &r)
	}
	if err == nil {
		c.add(&req.Scenario, r, compare)
	}

	return err
}

// compareWithNewProcess runs req as `make sim SEED=n` would, and adds a violation to first if the history differs.
func compareWithNewProcess(req request, first *response) error {
	var w worker
	defer w.stop()

	second, err := w.run(req)
	if err != nil || second.Hash == first.Hash {
		return err
	}

	path := filepath.Join(*out, fmt.Sprint(req.Scenario.Seed))
	text := fmt.Sprintf("hashes %s and %s; diff %s.first %[3]s.second", first.Hash, second.Hash, path)
	first.Violations = append(first.Violations, check.Violation{Kind: nondeterminism, Text: text})
	return errors.Join(
		os.WriteFile(path+".first", []byte(first.Timeline+first.Stacks), 0o644),
		os.WriteFile(path+".second", []byte(second.Timeline+second.Stacks), 0o644))
}

func (c *campaign) add(s *sim.Scenario, r response, compared bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.all.add(&r)
	if s.Topology.Controllers == 3 && s.Topology.Replicas == 3 {
		c.full.add(&r)
	}
	if r.Recommended {
		c.recommended++
	}

	c.acknowledged += r.Acknowledged
	c.protected += r.Protected
	addCounts(c.faults, r.Faults)
	addCounts(c.excused, r.Excused)
	if compared {
		c.compared++
	}
	if len(r.Violations) > 0 {
		c.failed++
	}

	for _, v := range r.Violations {
		if !slices.Contains(c.failures[v.Kind], s.Seed) {
			c.failures[v.Kind] = append(c.failures[v.Kind], s.Seed)
			fmt.Printf("seed %d: %v\n", s.Seed, v)
		}
	}
}

func (c *campaign) print() {
	fmt.Printf("%d seeds from %d in %.0f s, %d failed\n", c.started, *from, time.Since(c.start).Seconds(), c.failed)
	c.all.print("all topologies")
	c.full.print("3 controllers and 3 replicas")
	fmt.Println("faults:", formatCounts(c.faults))
	fmt.Printf("acknowledged messages: %d, of which no fault could excuse the loss: %d\n", c.acknowledged, c.protected)
	fmt.Printf("seeds with the recommended settings, for which no rule excuses anything: %d\n", c.recommended)
	fmt.Println("anomalies excused in the others:", formatCounts(c.excused))
	if c.compared > 0 {
		fmt.Printf("%d seeds ran twice, %d with different hashes\n", c.compared, len(c.failures[nondeterminism]))
	}

	for _, kind := range slices.Sorted(maps.Keys(c.failures)) {
		seeds := slices.Sorted(slices.Values(c.failures[kind]))
		fmt.Printf("VIOLATION %s: %d seeds, first %v\n", kind, len(seeds), seeds[:min(len(seeds), 12)])
	}
}

// shrinkFailures saves the lowest seed of each kind of violation.
func (c *campaign) shrinkFailures() error {
	var w worker
	defer w.stop()

	for _, kind := range slices.Sorted(maps.Keys(c.failures)) {
		if kind != nondeterminism {
			if err := saveFailure(&w, sim.Draw(slices.Min(c.failures[kind])), kind); err != nil {
				return err
			}
		}
	}

	return nil
}

func addCounts[K comparable](sum, counts map[K]int) {
	for kind, n := range counts {
		sum[kind] += n
	}
}

// formatCounts returns a text such as "5 (kill 3, pause 2)".
func formatCounts[K ~string](counts map[K]int) string {
	var total int
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		total += counts[kind]
		parts = append(parts, fmt.Sprint(kind, " ", counts[kind]))
	}
	return strings.TrimSuffix(fmt.Sprintf("%d (%s)", total, strings.Join(parts, ", ")), " ()")
}
