//go:build linux && !portable

package proc

import (
	"os/exec"
	"syscall"
)

// startChild starts cmd with a parent-death signal, and returns the function that waits for it.
// The kernel sends that signal when the starting thread ends, not the process, so the caller must
// be locked to a thread that outlives the child.
func startChild(cmd *exec.Cmd) (wait func() error, err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd.Wait, cmd.Start()
}
