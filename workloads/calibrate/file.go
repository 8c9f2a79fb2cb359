package calibrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// MaxAge is how long a calibration is used. After that, the disk, the kernel or the
// load of other virtual machines may have changed.
const MaxAge = 30 * 24 * time.Hour

// FileEnv names the file of calibrations, instead of the one in the user's cache.
const FileEnv = "RMQBENCH_CALIBRATION"

// schema identifies the file's format.
const (
	schemaPrefix = "rmqbench.calibration/"
	schema       = schemaPrefix + "v2"
)

type calibrationFile struct {
	Schema   string                         `json:"schema"`
	Machines map[string]results.Calibration `json:"machines"` // by Machine
}

// File returns the path of the calibration file: the value of FileEnv, or rmqbench/calibration.json in the
// user's cache directory.
func File(getenv func(string) string) (string, error) {
	if path := getenv(FileEnv); path != "" {
		return path, nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", i18n.Errorf("finding the user's cache directory: %w; set %s to a file", err, FileEnv)
	}
	return filepath.Join(dir, "rmqbench", "calibration.json"), nil
}

// Machine describes everything that the limits depend on, including the file system of dir: "2 cores, <model>,
// kernel <version>, ext4".
func Machine(dir string) i18n.Message { return describeMachine(results.Probe(dir)) }

func describeMachine(e results.Environment) i18n.Message {
	const unknown = "unknown"
	return i18n.Sprintf("%d {core|cores}, %s, kernel %s, %s", e.Cores, cmp.Or(e.CPU, unknown), cmp.Or(e.Kernel, unknown),
		cmp.Or(e.Filesystem, unknown))
}

// Load returns the calibration in file for this machine and the disk of dir. If there is no usable one, it
// returns nil and a sentence that says why and what to do.
func Load(file, dir string, now time.Time) (c *results.Calibration, why string) {
	all, err := readCalibrations(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, "the limits of this machine were never measured: run `rmqbench calibrate` once"
	case err != nil:
		return nil, fmt.Sprintf("%v: remove it, and run `rmqbench calibrate`", err)
	}

	this := Machine(dir).Text
	found, ok := all.Machines[this]
	if !ok {
		return nil, fmt.Sprintf("the calibration is of another machine or disk, not of this one (%s): "+
			"run `rmqbench calibrate --data %s`", this, dir)
	}
	if age := now.Sub(found.Measured); age > MaxAge || age < -time.Hour {
		return nil, fmt.Sprintf("the limits of this machine were measured on %s, which is too long ago or in the future: "+
			"run `rmqbench calibrate` again", found.Measured.Format(time.DateOnly))
	}

	return &found, ""
}

var errVersion = i18n.Errorf("is not a calibration of this version")

func readCalibrations(file string) (*calibrationFile, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, i18n.Errorf("reading the calibration: %w", err)
	}

	var all calibrationFile
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, i18n.Errorf("%s is not a calibration: %w", file, err)
	}
	if !strings.HasPrefix(all.Schema, schemaPrefix) {
		return nil, i18n.Errorf("%s is not a calibration", file)
	}
	if all.Schema != schema {
		return nil, i18n.Errorf("%s %w: its schema is %q", file, errVersion, all.Schema)
	}

	return &all, nil
}

// Check returns an error if file exists and is not a calibration file, in which case Save would not replace it.
func Check(file string) error {
	info, err := os.Stat(file)
	if err != nil || (info.Mode().IsRegular() && info.Size() == 0) {
		return nil //nolint:nilerr // Save makes the file, or says why it cannot
	}

	if info.Mode().IsRegular() { // reading a pipe could block forever
		if _, err := readCalibrations(file); err == nil || errors.Is(err, errVersion) {
			return nil
		}
	}

	return i18n.Errorf("%s is not a calibration file and will not be replaced: choose another file, or remove this one", file)
}

// Save atomically adds c to file. It keeps the entries of other machines, unless the file is of another
// version. See also Check.
func Save(file string, c *results.Calibration) error {
	if err := Check(file); err != nil {
		return err
	}

	all, err := readCalibrations(file)
	if err != nil || all.Machines == nil {
		all = &calibrationFile{Schema: schema, Machines: map[string]results.Calibration{}}
	}

	all.Machines[Machine(c.Dir).Text] = *c
	text, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return i18n.Errorf("writing the calibration: %w", err)
	}
	if err = os.MkdirAll(filepath.Dir(file), 0o755); err == nil {
		err = results.ReplaceFile(file, append(text, '\n'))
	}
	if err != nil {
		return i18n.Errorf("saving the calibration: %w; set %s to a writable file", err, FileEnv)
	}

	return nil
}
