package load

import "testing"

func TestSetTo(t *testing.T) {
	t.Parallel()
	for queues, want := range map[int]string{0: "set to the end in 0 queues", 1: "set to the end in 1 queue", 8: "set to the end in 8 queues"} {
		if got := setTo("the end", queues); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
