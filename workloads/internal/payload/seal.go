package payload

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

// Seal is the part of an identity that describes what a message carries besides its body. The zero Seal describes
// nothing, so that only the body is checked.
//
// A Seal covers only what the producer has set, because brokers and clients add properties of their own. Its checksums
// are short, but they depend on the sequence number, so a change that goes unnoticed in one message is found in others.
type Seal struct {
	isSet       bool
	hasGroup    bool // the key is also the message group
	hasPriority bool
	priority    uint8
	// labels is a checksum of tag and keys, which a run without the sender's plan can verify.
	labels uint8
	// all is a checksum of tag, keys and user properties, plus the index of the topic. The sum lets a receiver tell a
	// message of another topic from one that was changed.
	all uint32
}

const sealMask = 1<<24 - 1 // of Seal.all

// newSeal returns the seal of one message of m.
func newSeal(m *driver.Message, item *driver.Item, sequence int64) Seal {
	labels := hashLabels(sequence, item.Tag, item.Key)
	sum := labels
	for _, p := range item.Properties {
		if p.Name != driver.IdentityProperty {
			sum += hashProperty(labels, p.Name, p.Value)
		}
	}

	seal := Seal{isSet: true, labels: uint8(labels >> 56), all: (uint32(sum) + uint32(m.TopicIndex)) & sealMask}

	// A message has only one type in the gRPC protocol, and the messages of a batch have none.
	isPlain := m.Transaction == driver.TxNone && !m.IsDelayed() && len(m.Batch) == 0
	if isPlain && m.HasPriority {
		seal.hasPriority = true
		seal.priority = m.Priority
	}
	seal.hasGroup = isPlain && m.FIFO && !m.HasPriority
	return seal
}

// matches reports whether tag, keys, priority and message group are as they were sent.
func (s *Seal) matches(r *driver.Received, sequence int64) bool {
	if !s.isSet {
		return true
	}
	if s.hasPriority && r.Priority != s.priority {
		return false
	}

	needsGroup := s.hasGroup || r.MessageGroup != ""
	if needsGroup && !AreSameKeys(r.MessageGroup, r.Key) {
		return false
	}
	return s.matchesLabels(r, sequence)
}

func (s *Seal) matchesLabels(r *driver.Received, sequence int64) bool {
	return uint8(hashLabels(sequence, r.Tag, r.Key)>>56) == s.labels
}

// These are the constants of the hash function FNV-1a.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func hashText(h uint64, text string) uint64 {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * fnvPrime
	}
	return (h ^ 0x100) * fnvPrime // No byte has this value, so it separates texts.
}

// hashKeys hashes the words of keys. Proxies split keys at spaces, and clients trim them, so the spaces do not count.
func hashKeys(h uint64, keys string) uint64 {
	from := 0
	for i := 0; i <= len(keys); i++ {
		if i < len(keys) && keys[i] > ' ' {
			continue
		}
		if i > from {
			h = hashText(h, keys[from:i])
		}
		from = i + 1
	}

	return h
}

func hashLabels(sequence int64, tag, keys string) uint64 {
	return random.Mix(hashKeys(hashText(uint64(sequence), tag), keys))
}

// hashProperty returns a term of a sum, because properties have no order. RocketMQ drops a property without a value.
func hashProperty(seed uint64, name, value string) uint64 {
	if value == "" {
		return 0
	}
	return random.Mix(hashText(hashText(seed, name), value))
}

// Origin is what the plan says about the messages of a producer.
type Origin struct {
	topic      string // without a namespace, which clients and proxies may remove
	topicCount int
	properties []string // the names of all user properties that a message may have
}

// NewOrigin returns the origin of a producer group that sends to a topic, named as on the target. topicCount is as
// in driver.ProducerConfig.
func NewOrigin(producer *workloads.Producer, topic string, topicCount int) Origin {
	return Origin{topic: driver.BareName(topic), topicCount: topicCount, properties: producer.PropertyNames()}
}

// Verify makes the checks that IdentityOf cannot make without the sender's plan. It returns ErrCorrupt if a user
// property was changed or removed, and ErrWrongTopic if the message was sent to another topic than r.Topic.
func (o *Origin) Verify(r *driver.Received, id *Identity) error {
	if !id.Seal.isSet {
		return nil
	}

	labels := hashLabels(id.Sequence, r.Tag, r.Key)
	sum := labels
	if r.Properties != nil {
		for _, name := range o.properties {
			value, _ := r.Properties.Lookup(name)
			sum += hashProperty(labels, name, value)
		}
	}

	// If the properties are intact, what remains of the sum is the index of the topic.
	sentTo := int((id.Seal.all - uint32(sum)) & sealMask)
	switch {
	case sentTo >= max(1, o.topicCount):
		return ErrCorrupt
	case sentTo != workloads.TopicIndex(o.topic, o.topicCount, driver.BareName(r.Topic)):
		return ErrWrongTopic
	}
	return nil
}

// VerifyDeadLetter reports whether a dead letter is as it was sent. Brokers keep a priority only in topics for
// priorities, and a dead letter is in another topic by definition.
func (o *Origin) VerifyDeadLetter(r *driver.Received) bool {
	id, _ := IdentityOf(r)
	restored := *r
	restored.Priority = id.Seal.priority

	_, err := IdentityOf(&restored)
	return err == nil && !errors.Is(o.Verify(r, &id), ErrCorrupt)
}

// HasRemainsOf reports whether a body without a readable identity contains the number of a run, in either encoding.
// Such a message was sent by that run, and its identity was destroyed, cut or moved.
func HasRemainsOf(run uint64, body []byte) bool {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], run)

	var digits [2 * len(raw)]byte
	hex.Encode(digits[:], raw[:])
	return bytes.Contains(body, raw[:]) || bytes.Contains(body, digits[:])
}
