// Package defect has the defects that test the simulator: `make sim-defects` fails unless it finds each of them.
//
// They exist only in a build overlay. To need a single build, the overlay has all of them, each behind a condition,
// and a process activates at most one: the one that the environment variable SIM_DEFECT names.
package defect

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"rmqbench/refbroker/internal/sim/check"
)

// Variable is the environment variable that names the active defect.
const Variable = "SIM_DEFECT"

// Defect is a replacement in the production code that breaks a promise of docs/reference/guarantees.md.
type Defect struct {
	Name   string
	Effect string
	Commit string       // that fixed it, if it is from the project's history
	Breaks []check.Kind // only these violations count as finding it
	// to save time, only seeds with all of these run: replication, fault, !fault, calm, message, group, key=value
	Needs string
	File  string // from the top of the repository
	Old   string // occurs once in File
	New   string // § stands for Old, and ACTIVE for the condition; if that is false, it must do what Old does
}

const declaration = "package %s\n\nimport \"os\"\n\nvar activeDefect = os.Getenv(%q)\n"

// Plant returns the changed and the added files by their paths in the repository.
func Plant(repository fs.FS) (map[string]string, error) {
	files := map[string]string{}
	for _, d := range All {
		if _, ok := files[d.File]; !ok {
			source, err := fs.ReadFile(repository, d.File)
			if err != nil {
				return nil, fmt.Errorf("defect %s: %w", d.Name, err)
			}
			files[d.File] = string(source)
		}

		if n := strings.Count(files[d.File], d.Old); n != 1 {
			return nil, fmt.Errorf("defect %s: %s contains %q %d times; adapt refbroker/internal/sim/defect/all.go", d.Name,
				d.File, d.Old, n)
		}

		text := strings.NewReplacer("§", d.Old, "ACTIVE", fmt.Sprintf("(activeDefect == %q)", d.Name)).Replace(d.New)
		files[d.File] = strings.Replace(files[d.File], d.Old, text, 1)
		dir := path.Dir(d.File)
		files[dir+"/activedefect.go"] = fmt.Sprintf(declaration, path.Base(dir), Variable)
	}

	return files, nil
}
