package wire

import "time"

const (
	// backoffDivisor keeps what a client adds to an outage below 1% of it.
	backoffDivisor = 100
	maxBackoff     = time.Second
)

// backoff spaces the attempts of a request that keeps failing. Its waits grow with the time for which the request has failed,
// because dozens of clients that retry at full speed take the CPU time that a broker on the same machine needs to start.
// The zero value is a request that has not failed. It is not safe for concurrent use.
type backoff struct{ failingSince time.Time }

// next records a failure, and returns how long to wait, which is at least minimum.
func (b *backoff) next(minimum time.Duration) time.Duration {
	if b.failingSince.IsZero() {
		b.failingSince = time.Now()
	}
	return max(minimum, min(time.Since(b.failingSince)/backoffDivisor, maxBackoff))
}

// reset records a success.
func (b *backoff) reset() { b.failingSince = time.Time{} }
