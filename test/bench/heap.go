package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// heapStage compares the memory that the brokers need. A JVM's RSS would only show the heap that it was given. The heap
// alone understates what Java needs, so the note has its RSS too.
var heapStage = stage{
	name: "heap", long: true, oneJava: true, serial: true, discards: true, rounds: 1,
	rows: []row{{name: "heap", title: "memory at 8 × 32: Go's anonymous RSS, Java's smallest heap that keeps 95% of its rate",
		unit: megabytes, linux: true, measure: measureMemoryNeed}},
}

// heapTrial is what each heap is tried with.
var heapTrial = stage{
	name: "heap", prepare: startBroker,
	rows: []row{sendRow("heap", "", load{shape: shape{8, 32}, size: 1024}, goal{})},
}

const (
	minHeap       = 64 // MiB: four of the regions that runbroker.sh sets
	minShareOfMax = 0.95
)

func measureMemoryNeed(ctx context.Context, b *bench, t *target, _ int) (sample, error) {
	if t.isJava() {
		return measureSmallestHeap(ctx, b, t)
	}
	if err := startBroker(ctx, b, t); err != nil {
		return sample{}, err
	}
	anon, err := t.peakAnonRSS(func() error {
		_, err := b.compareRates(ctx, t)
		return err
	})
	return sample{Value: anon}, errors.Join(err, t.stop())
}

// measureSmallestHeap compares smaller heaps with the default one. Each is a second JVM that alternates with the first,
// because the machine drifts by more than 5% in the time that a JVM takes to warm up.
func measureSmallestHeap(ctx context.Context, b *bench, t *target) (sample, error) {
	full := defaultHeap(b.machine.MemoryBytes, 1)
	var fullGiB int
	if _, err := fmt.Sscanf(full, "%dg", &fullGiB); err != nil {
		return sample{}, err
	}
	withHeap := func(heap string) *target {
		jvm := *t
		jvm.heap, jvm.name, jvm.dir = heap, javaPrefix+heap, t.dir+"-"+heap
		return &jvm
	}
	reference := withHeap(full)
	defer reference.remove()
	if err := b.prepare(ctx, &heapTrial, reference); err != nil {
		return sample{}, err
	}
	var notes []string
	heap, err := searchHeap(fullGiB<<10, func(heap int) (bool, error) {
		small := withHeap(fmt.Sprint(heap, "m"))
		defer small.remove()
		share, anon, err := b.tryHeap(ctx, reference, small)
		if err != nil {
			fmt.Fprintf(os.Stderr, "heap: %s failed: %v\n", small.heap, err)
			notes = append(notes, small.heap+": failed")
			small.remove()
			_, err = b.compareRates(ctx, reference) // if that fails too, the heap was not the cause
			return false, err
		}
		note := fmt.Sprintf("%s: %.0f%% of the rate with %s, anonymous RSS %.0f MB", small.heap, 100*share, full, anon)
		if len(small.notWarm) > 0 {
			note += ", still warming up"
		}
		notes = append(notes, note)
		return share >= minShareOfMax, nil
	})
	return sample{Value: float64(heap<<20) / 1e6, Note: "with " + strings.Join(notes, "; with ")}, err
}

// searchHeap returns the smallest heap that is enough, by bisection of the powers of two from minHeap up to full, which is
// known to be enough. Heaps are in MiB.
func searchHeap(full int, isEnough func(heap int) (bool, error)) (smallest int, _ error) {
	var heaps []int
	for heap := minHeap; heap < full; heap *= 2 {
		heaps = append(heaps, heap)
	}
	for smallest = full; len(heaps) > 0; {
		middle := len(heaps) / 2
		enough, err := isEnough(heaps[middle])
		if err != nil {
			return 0, err
		}
		if enough {
			smallest, heaps = heaps[middle], heaps[:middle]
		} else {
			heaps = heaps[middle+1:]
		}
	}
	return smallest, nil
}

// tryHeap starts and warms up small. It returns its rate as a share of the reference's, and its anonymous RSS in MB.
func (b *bench) tryHeap(ctx context.Context, reference, small *target) (share, anon float64, _ error) {
	if err := b.prepare(ctx, &heapTrial, small); err != nil {
		return 0, 0, err
	}
	rates, err := b.compareRates(ctx, reference, small)
	if err != nil {
		return 0, 0, err
	}
	anon, _, err = small.memory()
	return rates[1] / rates[0], anon, err
}

// compareRates returns the mean rate of each target in interleaved rounds. A median would leave out the turns with a long
// garbage collection.
func (b *bench) compareRates(ctx context.Context, targets ...*target) ([]float64, error) {
	l := line{heapTrial.rows[0], map[string][]sample{}}
	rates := make([]float64, len(targets))
	for round := range b.rounds {
		for i, t := range targets {
			if err := b.addSample(ctx, nil, &l, t, round); err != nil {
				return nil, err
			}
			rates[i] += l.samples[t.name][round].Value / float64(b.rounds)
		}
	}
	return rates, nil
}
