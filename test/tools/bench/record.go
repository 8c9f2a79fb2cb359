package main

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// provenance says when and on which machines something was measured.
type provenance struct {
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Machines []string  `json:"machines"`
}

// addMeasurement records when and on which machine something was measured.
func (p *provenance) addMeasurement(at time.Time, e results.Environment) {
	if p.From.IsZero() || at.Before(p.From) {
		p.From = at
	}
	if at.After(p.To) {
		p.To = at
	}
	if e.Cores > 0 {
		p.Machines = appendUnique(p.Machines, fmt.Sprintf("%s, %d cores, %s of memory, %s %s, %s",
			e.CPU, e.Cores, locale.Bytes(e.MemoryBytes), locale.Capitalize(runtime.GOOS), kernelRelease(e.Kernel), e.Filesystem))
	}
}

// merge adds the times and machines of another measurement.
func (p *provenance) merge(other provenance) {
	p.addMeasurement(other.From, results.Environment{})
	p.addMeasurement(other.To, results.Environment{})
	for _, machine := range other.Machines {
		p.Machines = appendUnique(p.Machines, machine)
	}
}

// kernelRelease returns the major and minor version of a kernel: 6.18.
func kernelRelease(kernel string) string {
	major, rest, _ := strings.Cut(kernel, ".")
	minor, _, _ := strings.Cut(rest, ".")
	return major + "." + minor
}

func appendUnique(all []string, one string) []string {
	if slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

// formatDays formats the first and last day of the measurements.
func formatDays(from, to time.Time) string {
	a := from.UTC().Format(time.DateOnly)
	b := to.UTC().Format(time.DateOnly)
	if a == b {
		return a
	}
	return a + " to " + b
}

func writeJSON(path string, v any) error {
	body, err := json.MarshalIndent(v, "", "\t")
	if err != nil {
		return err
	}
	return results.ReplaceFile(path, append(body, '\n'))
}

// readJSON reads a file. advice says what to do if it is damaged.
func readJSON[T any](path, advice string) (v T, _ error) {
	body, err := os.ReadFile(path)
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal(body, &v); err != nil {
		return v, fmt.Errorf("%s: %w; %s", path, err, advice)
	}
	return v, nil
}
