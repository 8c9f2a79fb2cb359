package payload

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// Difference is a part of a message that is not as it was sent; see results.Details.
type Difference struct{ Field, Sent, Received string }

// FindDifference returns what the identity of a corrupt message proves by itself, or the zero value.
// It cannot name a changed tag, key or property, because these share their checksums.
func FindDifference(r *driver.Received) Difference {
	id, err := readIdentityOf(r)
	switch {
	case errors.Is(err, ErrCorrupt):
		return compareBodies(r)
	case err != nil:
		return Difference{Field: results.FieldIdentity}
	case r.Flag != 0:
		return Difference{results.FieldFlag, "0", strconv.Itoa(int(r.Flag))}
	case id.Seal.hasPriority && r.Priority != id.Seal.priority:
		sent := strconv.Itoa(int(id.Seal.priority))
		return Difference{results.FieldPriority, sent, strconv.Itoa(int(r.Priority))}
	case !id.Seal.matchesLabels(r, id.Sequence):
		// The key may have changed, so it does not show which message group was sent.
	case id.Seal.hasGroup && !AreSameKeys(r.MessageGroup, r.Key):
		return Difference{results.FieldMessageGroup, r.Key, r.MessageGroup}
	case r.MessageGroup != "" && !AreSameKeys(r.MessageGroup, r.Key):
		return Difference{results.FieldMessageGroup, "", r.MessageGroup}
	}
	return Difference{}
}

// compareBodies returns the checksums of a message whose identity is valid.
func compareBodies(r *driver.Received) Difference {
	var raw, content []byte
	switch {
	case r.Identity != "":
		raw, _ = hex.DecodeString(r.Identity)
		content = r.Body
	case isJSON(r.Body):
		rest := r.Body[len(IdentityJSONPrefix):]
		raw, _ = hex.AppendDecode(nil, rest[:hexIdentitySize])
		content = rest[hexIdentitySize:]
	default:
		raw = r.Body
		content = r.Body[IdentitySize:]
	}

	return Difference{
		Field:    results.FieldBody,
		Sent:     fmt.Sprintf("CRC-32C %08x", binary.BigEndian.Uint32(raw[offContent:])),
		Received: fmt.Sprintf("CRC-32C %08x", crc32.Checksum(content, castagnoli)),
	}
}

// AreSameKeys reports whether two lists of keys differ at most in their spaces.
func AreSameKeys(a, b string) bool { return hashKeys(0, a) == hashKeys(0, b) }

// PropertyNames returns the user properties that Verify checks. The caller must not change them.
func (o *Origin) PropertyNames() []string { return o.properties }
