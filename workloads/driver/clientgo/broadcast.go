package clientgo

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// The client keeps a broadcast consumer's offsets in files under the user's home, by group and instance. The driver
// deletes those of earlier processes, keeps them while a member leaves and rejoins, and deletes them on Close.

// offsetsDir is where the client keeps the files of a group.
func offsetsDir(group string) string {
	base := os.Getenv("rocketmq.client.localOffsetStoreDir")
	if base == "" {
		base = filepath.Join(os.Getenv("HOME"), ".rocketmq_client_go")
	}
	return filepath.Join(base, group)
}

// broadcaster identifies a member whose offsets are in a file.
type broadcaster struct{ group, instance string }

// freshOffsets removes the offsets of a member, unless this driver had that member before.
func (d *Driver) freshOffsets(group, instance string) error {
	if !filepath.IsLocal(group) || strings.ContainsRune(group, filepath.Separator) {
		return fmt.Errorf("group name %q is not a valid name for the client's offset directory", group)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	who := broadcaster{group, instance}
	if d.broadcasters[who] {
		return nil
	}
	if err := who.removeOffsets(); err != nil {
		return fmt.Errorf("removing offsets of an earlier run: %w", err)
	}
	d.broadcasters[who] = true
	return nil
}

// removeOffsets removes the member's directory, which is named IP@instance.
func (b broadcaster) removeOffsets() error {
	dir := offsetsDir(b.group)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "@"+b.instance) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	_ = os.Remove(dir) // fails if other members have files in it
	return err
}

// Close removes the offset files of broadcast consumers. Close all producers and consumers
// before: each has a client of its own.
func (d *Driver) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	for who := range d.broadcasters {
		err = errors.Join(err, who.removeOffsets())
	}
	clear(d.broadcasters)
	return err
}
