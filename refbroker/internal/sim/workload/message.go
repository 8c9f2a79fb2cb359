package workload

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/protocol"
)

// Most bodies have up to 512 bytes. One in eight has 1 KiB, so that a power cut can take a whole sector out of it and
// leave the rest of its record intact. A batch still fits into a small commit log file.
const (
	maxBodyWords   = 64
	largeBodyWords = 128
)

// bodyOf returns the body of a message: its ID, and then bytes whose number and values follow from the ID.
func bodyOf(id int64) []byte {
	r := rand.NewPCG(uint64(id), 0)
	words := 2 + r.Uint64()%(maxBodyWords-1)
	if id%8 == 0 {
		words = largeBodyWords
	}

	body := binary.BigEndian.AppendUint64(make([]byte, 0, 8*words), uint64(id))
	for range words - 1 {
		body = binary.BigEndian.AppendUint64(body, r.Uint64())
	}

	return body
}

// keyOf returns the key of a message, by which brokers index it.
func keyOf(id int64) string { return strconv.FormatInt(id, 10) }

// idOf returns the ID in a body, or 0 if it is too short.
func idOf(body []byte) int64 {
	if len(body) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(body))
}

// identify returns the message that has this body and key, or a corrupt one.
func identify(body []byte, key string) history.Message {
	id := idOf(body)
	return history.Message{ID: id, Offset: history.NoOffset, Corrupt: key != keyOf(id) || !bytes.Equal(body, bodyOf(id))}
}

// describeRecord returns the message of a record that a broker has served.
func describeRecord(record *protocol.Message, broker string, retry bool) history.Message {
	key, _ := protocol.Property(record.Properties, protocol.PropKeys)
	m := identify(record.Body, key)
	m.Corrupt = m.Corrupt || strings.ContainsRune(record.Properties, 0) // an unwritten sector; nobody sends zeros there
	m.Queue = history.Queue{Topic: Topic, Broker: broker, ID: int(record.QueueID)}
	m.Retry = retry
	if !retry {
		m.Offset = record.QueueOffset
	}

	return m
}
