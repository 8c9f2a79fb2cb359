//go:build e2e || java || soak

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// commandLines returns the command lines of all processes, by process id.
func commandLines() (map[int]string, error) {
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	lines := map[int]string{}
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil { // the process may have exited
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			lines[pid] = strings.ReplaceAll(string(text), "\x00", " ")
		}
	}

	return lines, err
}
