package spool

import (
	"slices"
	"testing"
	"testing/synctest"
)

// A stalled queue keeps its oldest jobs, and reports the skipped ones in their place.
func TestStalledQueue(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		q := New(2)
		release := make(chan struct{})
		var got []int
		offer := func(i int) {
			q.Offer(func() { got = append(got, i) }, func(n int) { got = append(got, -n) })
		}

		q.Add(func() { <-release })
		synctest.Wait()
		for i := range 1000 {
			offer(i)
		}
		if !q.Add(func() { got = append(got, 7) }) {
			t.Error("the queue is not full")
		}

		close(release)
		q.Flush()
		offer(8)
		q.Flush()

		if want := []int{0, 1, -998, 7, 8}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
