package generator

import (
	"sync/atomic"

	"rmqbench/workloads"
)

// quota counts down this generator's messages of an open-ended phase. The quota of any other phase is nil, which means
// no limit.
type quota struct {
	unsent, pending atomic.Int64  // pending counts messages without a result, whether sent or not
	settled         chan struct{} // closed when nothing is pending
}

func newQuota(p *workloads.Phase, s shard) *quota {
	if !p.OpenEnded() {
		return nil
	}

	q := &quota{settled: make(chan struct{})}
	total := int64(s.share(int(p.Messages)))
	q.unsent.Store(total)
	q.pending.Store(total)
	q.settle(0) // the shard may have no message
	return q
}

// take returns how many of n messages may still be sent.
func (q *quota) take(n int) int {
	if q == nil {
		return n
	}
	unsentBefore := q.unsent.Add(-int64(n)) + int64(n) // negative once the quota is spent
	return int(max(0, min(int64(n), unsentBefore)))
}

// settle records that n messages have a result.
func (q *quota) settle(n int) {
	if q != nil && q.pending.Add(-int64(n)) == 0 {
		close(q.settled)
	}
}
