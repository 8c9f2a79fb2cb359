//go:build !linux || portable

package remoting

import "syscall"

// setUserTimeout does nothing: TCP_USER_TIMEOUT needs Linux.
func setUserTimeout(syscall.RawConn) {}
