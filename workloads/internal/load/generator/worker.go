package generator

import (
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

// worker is one thread of a member. It simulates processing by sleeping. Each sleep is shortened by the overshoot of the
// previous sleep, which keeps the mean processing time correct.
type worker struct {
	publisher *publisher
	timer     *time.Timer
	overslept time.Duration

	seed    random.Stream
	sampler *random.Sequence // nil until the first message
	version int              // of the processing time that sampler draws from; see changing.at
}

func newWorker(seed random.Stream) *worker {
	w := &worker{publisher: newPublisher(), timer: time.NewTimer(time.Hour), seed: seed}
	w.timer.Stop()
	return w
}

// simulateProcessing sleeps for one sample of a processing time, multiplied by factor, and returns how long it slept.
func (w *worker) simulateProcessing(
	processing *workloads.Dist, version int, factor float64, leave <-chan struct{},
) time.Duration {
	if w.sampler == nil || version != w.version {
		w.sampler = random.NewSequence(*processing, uint64(w.seed)+uint64(version))
		w.version = version
	}

	d := time.Duration(w.sampler.Next() * factor * float64(time.Microsecond))
	if d <= 0 || d <= w.overslept { // earlier sleeps have covered this time
		w.overslept -= max(0, d)
		return 0
	}

	began := time.Now()
	w.timer.Reset(d - w.overslept)
	select {
	case <-w.timer.C:
	case <-leave:
		w.timer.Stop()
	}

	slept := time.Since(began)
	w.overslept += slept - d
	return slept
}
