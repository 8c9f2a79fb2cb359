// Package mutation plants known defects in the source code, so that the oracle and the simulator can show that they find
// them. It only returns text: the caller compiles it as a build overlay, so no defect ever reaches the product.
//
// To need a single build, the overlay has all defects, each behind a condition. A process activates at most one of
// them, the one that an environment variable names.
//
// A mutation is anchored by a function and a pattern of tokens, in the manner of gogrep. It therefore survives
// renamed variables, changed comments, new line breaks, and the move of the function to another file of its package.
package mutation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Mutation replaces one piece of a function.
//
// Old and Context are patterns: Go tokens, in which $name stands for a receiver, a parameter or a local variable. The
// same $name stands for the same variable in Old, Context and New. None of the three may name a variable directly.
type Mutation struct {
	Package string // the directory, from the top of the repository
	Func    string // "function" or "Type.method"
	Old     string // must match in exactly one place of Func

	// New replaces what Old matches. In it, § stands for the replaced text, and ACTIVE for the condition that the
	// defect is active. If the condition is false, New must do what Old does.
	New string

	// Context has further patterns that occur in Func. They identify the variables that New needs and Old lacks.
	Context []string
}

// replacement is a mutation whose place has been found.
type replacement struct {
	defect   string
	from, to int // offsets in the file
	text     string
}

// Plant applies the mutations, which are indexed by the names of their defects. It returns the changed and the added
// files by their paths in the repository. In a program that is built from them, the environment variable envVar names
// the active defect. The error lists every mutation that does not fit the code.
func Plant(repository fs.FS, envVar string, mutations map[string]Mutation) (map[string]string, error) {
	packages := map[string][]function{}
	replacements := map[*sourceFile][]replacement{}
	var misfits []error

	for _, defect := range slices.Sorted(maps.Keys(mutations)) {
		m := mutations[defect]
		if packages[m.Package] == nil {
			functions, err := readPackage(repository, m.Package)
			if err != nil {
				return nil, fmt.Errorf("defect %s: %w", defect, err)
			}
			packages[m.Package] = functions
		}

		file, r, err := m.locate(defect, packages[m.Package])
		if err != nil {
			misfits = append(misfits, fmt.Errorf("defect %s: %s in %s: %w", defect, m.Func, m.Package, err))
			continue
		}
		replacements[file] = append(replacements[file], r)
	}

	files := map[string]string{}
	for file, all := range replacements {
		text, err := applyReplacements(file.text, all)
		misfits = append(misfits, err)

		files[file.path] = text
		files[path.Dir(file.path)+"/activedefect.go"] = fmt.Sprintf(
			"package %s\n\nimport \"os\"\n\nvar activeDefect = os.Getenv(%q)\n", file.packageName, envVar)
	}

	return files, errors.Join(misfits...)
}

// locate finds the one place that the mutation replaces among the functions of its package.
func (m Mutation) locate(defect string, functions []function) (*sourceFile, replacement, error) {
	if !strings.Contains(m.New, "ACTIVE") {
		return nil, replacement{}, errors.New("the replacement has no condition ACTIVE")
	}

	// Several functions have the same name if the package has files for several operating systems.
	var matches []match
	for i := range functions {
		if functions[i].name == m.Func {
			matches = append(matches, functions[i].findAll(m.Old, m.Context)...)
		}
	}
	if len(matches) != 1 {
		return nil, replacement{}, fmt.Errorf("%q with the context %q matches %d times, want once", m.Old, m.Context, len(matches))
	}

	found := matches[0]
	text, err := found.expand(m.New, fmt.Sprintf("(activeDefect == %q)", defect))
	return found.in.file, replacement{defect: defect, from: found.from, to: found.to, text: text}, err
}

var placeholder = regexp.MustCompile(`§|ACTIVE|\$\w+`)

// expand fills in the placeholders of a replacement.
func (m match) expand(template, condition string) (string, error) {
	// A variable that is named directly would tie the mutation to that name.
	previous := ""
	for _, word := range splitTokens(template) {
		isSelector := previous == "."
		if !isSelector && m.in.hasVariable(word) {
			return "", fmt.Errorf("the replacement names the variable %s: write $%s", word, word)
		}
		previous = word
	}

	var err error
	text := placeholder.ReplaceAllStringFunc(template, func(name string) string {
		switch name {
		case "§":
			return m.in.file.text[m.from:m.to]
		case "ACTIVE":
			return condition
		}
		if m.variables[name] == "" {
			err = fmt.Errorf("no pattern identifies %s", name)
		}
		return m.variables[name]
	})
	return text, err
}

func applyReplacements(source string, replacements []replacement) (string, error) {
	slices.SortFunc(replacements, func(a, b replacement) int { return cmp.Compare(a.from, b.from) })

	var out strings.Builder
	copied := 0
	for i, r := range replacements {
		if r.from < copied {
			return "", fmt.Errorf("the defects %s and %s replace the same code", replacements[i-1].defect, r.defect)
		}
		out.WriteString(source[copied:r.from])
		out.WriteString(r.text)
		copied = r.to
	}

	out.WriteString(source[copied:])
	return out.String(), nil
}
