package store

import "golang.org/x/sys/unix"

// memorySize returns the physical memory in bytes, or 1 GiB if it is unknown.
func memorySize() int64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 1 << 30
	}
	return int64(info.Totalram) * int64(info.Unit)
}
