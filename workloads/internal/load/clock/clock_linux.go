//go:build linux && !portable

package clock

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// nanosleep blocks the thread, because Go's timers wait in epoll with millisecond resolution. The system call
// is raw so that the thread keeps its P and continues as soon as it wakes up. The garbage collector's signals
// end the sleep early, so a sleeping thread does not delay garbage collection. Callers check the time again.
func nanosleep(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_, _, _ = unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_MONOTONIC, 0, uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
}

// A pacer's thread gets a higher priority, because the schedule depends on that thread. The thread also
// requests a short time slice, which makes Linux 6.12 and later preempt the running thread as soon as the
// pacer wakes up.
const (
	pacerNiceBoost = 10
	minNice        = -20
	pacerTimeSlice = 100 * time.Microsecond // the minimum
)

// Pin locks the goroutine to its thread, removes the kernel's 50 µs of timer slack and, if permitted, raises
// the thread's priority. A real-time policy does not work: the Go runtime spins while it waits for a
// lower-priority thread, which then never runs until the kernel throttles the pacer after 0.95 s.
func (Precise) Pin() func() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)

	before, err := unix.SchedGetAttr(0, 0)
	raised := err == nil && before.Policy == unix.SCHED_NORMAL
	if raised {
		urgent := *before
		urgent.Nice = max(minNice, before.Nice-pacerNiceBoost)
		urgent.Runtime = uint64(pacerTimeSlice)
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
