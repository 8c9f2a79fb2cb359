//go:build linux && !portable

package load

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// nanosleep blocks the thread, not only the goroutine: Go's own timers wait in
// epoll, which counts milliseconds. The call is raw, so that the thread keeps its
// processor (a P of the Go scheduler) and goes on at once when it wakes up. After an
// ordinary call it would have to wait until another goroutine gives one up. Signals of
// the garbage collector end the sleep early, so it does not delay collection; callers
// check the time again anyway.
func nanosleep(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_, _, _ = unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_MONOTONIC, 0, uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
}

// A pacer's thread is this much more urgent than the rest of the process: it
// does little, but the schedule depends on it. It also asks for short turns,
// which have the kernel (6.12 and later) give it the processor at once when it
// wakes up, instead of letting the running thread finish its turn of milliseconds.
const (
	pacerNiceBoost = 10
	minNice        = -20
	pacerTimeSlice = 100 * time.Microsecond // the shortest there is
)

// pin locks the goroutine to its thread, removes the 50 µs by which the kernel may
// extend a thread's sleep, and gives the thread precedence over others on its core. The
// last step needs a privilege; without it, pin leaves that out. A real-time policy does
// not work: the Go runtime yields while it waits for a thread of lower priority, which
// then never runs, and everything stops until the kernel throttles the pacer after
// 0.95 s.
func (preciseClock) pin() func() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	before, err := unix.SchedGetAttr(0, 0)
	raised := err == nil && before.Policy == unix.SCHED_NORMAL
	if raised {
		urgent := *before
		urgent.Nice, urgent.Runtime = max(minNice, before.Nice-pacerNiceBoost), uint64(pacerTimeSlice)
		if unix.SchedSetAttr(0, &urgent, 0) != nil { // not allowed, or an older kernel
			urgent.Nice = before.Nice
			raised = unix.SchedSetAttr(0, &urgent, 0) == nil
		}
	}
	return func() {
		if raised {
			before.Runtime = 0 // the default
			_ = unix.SchedSetAttr(0, before, 0)
		}
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) // 0: back to the default
		runtime.UnlockOSThread()
	}
}
