package vfstest

import (
	"bytes"

	"rmqbench/refbroker/internal/vfs"
)

// Damaged returns what one fault can leave of a file's content: nil for a deleted file, each proper prefix, and a
// copy for each flipped bit.
func Damaged(content []byte) [][]byte {
	all := [][]byte{nil}
	for i := range content {
		all = append(all, content[:i])
		for bit := range 8 {
			flipped := bytes.Clone(content)
			flipped[i] ^= 1 << bit
			all = append(all, flipped)
		}
	}

	return all
}

// Replace gives a file one of the contents that Damaged returns.
func Replace(fsys vfs.FS, path string, content []byte) error {
	if content == nil {
		return fsys.Remove(path)
	}
	return vfs.WriteFile(fsys, path, content, true)
}
