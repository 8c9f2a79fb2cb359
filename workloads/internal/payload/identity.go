package payload

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"strings"
	"time"
	"unsafe"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// The identity of a message travels in its body, because message ids made by clients collide. It is binary at the
// body's start or, in a JSON body, in hex as the first member, `{"id":"…"`. If the body is shorter than the identity,
// or is sent verbatim, the identity is in hex in the message's last property, driver.IdentityProperty. Big-endian:
//
//	offset size
//	     0    4  magic "RMQB"
//	     4    8  run
//	    12    1  checksum of tag and keys; see Seal
//	    13    3  producer
//	    16    3  checksum of tag, keys, user properties and topic
//	    19    5  sequence
//	    24    8  intended time, Unix nanoseconds
//	    32    1  flags: 1 never to be delivered, 2 has a Seal, 4 has a message group, 8 has a priority (the high 4 bits)
//	    33    1  phase of the plan
//	    34    6  time that it is due, Unix milliseconds; 0 when it is not delayed
//	    40    4  CRC-32C of the body after the identity
//	    44    4  CRC-32C of the 44 bytes above
const (
	IdentitySize       = workloads.IdentitySize
	IdentityJSONPrefix = `{"id":"`

	hexIdentitySize = 2 * IdentitySize

	offRun      = 4
	offProducer = 12
	offSequence = 16
	offIntended = 24
	offDue      = 32 // flags, phase and time in one number
	offContent  = 40
	offSum      = 44

	producerBits = 24
	producerMask = 1<<producerBits - 1
	sequenceBits = 40
	sequenceMask = 1<<sequenceBits - 1

	flagHidden    = 1 << 56
	flagSealed    = 1 << 57
	flagGroup     = 1 << 58
	flagPriority  = 1 << 59
	priorityShift = 60
	phaseShift    = 48
	dueMask       = 1<<phaseShift - 1
)

const identityMagic = "RMQB"

// Identity identifies one message of one run.
type Identity struct {
	Run      uint64
	Producer int
	Sequence int64
	Intended int64 // Unix nanoseconds
	Phase    uint8 // index in the plan; another shard cannot tell it from Intended after an open-ended phase
	Due      int64 // Unix milliseconds at which a delayed message is due; otherwise 0
	Hidden   bool  // its transaction is rolled back: it must not be delivered
	Seal     Seal
}

// Errors of ReadIdentity, IdentityOf and Origin.Verify.
var (
	ErrNoIdentity = i18n.Errorf("body carries no identity")             // not a message of this tool
	ErrDamaged    = i18n.Errorf("identity does not match its checksum") // a message of this tool, but not known which
	ErrCorrupt    = i18n.Errorf("content does not match its checksum")  // the identity returned is valid
	ErrWrongTopic = i18n.Errorf("the message was sent to another topic")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Stamp writes id into the space at the start of body. The rest of the body must be final,
// because the identity has its checksum. A body too small for an identity is not changed.
func Stamp(body []byte, id Identity) {
	if !isJSON(body) {
		if len(body) >= IdentitySize {
			encodeIdentity(body[:IdentitySize], id, body[IdentitySize:])
		}
		return
	}

	end := len(IdentityJSONPrefix) + hexIdentitySize
	if len(body) < end {
		return
	}

	encodeHex(body[len(IdentityJSONPrefix):end], id, body[end:])
}

// stampItem seals and stamps one message of m. It is for messages of a Builder, which owns the memory of the identity
// property.
func stampItem(m *driver.Message, item *driver.Item, id Identity) {
	id.Seal = newSeal(m, item, id.Sequence)

	last := len(item.Properties) - 1
	if last < 0 || item.Properties[last].Name != driver.IdentityProperty {
		Stamp(item.Body, id)
		return
	}

	encodeHex(aliasBytes(item.Properties[last].Value), id, item.Body)
}

// aliasBytes returns the memory of a string.
func aliasBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// encodeHex writes id in hex to place, which has hexIdentitySize bytes.
func encodeHex(place []byte, id Identity, content []byte) {
	encodeIdentity(place[:IdentitySize], id, content)

	// The bytes are expanded in place. From the end, two digits never reach a byte that is still needed.
	const digits = "0123456789abcdef"
	for i := IdentitySize - 1; i >= 0; i-- {
		b := place[i]
		place[2*i] = digits[b>>4]
		place[2*i+1] = digits[b&15]
	}
}

// encodeIdentity writes id to raw. raw has to be part of the body: an array of its own
// would be allocated on the heap, because it is passed to package crc32.
func encodeIdentity(raw []byte, id Identity, content []byte) {
	// The checksums of the seal share their words with the producer and the sequence number.
	producer := uint32(id.Seal.labels)<<producerBits | uint32(id.Producer)&producerMask
	sequence := uint64(id.Seal.all)<<sequenceBits | uint64(id.Sequence)&sequenceMask

	due := uint64(id.Phase)<<phaseShift | uint64(id.Due)&dueMask
	due |= flagIf(id.Hidden, flagHidden) | flagIf(id.Seal.isSet, flagSealed) | flagIf(id.Seal.hasGroup, flagGroup)
	due |= flagIf(id.Seal.hasPriority, flagPriority) | uint64(id.Seal.priority)<<priorityShift

	copy(raw, identityMagic)
	binary.BigEndian.PutUint64(raw[offRun:], id.Run)
	binary.BigEndian.PutUint32(raw[offProducer:], producer)
	binary.BigEndian.PutUint64(raw[offSequence:], sequence)
	binary.BigEndian.PutUint64(raw[offIntended:], uint64(id.Intended))
	binary.BigEndian.PutUint64(raw[offDue:], due)
	binary.BigEndian.PutUint32(raw[offContent:], crc32.Checksum(content, castagnoli))
	binary.BigEndian.PutUint32(raw[offSum:], crc32.Checksum(raw[:offSum], castagnoli))
}

func flagIf(isSet bool, flag uint64) uint64 {
	if isSet {
		return flag
	}
	return 0
}

// IdentityOf is ReadIdentity for a message of any size. It also returns ErrCorrupt if the tag, the keys, the flag, the
// priority or the message group are not as they were sent. Origin.Verify checks the rest.
func IdentityOf(r *driver.Received) (id Identity, err error) {
	id, err = readIdentityOf(r)
	switch {
	case r.Identity != "" && errors.Is(err, ErrNoIdentity):
		// Only this tool sets the property, so it once held an identity.
		return id, ErrDamaged
	case err == nil && (r.Flag != 0 || !id.Seal.matches(r, id.Sequence)):
		return id, ErrCorrupt
	}
	return id, err
}

func readIdentityOf(r *driver.Received) (Identity, error) {
	if r.Identity == "" {
		return ReadIdentity(r.Body)
	}
	return decodeHex(aliasBytes(r.Identity), r.Body)
}

// SentBy returns the identity of a message, and whether this run sent it. Its content may be corrupt.
func SentBy(run uint64, r *driver.Received) (Identity, bool) {
	id, err := IdentityOf(r)
	isValid := err == nil || errors.Is(err, ErrCorrupt)
	return id, isValid && id.Run == run
}

// ReadIdentity returns the identity in body. With ErrCorrupt the identity is valid as well.
func ReadIdentity(body []byte) (Identity, error) {
	if isJSON(body) {
		end := min(len(body), len(IdentityJSONPrefix)+hexIdentitySize)
		return decodeHex(body[len(IdentityJSONPrefix):end], body[end:])
	}

	if len(body) < IdentitySize || string(body[:len(identityMagic)]) != identityMagic {
		return Identity{}, ErrNoIdentity
	}
	return decodeIdentity(body[:IdentitySize], crc32.Checksum(body[:offSum], castagnoli), body[IdentitySize:])
}

func decodeHex(digits, content []byte) (Identity, error) {
	if len(digits) != hexIdentitySize {
		return Identity{}, ErrNoIdentity
	}

	var raw [IdentitySize]byte
	if _, err := hex.Decode(raw[:], digits); err != nil || string(raw[:len(identityMagic)]) != identityMagic {
		return Identity{}, ErrNoIdentity
	}
	return decodeIdentity(raw[:], identityChecksum(&raw), content)
}

func decodeIdentity(raw []byte, sum uint32, content []byte) (Identity, error) {
	if sum != binary.BigEndian.Uint32(raw[offSum:]) {
		return Identity{}, ErrDamaged
	}

	due := binary.BigEndian.Uint64(raw[offDue:])
	producer := binary.BigEndian.Uint32(raw[offProducer:])
	sequence := binary.BigEndian.Uint64(raw[offSequence:])
	id := Identity{
		Run:      binary.BigEndian.Uint64(raw[offRun:]),
		Producer: int(producer & producerMask),
		Sequence: int64(sequence & sequenceMask),
		Intended: int64(binary.BigEndian.Uint64(raw[offIntended:])),
		Due:      int64(due & dueMask),
		Phase:    uint8(due >> phaseShift),
		Hidden:   due&flagHidden != 0,
		Seal: Seal{
			isSet:       due&flagSealed != 0,
			hasGroup:    due&flagGroup != 0,
			hasPriority: due&flagPriority != 0,
			priority:    uint8(due >> priorityShift),
			labels:      uint8(producer >> producerBits),
			all:         uint32(sequence >> sequenceBits),
		},
	}

	if crc32.Checksum(content, castagnoli) != binary.BigEndian.Uint32(raw[offContent:]) {
		return id, ErrCorrupt
	}

	return id, nil
}

// identityChecksum is the CRC-32C of an identity that is not part of a body. It is computed here
// because an array that is passed to package crc32 is allocated on the heap.
func identityChecksum(raw *[IdentitySize]byte) uint32 {
	sum := ^uint32(0)
	for _, b := range raw[:offSum] {
		sum = castagnoli[byte(sum)^b] ^ sum>>8
	}
	return ^sum
}

func isJSON(body []byte) bool { return bytes.HasPrefix(body, []byte(IdentityJSONPrefix)) }

// StampMessage stamps each message of m. levels is as DelayLevels returns it.
func StampMessage(m *driver.Message, run uint64, levels []time.Duration) {
	id := Identity{
		Run:      run,
		Producer: m.Producer,
		Sequence: m.Sequence,
		Intended: m.Intended.UnixNano(),
		Hidden:   m.RollsBack(),
		Phase:    uint8(m.Phase),
	}
	if due := DueTime(m, levels); !due.IsZero() {
		id.Due = due.UnixMilli()
	}

	if len(m.Batch) == 0 {
		stampItem(m, &driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties}, id)
		return
	}

	for i := range m.Batch {
		id.Intended = m.Intended.UnixNano() - int64(m.Batch[i].Waited)
		stampItem(m, &m.Batch[i], id)
		id.Sequence++
	}
}

// DueTime returns when m should be delivered, or zero if it is not delayed. A delay level counts from the
// intended time. The broker counts from the later arrival, so a message that seems early really is. Like a
// broker, it uses the last level in place of a higher one.
func DueTime(m *driver.Message, levels []time.Duration) time.Time {
	if level := int(m.DelayLevel); level > 0 {
		return m.Intended.Add(levels[min(level, len(levels)-1)])
	}
	return m.DeliverAt
}

// defaultLevels is the default of the broker setting messageDelayLevel.
const defaultLevels = "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h"

// DelayLevels parses the broker setting messageDelayLevel, or its default if text is empty or invalid. The
// result is indexed by level; level 0 is no delay.
func DelayLevels(text string) []time.Duration {
	if text == "" {
		text = defaultLevels
	}

	levels := []time.Duration{0}
	for _, word := range strings.Fields(text) {
		// time.ParseDuration knows no days, so they are parsed as hours and multiplied afterwards.
		days, inDays := strings.CutSuffix(word, "d")
		if inDays {
			word = days + "h"
		}

		delay, err := time.ParseDuration(word)
		if err != nil {
			return DelayLevels("") // Brokers do the same.
		}
		if inDays {
			delay *= 24
		}

		levels = append(levels, delay)
	}

	return levels
}
