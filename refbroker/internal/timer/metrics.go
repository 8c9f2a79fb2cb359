package timer

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"unicode/utf16"
	"unique"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Counts is a persistent table of counts by topic, in the format of config/timermetrics (Java: TimerMetrics)
// and config/transactionMetrics: {"dataVersion":…,"timingCount":{"T":{"count":1,"timeStamp":…}}}. It is
// safe for concurrent use.
type Counts struct {
	fs    vfs.FS
	path  string
	field string

	mu      sync.Mutex
	version protocol.DataVersion
	table   map[string]Count
	dirty   bool
}

// Count is the entry of one topic.
type Count struct {
	Count     int64 `json:"count"`
	TimeStamp int64 `json:"timeStamp"` // of the last change, ms
}

// OpenCounts loads a file or its backup; field is the JSON name of the table. If neither can be read, it
// returns the error along with empty, usable counts.
func OpenCounts(fsys vfs.FS, log *slog.Logger, path, field string) (*Counts, error) {
	c := &Counts{fs: fsys, path: path, field: field, table: map[string]Count{}}
	err := jsonfile.LoadBytes(fsys, log, path, c.Replace)
	c.dirty = false
	return c, err
}

func (c *Counts) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.table)
}

// Add adds n to a topic's count at the time now (ms).
func (c *Counts) Add(topic string, n, now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// topic may alias a request or a record, and an assignment also replaces the key of an existing entry.
	c.table[unique.Make(topic).Value()] = Count{Count: c.table[topic].Count + n, TimeStamp: now}
	c.version.Next(0, now)
	c.dirty = true
}

// Get returns a topic's count.
func (c *Counts) Get(topic string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table[topic].Count
}

// All returns a copy of the table.
func (c *Counts) All() map[string]Count {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.table)
}

// JSON returns the table in the file's format.
func (c *Counts) JSON() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := protocol.AppendJSON([]byte(`{"dataVersion":`), &c.version)
	b = fmt.Appendf(b, `,"%s":`, c.field)
	return append(protocol.AppendJSON(b, c.table), '}')
}

// Save writes the file if anything changed.
func (c *Counts) Save() error {
	return jsonfile.SaveIfDirty(&c.mu, &c.dirty, func() error { return jsonfile.SaveBytes(c.fs, c.path, escape(c.JSON())) })
}

// escape encodes non-ASCII characters as \uXXXX, as Java does in this file.
func escape(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for _, r := range string(b) {
		if r < 0x80 {
			out = append(out, byte(r))
			continue
		}
		for _, unit := range utf16.Encode([]rune{r}) {
			out = fmt.Appendf(out, "\\u%04X", unit)
		}
	}

	return out
}

// Replace replaces the counts with those in text, which has the file's format.
func (c *Counts) Replace(text []byte) error {
	var parts map[string]json.RawMessage
	if err := protocol.Unmarshal(text, &parts); err != nil {
		return err
	}

	var version protocol.DataVersion
	var table map[string]Count
	for name, into := range map[string]any{"dataVersion": &version, c.field: &table} {
		if part := parts[name]; part != nil {
			if err := protocol.Unmarshal(part, into); err != nil {
				return err
			}
		}
	}

	if table == nil { // missing or null
		table = map[string]Count{}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.dirty = c.dirty || version != c.version
	c.version = version
	c.table = table
	return nil
}
