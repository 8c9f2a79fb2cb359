package amqp091

import (
	"fmt"
	"slices"
	"testing"
)

func TestAckBatcher(t *testing.T) {
	t.Parallel()

	var sent []string
	b := newAckBatcher(3, func(tag uint64, multiple bool) error {
		sent = append(sent, fmt.Sprint(tag, multiple))
		return nil
	})

	expect := func(situation string, err error, want ...string) {
		t.Helper()
		if err != nil || !slices.Equal(sent, want) {
			t.Errorf("%s: sent %q with the error %v, want %q", situation, sent, err, want)
		}
		sent = nil
	}
	for _, tag := range []uint64{2, 3, 4} {
		expect("the first delivery is unfinished", b.finish(tag, true))
	}

	expect("the last delivery is rejected", b.finish(5, false))
	expect("the first delivery finishes", b.finish(1, true), "4 true")
	expect("a batch is not full", b.finish(6, true))
	expect("a delivery overtakes another", b.finish(8, true))
	expect("a flush", b.flush(), "6 true", "8 false")
	expect("the overtaken delivery finishes", b.finish(7, true))
	expect("the second flush", b.flush(), "7 true")
	expect("a flush without deliveries", b.flush())
}
