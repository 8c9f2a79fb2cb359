package ledger

import (
	"testing"
	"time"
)

// A broker that crashes releases its last retries again. It must not do so with old ones, or without a crash.
func TestReleasedAgain(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 4)
	s.get(0, 4, First)
	for seq := range int64(4) {
		id, _ := s.at(seq)
		s.l.RecordHandlerFailure(0, id)
	}

	const old, recent, late, beforeCrash = 0, 1, 2, 3
	s.retry(old, 0, Retried)
	s.pass(time.Minute)
	s.retry(recent, 1, Retried)
	s.retry(beforeCrash, 2, Retried)
	s.retry(beforeCrash, 3, Duplicated)
	s.pass(10 * time.Second)

	s.l.ExpectReleaseAgain()
	s.pass(time.Minute)
	s.retry(late, 4, Retried) // it was released before the crash, but the group was behind

	s.retry(old, 5, Duplicated)
	s.retry(recent, 6, Redelivered)
	s.retry(late, 7, Redelivered)
}
