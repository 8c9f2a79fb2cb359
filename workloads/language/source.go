package language

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads/library"
)

// maxExtendsDepth is how many files may extend one another.
const maxExtendsDepth = 8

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
	ambiguous := src.entry == "" && (len(d.files) > 1 || filepath.Base(src.name) == src.name) // the user has typed no path
	if builtIn, err := library.Files.ReadFile(libraryFile(src.name)); err == nil && ambiguous && !bytes.Equal(builtIn, text) {
		d.plan.Shadowing = append(d.plan.Shadowing, src.id)
	}

	if keys := strictyaml.TopKeys(text); isOMB(keys) {
		return d.readOMB(src, text)
	} else if slices.Contains(keys, "driverClass") {
		d.Report(d.ParseLenient(src.name, text).Get("driverClass").At, "",
			i18n.Sprintf("this is a driver file of the OpenMessaging Benchmark, not a workload"), i18n.Sprintf("name it with --profile"))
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
	return d.extend(src, root, base)
}

// extend reads the file with this name, and merges root over it.
func (d *decoder) extend(src *source, root, name *node) *node {
	reject := func(message, hint i18n.Message) *node {
		d.Report(name.At, "extends", message, hint)
		d.incomplete = true
		return root
	}

	switch {
	case name.Kind == nullNode:
		return reject(i18n.Sprintf("`extends` has no value"), i18n.Sprintf("write the name of a workload, or leave out the key"))
	case name.Kind != scalarNode:
		return reject(i18n.Sprintf("`extends` must be %s, found %s", scalarNode, name.Describe()),
			i18n.Sprintf("a file can extend only one other"))
	case strings.Contains(name.Text, "${"):
		return reject(i18n.Sprintf("`extends` cannot use variables"), i18n.Sprintf("write the name out"))
	}

	base, text, err := findBase(src, name.Text)
	if err != nil {
		return reject(i18n.MessageOf(err), i18n.None)
	}
	if base == nil {
		return reject(i18n.Sprintf("there is no workload %s to extend", quote(name.Text)),
			didYouMean(strings.TrimSuffix(path.Base(name.Text), ".yaml"), libraryNames()))
	}

	for _, f := range d.files {
		if f.id == base.id {
			return reject(describeCycle(d.files, base), i18n.Sprintf("remove `extends` from one of them"))
		}
	}

	if len(d.files) >= maxExtendsDepth {
		return reject(i18n.Sprintf("more than %d files extend one another", maxExtendsDepth), i18n.Sprintf("merge some of them"))
	}

	under := d.readSource(base, text)
	if under == nil {
		return root
	}
	return mergeNodes(under, root, "")
}

// describeCycle returns the error message for files that extend each other.
func describeCycle(chain []*source, again *source) i18n.Message {
	i := slices.IndexFunc(chain, func(s *source) bool { return s.id == again.id })
	if i == len(chain)-1 {
		return i18n.Sprintf("%s extends itself", quote(again.name))
	}

	var names []string
	for _, s := range append(slices.Clone(chain[i:]), again) {
		names = append(names, quote(s.name))
	}

	return i18n.Sprintf("the files extend one another in a cycle: %s", strings.Join(names, " → "))
}

// findBase finds the workload that src extends: a file relative to src or, if there is
// none, the entry of the library. If src itself has the name, or the name has no ".yaml", the entry of the library
// comes first. findBase returns nil if there is neither.
func findBase(src *source, name string) (*source, []byte, error) {
	if src.entry == "" && !slices.Contains(libraryNames(), name) {
		where, label := name, name
		if !filepath.IsAbs(name) {
			where = filepath.Join(src.dir, name)
			label = filepath.Join(filepath.Dir(src.name), name)
		}

		for _, end := range []string{"", ".yaml"} {
			base := fileSource(label+end, where+end)
			if base.id == src.id && libraryFile(name) != "" {
				continue
			}

			text, err := readBase(where + end)
			if err == nil {
				return base, text, nil
			}
			if !errors.Is(err, fs.ErrNotExist) {
				return nil, nil, i18n.Errorf("%s cannot be read: %s", quote(name), errorWithoutPath(err))
			}
		}
	}

	if entry := libraryFile(name); entry != "" {
		text, err := library.Files.ReadFile(entry)
		return librarySource(entry+" of the library", entry, src.dir), text, err
	}
	return nil, nil, nil
}

// readBase is like readFile, for a file that another file names. It must be a regular file.
func readBase(name string) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return nil, errNotRegular
	}
	return readFile(name)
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

// mergeNodes merges over into under: mappings key by key, anything else as a whole. A key
// without a value removes the one in under.
func mergeNodes(under, over *node, key string) *node {
	if under.Kind != mapNode || over.Kind != mapNode || (!hasUserKeys(key) && differInKind(under, over)) {
		return over
	}

	out := &node{Kind: mapNode, At: over.At, Entries: slices.Clone(under.Entries)}
	if i := slices.IndexFunc(over.Entries, func(e entry) bool { return isArrivalForm(e.Key) }); key == "arrivals" && i >= 0 {
		out.Entries = slices.DeleteFunc(out.Entries,
			func(e entry) bool { return over.Index(e.Key) < 0 && excludes(over.Entries[i].Key, e.Key) })
	}

	next := -1 // index for the next new key; not known yet
	for _, e := range over.Entries {
		i := out.Index(e.Key)
		switch {
		case i < 0:
			if next < 0 {
				next = insertionIndex(out, key)
			}
			out.Entries = slices.Insert(out.Entries, next, e)
			next++
		case e.Value.Kind == nullNode:
			out.Entries = slices.Delete(out.Entries, i, i+1)
			next = i
		default:
			below := e.Key
			switch {
			case key == "arrivals" && !isArrivalForm(e.Key):
				below = key // arrivals of one producer group
			case hasUserKeys(key):
				below = "" // a name, even if it looks like a key of the language
			}

			out.Entries[i] = entry{Key: e.Key, At: e.At, Value: mergeNodes(out.Entries[i].Value, e.Value, below)}
			next = i + 1
		}
	}

	return out
}

// differInKind reports whether two mappings are of different kinds, so that they must not
// be merged.
func differInKind(under, over *node) bool {
	for _, key := range []string{"kind", "distribution"} {
		if a, b := under.Get(key), over.Get(key); b != nil && (a == nil || a.Text != b.Text) {
			return true
		}
	}
	return false
}

func isArrivalForm(key string) bool { return slices.Contains(arrivalForms(), key) }

// excludes reports whether a form of `arrivals` cannot be combined with another key.
func excludes(form, key string) bool {
	return (key != form && isArrivalForm(key)) || (key == "process" && (form == "trace" || form == "closedLoop"))
}

// hasUserKeys reports whether the keys below key are chosen by the user, and not by the language.
func hasUserKeys(key string) bool {
	return !namedSections[key].IsZero() ||
		slices.Contains([]string{"vars", "broker", "arrivals", "members", "properties", "tags", "values"}, key)
}

// insertionIndex returns where a new key goes: at the end or, for a phase, before the drain.
func insertionIndex(n *node, key string) int {
	last := len(n.Entries) - 1
	if key != "phases" || last < 0 {
		return last + 1
	}

	e := n.Entries[last]
	if flag := e.Value.Get("drain"); (flag != nil && flag.Text == "true") || (flag == nil && e.Key == "drain") {
		return last
	}
	return last + 1
}

// MaxContentSize is the size of the largest file from which bodies may be taken.
const MaxContentSize = 64 << 20

// resolvePath finds the file that n names, relative to the workload file that n is in. It
// changes the name so that it is also right in the merged text.
func (d *decoder) resolvePath(n *node) string {
	if d.paths[n] == "" { // the name must be changed only once
		d.paths[n] = d.relocatePath(n)
	}
	return d.paths[n]
}

func (d *decoder) relocatePath(n *node) string {
	if filepath.IsAbs(n.Text) {
		return n.Text
	}

	home := d.files[0].dir
	if n.At.Set > 0 || n.At.File == 0 {
		return filepath.Join(home, n.Text)
	}

	where := filepath.Join(d.files[n.At.File].dir, n.Text)
	if rel, err := filepath.Rel(home, where); err == nil {
		n.Text = rel
	} else if abs, err := filepath.Abs(where); err == nil {
		n.Text = abs
	}

	return where
}

// openData opens the regular file that n names under the key of o. It returns nil after an error.
func (d *decoder) openData(o *object, key string, n *node, hint i18n.Message) *os.File {
	if n.Text == "" || strings.ContainsRune(n.Text, 0) {
		d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s is empty", quote(key)), hint)
		return nil
	}

	f, err := openRegular(d.resolvePath(n))
	if err != nil {
		d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s cannot be read: %s", quote(n.Text), errorWithoutPath(err)),
			i18n.Sprintf("the name is relative to the workload file"))
	} else {
		d.addDataFile(f.Name())
	}

	return f
}

func (d *decoder) addDataFile(name string) {
	if !slices.Contains(d.plan.DataFiles, name) {
		d.plan.DataFiles = append(d.plan.DataFiles, name)
	}
}

// realPath returns the absolute path of a file without links, which could disguise which file it is.
func realPath(name string) (string, error) {
	name, err := filepath.EvalSymlinks(name)
	if err == nil && !filepath.IsAbs(name) {
		var dir string
		if dir, err = os.Getwd(); err == nil {
			name, err = filepath.EvalSymlinks(dir + "/" + name) // Join would apply ".." before the links in dir
		}
	}
	return name, err
}

// openRegular opens a regular file by its real path.
func openRegular(name string) (*os.File, error) {
	name, err := realPath(name)
	if err != nil {
		return nil, err
	}

	// The files in /proc look regular, and one has this process's environment with the secret key.
	if info, err := os.Stat(name); (err == nil && !info.Mode().IsRegular()) || strings.HasPrefix(name, "/proc/") {
		return nil, errNotRegular
	}
	return os.Open(name)
}

var errNotRegular = i18n.Errorf("it is not a regular file")

// readContentFile reads the file from which bodies are taken.
func (d *decoder) readContentFile(o *object, n *node) []byte {
	f := d.openData(o, "path", n, i18n.Sprintf("write the name of a file, relative to the workload"))
	if f == nil {
		return nil
	}
	defer f.Close()

	data, err := io.ReadAll(io.LimitReader(f, MaxContentSize+1))
	switch path := o.pathTo("path"); {
	case err != nil:
		d.Report(n.At, path, i18n.Sprintf("%s cannot be read: %s", quote(n.Text), errorWithoutPath(err)), i18n.None)
	case len(data) > MaxContentSize:
		d.Report(n.At, path, i18n.Sprintf("%s has more than %d MiB", quote(n.Text), MaxContentSize>>20),
			i18n.Sprintf("a part of it is enough"))
	case len(data) == 0:
		d.Report(n.At, path, i18n.Sprintf("%s is empty", quote(n.Text)), i18n.None)
	default:
		return data
	}

	return nil
}

// errorWithoutPath returns the text of an error without the path, which the message has already.
func errorWithoutPath(err error) i18n.Message {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return i18n.MessageOf(pe.Err)
	}
	return i18n.MessageOf(err)
}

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
		if p, err := load(librarySource(e.Name, e.Name, ""), text, Options{}); err == nil {
			e.Description, e.HasFaults = p.Description, len(p.Faults()) > 0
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

// LibraryPrefix before a name selects the workload of the library, even if a file has that name.
const LibraryPrefix = "library:"

// findWorkload returns the file with that name or, if there is none, the workload of the library. A name of the
// library without ".yaml" never means a file.
func findWorkload(name, dir string) (*source, []byte, error) {
	where, builtIn := strings.CutPrefix(name, LibraryPrefix)
	entry := libraryFile(where)
	if dir != "" && !filepath.IsAbs(name) {
		where = filepath.Join(dir, name)
	}

	for _, candidate := range []string{where, where + ".yaml"} {
		if builtIn || slices.Contains(libraryNames(), name) {
			break
		}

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
