package proc

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// TailLines is the number of lines of output that an error quotes.
	TailLines = 6

	maxLineLength = 64 << 10 // bytes; the start of a longer line is only written to the file
)

// Log writes the output of a process to a file, watches for the ready line, and keeps the last
// lines. It ignores write errors (a full disk), because a process whose output is not read blocks.
type Log struct {
	file      *os.File
	readyLine string
	ready     chan struct{}

	mu      sync.Mutex
	readyAt time.Time // constant once ready is closed
	partial []byte
	last    []string
}

func openLog(c Config) (*Log, error) {
	mode := os.O_TRUNC
	if c.AppendLog {
		mode = os.O_APPEND
	}
	file, err := os.OpenFile(c.LogFile, os.O_CREATE|os.O_WRONLY|mode, 0o644)
	return &Log{file: file, readyLine: c.ReadyLine, ready: make(chan struct{})}, err
}

// Write implements io.Writer. It never fails.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = l.file.Write(b)
	l.partial = append(l.partial, b...)
	for {
		line, rest, complete := bytes.Cut(l.partial, []byte("\n"))
		if !complete {
			break
		}
		l.addLine(string(line))
		l.partial = rest
	}
	if len(l.partial) > maxLineLength {
		l.partial = nil
	}
	return len(b), nil
}

func (l *Log) addLine(line string) {
	if l.readyAt.IsZero() && strings.Contains(line, l.readyLine) {
		l.readyAt = time.Now()
		close(l.ready)
	}
	if strings.TrimSpace(line) != "" {
		l.last = append(l.last, line)
		l.last = l.last[max(0, len(l.last)-TailLines):]
	}
}

// Tail returns the last lines that are not blank, including an unfinished one.
func (l *Log) Tail() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := slices.Clone(l.last)
	if len(l.partial) > 0 {
		last = append(last, string(l.partial))
	}
	return last
}

// Excerpt returns the last lines and the path of the file, for an error message.
func (l *Log) Excerpt() string {
	last := l.Tail()
	if len(last) == 0 {
		return "it printed nothing"
	}
	return "its last lines (all in " + l.file.Name() + "):\n    " + strings.Join(last, "\n    ")
}
