package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"syscall"
	"testing"
)

// readPipe starts a process by argv that reads an archive. The archive is a pipe, so
// that reading it takes as long as the test wants.
func readPipe(t *testing.T, temp string, argv ...string) *exec.Cmd {
	t.Helper()
	pipe := filepath.Join(t.TempDir(), "run.tar.zst")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	argv = append(argv, os.Args[0], "report", pipe)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "TMPDIR="+temp)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	archive, err := os.OpenFile(pipe, os.O_WRONLY, 0) // once it is being read
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { archive.Close() })
	return cmd
}

// Ctrl-C while an archive is being read leaves no temporary directory.
func TestInterruptedArchive(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	cmd := readPipe(t, temp)
	if listDir(t, temp) == "" {
		t.Error("nothing is unpacked: the test tests nothing")
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // the exit code is checked below
	if code, skipped := cmd.ProcessState.ExitCode(), listDir(t, temp); code != exitFailed || skipped != "" {
		t.Errorf("exit code %d, left behind: %s", code, skipped)
	}
}

// Under nohup, SIGHUP (the lowest bit of SigIgn) stays ignored while the other signals are handled.
func TestNohup(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("reading a process's ignored signals needs Linux")
	}
	cmd := readPipe(t, t.TempDir(), "nohup")
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(cmd.Process.Pid), "status"))
	if err != nil || !regexp.MustCompile(`SigIgn:\s[0-9a-f]*[13579bdf]\n`).Match(status) {
		t.Errorf("%v, %s", err, status)
	}
	_ = cmd.Process.Signal(os.Interrupt)
	_ = cmd.Wait() // with an error, as it was interrupted
}
