package store

import "golang.org/x/sys/unix"

// memorySize returns the physical memory in bytes, or 1 GiB if it is unknown.
func memorySize() int64 {
	n, err := unix.SysctlUint64("hw.memsize")
	if err != nil {
		return 1 << 30
	}
	return int64(n)
}
