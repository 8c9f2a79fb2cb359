package workloads

import (
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"rmqbench/profiles/strictyaml"
)

//go:embed *.yaml
var library embed.FS

// Entry is one workload of the library.
type Entry struct {
	Name        string // "flashsale.yaml"
	Description string // one line
}

// Library lists the workloads that are part of the binary, by name.
func Library() (all []Entry) {
	for _, name := range libraryNames() {
		e := Entry{Name: name + ".yaml"}
		text, _ := library.ReadFile(e.Name)
		if p, err := load(librarySource(e.Name, e.Name, ""), text, Options{}); err == nil {
			e.Description = p.Description
		}
		all = append(all, e)
	}
	return all
}

// NotFoundError says that there is no workload with this name.
type NotFoundError struct {
	Name    string
	Library []Entry
}

// Error lists the workloads that exist.
func (e *NotFoundError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "there is no workload %s: no such file here, and the library has none of that name", quote(e.Name))
	if near := nearest(strings.TrimSuffix(path.Base(e.Name), ".yaml"), libraryNames()); near != "" {
		fmt.Fprintf(&b, "; did you mean `%s.yaml`?", near)
	}
	b.WriteString("\nThe library has:")
	for _, one := range e.Library {
		fmt.Fprintf(&b, "\n  %-23s %s", one.Name, one.Description)
	}
	return b.String()
}

// findWorkload returns the file with that name or, if there is none, the workload of the library.
func findWorkload(name, dir string) (*source, []byte, error) {
	where := name
	if dir != "" && !filepath.IsAbs(name) {
		where = filepath.Join(dir, name)
	}
	for _, candidate := range []string{where, where + ".yaml"} {
		text, err := readFile(candidate)
		if err == nil {
			return fileSource(name, candidate), text, nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errIsDirectory) {
			return nil, nil, fmt.Errorf("reading workload: %w", err)
		}
	}
	if entry := libraryFile(name); entry != "" {
		text, err := library.ReadFile(entry)
		return librarySource(name, entry, dir), text, err
	}
	if info, err := os.Stat(where); name != "" && err == nil && info.IsDir() {
		return nil, nil, fmt.Errorf("%s is a directory: name a workload file in it", quote(name))
	}
	return nil, nil, &NotFoundError{Name: name, Library: Library()}
}

var errIsDirectory = errors.New("is a directory")

// readFile reads a file, up to one byte more than a workload may have.
func readFile(name string) ([]byte, error) {
	if name == "" || strings.ContainsRune(name, 0) {
		return nil, fs.ErrNotExist
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s: %w", name, errIsDirectory)
	}
	text, err := io.ReadAll(io.LimitReader(f, strictyaml.MaxFileSize+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
