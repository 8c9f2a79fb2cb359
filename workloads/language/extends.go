package language

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/library"
)

// maxExtendsDepth is how many files may extend one another.
const maxExtendsDepth = 8

// mergeOverBase reads the file with this name, and merges root over it.
func (d *decoder) mergeOverBase(src *source, root, name *node) *node {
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
		if base, text, err := findBaseFile(src, name); base != nil || err != nil {
			return base, text, err
		}
	}

	if entry := libraryFile(name); entry != "" {
		text, err := library.Files.ReadFile(entry)
		return librarySource(entry+" of the library", entry, src.dir), text, err
	}
	return nil, nil, nil
}

// findBaseFile is findBase without the library.
func findBaseFile(src *source, name string) (*source, []byte, error) {
	where, label := name, name
	if !filepath.IsAbs(name) {
		where = filepath.Join(src.dir, name)
		label = filepath.Join(filepath.Dir(src.name), name)
	}

	for _, extension := range []string{"", ".yaml"} {
		base := fileSource(label+extension, where+extension)
		if base.id == src.id && libraryFile(name) != "" {
			continue // a file that is named like a built-in workload extends that one, and not itself
		}

		text, err := readBase(where + extension)
		if err == nil {
			return base, text, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, i18n.Errorf("%s cannot be read: %s", quote(name), errorWithoutPath(err))
		}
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

// mergeNodes merges over into under: mappings key by key, anything else as a whole. A key
// without a value removes the one in under.
func mergeNodes(under, over *node, key string) *node {
	if under.Kind != mapNode || over.Kind != mapNode || (!hasUserKeys(key) && differInKind(under, over)) {
		return over
	}

	out := &node{Kind: mapNode, At: over.At, Entries: slices.Clone(under.Entries)}

	// A form of arrivals replaces the inherited one, although their keys differ.
	if i := slices.IndexFunc(over.Entries, func(e entry) bool { return isArrivalForm(e.Key) }); key == "arrivals" && i >= 0 {
		out.Entries = slices.DeleteFunc(out.Entries,
			func(e entry) bool { return over.Index(e.Key) < 0 && formExcludes(over.Entries[i].Key, e.Key) })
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
			merged := mergeNodes(out.Entries[i].Value, e.Value, meaningOf(key, e.Key))
			out.Entries[i] = entry{Key: e.Key, At: e.At, Value: merged}
			next = i + 1
		}
	}

	return out
}

// meaningOf returns the key of the language for which a key below parent stands, or "" if there is none.
func meaningOf(parent, key string) string {
	switch {
	case parent == "arrivals" && !isArrivalForm(key):
		return parent // the arrivals of one producer group
	case hasUserKeys(parent):
		return "" // a name, even if it looks like a key of the language
	}
	return key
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

// formExcludes reports whether a form of `arrivals` cannot be combined with another key.
func formExcludes(form, key string) bool {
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

	isDrain := n.Entries[last].Key == workloads.DrainName
	if flag := n.Entries[last].Value.Get("drain"); flag != nil {
		isDrain = flag.Text == "true"
	}
	if isDrain {
		return last
	}
	return last + 1
}
