package daemon

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"rmqbench/internal/child"
)

// Spawn starts the command argv, which is to call Serve, in a session of its own with its output in log.
// On Linux a user other than root gets it in a user namespace if the kernel allows that, because link
// faults need the right to create network namespaces.
//
// env is added to the environment, which has none of rmqbench's secrets otherwise.
func Spawn(argv []string, log *os.File, env ...string) (*exec.Cmd, error) {
	// Inherited descriptors would stay open: a lock file, or a pipe that a test framework reads to its end.
	closeInheritedOnExec()
	start := func(attr *syscall.SysProcAttr) (*exec.Cmd, error) {
		attr.Setsid = true
		cmd := child.CommandWithLogins(context.Background(), argv[0], argv[1:]...) // for Maven
		cmd.Env = append(cmd.Env, env...)
		cmd.Stdout = log
		cmd.Stderr = log
		cmd.SysProcAttr = attr
		return cmd, cmd.Start()
	}
	if attr := userNamespace(); attr != nil {
		if cmd, err := start(attr); err == nil {
			return cmd, nil
		}
	}

	return start(new(syscall.SysProcAttr))
}

func closeInheritedOnExec() {
	entries, _ := os.ReadDir("/dev/fd") // without it, the descriptors stay open
	for _, e := range entries {
		if fd, err := strconv.Atoi(e.Name()); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
}
