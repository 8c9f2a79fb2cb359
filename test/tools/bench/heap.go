package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sort"
	"strings"
)

// heapStage compares the memory that the brokers need. A JVM's RSS would only show the heap that it was given. The heap
// alone understates what Java needs, so the note has its RSS too.
var heapStage = stage{
	name:     "heap",
	long:     true,
	oneJava:  true,
	serial:   true,
	discards: true,
	rounds:   1,
	rows: []row{{
		name:    "heap",
		title:   "memory for 8 × 32: Go's anonymous RSS, Java's smallest heap",
		unit:    megabytes,
		linux:   true,
		measure: measureMemoryNeed,
	}},
}

// heapTrial is what each heap is tried with.
var heapTrial = stage{
	name:    "heap",
	prepare: startBroker,
	rows:    []row{sendRow("heap", "", load{shape: shape{8, 32}, size: 1024}, goal{})},
}

const (
	minHeap       = 64 // MiB: four of the regions that runbroker.sh sets
	minShareOfMax = 0.95
)

func measureMemoryNeed(ctx context.Context, t *target, _ int) (sample, error) {
	if t.isJava() {
		return measureSmallestHeap(ctx, t)
	}
	if err := startBroker(ctx, t); err != nil {
		return sample{}, err
	}
	anon, err := t.peakAnonRSS(func() error { return t.bench.addRates(ctx, map[*target]float64{}, t) })
	return sample{Value: anon}, err
}

// measureSmallestHeap compares smaller heaps with the default one. Each is a second JVM that alternates with the first,
// because the machine drifts by more than 5% in the time that a JVM takes to warm up.
func measureSmallestHeap(ctx context.Context, t *target) (sample, error) {
	full := defaultHeap(t.bench.machine.MemoryBytes, 1)
	var fullGiB int
	if _, err := fmt.Sscanf(full, "%dg", &fullGiB); err != nil {
		return sample{}, err
	}

	withHeap := func(heap string) *target {
		jvm := *t
		jvm.heap = heap
		jvm.name = javaPrefix + heap
		jvm.dir = t.dir + "-" + heap
		return &jvm
	}

	reference := withHeap(full)
	defer reference.remove()

	if err := t.bench.prepare(ctx, &heapTrial, reference); err != nil {
		return sample{}, err
	}

	var notes []string
	heap, err := searchHeap(fullGiB<<10, func(heap int) (bool, error) {
		small := withHeap(fmt.Sprint(heap, "m"))
		defer small.remove()

		share, anon, err := t.bench.tryHeap(ctx, reference, small)
		if err != nil {
			fmt.Fprintf(os.Stderr, "heap: %s failed: %v\n", small.heap, err)
			notes = append(notes, "failed with -Xmx"+small.heap)
			small.remove()
			err = t.bench.addRates(ctx, map[*target]float64{}, reference) // if that fails too, the heap was not the cause
			return false, err
		}

		note := fmt.Sprintf("kept %.0f%% of its rate with -Xmx%s (anonymous RSS %.0f MB)", 100*share, small.heap, anon)
		if len(small.notWarm) > 0 {
			note += " but was still warming up"
		}

		notes = append(notes, note)
		return share >= minShareOfMax, nil
	})
	return sample{Value: float64(heap<<20) / 1e6, Note: strings.Join(notes, ", ") + ", compared with -Xmx" + full}, err
}

// searchHeap returns the smallest heap that is enough, by bisection of the powers of two from minHeap up to full, which is
// known to be enough. Heaps are in MiB.
func searchHeap(full int, isEnough func(heap int) (bool, error)) (smallest int, err error) {
	var heaps []int
	for heap := minHeap; heap < full; heap *= 2 {
		heaps = append(heaps, heap)
	}

	i := sort.Search(len(heaps), func(i int) (enough bool) {
		if err == nil {
			enough, err = isEnough(heaps[i])
		}
		return enough
	})
	return append(heaps, full)[i], err
}

// tryHeap starts and warms up small. It returns its rate as a share of the reference's, and its anonymous RSS in MB.
func (b *bench) tryHeap(ctx context.Context, reference, small *target) (share, anon float64, _ error) {
	if err := b.prepare(ctx, &heapTrial, small); err != nil {
		return 0, 0, err
	}

	// Noise alone can cost a few percent, and would overstate what Java needs. So a near miss gets more rounds.
	const maxSeries, nearMiss = 3, 0.8
	sums := map[*target]float64{}
	for range maxSeries {
		if err := b.addRates(ctx, sums, reference, small); err != nil {
			return 0, 0, err
		}
		share = sums[small] / sums[reference]
		if share >= minShareOfMax || share < nearMiss {
			break
		}
	}

	anon, _, err := small.memory()
	return share, anon, err
}

// addRates measures the targets in interleaved rounds, and adds their rates to sums. A median would leave out the measurements
// with a long garbage collection.
func (b *bench) addRates(ctx context.Context, sums map[*target]float64, targets ...*target) error {
	l := line{heapTrial.rows[0], map[string][]sample{}}
	for round := range b.rounds {
		for _, t := range targets {
			if err := b.addSample(ctx, nil, &l, t, round); err != nil {
				return err
			}
			sums[t] += l.samples[t.name][round].Value
		}
		slices.Reverse(targets)
	}

	return nil
}
