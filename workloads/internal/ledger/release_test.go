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
	s.l.BeginFault(true)
	s.send(during, during+1)
	s.get(during, during+1, First)
	id, _ := s.at(during)
	s.l.RecordHandlerFailure(0, id)
	s.retry(during, 8, Retried)
	s.pass(time.Minute)
	s.l.EndFault(true)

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

// A client repeats a send-back whose response a restart has cut off. A clean restart excuses no other copy.
func TestRetryStoredTwiceInCleanRestart(t *testing.T) {
	t.Parallel()

	const retriedBefore, pending, during, after = 0, 1, 2, 3
	s := newFixture(t, Group{})
	s.send(0, 4)
	s.get(0, 4, First)

	s.fail(retriedBefore)
	s.retry(retriedBefore, 0, Retried)
	s.fail(pending)
	s.l.BeginFault(false)
	s.fail(during)
	s.retry(during, 1, Retried)
	s.l.EndFault(false)
	s.fail(after)

	s.retry(pending, 2, Retried)
	s.retry(after, 3, Retried)
	s.retry(pending, 4, Redelivered)
	s.retry(during, 5, Redelivered)
	s.retry(retriedBefore, 6, Duplicated)
	s.retry(after, 7, Duplicated)
}

// A broker that has lost an acknowledgement may revive the message long after its restart.
func TestPoppedMessageRevivedLateAfterCrash(t *testing.T) {
	t.Parallel()

	const old, recent = 0, 1
	s := newFixture(t, Group{InvisibleTime: time.Second})
	s.send(0, 2)
	s.get(old, old+1, First)
	s.pass(time.Minute)
	s.get(recent, recent+1, First)

	s.l.BeginFault(true)
	s.l.EndFault(true)
	s.pass(time.Minute)
	s.retry(recent, 0, Redelivered)
	s.retry(old, 1, Duplicated)
}

// An election that nobody has planned repeats retries too. The outage of a clean restart excuses nothing.
func TestUnplannedCrash(t *testing.T) {
	t.Parallel()

	for sinceRestart, want := range map[time.Duration]delivery{time.Second: Duplicated, time.Minute: Redelivered} {
		s := newFixture(t, Group{})
		s.pass(time.Second)
		s.l.BeginFault(false)
		s.l.EndFault(false)
		s.pass(sinceRestart)

		s.send(0, 1)
		s.get(0, 1, First)
		s.fail(0)
		s.retry(0, 0, Retried)
		s.l.SuspectCrash(time.Minute)
		s.retry(0, 1, want)
	}
}

// A crash does not excuse a broker that releases a message without end.
func TestReleasedWithoutEnd(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 1)
	s.get(0, 1, First)
	s.fail(0)
	s.retry(0, 0, Retried)

	offset := int64(1)
	for range 2 {
		s.l.BeginFault(true)
		s.l.EndFault(true)

		for range maxCopiesPerFault {
			s.retry(0, offset, Redelivered)
			offset++
		}
		s.retry(0, offset, Duplicated)
		offset++
	}
}
