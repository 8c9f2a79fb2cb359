package main

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// stageRecord is the stored samples of a stage.
type stageRecord struct {
	Measured time.Time           `json:"measured"`
	Rounds   int                 `json:"rounds"`
	Machine  results.Environment `json:"machine"`
	Rows     []rowRecord         `json:"rows"`
}

type rowRecord struct {
	Name    string               `json:"name"`
	Samples map[string][]float64 `json:"samples"`       // by target
	P50     map[string][]float64 `json:"p50,omitempty"` // of one request, in microseconds; a row may have none
	P99     map[string][]float64 `json:"p99,omitempty"`
	Note    string               `json:"note,omitempty"`
}

func samplesOf(lines []line) []rowRecord {
	var rows []rowRecord
	for i := range lines {
		l := &lines[i]
		r := rowRecord{Name: l.row.name, Samples: map[string][]float64{}, P50: map[string][]float64{}, P99: map[string][]float64{}, Note: l.note()}
		for target, samples := range l.samples {
			r.Samples[target] = each(samples, func(s sample) float64 { return s.value })
			if l.p50(target) > 0 {
				r.P50[target] = each(samples, func(s sample) float64 { return float64(s.p50.Microseconds()) })
				r.P99[target] = each(samples, func(s sample) float64 { return float64(s.p99.Microseconds()) })
			}
		}
		if len(r.Samples) > 0 {
			rows = append(rows, r)
		}
	}
	return rows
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

func readRows(path string) (stageRecord, error) {
	return readJSON[stageRecord](path, "remove it to measure these rows again")
}

// rowNamed returns the row of that name; nil when this version has none.
func rowNamed(name string) *row {
	for i := range stages {
		for j := range stages[i].rows {
			if stages[i].rows[j].name == name {
				return &stages[i].rows[j]
			}
		}
	}
	return nil
}

// section is one comparison of the page. Sections are stored beside the page, so that measuring one on another
// machine does not drop the others.
type section struct {
	Name        string    `json:"name"` // flashsale/single, bench/sync
	Title       string    `json:"title"`
	How         string    `json:"how"` // number of runs, and the driver
	From        time.Time `json:"from"`
	To          time.Time `json:"to"`
	Machines    []string  `json:"machines"`
	Versions    []string  `json:"versions,omitempty"`
	Entries     []entry   `json:"entries"`
	Notes       []string  `json:"notes,omitempty"`
	Unsupported string    `json:"refused,omitempty"` // why it cannot be compared
}

// addMeasurement records when and on which machine something was measured.
func (w *section) addMeasurement(at time.Time, e results.Environment) {
	if w.From.IsZero() || at.Before(w.From) {
		w.From = at
	}
	if at.After(w.To) {
		w.To = at
	}
	if e.Cores > 0 {
		w.Machines = appendUnique(w.Machines, fmt.Sprintf("%s, %d cores, %s of memory, %s %s, %s",
			e.CPU, e.Cores, locale.Bytes(e.MemoryBytes), locale.Capitalize(runtime.GOOS), kernelRelease(e.Kernel), e.Filesystem))
	}
}

// sectionsFile is the file beside the page.
func (s *pageJob) sectionsFile() string { return strings.TrimSuffix(s.page, ".md") + ".json" }
