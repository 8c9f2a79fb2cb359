package language

import (
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/library"
)

// LibraryPrefix before a name selects the workload of the library, even if a file has that name.
const LibraryPrefix = "library:"

// Entry is one workload of the library.
type Entry struct {
	Name        string // "flashsale.yaml"
	Description string // one line
	HasFaults   bool
}

// Library lists the workloads that are part of the binary, by name.
func Library() (all []Entry) {
	for _, name := range libraryNames() {
		e := Entry{Name: name + ".yaml"}
		text, _ := library.Files.ReadFile(e.Name)
		if p, err := compileSource(librarySource(e.Name, e.Name, ""), text, Options{}); err == nil {
			e.Description = p.Description
			e.HasFaults = len(p.Faults()) > 0
		}
		all = append(all, e)
	}

	return all
}

// ListLibrary returns a heading and a line for each workload of the library.
func ListLibrary() i18n.Message {
	list := i18n.Sprintf("The library has:")
	for _, one := range Library() {
		list = i18n.Sprintf("%s\n  %-23s %s", list, one.Name, i18n.Phrase(one.Description))
	}
	return list
}

// Standalone returns the file name and the text of a workload of the library. One that extends another is
// merged with it, and keeps only the comment at its top. The error is a *NotFoundError.
func Standalone(name string) (file, text string, err error) {
	src, data, err := findWorkload(LibraryPrefix+name, "")
	if err != nil {
		return "", "", err
	}

	d := &decoder{}
	if root := d.readSource(src, data); d.rewritten {
		comment, _, _ := strings.Cut(string(data), "\n\n")
		return src.entry, comment + "\n\n" + root.YAML(), nil
	}
	return src.entry, string(data), nil
}

// libraryFile returns the file name of the library's entry that name means, or "".
func libraryFile(name string) string {
	base := path.Base(filepath.ToSlash(name))
	for _, name := range libraryNames() {
		if base == name || base == name+".yaml" || base == name+".yml" {
			return name + ".yaml"
		}
	}
	return ""
}

func libraryNames() []string {
	names, _ := fs.Glob(library.Files, "*.yaml")
	for i := range names {
		names[i] = strings.TrimSuffix(names[i], ".yaml")
	}
	return names
}

// NotFoundError says that there is no workload with this name.
type NotFoundError struct{ Name string }

// Error lists the workloads that exist.
func (e *NotFoundError) Error() string { return e.Translatable().Text }

// Translatable returns the text of Error.
func (e *NotFoundError) Translatable() i18n.Message {
	name, builtIn := strings.CutPrefix(e.Name, LibraryPrefix)
	text := i18n.Sprintf("there is no workload %s: no such file here, and the library has none of that name", quote(name))
	if builtIn {
		text = i18n.Sprintf("there is no built-in workload %s", quote(name))
	}
	if near := nearest(strings.TrimSuffix(path.Base(name), ".yaml"), libraryNames()); near != "" {
		text = i18n.Sprintf("%s; did you mean `%s.yaml`?", text, near)
	}

	return i18n.Sprintf("%s\n%s", text, ListLibrary())
}
