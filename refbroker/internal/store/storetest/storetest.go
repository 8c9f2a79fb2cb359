// Package storetest has helpers for tests that need a store directory.
package storetest

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Unpack extracts a .tar.zst archive into dir. It writes sparse files, like a broker's.
func Unpack(t testing.TB, archive, dir string) {
	t.Helper()

	compressed, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}

	z, err := zstd.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()

	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = unpackOne(filepath.Join(dir, h.Name), h, r)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func unpackOne(path string, h *tar.Header, r io.Reader) error {
	if h.Typeflag == tar.TypeDir {
		return os.MkdirAll(path, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(writeSparse(f, r), f.Truncate(h.Size), f.Close())
}

// writeSparse leaves out the blocks that are zero.
func writeSparse(f *os.File, r io.Reader) error {
	block := make([]byte, 64<<10)
	zeros := make([]byte, 64<<10)
	for at := int64(0); ; at += int64(len(block)) {
		n, err := io.ReadFull(r, block)
		if !bytes.Equal(block[:n], zeros[:n]) {
			if _, err := f.WriteAt(block[:n], at); err != nil {
				return err
			}
		}

		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// TempDir is like t.TempDir, but in memory if the system has /dev/shm. Tests that create many stores then do
// not depend on the speed of the disk.
func TempDir(t testing.TB) string {
	t.Helper()

	dir, err := os.MkdirTemp("/dev/shm", "store")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
