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

// section is what a comparison has for the page. The sections are kept beside it,
// so that a machine that measures one of them does not drop the others: runs stay
// where they were made.
type section struct {
	Name     string    `json:"name"` // flashsale/single, bench/sync
	Title    string    `json:"title"`
	How      string    `json:"how"` // runs of each side, and by what they were made
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Machines []string  `json:"machines"`
	Versions []string  `json:"versions,omitempty"`
	Entries  []entry   `json:"entries"`
	Notes    []string  `json:"notes,omitempty"`
	Refused  string    `json:"refused,omitempty"` // why it cannot be compared
}

// saw notes when and on what something of the section was measured.
func (w *section) saw(at time.Time, e results.Environment) {
	if w.From.IsZero() || at.Before(w.From) {
		w.From = at
	}
	if at.After(w.To) {
		w.To = at
	}
	if e.Cores > 0 {
		w.Machines = add(w.Machines, fmt.Sprintf("%s, %d cores, %s of memory, Linux %s, %s", e.CPU, e.Cores, locale.Bytes(e.MemoryBytes), release(e.Kernel), e.Filesystem))
	}
}

// sectionsFile is the file beside the page.
func (s *standing) sectionsFile() string { return strings.TrimSuffix(s.page, ".md") + ".json" }

func readSections(path string) (kept []section, err error) {
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, &kept); err != nil {
		return nil, fmt.Errorf("%s: %w; take it from the repository again, or remove it to begin a new page", path, err)
	}
	return kept, nil
}

func writeSections(path string, all []section) error {
	body, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		return err
	}
	return results.ReplaceFile(path, append(body, '\n'))
}
