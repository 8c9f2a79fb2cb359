//go:build (e2e || java || soak) && !linux

package e2e

import (
	"os/exec"
	"strconv"
	"strings"
)

// commandLines returns the command lines of all processes, by process id.
func commandLines() (map[int]string, error) {
	out, err := exec.Command("ps", "-A", "-ww", "-o", "pid=", "-o", "command=").Output()
	lines := map[int]string{}
	for line := range strings.Lines(string(out)) {
		id, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		if pid, err := strconv.Atoi(id); err == nil {
			lines[pid] = command
		}
	}

	return lines, err
}
