package language

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
)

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
	if strings.HasPrefix(name, "/proc/") {
		return nil, errNotRegular
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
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
