//go:build soak

package e2e

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
)

// TestSoakDeriveRoundTrip runs the flash sale, derives a workload from its topic, runs that, and compares what the
// broker has stored.
func TestSoakDeriveRoundTrip(t *testing.T) {
	for _, profile := range []string{"go-single", "java-single"} {
		t.Run(profile, func(t *testing.T) {
			s := newSource(t, harness.StartCluster(t, profile, nil))
			s.run(t, s.derive(t), "copy", []string{"reader"},
				"--set", "topics={copy: {}}", "--set", "producers.to-orders.topic=copy", "--set", "consumers={reader: {}}")

			want := s.read(t, "orders").metrics()
			got := s.read(t, "copy").metrics()
			for _, name := range slices.Sorted(maps.Keys(want)) {
				difference := got[name]/want[name] - 1
				t.Logf("%s: %.4g and %.4g (%+.1f%%)", name, want[name], got[name], 100*difference)
				if math.Abs(difference) > 0.05 {
					t.Errorf("%s differs by more than 5%%", name)
				}
			}
		})
	}
}

// TestSoakDeriveLargeTopic prints how long it takes to derive a workload from ten million messages.
func TestSoakDeriveLargeTopic(t *testing.T) {
	for _, profile := range []string{"go-single", "java-single"} {
		t.Run(profile, func(t *testing.T) {
			s := newEmptySource(t, harness.StartCluster(t, profile, nil))
			s.create(t, "orders", 16)

			s.runText(t, `
topics: {orders: }
producers: {shop: {size: 64B, batch: 200, keys: zipf, tags: [new, paid], timeout: 1m}}
limits: {lateness: 1m}
phases: {load: {messages: 10_000_000, arrivals: {closedLoop: {concurrency: 4}}}}`, "--driver", "wire")

			began := time.Now()
			s.derive(t)
			t.Logf("deriving took %s", time.Since(began).Round(100*time.Millisecond))
		})
	}
}

// metrics returns the messages in each whole window of 5 s since the first message, the quartiles of the sizes, and the
// shares of the tags.
func (all traffic) metrics() map[string]float64 {
	const window = 5 * time.Second
	m := map[string]float64{}
	first := slices.MinFunc(all.stored, time.Time.Compare)
	last := slices.MaxFunc(all.stored, time.Time.Compare)
	for _, at := range all.stored {
		if i := at.Sub(first) / window; i < (last.Sub(first)+window/10)/window {
			m[fmt.Sprintf("window %02d", i)]++
		}
	}

	slices.Sort(all.sizes)

	for q := 1; q <= 3; q++ {
		m[fmt.Sprint("quartile ", q)] = float64(all.sizes[q*len(all.sizes)/4])
	}

	for tag := range all.tags {
		m["tag "+tag] = float64(all.tags[tag]) / float64(len(all.sizes))
	}

	return m
}
