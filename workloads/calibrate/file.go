package calibrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/results"
)

// MaxAge is how long a calibration is used. After that, the disk, the kernel or the
// load of other virtual machines may have changed.
const MaxAge = 30 * 24 * time.Hour

// FileEnv names the file of calibrations, instead of the one in the user's cache.
const FileEnv = "RMQBENCH_CALIBRATION"

// schema names the layout of the file, whose version follows on family.
const (
	family = "rmqbench.calibration/"
	schema = family + "v1"
)

// kept is the content of the file.
type kept struct {
	Schema   string                         `json:"schema"`
	Machines map[string]results.Calibration `json:"machines"` // by Machine
}

// File returns the path of the file: the one in FileEnv, or rmqbench/calibration.json
// in the user's cache folder.
func File(getenv func(string) string) (string, error) {
	if path := getenv(FileEnv); path != "" {
		return path, nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("finding the user's cache folder: %w; name a file with %s", err, FileEnv)
	}
	return filepath.Join(dir, "rmqbench", "calibration.json"), nil
}

// Machine describes this machine and the disk of a folder, with everything that limits
// depend on: "2 cores, <model>, Linux <kernel>, ext4".
func Machine(folder string) string { return machine(results.Probe(folder)) }

func machine(e results.Environment) string {
	part := func(s string) string {
		if s == "" {
			return "unknown"
		}
		return s
	}
	return fmt.Sprintf("%d cores, %s, kernel %s, %s", e.Cores, part(e.CPU), part(e.Kernel), part(e.Filesystem))
}

// Load returns the calibration in a file for this machine and the disk of a folder. It
// returns nil if there is none that can be used. why is then a sentence that says so,
// and what to do.
func Load(file, folder string, now time.Time) (c *results.Calibration, why string) {
	all, err := read(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, "the limits of this machine were never measured: type `rmqbench calibrate` once"
	case err != nil:
		return nil, fmt.Sprintf("%v: remove it, and type `rmqbench calibrate`", err)
	}
	this := Machine(folder)
	found, ok := all.Machines[this]
	if !ok {
		return nil, fmt.Sprintf("limits were measured of another machine or disk, not of this one (%s): type `rmqbench calibrate --data %s`", this, folder)
	}
	if age := now.Sub(found.Measured); age > MaxAge || age < -time.Hour {
		return nil, fmt.Sprintf("the limits of this machine were measured on %s, which is too long ago or in the future: type `rmqbench calibrate` again",
			found.Measured.Format(time.DateOnly))
	}
	return &found, ""
}

// errVersion says that a file has calibrations of another version.
var errVersion = errors.New("is not a calibration of this version")

func read(file string) (*kept, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("reading the calibration: %w", err)
	}
	var all kept
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("%s is not a calibration: %w", file, err)
	}
	if !strings.HasPrefix(all.Schema, family) {
		return nil, fmt.Errorf("%s is not a calibration", file)
	}
	if all.Schema != schema {
		return nil, fmt.Errorf("%s %w: its schema is %q", file, errVersion, all.Schema)
	}
	return &all, nil
}

// Check returns an error if Save would not write to a file, because there is something else in
// its place than a calibration.
func Check(file string) error {
	info, err := os.Stat(file)
	if err != nil || info.Mode().IsRegular() && info.Size() == 0 {
		return nil //nolint:nilerr // Save makes the file, or says why it cannot
	}
	if info.Mode().IsRegular() { // a pipe may have nothing to read for ever
		if _, err := read(file); err == nil || errors.Is(err, errVersion) {
			return nil
		}
	}
	return fmt.Errorf("%s is not a calibration that can be read, and is not replaced: name another file, or remove this one", file)
}

// Save writes a calibration of this machine to a file, and keeps those of other machines in
// it, except those of another version. It does not replace a file with something else, see
// Check. The file is complete at any time.
func Save(file string, c *results.Calibration) error {
	if err := Check(file); err != nil {
		return err
	}
	all, err := read(file)
	if err != nil || all.Machines == nil {
		all = &kept{Schema: schema, Machines: map[string]results.Calibration{}}
	}
	all.Machines[Machine(c.Dir)] = *c
	text, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return fmt.Errorf("writing the calibration: %w", err)
	}
	if err = os.MkdirAll(filepath.Dir(file), 0o755); err == nil {
		err = results.ReplaceFile(file, append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("keeping the calibration: %w; name a file that can be written with %s", err, FileEnv)
	}
	return nil
}
