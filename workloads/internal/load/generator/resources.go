package generator

import (
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/load/recorder"
)

// FileCount has the open files of a generator's process, and its limit on them.
type FileCount struct{ Open, Limit int }

// CountFiles implements Control.
func (g *Generator) CountFiles(context.Context) (FileCount, error) {
	var limit syscall.Rlimit // Go has raised the soft limit as far as the hard limit allows
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return FileCount{}, i18n.Errorf("reading the limit on open files: %w", err)
	}

	open, _ := os.ReadDir("/dev/fd") // where that is missing, only the files that a run adds are counted
	return FileCount{Open: len(open), Limit: int(min(limit.Cur, math.MaxInt32))}, nil
}

// shortageErrors say that this machine lacks what a connection needs. ENFILE is first, because its text contains that of EMFILE.
var shortageErrors = []syscall.Errno{syscall.ENFILE, syscall.EMFILE, syscall.EADDRNOTAVAIL}

// findShortage returns the element of shortageErrors that the text of an error names, or 0. Client libraries do not keep
// the types of errors.
func findShortage(text string) syscall.Errno {
	for _, errno := range shortageErrors {
		if strings.Contains(text, errno.Error()) {
			return errno
		}
	}
	return 0
}

// probeShortage returns the reason for which the process cannot open another file, or 0. Some clients report only the
// consequence, such as a topic without a route.
func probeShortage() (errno syscall.Errno) {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // nothing was written
	} else if errors.As(err, &errno) && slices.Contains(shortageErrors, errno) {
		return errno
	}
	return 0
}

func describeShortage(errno syscall.Errno) i18n.Message {
	problem := i18n.Coded("generator.cannotConnect", "the generator could not open connections: %s", errno.Error())
	switch errno {
	case syscall.EMFILE:
		return problem.Advise("advice.fileLimit", "raise its hard limit on open files (ulimit -n), or use fewer clients")
	case syscall.ENFILE:
		return problem.Advise("advice.systemFileLimit", "raise fs.file-max on its machine, or use fewer clients")
	}
	return problem.Advise("advice.localPorts", "widen net.ipv4.ip_local_port_range on its machine, or use fewer clients")
}

// explainStartError replaces the error of a client that could not start, if a shortage has caused it.
func (c *clientErrors) explainStartError(err error, now time.Time) error {
	errno := findShortage(err.Error())
	if errno == 0 {
		errno = probeShortage()
	}
	if errno == 0 {
		return err
	}

	c.shortage.record(errno, now)
	return describeShortage(errno).Err()
}

// shortage records that requests failed for lack of files or ports. It is safe for concurrent use.
type shortage struct {
	mu    sync.Mutex
	errno syscall.Errno // 0 until the first failure
	last  time.Time
}

// record does nothing if errno is 0.
func (s *shortage) record(errno syscall.Errno, now time.Time) {
	if errno == 0 {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.errno = errno
	s.last = now
}

// describe returns the fault, or the zero message. The shortage is active until clients have had time to try again.
func (s *shortage) describe(now time.Time) (fault i18n.Message, isActive bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errno == 0 {
		return i18n.Message{}, false
	}
	return describeShortage(s.errno), now.Sub(s.last) <= recorder.ErrorGap
}
