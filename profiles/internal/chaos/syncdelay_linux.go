//go:build linux && !portable

package chaos

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
)

// syncCalls are the system calls that wait until data is on the disk.
// Java's broker syncs mappings, the Go broker syncs files.
var syncCalls = []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_MSYNC, unix.SYS_SYNC_FILE_RANGE, unix.SYS_SYNCFS}

// auditArch is the kernel's identifier of this architecture (linux/audit.h). Calls with another
// calling convention (32 bits) are not delayed.
var auditArch = map[string]uint32{
	"amd64": 0xc000003e, "arm64": 0xc00000b7, "riscv64": 0xc00000f3, "loong64": 0xc0000102,
}[runtime.GOARCH]

// interceptSyncCalls delays the sync calls of the calling thread, and of all processes that it starts,
// by d. It installs a seccomp filter with user notification (Linux 5.0). That needs no privileges,
// but the thread cannot gain any afterwards. If this process ends the calls fail, but the nodes end too.
func interceptSyncCalls(d *delay) error {
	if auditArch == 0 {
		return i18n.Errorf("not supported on %s", runtime.GOARCH)
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}

	program := syncFilter()
	prog := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}

	flags := []uintptr{
		// WAIT_KILLABLE_RECV needs Linux 5.19. With it, signals do not restart the call.
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
	}

	var lastErr unix.Errno
	for _, flag := range flags {
		fd, _, errno := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flag, uintptr(unsafe.Pointer(&prog)))
		if errno == 0 {
			go serveNotifications(int(fd), d)
			return nil
		}
		lastErr = errno
	}

	return lastErr
}

// syncFilter returns a filter that intercepts syncCalls and allows all others. In struct
// seccomp_data the number of the call is at offset 0, the architecture at 4.
func syncFilter() []unix.SockFilter {
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		ret   = unix.BPF_RET | unix.BPF_K
	)

	// A jump counts the instructions that it skips. Those for syncCalls lead to the last one, and the other to the one before.
	n := uint8(len(syncCalls))
	program := []unix.SockFilter{
		{Code: load, K: 4}, {Code: equal, K: auditArch, Jf: n + 1},
		{Code: load, K: 0},
	}
	for i, call := range syncCalls {
		program = append(program, unix.SockFilter{Code: equal, K: call, Jt: n - uint8(i)})
	}

	return append(program, unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_USER_NOTIF})
}

// notification and notificationResponse are struct seccomp_notif and seccomp_notif_resp.
type notification struct {
	id         uint64
	pid, flags uint32
	call       [64]byte
}

type notificationResponse struct {
	id         uint64
	val        int64
	err, flags int32
}

const flagContinue = 1 // SECCOMP_USER_NOTIF_FLAG_CONTINUE: the kernel makes the call

// serveNotifications resumes each intercepted call after the delay, until all processes with the
// filter have exited.
func serveNotifications(fd int, d *delay) {
	defer unix.Close(fd) //nolint:errcheck // nothing was written

	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil && err != unix.EINTR { //nolint:errorlint // an errno is never wrapped
			return
		}

		if ready[0].Revents&unix.POLLIN == 0 {
			if ready[0].Revents != 0 {
				return
			}
			continue
		}

		var call notification
		if ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) != 0 {
			continue // the call was interrupted meanwhile
		}

		if by := d.current(); by > 0 {
			intercepted := time.Now()
			go func() {
				d.wait(intercepted, by)
				resumeCall(fd, call.id)
			}()
		} else {
			resumeCall(fd, call.id)
		}
	}
}

// resumeCall lets an intercepted call proceed. It has no effect if the caller has exited.
func resumeCall(fd int, id uint64) {
	response := notificationResponse{id: id, flags: flagContinue}
	ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

func ioctl(fd int, request uintptr, arg unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(arg))
	return errno
}
