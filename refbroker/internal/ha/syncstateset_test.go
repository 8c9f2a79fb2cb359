package ha

import (
	"slices"
	"testing"
)

// TestOpenQuestion: while the controller is being asked to add a replica, that replica has
// to acknowledge messages, even if another set arrives meanwhile. The controller may yet
// agree and elect it, and then every acknowledged message must be there.
func TestOpenQuestion(t *testing.T) {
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
	s.set([]int64{1, 2}, 3) // the answer
	s.endRequest(responded)
	counts(1, 2)
	s.set([]int64{1}, 4)
	counts(1)
	s.beginRequest([]int64{1, 2})
	s.endRequest(noResponse)
	s.set([]int64{1}, 4) // the controller may not have come to the request yet
	counts(1, 2)
	s.beginRequest([]int64{1, 5})
	s.endRequest(notSent)
	counts(1, 2)
	s.beginRequest([]int64{1})
	s.endRequest(responded) // after that the other request was refused too
	counts(1)
	s.beginRequest([]int64{1, 2})
	s.endRequest(noResponse)
	s.set([]int64{1}, 5)
	counts(1)
}
