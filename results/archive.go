package results

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
)

// ArchiveSuffix is the extension of an archive: a Zstandard-compressed tar file with the directory of one run.
const ArchiveSuffix = ".tar.zst"

// ErrArchive reports a file that is not an archive of a run, or is incomplete.
var ErrArchive = i18n.Errorf("not a readable archive of a run")

// Limits on the content of an archive, so that a small file cannot fill a disk.
const (
	maxArchived      = 16 << 30
	maxArchivedFiles = 10_000
	maxArchivedDepth = 10   // levels of directories
	maxArchivedRatio = 1000 // times the size of the archive, beyond archiveAllowance
	archiveAllowance = 64 << 20
)

// Archive writes the run in dir to w. It omits links and hidden files, and conceals the secrets in the nodes'
// configuration files.
func Archive(w io.Writer, dir string) error {
	compressor, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}

	packer := tar.NewWriter(compressor)
	root, err := filepath.Abs(dir)
	if err == nil {
		root, err = filepath.EvalSymlinks(root) // name the archive's directory after the run, not after a link
	}
	if err != nil {
		return i18n.Errorf("archive %s: %w", dir, err)
	}

	err = fs.WalkDir(dirFiles(root), ".", func(name string, e fs.DirEntry, err error) error {
		switch hidden := name != "." && strings.HasPrefix(path.Base(name), "."); {
		case err != nil:
			return err
		case hidden && e.IsDir():
			return fs.SkipDir
		case !hidden && e.Type().IsRegular():
			return archiveFile(packer, filepath.Join(root, name), path.Join(filepath.Base(root), name))
		case name == RunFile: // an archive without run.json would hold no run
			return i18n.Errorf("%s is a symbolic link: replace it with the file", RunFile)
		}

		return nil
	})
	if err := cmp.Or(err, packer.Close(), compressor.Close()); err != nil { // later errors follow from the first
		return i18n.Errorf("archive %s: %w", dir, err)
	}
	return nil
}

func archiveFile(t *tar.Writer, from, name string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}

	var body io.Reader = f
	size := info.Size()
	if ext := path.Ext(name); ext == ".conf" || (ext == ".json" && path.Base(path.Dir(name)) == "nodes") {
		text, err := io.ReadAll(f)
		if err != nil {
			return err
		}
		text = secret.ConcealConfig(text)
		body = bytes.NewReader(text)
		size = int64(len(text))
	}

	if err := t.WriteHeader(&tar.Header{
		Typeflag: tar.TypeReg,
		Name:     name,
		Size:     size,
		Mode:     0o644,
		ModTime:  info.ModTime(),
	}); err != nil {
		return err
	}

	_, err = io.CopyN(t, body, size) // a log may have grown meanwhile
	return err
}

// OpenArchive unpacks an archive into the empty directory into, and reads the run. It writes nothing outside
// that directory, whatever the archive contains. It returns ErrArchive if the file is not an archive, is
// truncated, or contains entries that a run cannot have.
func OpenArchive(file, into string) (*Record, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, i18n.Errorf("open the archive: %w", err)
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, i18n.Errorf("open the archive: %w", err)
	}

	u := &unpacker{limit: min(maxArchived, archiveAllowance+maxArchivedRatio*info.Size())}
	if u.root, err = os.OpenRoot(into); err != nil {
		return nil, i18n.Errorf("unpack %s: %w", file, err)
	}
	defer func() { _ = u.root.Close() }()

	if err := u.unpack(f); err != nil {
		return nil, i18n.Errorf("%s: %w", file, err)
	}
	if len(u.runs) != 1 {
		return nil, i18n.Errorf("%s: %w: it holds %d {file|files} %s, not one", file, ErrArchive, len(u.runs), RunFile)
	}

	r, err := Open(filepath.Join(into, filepath.FromSlash(u.runs[0])))
	if err != nil {
		return nil, i18n.Errorf("%s: %w", file, err)
	}

	r.Archive = file
	return r, nil
}

type unpacker struct {
	root  *os.Root
	limit int64 // of bytes
	bytes int64 // unpacked so far
	files int
	runs  []string // directories with a run
}

func (u *unpacker) unpack(from io.Reader) error {
	z, err := zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20), zstd.WithDecoderLowmem(true))
	if err != nil {
		return i18n.Errorf("%w: %w", ErrArchive, err)
	}
	defer z.Close()

	t := tar.NewReader(z)
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) { // the checksum comes after the end of the tar stream
			if _, err := io.Copy(io.Discard, io.LimitReader(z, u.limit-u.bytes)); err != nil {
				return archiveError(err)
			}
			return nil
		}

		if err != nil {
			return archiveError(err)
		}
		if err := u.unpackEntry(t, h); err != nil {
			return err
		}
	}
}

// archiveError distinguishes a file of another format from a damaged archive.
func archiveError(err error) error {
	if errors.Is(err, zstd.ErrMagicMismatch) {
		return i18n.Errorf("%w: it is not compressed with Zstandard", ErrArchive)
	}
	return i18n.Errorf("%w: it is damaged or truncated (%w); copy it again", ErrArchive, err)
}

func (u *unpacker) unpackEntry(t *tar.Reader, h *tar.Header) error {
	name := path.Clean(h.Name)
	u.files++
	switch {
	case h.Typeflag == tar.TypeXGlobalHeader:
		return nil
	case !filepath.IsLocal(filepath.FromSlash(name)):
		return i18n.Errorf("%w: it holds %q, which points outside its directory", ErrArchive, h.Name)
	case h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeDir:
		return i18n.Errorf("%w: it holds %q, which is neither a file nor a directory", ErrArchive, h.Name)
	case strings.Count(name, "/") > maxArchivedDepth:
		return i18n.Errorf("%w: it holds more than %d levels of directories", ErrArchive, maxArchivedDepth)
	case h.Size > u.limit-u.bytes || u.files > maxArchivedFiles:
		return i18n.Errorf("%w: it would take more than %d MiB or %d files", ErrArchive, u.limit>>20, maxArchivedFiles)
	case h.Typeflag == tar.TypeDir:
		return u.root.MkdirAll(filepath.FromSlash(name), 0o755)
	}

	u.bytes += h.Size
	if path.Base(name) == RunFile {
		u.runs = append(u.runs, path.Dir(name))
	}
	if err := u.root.MkdirAll(filepath.FromSlash(path.Dir(name)), 0o755); err != nil {
		return i18n.Errorf("unpack it: %w", err)
	}

	f, err := u.root.OpenFile(filepath.FromSlash(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return i18n.Errorf("%w: it holds %q twice", ErrArchive, h.Name)
	}
	if err != nil {
		return i18n.Errorf("unpack it: %w", err)
	}

	_, err = io.Copy(f, t)
	err = cmp.Or(err, f.Close())
	if disk, ok := errors.AsType[*fs.PathError](err); ok && disk.Path == f.Name() {
		return i18n.Errorf("unpacking: %w; set TMPDIR to a directory with more space", err)
	} else if err != nil {
		return archiveError(err)
	}

	return nil
}
