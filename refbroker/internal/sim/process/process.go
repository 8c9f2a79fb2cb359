// Package process gives the simulator control over the goroutines of one [testing/synctest] bubble: the order in
// which they run, which simulated process they belong to, and the wall clock that they see.
//
// This needs the patched runtime that the command simgo builds with. In an ordinary build the same calls are allowed
// and have no effect, so that the same scenarios run there, without exact replay.
package process

import "time"

// Deterministic reports whether the program was built with the patched runtime. There, a goroutine that waits for a
// mutex is durably blocked, and [time.Now] has a monotonic reading inside a seeded bubble.
func Deterministic() bool { return patched }

// Seed makes the rest of the calling bubble a function of seed: the order of goroutines, timers, select cases and map
// iterations, and the results of math/rand and crypto/rand. It must be the first call in the bubble.
func Seed(seed uint64) { seedBubble(seed) }

// A Process is a group of goroutines that are paused together and share a wall clock.
type Process struct{ state state }

// New returns a running process whose wall clock is correct.
func New() *Process { return new(Process) }

// Run calls f on the calling goroutine, as part of p. The goroutines and timers that f starts belong to p, and so do
// those that they start. A nil p stands for the simulator itself, which is never paused and has the true clock.
func (p *Process) Run(f func()) {
	var s *state
	if p != nil {
		s = &p.state
	}
	defer enter(enter(s))
	f()
}

// Pause stops p like SIGSTOP: its timers expire, but none of its goroutines wakes up until Resume. A goroutine that is
// running or waiting for a mutex continues until it blocks on something else, so it cannot keep a lock of the
// simulator. A process must be resumed before its bubble ends.
func (p *Process) Pause() { p.state.Pause() }

// Resume undoes Pause. It does nothing if p is not paused.
func (p *Process) Resume() { p.state.Resume() }

// SetClockOffset sets the wall clock of p to the true time plus d. Timers and monotonic readings are not affected.
func (p *Process) SetClockOffset(d time.Duration) { p.state.SetClockOffset(int64(d)) }
