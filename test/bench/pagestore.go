package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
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
		rows = append(rows, r)
	}
	return rows
}

func writeRows(path string, rows stageRecord) error {
	body, err := json.MarshalIndent(rows, "", "\t")
	if err != nil {
		return err
	}
	return results.ReplaceFile(path, body)
}

func readRows(path string) (rows stageRecord, err error) {
	body, err := os.ReadFile(path)
	if err != nil {
		return rows, err
	}
	if err := json.Unmarshal(body, &rows); err != nil {
		return rows, fmt.Errorf("%s: %w; remove it to measure these rows again", path, err)
	}
	return rows, nil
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
		w.Machines = appendUnique(w.Machines, fmt.Sprintf("%s, %d cores, %s of memory, Linux %s, %s", e.CPU, e.Cores, locale.Bytes(e.MemoryBytes), kernelRelease(e.Kernel), e.Filesystem))
	}
}

// sectionsFile is the file beside the page.
func (s *pageJob) sectionsFile() string { return strings.TrimSuffix(s.page, ".md") + ".json" }

func readSections(path string) (stored []section, err error) {
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, &stored); err != nil {
		return nil, fmt.Errorf("%s: %w; take it from the repository again, or remove it to begin a new page", path, err)
	}
	return stored, nil
}

func writeSections(path string, all []section) error {
	body, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		return err
	}
	return results.ReplaceFile(path, append(body, '\n'))
}
