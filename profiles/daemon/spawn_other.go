//go:build !linux || portable

package daemon

import "syscall"

// userNamespace returns nil: user namespaces need Linux.
func userNamespace() *syscall.SysProcAttr { return nil }
