//go:build !linux || portable

package calibrate

import "os"

// fdatasync syncs as a broker does on this system. On macOS, Sync is fcntl(F_FULLFSYNC).
func fdatasync(f *os.File) error { return f.Sync() }
