package ha

import (
	"slices"
	"testing"
)

// TestUndecidedRequest: while a request to add a replica is undecided, that replica must acknowledge messages, even
// if another set arrives meanwhile. The controller may still accept and elect it.
func TestUndecidedRequest(t *testing.T) {
	t.Parallel()

	var s syncStateSet
	s.current.Store(&members{})

	counts := func(want ...int64) {
		t.Helper()
		if got := s.current.Load().all; !slices.Equal(got, want) {
			t.Errorf("%v count, want %v", got, want)
		}
	}

	s.set([]int64{1}, 1)
	s.beginRequest([]int64{1, 2})
	counts(1, 2)
	s.set([]int64{1}, 1) // as a poll brings it
	counts(1, 2)
	s.set([]int64{1}, 2) // elected again
	counts(1, 2)
	s.set([]int64{1, 2}, 3) // the response
	s.endRequest(responded)
	counts(1, 2)
	s.set([]int64{1}, 4)
	counts(1)
	s.beginRequest([]int64{1, 2})
	s.endRequest(noResponse)
	s.set([]int64{1}, 4) // the controller may not have processed the request yet
	counts(1, 2)
	s.beginRequest([]int64{1, 5})
	s.endRequest(notSent)
	counts(1, 2)
	s.beginRequest([]int64{1})
	s.endRequest(responded) // so the other request was rejected too
	counts(1)
	s.beginRequest([]int64{1, 2})
	s.endRequest(noResponse)
	s.set([]int64{1}, 5)
	counts(1)
}
