//go:build linux && !portable

package daemon

import (
	"os"
	"syscall"
)

// userNamespace returns the attributes that make the user root in a new user namespace; nil for root.
func userNamespace() *syscall.SysProcAttr {
	if os.Getuid() == 0 {
		return nil
	}
	return &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
}
