package main

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/internal/payload"
)

// probeKeyPrefix marks the messages with which a run checks, after its load, that the target still serves. They are in no
// result of the run, so the target acknowledges them without counting them.
const probeKeyPrefix = "probe-"

// pendingSend is a send that has not been processed yet.
type pendingSend struct {
	r         *remoting.Request
	at        time.Duration // since the first send
	releaseAt time.Time
}

// pendingSwap is a message that waits to be swapped with the next one of its key.
type pendingSwap struct {
	offset int64
	m      protocol.Message
}

// send processes a send at once, or queues it while the fault holds it. Sends never overtake each other.
func (t *target) send(r *remoting.Request) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	if t.firstSend.IsZero() {
		t.firstSend = now
	}

	w := &pendingSend{r: r, at: now.Sub(t.firstSend)}
	var hold time.Duration
	if t.fault.hold != nil {
		hold = t.fault.hold(w.at)
	}
	if hold <= 0 && len(t.heldSends) == 0 {
		t.process(w)
		return
	}

	w.releaseAt = now.Add(hold)
	t.heldSends = append(t.heldSends, w)
	if len(t.heldSends) == 1 {
		t.after(hold, t.serveHeldSends)
	}
}

// serveHeldSends processes the sends that are due, and schedules itself for the next one.
func (t *target) serveHeldSends() {
	for ; len(t.heldSends) > 0; t.heldSends = t.heldSends[1:] {
		if wait := time.Until(t.heldSends[0].releaseAt); wait > 0 {
			t.after(wait, t.serveHeldSends)
			return
		}
		t.process(t.heldSends[0])
	}
}

// process stores and acknowledges a send, unless the fault applies to it.
func (t *target) process(w *pendingSend) {
	var h protocol.SendMessageRequestHeader
	if w.r.FailOn(h.DecodeOf(w.r.Code, w.r.Fields)) {
		return
	}
	if n := len(t.topics[h.Topic]); h.QueueID < 0 && n > 0 { // the proxy leaves the choice to the broker
		h.QueueID = int32(t.truth.Sends % n)
	}
	q := t.queue(h.Topic, h.QueueID)
	if q == nil {
		w.r.Error(protocol.RespTopicNotExist, "no such queue")
		return
	}
	if t.isClosed != nil && t.isClosed(h.Topic, h.QueueID) {
		w.r.Error(rejectionCode, rejectionRemark)
		return
	}
	if key, _ := protocol.Property(h.Properties, protocol.PropKeys); strings.HasPrefix(key, probeKeyPrefix) {
		w.replyUnrecorded(q, 0)
		return
	}

	defer t.servePolls()
	m := protocol.Message{
		Body:          bytes.Clone(w.r.Body),
		Properties:    strings.Clone(h.Properties),
		BornTimestamp: h.BornTimestamp,
		SysFlag:       h.SysFlag,
		Flag:          h.Flag,
	}
	id, ours := messageOf(m.Body)
	t.arrived[id]++
	if ours && t.arrived[id] > 1 {
		t.truth.Resends++
	} else {
		t.truth.Sends++
	}
	if ours && t.fault.chosen(id) {
		t.applyFault(w, q, m, id)
		return
	}
	if !t.postpone(w, q, m, 0) {
		w.reply(q, t.store(q, m))
	}
}

// reply acknowledges a send and adds it to the history.
func (w *pendingSend) reply(q *queue, offset int64) {
	q.history.acked = append(q.history.acked, entryOf(w.r.Body, offset))
	w.replyUnrecorded(q, offset)
}

// replyUnrecorded acknowledges a send whose offset is not in q.
func (w *pendingSend) replyUnrecorded(q *queue, offset int64) {
	w.r.Reply(protocol.NewResponse(&protocol.SendMessageResponseHeader{
		StoreHost:      host,
		PhysicalOffset: offset<<16 | int64(q.number),
		QueueID:        q.number,
		QueueOffset:    offset,
		TraceOn:        true,
	}))
}

// store appends a message, or completes the pending swap of its key.
func (t *target) store(q *queue, m protocol.Message) int64 {
	key := swapKey(q, &m)
	s := t.swaps[key]
	if s == nil {
		return q.append(m)
	}

	delete(t.swaps, key)
	offset := q.reserve()
	q.fill(s.offset, m, false)
	q.fill(offset, s.m, false)
	return offset
}

func swapKey(q *queue, m *protocol.Message) string {
	key, _ := protocol.Property(m.Properties, protocol.PropKeys)
	return fmt.Sprintf("%s|%d|%s", q.topic, q.number, key)
}

// applyFault applies the fault to a message.
func (t *target) applyFault(w *pendingSend, q *queue, m protocol.Message, id message) {
	switch t.fault.anomaly {
	case swap:
		if t.swaps[swapKey(q, &m)] != nil { // it is the other half of a swap
			w.reply(q, t.store(q, m))
			return
		}
		s := &pendingSwap{offset: q.reserve(), m: m}
		t.swaps[swapKey(q, &m)] = s
		w.reply(q, s.offset)
	case lose:
		offset := q.reserve()
		q.fill(offset, m, true)
		w.reply(q, offset)
	case misreport:
		w.reply(q, t.store(q, m)+misreportBy)
	case overwrite:
		w.reply(q, int64(len(q.slots)))
	case overtake, vanish:
		offset := q.reserve()
		q.slots[offset].late = t.fault.anomaly == overtake
		q.slots[offset].once = t.fault.anomaly == vanish
		q.fill(offset, m, false)
		w.reply(q, offset)
	case loseAck:
		t.store(q, m)
		w.r.Ignore()
	case duplicate:
		w.reply(q, t.storeTwice(q, m, len(t.truth.Planted)%2 == 1))
	case corrupt:
		m.Body[payload.IdentitySize+(len(m.Body)-payload.IdentitySize)/2] ^= 0x10
		w.reply(q, t.store(q, m))
	case reject:
		w.r.Error(rejectionCode, rejectionRemark)
	case shift:
		if !t.postpone(w, q, m, t.fault.shift) {
			w.reply(q, t.store(q, m))
			return // not delayed, so nothing was planted
		}
	}

	t.truth.plant(id, w.at)
}

// storeTwice stores a message twice, the second time at once or a second later.
func (t *target) storeTwice(q *queue, m protocol.Message, later bool) int64 {
	offset := t.store(q, m)
	if later {
		t.after(time.Second, func() { q.append(m) })
	} else {
		q.append(m)
	}
	return offset
}

// after calls f with t.mu held, after d, and then serves the held polls.
func (t *target) after(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		f()
		t.servePolls()
	})
}

var delayLevels = payload.DelayLevels("")

// postpone acknowledges a delayed message and stores it miss after it is due. It returns false for any other message.
func (t *target) postpone(w *pendingSend, q *queue, m protocol.Message, miss time.Duration) bool {
	due, delayed := dueIn(m.Properties, time.Now())
	if !delayed {
		return false
	}

	t.truth.Delayed++
	w.replyUnrecorded(q, int64(t.truth.Delayed-1)) // its offset in the schedule topic

	for _, name := range []string{
		protocol.PropDelay, protocol.PropTimerDeliverMs, protocol.PropTimerDelayMs, protocol.PropTimerDelaySec,
	} {
		m.Properties = protocol.RemoveProperty(m.Properties, name)
	}

	t.after(due+miss, func() { t.store(q, m) })
	return true
}

// dueIn returns the delay that a message's properties specify, if any.
func dueIn(properties string, now time.Time) (due time.Duration, delayed bool) {
	value := func(name string) int64 {
		text, _ := protocol.Property(properties, name)
		n, _ := strconv.ParseInt(text, 10, 64) // an invalid number means no delay
		return n
	}
	if level := value(protocol.PropDelay); level > 0 {
		return delayLevels[min(int(level), len(delayLevels)-1)], true
	}
	if at := value(protocol.PropTimerDeliverMs); at > 0 {
		return time.UnixMilli(at).Sub(now), true
	}
	if d := time.Duration(value(protocol.PropTimerDelayMs)) * time.Millisecond; d > 0 {
		return d, true
	}

	d := time.Duration(value(protocol.PropTimerDelaySec)) * time.Second
	return d, d > 0
}

// anomaly is what the target does wrong with a chosen message.
type anomaly uint8

const (
	noAnomaly anomaly = iota
	lose              // acknowledge, give it an offset, never deliver it
	loseAck           // store and deliver, never respond
	duplicate         // store twice; every other copy is stored a second later
	swap              // swap it with the next message of its key
	corrupt           // flip a bit of the content after the identity
	reject            // reject it
	shift             // deliver a delayed message early or late
	misreport         // acknowledge it with an offset that is not its own
	overwrite         // acknowledge it with the offset that the next message gets as well, and never store it
	overtake          // deliver it after the next message of its queue
	vanish            // deliver it once, and then drop it from its queue
)

// misreportBy is what misreport adds to an offset. No queue gets that long.
const misreportBy = 1_000_000

// The response to a rejected send.
const (
	rejectionCode   = 2
	rejectionKind   = "[TIMEOUT_CLEAN_QUEUE]"
	rejectionRemark = rejectionKind + "broker busy, start flow control for a while, period in queue: 203ms, size of queue: 317"
)

// A fault is what is planted into one run. Times count from the first send.
type fault struct {
	hold func(at time.Duration) time.Duration // how long a send that arrives at a time is held; may be nil

	anomaly     anomaly
	every       int64         // every nth message of each producer; 1: all
	first, last int64         // only these sequence numbers; last 0: up to the end
	shift       time.Duration // for shift: later, or earlier if negative
}

// chosen reports whether the fault applies to a message. The choice is by sequence number, not by
// time, so that it is the same on a machine that stalls.
func (f *fault) chosen(id message) bool {
	inRange := id.Sequence >= f.first && (f.last == 0 || id.Sequence <= f.last)
	return f.anomaly != noAnomaly && inRange && id.Sequence%f.every == f.every-1
}

// stall holds all sends for length, at start and every period after it; a period of 0 means once.
func stall(start, length, period time.Duration) func(time.Duration) time.Duration {
	return func(at time.Duration) time.Duration {
		into := at - start
		if into < 0 {
			return 0
		}
		if period > 0 {
			into %= period
		}
		return max(0, length-into)
	}
}

// slowStart holds the first send for peak, and later ones for linearly less, down to 0 after length. peak must
// be less than length, or responses would overtake each other.
func slowStart(peak, length time.Duration) func(time.Duration) time.Duration {
	return func(at time.Duration) time.Duration {
		return max(0, peak-time.Duration(float64(peak)*float64(at)/float64(length)))
	}
}

// percentile calculates the percentile q (0…100) of a constant-rate run of duration whole, whose latency
// falls linearly from peak to 0 during length and is 0 otherwise.
//
// The share of messages with a latency above x is (peak − x)/peak · length/whole, and the percentile is the
// x at which that is 1 − q/100:
//
//	x = peak · (1 − (1 − q/100) · whole/length).
//
// A stall of S in each period P has peak = length = S, so x = S − (1 − q/100) · P. With S = 500 ms and P =
// 5 s, p99.9 is 495 ms and p99 is 450 ms, plus the latency without a stall.
func percentile(q float64, peak, length, whole time.Duration) time.Duration {
	share := 1 - q/100
	return time.Duration(math.Max(0, float64(peak)*(1-share*float64(whole)/float64(length))))
}

// message identifies one message of a run.
type message struct {
	Producer int
	Sequence int64
}

func (m message) compare(o message) int {
	return cmp.Or(cmp.Compare(m.Producer, o.Producer), cmp.Compare(m.Sequence, o.Sequence))
}

func messageOf(body []byte) (m message, ok bool) {
	id, err := payload.ReadIdentity(body)
	return message{id.Producer, id.Sequence}, err == nil
}

// groundTruth is the target's own record, against which a report is checked.
type groundTruth struct {
	Sends     int           // messages that reached the target
	Resends   int           // further attempts to send them
	Planted   []message     // messages that the fault was applied to
	Attempts  int           // how often it was applied: to each attempt to send one of them
	First     time.Duration // times of the first and the last of them
	Last      time.Duration
	Delayed   int       // delayed messages
	Reordered []message // stored after a later message of their key, by the fault or by the client

	Anomalies map[string][]position // sorted, by consistency check
}

func (b *groundTruth) plant(id message, at time.Duration) {
	if len(b.Planted) == 0 {
		b.First = at
	}
	b.Last = at
	b.Attempts++
	if !slices.Contains(b.Planted, id) {
		b.Planted = append(b.Planted, id)
	}
}

func sorted(list []message) []message {
	return slices.SortedFunc(slices.Values(list), message.compare)
}
