package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Each writer stands for a process: the writers share nothing but the path.
func TestLogFileIsSharedAndRotated(t *testing.T) {
	t.Parallel()

	const writers, lines = 4, 200
	path := filepath.Join(t.TempDir(), "logs", "broker.log")
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			log := &logFile{path: path, maxBytes: 1000, fallback: t.Output()}
			for n := range lines {
				fmt.Fprintf(log, "%d line %03d\n", w, n)
			}
		})
	}

	all.Wait()
	files, _ := filepath.Glob(path + "*")
	seen := map[string]int{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if file != path && len(text) < 1000 {
			t.Errorf("%s was rotated at %d bytes", file, len(text))
		}

		for line := range strings.Lines(string(text)) {
			seen[line]++
		}
	}

	if len(files) < 2 || len(seen) != writers*lines {
		t.Errorf("%d files have %d different lines, want several files and %d lines", len(files), len(seen), writers*lines)
	}
}

func TestLogFileKeepsNewestBackups(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "broker.log")
	log := &logFile{path: path, maxBytes: 1, fallback: t.Output()}
	for n := range 30 {
		fmt.Fprint(log, n)
	}

	files, _ := filepath.Glob(path + "*")
	newest, _ := os.ReadFile(path + ".1")
	oldest, _ := os.ReadFile(path + ".10")
	if len(files) != maxLogBackups || string(newest) != "29" || string(oldest) != "20" {
		t.Errorf("files %v, from %s to %s; want 10, from 20 to 29", files, oldest, newest)
	}
}

func TestLogFileFallsBack(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	log := &logFile{path: t.TempDir(), maxBytes: 1000, fallback: &stderr}
	fmt.Fprintln(log, "one")
	fmt.Fprintln(log, "two")
	if got := stderr.String(); strings.Count(got, "is a directory") != 1 || !strings.HasSuffix(got, "one\ntwo\n") {
		t.Errorf("standard error has %q, want the cause once and both lines", got)
	}
}
