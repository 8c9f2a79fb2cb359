package broker

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/refbroker/internal/vfs"
)

// RocksDBSettings are the settings with which Java keeps parts of a broker in RocksDB, in
// place of files. This broker reads only the files, so it refuses them: it would start
// without the topics, offsets or popped messages that the folder has.
type RocksDBSettings struct {
	StoreType            string `conf:"storeType"`                  // defaultRocksDB is refused
	ConfigManagerVersion string `conf:"configManagerVersion"`       // v2 is refused
	PopConsumerKVService bool   `conf:"popConsumerKVServiceEnable"` // refused
}

func defaultRocksDBSettings() RocksDBSettings {
	return RocksDBSettings{StoreType: "default", ConfigManagerVersion: "v1"}
}

// checkRocksDB returns an error for a setting that asks for RocksDB.
func (c *Config) checkRocksDB() error {
	const instead = "in RocksDB, which this broker does not read: run it with Java, or leave the setting out, with another storePathRootDir if Java has written to this one"
	switch {
	case strings.EqualFold(c.StoreType, "defaultRocksDB"):
		return errors.New("storeType is defaultRocksDB: topics, groups, offsets and consume queues are " + instead)
	case strings.EqualFold(c.ConfigManagerVersion, "v2"):
		return errors.New("configManagerVersion is v2: topics, groups and offsets are " + instead)
	case c.PopConsumerKVService:
		return errors.New("popConsumerKVServiceEnable is true: popped messages that nobody has acknowledged are " + instead)
	}
	return nil
}

// checkFolder returns an error if Java keeps the topics of this folder in RocksDB. The settings need
// not say so, for example if they are new. A newer topics.json means that Java has exported the
// topics; an older one is from before they went to RocksDB, which writes CURRENT at each start.
func checkFolder(fsys vfs.FS, dir string) error {
	saved := time.Time{}
	for _, file := range []string{"topics.json", "topics.json.bak"} {
		if info, err := fsys.Stat(filepath.Join(dir, file)); err == nil && info.ModTime().After(saved) {
			saved = info.ModTime()
		}
	}
	for _, name := range []string{"topics", "rdb"} { // of storeType=defaultRocksDB and configManagerVersion=v2
		if info, err := fsys.Stat(filepath.Join(dir, name, "CURRENT")); err == nil && info.ModTime().After(saved) {
			return fmt.Errorf("%w: %s has the topics of a Java broker in RocksDB, which this broker does not read; "+
				"run it with Java, or set storePathRootDir to another folder", vfs.ErrRepairable, filepath.Join(dir, name))
		}
	}
	return nil
}
