package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"rmqbench/results"
)

// Output never replaces a pipe or a link. Otherwise root would lose /dev/null to --out /dev/null.
func TestPipesAndLinksAreNotReplaced(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	page := filepath.Join(dir, "page.md")
	link := filepath.Join(dir, "link.md")
	if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(page, nil, 0o600), os.Symlink(page, link)); err != nil {
		t.Fatal(err)
	}

	reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // to write as well, or it would wait for a writer
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	for name, write := range map[string]func() error{
		"gate": func() error { return replaceGenerated(pipe, writeAll) },
		"export": func() error {
			return new(state).writeNewFile(pipe, func(w io.Writer) error {
				_, err := io.WriteString(w, "all")
				return err
			})
		},
	} {
		if err := write(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if info, err := os.Lstat(pipe); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			t.Fatalf("%s: in the place of the pipe is %v, %v", name, info, err)
		}

		got := make([]byte, 10)
		if n, err := reader.Read(got); string(got[:n]) != "all" {
			t.Errorf("%s: read %q, %v", name, got[:n], err)
		}
	}

	var out strings.Builder
	err = (&state{stdout: &out}).writeNewFile("/dev/stdout", func(w io.Writer) error {
		_, err := io.WriteString(w, "all")
		return err
	})
	if err != nil || out.String() != "all" {
		t.Errorf("standard output has %q, %v", out.String(), err)
	}
	if err := replaceGenerated(link, writeAll); err != nil {
		t.Fatal(err)
	}
	if to, err := os.Readlink(link); to != page {
		t.Errorf("the link is gone: %v", err)
	}
	if got, err := os.ReadFile(page); string(got) != "all" {
		t.Errorf("the page has %q, %v", got, err)
	}
}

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

func writeAll(w io.Writer) error {
	_, err := io.WriteString(w, "all")
	return err
}

// Where both streams go to one file, as on a terminal, the summary comes last, and replaces the error.
func TestSummaryIsLast(t *testing.T) {
	t.Parallel()

	f, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	invalid := writeSeries(t, results.Run{}, func(r *results.Run) { r.Verdict.Status = results.Invalid })
	s := &state{args: []string{"gate", invalid}, getenv: func(string) string { return "" }, stdout: f, stderr: f}
	code := s.main(t.Context())
	out, err := os.ReadFile(f.Name())
	if err != nil || code != exitInvalid || s.summary == "" || string(out) != "\n"+s.summary {
		t.Errorf("exit code %d, %v:\n%s", code, err, out)
	}
}
