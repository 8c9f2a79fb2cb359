package namesrv

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"sync"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// orderTopics is the namespace with the ordered topics and their configuration.
const orderTopics = "ORDER_TOPIC_CONFIG"

// kvTable holds namespaces, keys and values, and saves them to kvConfig.json (Java: KVConfigManager).
type kvTable struct {
	path string
	log  *slog.Logger

	mu    sync.RWMutex
	table map[string]map[string]string
}

// loadKV reads the file, which need not exist.
func loadKV(path string, log *slog.Logger) (*kvTable, error) {
	k := &kvTable{path: path, log: log, table: map[string]map[string]string{}}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(bytes.TrimSpace(data)) == 0) {
		return k, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read kvConfigPath: %w", err)
	}

	var file protocol.KVConfig
	if err := protocol.Unmarshal(data, &file); err != nil {
		return nil, fmt.Errorf("kvConfigPath %s is not a key-value table; fix it or move it away: %w", path, err)
	}

	for namespace, values := range file.ConfigTable {
		if values != nil {
			k.table[namespace] = values
		}
	}

	return k, nil
}

func (k *kvTable) get(namespace, key string) (string, bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	v, ok := k.table[namespace][key]
	return v, ok
}

// namespace returns a copy of a namespace, or nil if there is none.
func (k *kvTable) namespace(namespace string) map[string]string {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return maps.Clone(k.table[namespace])
}

// put stores a value, unless that would grow the table beyond maxKVBytes.
func (k *kvTable) put(namespace, key, value string) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if growth := k.growth(namespace, key, value); growth > 0 && k.size()+growth > maxKVBytes {
		return errKVLimit
	}
	if k.table[namespace] == nil {
		k.table[namespace] = map[string]string{}
	}

	k.table[namespace][key] = value
	k.save()
	return nil
}

func (k *kvTable) delete(namespace, key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.table[namespace], key)
	k.save()
}

// save writes the file. As in Java, an error is only logged, because the change still
// applies until the process ends.
func (k *kvTable) save() {
	data := protocol.Marshal(&protocol.KVConfig{ConfigTable: k.table})
	if err := conf.Overwrite(k.path, data); err != nil {
		k.log.Error("key-value table not saved", "path", k.path, "err", err)
	}
}
