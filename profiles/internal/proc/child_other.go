//go:build !linux || portable

package proc

import (
	"context"
	"os/exec"
	"syscall"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
)

// watchdogScript kills its own process group when its standard input is closed. It ignores the
// SIGHUP that an orphaned process group receives if one of its members is frozen.
const watchdogScript = "trap '' HUP; read _; kill -s KILL 0"

// startChild starts cmd and returns the function that waits for it. Without Linux's parent-death
// signal, the child joins the process group of a watchdog shell. Only this process can write to
// the watchdog's standard input, so the kernel closes that when this process ends.
func startChild(cmd *exec.Cmd) (wait func() error, err error) {
	watchdog := child.Command(context.Background(), "/bin/sh", "-c", watchdogScript)
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdin, err := watchdog.StdinPipe()
	if err == nil {
		err = watchdog.Start()
	}
	if err != nil {
		return nil, i18n.Errorf("starting a watchdog: %w", err)
	}

	stopWatchdog := func() {
		_ = stdin.Close()
		_ = watchdog.Wait() // it kills itself
	}

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: watchdog.Process.Pid}
	if err := cmd.Start(); err != nil {
		stopWatchdog()
		return nil, err
	}

	return func() error {
		defer stopWatchdog()
		return cmd.Wait()
	}, nil
}
