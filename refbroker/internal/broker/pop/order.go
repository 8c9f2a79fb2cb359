package pop

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// orderInfoTable holds the last ordered pop of each queue, saved in consumerOrderInfo.json (Java: ConsumerOrderInfoManager).
// Slaves do not copy the table: a new master starts at the first unacknowledged message.
type orderInfoTable struct {
	fs        vfs.FS
	path      string
	now       func() time.Time
	exists    func(QueueKey) bool
	onExpired func(QueueKey) // called when a pop's invisible time has run out

	mu     sync.Mutex
	table  map[QueueKey]*protocol.PopOrder
	timers map[QueueKey]*time.Timer
	dirty  bool
	closed bool
}

// orderInfoTTL is how long a pop is remembered, as in Java.
const orderInfoTTL = 24 * time.Hour

func newOrderInfoTable(fs vfs.FS, cfg *config.Config, exists func(QueueKey) bool, onExpired func(QueueKey)) *orderInfoTable {
	return &orderInfoTable{
		fs:        fs,
		path:      orderInfoPath(cfg),
		now:       time.Now,
		exists:    exists,
		onExpired: onExpired,
		table:     map[QueueKey]*protocol.PopOrder{},
		timers:    map[QueueKey]*time.Timer{},
	}
}

// isBlocked reports whether the queue's last pop has messages that are unacknowledged and still invisible. There are two
// exceptions. A repetition of the same attempt is not blocked. And a pop whose messages all precede at, the group's offset,
// blocks nothing: those messages were acknowledged on another master, or after the file was saved.
func (o *orderInfoTable) isBlocked(k QueueKey, attempt string, at int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	p := o.table[k]
	if p == nil {
		return false
	}

	isPassed := p.Offset(len(p.Offsets)-1) < at
	isSameAttempt := attempt != "" && p.AttemptID == attempt
	return !isPassed && !isSameAttempt && o.blockedUntil(p) > o.now().UnixMilli()
}

// blockedUntil returns when the last unacknowledged message is redelivered, ms, or 0 if all
// are acknowledged. The caller holds mu.
func (o *orderInfoTable) blockedUntil(p *protocol.PopOrder) int64 {
	var last int64
	for i := range p.Offsets {
		if p.Acked&(1<<i) == 0 {
			last = max(last, p.Visible(i))
		}
	}
	return last
}

// recordPop records a pop, and appends its orderCountInfo to text: an entry for each redelivered message, and an entry with the
// smallest count, for clients that read only this entry.
func (o *orderInfoTable) recordPop(
	k QueueKey, h *protocol.PopMessageRequestHeader, popTime int64, offsets []int64, text []byte,
) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()

	old := o.table[k]
	p := &protocol.PopOrder{
		AttemptID:     strings.Clone(h.AttemptID),
		InvisibleTime: h.InvisibleTime,
		LastConsume:   o.now().UnixMilli(),
		PopTime:       popTime,
		Offsets:       slices.Clone(offsets),
	}

	for i := range p.Offsets[1:] {
		p.Offsets[i+1] -= p.Offsets[0]
	}

	if old != nil {
		p.Delivered = deliveryCounts(old, p)
	}

	o.table[k] = p
	o.dirty = true
	o.armTimer(k, p)
	return appendDeliveryCounts(text, k, p)
}

// deliveryCounts returns how often the messages of p were delivered before, by offset. A repeated attempt counts once, and a
// suspended delivery does not count.
func deliveryCounts(old, p *protocol.PopOrder) map[int64]int32 {
	if old.AttemptID != "" && old.AttemptID == p.AttemptID {
		return old.Delivered
	}

	count := map[int64]int32{}
	for i := range p.Offsets {
		for j := range old.Offsets {
			if at := p.Offset(i); at == old.Offset(j) {
				count[at] = old.Delivered[at] + 1 - int32(old.Suspended>>j&1)
			}
		}
	}

	return count
}

func appendDeliveryCounts(text []byte, k QueueKey, p *protocol.PopOrder) []byte {
	var first int32
	for i := range p.Offsets {
		at := p.Offset(i)
		n := p.Delivered[at]
		if i == 0 || n < first {
			first = n
		}

		if n > 0 {
			if len(text) > 0 {
				text = append(text, ';')
			}
			text = appendNumber(append(text, "0 qo"...), 0, int64(k.Queue)) // 0: not from a retry topic
			text = appendNumber(appendNumber(text, '%', at), ' ', int64(n))
		}
	}

	return appendNumber(appendPopQueue(text, protocol.PopNormal, k.Queue), ' ', int64(first))
}

// Results of ack that are not an offset.
const (
	orderUnknown int64 = -1 // the message is not part of the last pop
	orderStale   int64 = -2 // the message was popped again since
)

// ack acknowledges a message, and returns the offset of the first unacknowledged message. at is the group's offset so far.
func (o *orderInfoTable) ack(k QueueKey, offset, popTime, at int64) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()

	p := o.table[k]
	switch {
	case p == nil || p.PopTime < popTime: // the message was popped from another master, or after the file was saved
		o.remove(k)
		if offset == at {
			return at + 1
		}
		return at // earlier messages may be unacknowledged; this message is redelivered with them
	case p.PopTime > popTime:
		return orderStale
	}

	next := p.Offset(len(p.Offsets)-1) + 1
	found := false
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
	o.armTimer(k, p)
	return next
}

// setVisibleTime makes a message visible again at the time at, in ms. With suspend, the redelivery does not count as another
// attempt.
func (o *orderInfoTable) setVisibleTime(k QueueKey, offset, popTime, at int64, suspend bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	p := o.table[k]
	if p == nil || p.PopTime != popTime {
		return
	}

	for i := range p.Offsets {
		if p.Offset(i) != offset {
			continue
		}
		if p.NextVisible == nil {
			p.NextVisible = map[int64]int64{}
		}

		p.NextVisible[offset] = at
		o.dirty = true
		p.Suspended &^= 1 << i
		if suspend {
			p.Suspended |= 1 << i
		}

		o.armTimer(k, p)
	}
}

// forget removes the last pop of a queue, so that the next pop starts at the group's offset.
func (o *orderInfoTable) forget(k QueueKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.remove(k)
}

// drop removes the last pops of the queues that match.
func (o *orderInfoTable) drop(match func(protocol.TopicGroup) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for k := range o.table {
		if match(k.TopicGroup) {
			o.remove(k)
		}
	}
}

func (o *orderInfoTable) remove(k QueueKey) {
	if o.table[k] != nil {
		delete(o.table, k)
		o.dirty = true
	}
	if t := o.timers[k]; t != nil {
		t.Stop()
		delete(o.timers, k)
	}
}

// armTimer schedules onExpired for the time when the queue is no longer blocked. The caller holds mu.
func (o *orderInfoTable) armTimer(k QueueKey, p *protocol.PopOrder) {
	if t := o.timers[k]; t != nil {
		t.Stop()
		delete(o.timers, k)
	}
	if left := o.blockedUntil(p) - o.now().UnixMilli(); left > 0 && !o.closed {
		o.timers[k] = time.AfterFunc(protocol.Millis(left), func() { o.onExpired(k) })
	}
}

// close ends the timers.
func (o *orderInfoTable) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for _, t := range o.timers {
		t.Stop()
	}
}

// clean removes old pops, and the pops of queues that no longer exist.
func (o *orderInfoTable) clean() {
	o.mu.Lock()
	keys := slices.Collect(maps.Keys(o.table))
	o.mu.Unlock()

	limit := o.now().Add(-orderInfoTTL).UnixMilli()
	for _, k := range keys {
		exists := o.exists(k)
		o.mu.Lock()
		if p := o.table[k]; p != nil && (!exists || p.LastConsume < limit) {
			o.remove(k)
		}
		o.mu.Unlock()
	}
}

func (o *orderInfoTable) save() error {
	return jsonfile.SaveIfDirty(&o.mu, &o.dirty, func() error { return jsonfile.Save(o.fs, o.path, o.snapshot()) })
}

// snapshot returns the content of the file.
func (o *orderInfoTable) snapshot() *protocol.PopOrderTable {
	f := &protocol.PopOrderTable{Table: map[string]map[int32]*protocol.PopOrder{}}
	for k, p := range task.RangeLocked(&o.mu, o.table) {
		queues := f.Table[k.String()]
		if queues == nil {
			queues = map[int32]*protocol.PopOrder{}
			f.Table[k.String()] = queues
		}
		now := *p
		now.NextVisible = maps.Clone(p.NextVisible)
		queues[k.Queue] = &now
	}

	return f
}

// LoadOrderInfo reads consumerOrderInfo.json. It needs no store, so that a damaged file stops the start before
// recovery.
func LoadOrderInfo(fs vfs.FS, cfg *config.Config, log *slog.Logger) (saved protocol.PopOrderTable, err error) {
	err = jsonfile.Load(fs, log, orderInfoPath(cfg), func(f *protocol.PopOrderTable) { saved = *f })
	return saved, err
}

func orderInfoPath(cfg *config.Config) string {
	return filepath.Join(cfg.ConfigDir(), "consumerOrderInfo.json")
}

func (o *orderInfoTable) restore(f *protocol.PopOrderTable) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for name, queues := range f.Table {
		key, ok := protocol.ParseTopicGroup(name)
		for queue, p := range queues {
			if ok && p != nil && len(p.Offsets) > 0 && len(p.Offsets) <= 64 {
				k := QueueKey{key, queue}
				o.table[k] = p
				o.armTimer(k, p)
			}
		}
	}
}
