package timer

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"sync"
	"unicode/utf16"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Counts is a file of numbers by topic, as config/timermetrics (RocketMQ's
// TimerMetrics: how many messages wait for their time) and
// config/transactionMetrics are: one line of JSON, {"dataVersion":…,
// "timingCount":{"T":{"count":1,"timeStamp":…}}}.
type Counts struct {
	fs    vfs.FS
	path  string
	field string

	mu      sync.Mutex
	version protocol.DataVersion
	table   map[string]Count
	dirty   bool
}

// Count is the number of one topic.
type Count struct {
	Count     int64 `json:"count"`
	TimeStamp int64 `json:"timeStamp"` // of the last change, ms
}

// OpenCounts reads a file, whose table has the name field, or its backup. An
// error says that neither can be read; the counts are empty then, and can be used.
func OpenCounts(fsys vfs.FS, path, field string) (*Counts, error) {
	c := &Counts{fs: fsys, path: path, field: field, table: map[string]Count{}}
	err := jsonfile.LoadBytes(fsys, path, func(b []byte) (err error) {
		version, table, err := c.parse(b)
		if err == nil {
			c.version, c.table = version, table
		}
		return err
	})
	return c, err
}

func (c *Counts) parse(b []byte) (version protocol.DataVersion, table map[string]Count, err error) {
	var parts map[string]json.RawMessage
	if err := protocol.Unmarshal(b, &parts); err != nil {
		return version, nil, err
	}
	table = map[string]Count{}
	for name, into := range map[string]any{"dataVersion": &version, c.field: &table} {
		if text := parts[name]; text != nil {
			if err := protocol.Unmarshal(text, into); err != nil {
				return version, nil, err
			}
		}
	}
	if table == nil { // of a file that says null
		table = map[string]Count{}
	}
	return version, table, nil
}

func (c *Counts) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.table)
}

// Add changes the number of a topic at now, ms.
func (c *Counts) Add(topic string, n, now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, ok := c.table[topic]
	if !ok {
		topic = strings.Clone(topic) // it may be part of a request or a record
	}
	c.table[topic] = Count{Count: old.Count + n, TimeStamp: now}
	c.version.Next(0, now)
	c.dirty = true
}

// Get returns the number of a topic.
func (c *Counts) Get(topic string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table[topic].Count
}

// All returns the numbers of all topics.
func (c *Counts) All() map[string]Count {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.table)
}

// JSON returns the numbers as the file has them.
func (c *Counts) JSON() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := protocol.AppendJSON([]byte(`{"dataVersion":`), &c.version)
	b = append(append(append(b, `,"`...), c.field...), `":`...)
	return append(protocol.AppendJSON(b, c.table), '}')
}

// Save writes the file if anything changed.
func (c *Counts) Save() error {
	return jsonfile.SaveIfDirty(&c.mu, &c.dirty, func() error { return jsonfile.SaveBytes(c.fs, c.path, escape(c.JSON())) })
}

// escape writes what is beyond ASCII as \uXXXX, as Java does here.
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

// Replace replaces the numbers by those in another broker's JSON.
func (c *Counts) Replace(text []byte) error {
	version, table, err := c.parse(text)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty = c.dirty || version != c.version
	c.version, c.table = version, table
	return nil
}
