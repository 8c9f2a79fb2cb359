//go:build !race

package calibrate

import (
	"testing"
	"time"
)

// TestOfferAllocations: with the wire driver a message costs at most two
// allocations, everything included, and each has its outcome.
func TestOfferAllocations(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a second")
	}

	d := echoDriver(t)
	o := offer(t, d, 20_000, time.Second)
	for range 10 { // a stall fills the slots in flight: each is allocated, and further messages are dropped
		if o.acked == o.planned && o.allocs <= 2 {
			break
		}
		o = offer(t, d, 20_000, time.Second)
	}

	if o.planned < 19_000 || o.acked != o.planned || o.allocs > 2 {
		t.Errorf("%.2f allocations for each message: %+v", o.allocs, o)
	}
}
