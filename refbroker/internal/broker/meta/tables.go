package meta

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Tables are the broker's persistent tables.
type Tables struct {
	Topics  *Topics
	Groups  *Groups
	Offsets *Offsets
	Filters *Filters
	Modes   *RequestModes
}

// New returns tables that hold only the system topics and groups; call Load to read the files.
// onTopicChange is called with the topics that the name servers must learn of, and must not block.
func New(fs vfs.FS, cfg func() *config.Config, log *slog.Logger, onTopicChange func(names ...string)) (*Tables, error) {
	filters, err := newConsumerFilters(fs, cfg, log)
	if err != nil {
		return nil, err
	}
	topics := newTopics(fs, cfg, log, onTopicChange)
	return &Tables{topics, newGroups(fs, cfg, log), newOffsets(fs, cfg()), filters, newRequestModes(fs, cfg(), log)}, nil
}

// Load creates the config directory if necessary, and reads the tables from it. A missing file is not an error.
func (t *Tables) Load() error {
	fs := t.Topics.fs
	dir := t.Topics.cfg().ConfigDir()
	if err := fs.MkdirAll(dir); err != nil {
		return err
	}
	if err := checkNoRocksDB(fs, dir); err != nil {
		return err
	}

	return errors.Join(t.Topics.load(), t.Groups.load(), t.Offsets.load(t.Topics.log), t.Modes.load(), t.Filters.load())
}

// LogUnsaved logs a non-nil err as a failure to save a file. what names the file's content, in the plural.
func LogUnsaved(log *slog.Logger, what string, err error) {
	if err != nil {
		log.Error(what+" are not saved", "err", err)
	}
}

// checkNoRocksDB returns an error if Java keeps this directory's topics in RocksDB, even if the config no longer says so.
// RocksDB rewrites its file CURRENT at each start. A topics.json that is newer than CURRENT means that Java has exported the
// topics; an older topics.json predates the move to RocksDB.
func checkNoRocksDB(fsys vfs.FS, dir string) error {
	var saved time.Time
	for _, file := range []string{"topics.json", "topics.json.bak"} {
		if info, err := fsys.Stat(filepath.Join(dir, file)); err == nil && info.ModTime().After(saved) {
			saved = info.ModTime()
		}
	}

	for _, name := range []string{"topics", "rdb"} { // of storeType=defaultRocksDB and configManagerVersion=v2
		if info, err := fsys.Stat(filepath.Join(dir, name, "CURRENT")); err == nil && info.ModTime().After(saved) {
			return fmt.Errorf("%w: %s has the topics of a Java broker in RocksDB, which this broker does not read; "+
				"run it with Java, or set storePathRootDir to another directory", vfs.ErrRepairable, filepath.Join(dir, name))
		}
	}

	return nil
}

// CanStartAtZero reports whether a new group may start at offset 0 of a queue. This is allowed if the first message is still
// there, and recent enough to be in memory.
func CanStartAtZero(s *store.Store, topic string, queue int32) bool {
	if s.MinOffset(topic, queue) > 0 {
		return false
	}
	phys, _, _, ok := s.ConsumeQueueUnit(topic, queue, 0)
	return !ok || s.InMemory(phys)
}

// PageSize limits the entries of a page. Slaves copy topics and groups in pages, because a frame holds only
// about 80,000 topics. The fields and rules are those of Java after 5.3.3; older brokers request and send the
// whole table.
const PageSize = 10_000

// Page returns the requested page of a table, in the order of its keys, or the whole table if h names no page.
// If the table no longer has the version of the earlier pages, it returns the first page.
func Page[V any](h protocol.GetAllTopicConfigRequestHeader, version protocol.DataVersion, table map[string]V) map[string]V {
	if !h.Seq.Set {
		return table
	}

	first := int(h.Seq.Value)
	limit := int(h.MaxNum.Or(PageSize))
	var begun protocol.DataVersion
	if err := protocol.UnmarshalRequest([]byte(h.DataVersion), &begun); err != nil || begun != version {
		first = 0
	}

	total := len(table)
	first = min(max(first, 0), total)
	end := min(first+min(max(limit, 1), PageSize), total)
	if end == total-1 {
		end = total // Java's slaves do not request a last page of one entry
	}

	page := make(map[string]V, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		page[name] = table[name]
	}

	return page
}

// Versions holds the data version of a table of topics or groups and, for topics, the version of the static mappings.
type Versions struct {
	Data    protocol.DataVersion  `json:"dataVersion"`
	Mapping *protocol.DataVersion `json:"mappingDataVersion"`
}
