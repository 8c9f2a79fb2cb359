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

	const old, recent, late, beforeCrash, during = 0, 1, 2, 3, 4
	s.retry(old, 0, Retried)
	s.pass(time.Minute)
	s.retry(recent, 1, Retried)
	s.retry(beforeCrash, 2, Retried)
	s.retry(beforeCrash, 3, Duplicated)
	s.pass(10 * time.Second)

	// The broker goes on during the fault, as with a full disk, but saves no progress.
	s.l.BeginCrash()
	s.send(during, during+1)
	s.get(during, during+1, First)
	id, _ := s.at(during)
	s.l.RecordHandlerFailure(0, id)
	s.retry(during, 8, Retried)
	s.pass(time.Minute)
	s.l.EndCrash()

	s.retry(late, 4, Retried) // it was released before the crash, but the group was behind

	s.retry(old, 5, Duplicated)
	s.retry(recent, 6, Redelivered)
	s.retry(late, 7, Redelivered)
	s.retry(during, 9, Redelivered)
}

// A send-back that times out is retried in the client, and may have been stored too.
func TestRetryAfterFailedSendBack(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 1)
	s.get(0, 1, First)

	id, again := s.at(0)
	s.l.RecordHandlerFailure(0, id)
	again.Attempt = 1
	if _, got := s.l.RecordDelivery(0, again); got != Retried {
		t.Errorf("the client's own retry is %d", got)
	}
	s.retry(0, 0, Redelivered)
}
