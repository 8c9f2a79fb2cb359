package language

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads/library"
)

// source is one file of a workload: the workload itself, or a file that it extends.
type source struct {
	name  string // in messages
	id    string // identifies the file, whatever its path
	dir   string // the directory for relative names
	entry string // its name in the library, or ""
}

func fileSource(name, where string) *source {
	id := where
	if abs, err := filepath.Abs(where); err == nil {
		id = abs
	}
	return &source{name: name, id: id, dir: filepath.Dir(where)}
}

func librarySource(name, entry, dir string) *source {
	return &source{name: name, id: LibraryPrefix + entry, dir: dir, entry: entry}
}

// readSource parses a file and the files that it extends. It returns nil if the file could
// not be read at all.
func (d *decoder) readSource(src *source, text []byte) *node {
	d.files = append(d.files, src)
	d.noteShadowing(src, text)

	keys := strictyaml.TopKeys(text)
	if isOMB(keys) {
		return d.readOMB(src, text)
	}
	if slices.Contains(keys, "driverClass") {
		d.Report(d.ParseLenient(src.name, text).Get("driverClass").At, "",
			i18n.Sprintf("this is a driver file of the OpenMessaging Benchmark, not a workload"),
			i18n.Sprintf("name it with %s", option.Profile))
		d.incomplete = true
		return nil
	}

	root := d.ParseFile(src.name, text)
	d.incomplete = d.incomplete || d.ErrorCount() > 0
	if root == nil || root.Kind != mapNode {
		return root
	}

	i := root.Index("extends")
	if i < 0 {
		return root
	}

	base := root.Entries[i].Value
	if base.Kind == nullNode {
		base.At = root.Entries[i].At
	}

	root.Entries = slices.Delete(root.Entries, i, i+1)
	d.rewritten = true
	return d.mergeOverBase(src, root, base)
}

// noteShadowing records a file that is read where the user may expect the built-in workload of the same name.
func (d *decoder) noteShadowing(src *source, text []byte) {
	isTypedPath := len(d.files) == 1 && filepath.Base(src.name) != src.name
	if src.entry != "" || isTypedPath {
		return
	}

	if builtIn, err := library.Files.ReadFile(libraryFile(src.name)); err == nil && !bytes.Equal(builtIn, text) {
		d.plan.Shadowing = append(d.plan.Shadowing, src.id)
	}
}

// findWorkload returns the file with that name or, if there is none, the workload of the library. A name of the
// library without ".yaml" never means a file.
func findWorkload(name, dir string) (*source, []byte, error) {
	where, builtIn := strings.CutPrefix(name, LibraryPrefix)
	entry := libraryFile(where)
	if dir != "" && !filepath.IsAbs(name) {
		where = filepath.Join(dir, name)
	}

	candidates := []string{where, where + ".yaml"}
	if builtIn || slices.Contains(libraryNames(), name) {
		candidates = nil
	}

	for _, candidate := range candidates {
		text, err := readFile(candidate)
		if err == nil {
			return fileSource(name, candidate), text, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, i18n.Errorf("reading workload: %w", err)
		}
	}

	if entry != "" {
		text, err := library.Files.ReadFile(entry)
		return librarySource(name, entry, dir), text, err
	}
	if info, err := os.Stat(where); name != "" && !builtIn && err == nil && info.IsDir() {
		return nil, nil, i18n.Errorf("%s is a directory: name a workload file in it", quote(name))
	}
	return nil, nil, &NotFoundError{Name: name}
}

// readFile reads a file, up to one byte more than a workload may have. A directory counts as a missing file.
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
		return nil, fs.ErrNotExist
	}

	text, err := io.ReadAll(io.LimitReader(f, strictyaml.MaxFileSize+1))
	if err != nil {
		return nil, i18n.Errorf("%s: %w", name, err)
	}
	return text, nil
}
