package meta

import (
	"log/slog"
	"maps"
	"path/filepath"
	"sync"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Request modes.
const (
	ModePull = "PULL"
	ModePop  = "POP"
)

// RequestModes says for each topic and group whether messages are pulled or popped. Its file is
// messageRequestMode.json.
type RequestModes struct {
	Memory budget.Table

	fs   vfs.FS
	path string
	log  *slog.Logger

	mu    sync.RWMutex
	table map[string]map[string]protocol.MessageRequestMode // topic → group
}

// Get returns the mode that an administrator has set for a group on a topic, if any.
func (m *RequestModes) Get(topic, group string) (protocol.MessageRequestMode, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	mode, ok := m.table[topic][group]
	return mode, ok
}

// Set stores a mode and writes the file. It returns budget.ErrTablesFull if there is no room.
func (m *RequestModes) Set(mode protocol.MessageRequestMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.table[mode.Topic][mode.ConsumerGroup]; !known {
		if err := m.Memory.Admit(SavedPairSize(mode.Topic, mode.ConsumerGroup)); err != nil {
			return err
		}
	}

	if m.table[mode.Topic] == nil {
		m.table[mode.Topic] = map[string]protocol.MessageRequestMode{}
	}

	m.table[mode.Topic][mode.ConsumerGroup] = mode
	return m.save()
}

// measure updates Memory. The caller holds mu.
func (m *RequestModes) measure() {
	size := 0
	for topic, groups := range m.table {
		for group := range groups {
			size += SavedPairSize(topic, group)
		}
	}
	m.Memory.Set(size)
}

// save writes the file. The caller holds mu.
func (m *RequestModes) save() error {
	m.measure()
	return jsonfile.Save(m.fs, m.path, &protocol.MessageRequestModeTable{MessageRequestModeMap: m.table})
}

func (m *RequestModes) load() error {
	defer m.measure()
	return jsonfile.Load(m.fs, m.log, m.path, func(f *protocol.MessageRequestModeTable) {
		if f.MessageRequestModeMap != nil {
			m.table = f.MessageRequestModeMap
		}
	})
}

// SyncFromMaster replaces the table by the master's.
func (m *RequestModes) SyncFromMaster(f *protocol.MessageRequestModeTable) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f.MessageRequestModeMap == nil || maps.EqualFunc(m.table, f.MessageRequestModeMap, maps.Equal) {
		return
	}
	m.table = f.MessageRequestModeMap
	LogUnsaved(m.log, "request modes", m.save())
}

func newRequestModes(fs vfs.FS, cfg *config.Config, log *slog.Logger) *RequestModes {
	return &RequestModes{
		fs:    fs,
		path:  filepath.Join(cfg.ConfigDir(), "messageRequestMode.json"),
		log:   log,
		table: map[string]map[string]protocol.MessageRequestMode{},
	}
}

// JSON returns the table as the body for GET_ALL_MESSAGE_REQUEST_MODE.
func (m *RequestModes) JSON() []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return protocol.Marshal(&protocol.MessageRequestModeTable{MessageRequestModeMap: m.table})
}
