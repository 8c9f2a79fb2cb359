package broker

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// orders are the last pops in order of each queue, with the file consumerOrderInfo.json
// (Java's ConsumerOrderInfoManager). Slaves do not copy it: a new master begins at the
// first message that is not acknowledged.
type orders struct {
	fs     vfs.FS
	path   string
	now    func() time.Time
	exists func(popKey) bool
	free   func(popKey) // called when a pop no longer blocks its queue because its time is over

	mu     sync.Mutex
	table  map[popKey]*protocol.PopOrder
	timers map[popKey]*time.Timer
	dirty  bool
	closed bool
}

// orderLife is how long a pop is remembered, as in Java.
const orderLife = 24 * time.Hour

func newOrders(fs vfs.FS, cfg *Config) *orders {
	return &orders{
		fs: fs, path: filepath.Join(cfg.configDir(), "consumerOrderInfo.json"), now: time.Now,
		exists: func(popKey) bool { return true }, free: func(popKey) {},
		table: map[popKey]*protocol.PopOrder{}, timers: map[popKey]*time.Timer{},
	}
}

// blocked reports whether a queue is blocked by its last pop: messages of it are neither
// acknowledged nor has their time passed. The same attempt may be repeated, and is not
// blocked. A pop before at, the group's offset, does not block: its messages were
// acknowledged at another master, or after the file was written.
func (o *orders) blocked(k popKey, attempt string, at int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.table[k]
	return p != nil && p.Offset(len(p.Offsets)-1) >= at && (attempt == "" || p.AttemptID != attempt) && o.until(p) > o.now().UnixMilli()
}

// until returns when the last unacknowledged message is delivered again, ms, or 0 if all
// are acknowledged. The caller holds mu.
func (o *orders) until(p *protocol.PopOrder) int64 {
	last := int64(0)
	for i := range p.Offsets {
		if p.Acked&(1<<i) == 0 {
			last = max(last, p.Visible(i))
		}
	}
	return last
}

// popped stores a pop, and appends to text how often its messages were delivered before. It
// appends an entry for each such message, and one with the smallest number, for clients
// that read only that.
func (o *orders) popped(k popKey, h *protocol.PopMessageRequestHeader, popTime int64, offsets []int64, text []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	old := o.table[k]
	p := &protocol.PopOrder{
		AttemptID: strings.Clone(h.AttemptID), InvisibleTime: h.InvisibleTime, LastConsume: o.now().UnixMilli(), PopTime: popTime, Offsets: slices.Clone(offsets),
	}
	for i := range p.Offsets[1:] {
		p.Offsets[i+1] -= p.Offsets[0]
	}
	if old != nil {
		p.Delivered = deliveredBefore(old, p)
	}
	o.table[k], o.dirty = p, true
	o.arm(k, p)
	return appendDelivered(text, k, p)
}

// deliveredBefore returns how often the messages of p were delivered before, by offset. A
// repeated attempt counts once.
func deliveredBefore(old, p *protocol.PopOrder) map[int64]int32 {
	if old.AttemptID != "" && old.AttemptID == p.AttemptID {
		return old.Delivered
	}
	count := map[int64]int32{}
	for i := range p.Offsets {
		for j := range old.Offsets {
			if at := p.Offset(i); at == old.Offset(j) {
				count[at] = old.Delivered[at] + 1
			}
		}
	}
	return count
}

func appendDelivered(text []byte, k popKey, p *protocol.PopOrder) []byte {
	least := int32(0)
	for i := range p.Offsets {
		at := p.Offset(i)
		n := p.Delivered[at]
		if i == 0 || n < least {
			least = n
		}
		if n > 0 {
			text = appendNumber(append(appendPopMark(text), " qo"...), 0, int64(k.queue))
			text = appendNumber(appendNumber(text, '%', at), ' ', int64(n))
		}
	}
	return appendNumber(appendPopQueue(text, protocol.PopNormal, k.queue), ' ', int64(least))
}

// appendPopMark begins an entry for a message from the topic itself, not from a retry topic.
func appendPopMark(text []byte) []byte {
	if len(text) > 0 {
		text = append(text, ';')
	}
	return append(text, '0')
}

// Results of ack that are not an offset.
const (
	orderUnknown int64 = -1 // the message is not part of the last pop
	orderOld     int64 = -2 // the message was popped again since
)

// ack acknowledges a message, and returns the offset of the first one that is not
// acknowledged. at is the group's offset so far.
func (o *orders) ack(k popKey, offset, popTime, at int64) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.table[k]
	switch {
	case p == nil || p.PopTime < popTime: // it was popped from another master, or after the file was written
		o.remove(k)
		if offset == at {
			return at + 1
		}
		return at // earlier ones may not be acknowledged; this one is delivered again with them
	case p.PopTime > popTime:
		return orderOld
	}
	next, found := p.Offset(len(p.Offsets)-1)+1, false
	for i := len(p.Offsets) - 1; i >= 0; i-- {
		at := p.Offset(i)
		if at == offset {
			p.Acked |= 1 << i
			found = true
		}
		if p.Acked&(1<<i) == 0 {
			next = at
		}
	}
	if !found {
		return orderUnknown
	}
	o.dirty = true
	o.arm(k, p)
	return next
}

// postpone changes when a message is delivered again, to the time at, ms.
func (o *orders) postpone(k popKey, offset, popTime, at int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.table[k]
	if p == nil || p.PopTime != popTime {
		return
	}
	known := false
	for i := range p.Offsets {
		known = known || p.Offset(i) == offset
	}
	if !known {
		return
	}
	if p.NextVisible == nil {
		p.NextVisible = map[int64]int64{}
	}
	p.NextVisible[offset], o.dirty = at, true
	o.arm(k, p)
}

// forget removes the last pop of a queue, which then continues at the group's offset.
func (o *orders) forget(k popKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.remove(k)
}

// drop removes the last pops of the queues that match.
func (o *orders) drop(match func(offsetKey) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for k := range o.table {
		if match(k.offsetKey) {
			o.remove(k)
		}
	}
}

func (o *orders) remove(k popKey) {
	if o.table[k] != nil {
		delete(o.table, k)
		o.dirty = true
	}
	if t := o.timers[k]; t != nil {
		t.Stop()
		delete(o.timers, k)
	}
}

// arm sets the timer that calls free when the queue is no longer blocked. The caller holds mu.
func (o *orders) arm(k popKey, p *protocol.PopOrder) {
	if t := o.timers[k]; t != nil {
		t.Stop()
		delete(o.timers, k)
	}
	if left := o.until(p) - o.now().UnixMilli(); left > 0 && !o.closed {
		o.timers[k] = time.AfterFunc(protocol.Millis(left), func() { o.free(k) })
	}
}

// close ends the timers.
func (o *orders) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for _, t := range o.timers {
		t.Stop()
	}
}

// clean removes old pops, and those of queues that no longer exist.
func (o *orders) clean() {
	o.mu.Lock()
	keys := make([]popKey, 0, len(o.table))
	for k := range o.table {
		keys = append(keys, k)
	}
	o.mu.Unlock()
	limit := o.now().Add(-orderLife).UnixMilli()
	for _, k := range keys {
		exists := o.exists(k)
		o.mu.Lock()
		if p := o.table[k]; p != nil && (!exists || p.LastConsume < limit) {
			o.remove(k)
		}
		o.mu.Unlock()
	}
}

// save writes the file if something changed.
func (o *orders) save() error {
	return jsonfile.SaveIfDirty(&o.mu, &o.dirty, func() error { return jsonfile.Save(o.fs, o.path, o.file()) })
}

// file returns the content of the file.
func (o *orders) file() *protocol.PopOrderTable {
	f := &protocol.PopOrderTable{Table: map[string]map[int32]*protocol.PopOrder{}}
	for k, p := range task.RangeLocked(&o.mu, o.table) {
		queues := f.Table[k.String()]
		if queues == nil {
			queues = map[int32]*protocol.PopOrder{}
			f.Table[k.String()] = queues
		}
		now := *p
		now.NextVisible = maps.Clone(p.NextVisible)
		queues[k.queue] = &now
	}
	return f
}

// load reads the file.
func (o *orders) load() error {
	return jsonfile.Load(o.fs, o.path, func(f *protocol.PopOrderTable) {
		o.mu.Lock()
		defer o.mu.Unlock()
		for name, queues := range f.Table {
			key, ok := parseOffsetKey(name)
			for queue, p := range queues {
				if ok && p != nil && len(p.Offsets) > 0 && len(p.Offsets) <= 64 {
					k := popKey{key, queue}
					o.table[k] = p
					o.arm(k, p)
				}
			}
		}
	})
}
