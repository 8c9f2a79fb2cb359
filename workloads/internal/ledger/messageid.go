package ledger

import (
	"strings"

	"rmqbench/workloads/driver"
)

// A message must be delivered with the ID that its producer got. The client or the broker chooses that
// ID, so the message's identity cannot have a checksum of it. The journal therefore remembers the IDs of
// its latest messages, from the acknowledgement or from a delivery, whichever comes first, and compares
// the other with it. A message is not compared if it is older, or if another generator receives it.
// Retries are not compared either, because a client may return a message as a new one, and neither is a
// second stored copy at another offset, to which a broker may have given an ID of its own.

const (
	// rememberedIDs is shared by the producers of a generator, and takes about 1 MiB.
	rememberedIDs    = 1 << 14
	minRememberedIDs = 64
	// maxIDLength exceeds the 56 characters of a unique key with an IPv6 address.
	maxIDLength = 62
)

// idSource says where an ID was seen.
type idSource uint8

const (
	idOfAck idSource = iota + 1
	idOfDelivery
	idReported // the message is already known to have two IDs
)

// seenID is the ID of a message in an acknowledgement or a delivery.
type seenID struct {
	id     string
	offset int64 // -1 if it is not known
	source idSource
}

// idSlot has the ID of the latest message whose sequence number maps to it.
type idSlot struct {
	sequence int64
	offset   int64    // -1 if it is not known
	source   idSource // 0 if the slot is empty
	length   uint8
	id       [maxIDLength]byte
}

// compareAckedIDs compares the IDs of an acknowledged send. The stripe must be locked.
func (j *Journal) compareAckedIDs(stripe *journalStripe, message *driver.Message, result *driver.Result) {
	// Some clients return a single ID for a batch, which is that of none of its messages.
	ids := result.MessageID
	if !result.IsUniqueKey || ids == "" || strings.Count(ids, ",") != message.Messages()-1 {
		return
	}

	producer := &j.producers[message.Producer]
	if producer.ids == nil {
		perGenerator := max(1, len(j.producers)/max(1, j.config.Generators))
		producer.ids = make([]idSlot, max(minRememberedIDs, rememberedIDs/perGenerator))
	}

	for i := range int64(message.Messages()) {
		seen := seenID{offset: -1, source: idOfAck}
		seen.id, ids, _ = strings.Cut(ids, ",")
		if result.Offset >= 0 {
			seen.offset = result.Offset + i
		}
		j.compareID(stripe, message.Producer, message.Sequence+i, seen)
	}
}

// compareID remembers the ID of a message, or compares it with the one from the other source. The stripe
// must be locked.
func (j *Journal) compareID(stripe *journalStripe, producer int, seq int64, seen seenID) {
	slots := j.producers[producer].ids
	if slots == nil {
		return
	}

	slot := &slots[uint64(seq)%uint64(len(slots))]
	id := seen.id[:min(len(seen.id), maxIDLength)]
	isOtherCopy := seen.offset >= 0 && slot.offset >= 0 && seen.offset != slot.offset
	switch {
	case seq < slot.sequence:
		return
	case seq > slot.sequence, slot.source == 0:
		slot.sequence = seq
		slot.offset = seen.offset
		slot.source = seen.source
		slot.length = uint8(copy(slot.id[:], id))
		return
	case slot.source == seen.source, slot.source == idReported, isOtherCopy:
		return
	case string(slot.id[:slot.length]) == id:
		slot.source = idOfAck // the deliveries to further groups are compared too
		return
	}

	delivered := id
	if seen.source == idOfAck {
		delivered = string(slot.id[:slot.length])
	}
	slot.source = idReported

	entry := sendEntry{kind: kindOtherID, producer: int32(producer), sequence: seq, count: 1, location: noLocation}
	stripe.results = append(stripe.results, entry)
	stripe.notes.end(noteOtherID, appendText(stripe.notes.begin(int64(refOf(producer, seq))), delivered))
}
