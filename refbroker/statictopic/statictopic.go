// Package statictopic has the arithmetic of static topics (RocketMQ's RIP-21).
//
// The queues of a static topic are logical. Their number stays the same when brokers are
// added, and each of them can move to another broker. The broker that a queue is on leads it:
// producers and consumers talk only to that one, in logical offsets. When a queue moves, its
// messages stay where they are. So it has a history of parts, and each part is a physical
// queue of some broker:
//
//	logical offsets    0 … 41         10000 … 10006    20000 …
//	part               broker-a, 3    broker-b, 0      broker-a, 5
//	physical offsets   0 … 41         0 … 6            0 …
//
// A part begins at a round offset, far enough behind the end of the part before it that a
// message that came late does not overlap. While a queue moves, its new part already takes
// messages, although its first offset is not decided yet. Until then, consumers do not get
// these messages.
package statictopic

import (
	"errors"
	"fmt"

	"rmqbench/refbroker/protocol"
)

// Part is a stretch of a logical queue: a physical queue of one broker. Its LogicOffset is -1
// while it is not decided where the part begins.
type Part = protocol.LogicQueueMappingItem

// Logical returns the offset in the logical queue of an offset in part p, or -1 while it is
// not decided where p begins.
func Logical(p *Part, physical int64) int64 {
	if p.LogicOffset < 0 {
		return -1
	}
	return p.LogicOffset + max(physical-p.StartOffset, 0)
}

// Physical returns the offset in part p of an offset in the logical queue. An offset before the
// part, which was in one that is forgotten, counts as the part's first.
func Physical(p *Part, logical int64) int64 { return max(logical-p.LogicOffset, 0) + p.StartOffset }

// History lists the parts of a logical queue, the oldest first.
type History []Part

// Leader returns the name of the broker that leads the queue, "" if there are no parts.
func (h History) Leader() string {
	if len(h) == 0 {
		return ""
	}
	return h[len(h)-1].BrokerName
}

// At returns the part that holds a logical offset. An offset before the first part counts to
// that one, as does one between two parts to the earlier one. At returns nil if it is not
// decided for any part where it begins.
func (h History) At(offset int64) *Part {
	var found *Part
	for i := range h {
		if p := &h[i]; p.LogicOffset >= 0 && (found == nil || p.LogicOffset <= offset) {
			found = p
		}
	}
	return found
}

// Next returns the part after p, or nil if there is none, or if it is not decided where that
// one begins.
func (h History) Next(p *Part) *Part {
	for i := range h {
		if h[i].Gen > p.Gen && h[i].LogicOffset >= 0 {
			return &h[i]
		}
	}
	return nil
}

// Pull is the answer to a pull from a part: the response code, and offsets that are either
// those of the part or logical.
type Pull struct {
	Code           protocol.ResponseCode
	Next, Min, Max int64
}

// Answer returns what to answer to a consumer that has pulled from an offset of part p. asked
// and a are in the part's offsets, the result is in logical ones. A consumer that has all
// messages of a part is told to go on with the next one. So a has to come from a broker that
// lacks no messages of the part.
func (h History) Answer(p *Part, asked int64, a Pull) Pull {
	next := h.Next(p)
	switch {
	case a.Code == protocol.RespSuccess:
	case asked < a.Min && p == h.At(0):
		a.Code, a.Next = protocol.RespPullOffsetMoved, a.Min
	case asked < a.Min:
		a.Code, a.Next = protocol.RespPullRetryImmediately, a.Min
	case asked >= a.Max && next != nil:
		p, a = next, Pull{Code: protocol.RespPullRetryImmediately, Next: next.StartOffset, Min: next.StartOffset, Max: next.StartOffset}
	case asked >= a.Max && p.Gen < h[len(h)-1].Gen:
		a.Code = protocol.RespPullNotFound // the next part cannot be read yet
	}
	return h.Translate(p, a)
}

// Translate returns an answer of part p in logical offsets, and changes nothing else.
func (h History) Translate(p *Part, a Pull) Pull {
	end := max(Logical(p, a.Max), h[len(h)-1].LogicOffset)
	return Pull{Code: a.Code, Next: Logical(p, a.Next), Min: Logical(p, a.Min), Max: end}
}

// Check returns what is impossible about a history, or nil.
func (h History) Check() error {
	for i := range h {
		p := &h[i]
		switch {
		case p.Gen < 0 || p.QueueID < 0 || p.StartOffset < 0:
			return fmt.Errorf("part %d has a negative number: %+v", i, *p)
		case p.EndOffset != -1 && p.EndOffset < p.StartOffset:
			return fmt.Errorf("part %d ends at %d, before its start at %d", i, p.EndOffset, p.StartOffset)
		case i == 0:
		case h[i-1].LogicOffset < 0:
			return fmt.Errorf("it is not decided where part %d begins, although another one follows", i-1)
		case p.Gen <= h[i-1].Gen:
			return fmt.Errorf("part %d is of generation %d, which is not after %d", i, p.Gen, h[i-1].Gen)
		case p.LogicOffset >= 0 && p.LogicOffset <= Logical(&h[i-1], h[i-1].EndOffset):
			return fmt.Errorf("part %d begins at offset %d, within the one before it", i, p.LogicOffset)
		}
	}
	return nil
}

// errRewritten means that a change would give messages other offsets.
var errRewritten = errors.New("the parts that a queue has cannot be changed")

// continues checks that h may replace an older history. Parts may be added, and the oldest
// ones may be gone, but those in both have to be the same. In the same epoch the last part
// may not change either.
func (h History) continues(old History, sameEpoch bool) error {
	switch {
	case len(old) == 0:
		return nil
	case len(h) == 0:
		return errRewritten
	}
	byGen := map[int32]*Part{}
	for i := range h {
		byGen[h[i].Gen] = &h[i]
	}
	for i := range old {
		was := &old[i]
		is := byGen[was.Gen]
		if is == nil {
			continue
		}
		if is.BrokerName != was.BrokerName || is.QueueID != was.QueueID || is.StartOffset != was.StartOffset ||
			was.LogicOffset >= 0 && is.LogicOffset != was.LogicOffset {
			return fmt.Errorf("%w: %+v became %+v", errRewritten, *was, *is)
		}
	}
	if last := old[len(old)-1].Gen; sameEpoch && h[len(h)-1].Gen != last {
		return fmt.Errorf("%w: another broker leads it, and the epoch is the same", errRewritten)
	}
	return nil
}
