package payload

import (
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

// template is a text, split at its placeholders.
type template []workloads.Segment

// newTemplate parses a template of a plan, which package workloads has checked.
func newTemplate(text string) template {
	segments, _ := workloads.ParseTemplate(text)
	return segments
}

// placeholders has the values that a template does not draw itself.
type placeholders struct {
	key                []byte
	producer, sequence int64
	step               string
	intended           time.Time
}

func (t template) append(b []byte, of *placeholders, s *random.Stream) []byte {
	for i := range t {
		segment := &t[i]
		b = append(b, segment.Text...)
		switch segment.Field {
		case workloads.FieldKey:
			b = append(b, of.key...)
		case workloads.FieldSequence:
			b = strconv.AppendInt(b, of.sequence, 10)
		case workloads.FieldProducer:
			b = strconv.AppendInt(b, of.producer, 10)
		case workloads.FieldStep:
			b = append(b, of.step...)
		case workloads.FieldUUID:
			b = appendUUID(b, s)
		case workloads.FieldTime:
			b = of.intended.UTC().AppendFormat(b, workloads.TimeLayout)
		case workloads.FieldUnixMillis:
			b = strconv.AppendInt(b, of.intended.UnixMilli(), 10)
		case workloads.FieldRandom:
			b = segment.AppendNumber(b, segment.Low+int64(s.Uint64N(uint64(segment.High-segment.Low)+1)))
		case workloads.FieldChoice:
			b = append(b, segment.Choices[s.Uint64N(uint64(len(segment.Choices)))]...)
		}
	}

	return b
}

// appendUUID appends a random UUID (RFC 9562, section 5.4).
func appendUUID(b []byte, s *random.Stream) []byte {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], s.Uint64())
	binary.BigEndian.PutUint64(id[8:], s.Uint64())
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // version and variant

	b = hex.AppendEncode(b, id[:4])
	for _, part := range [][]byte{id[4:6], id[6:8], id[8:10], id[10:]} {
		b = hex.AppendEncode(append(b, '-'), part)
	}

	return b
}

// jsonTemplate makes JSON objects of a given size that carry the identity.
type jsonTemplate struct {
	members template // nil if there are none
	padding []byte
}

// letters that pad a JSON body; 64 of them, none needs escaping.
const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// paddingSize is the number of letters kept to pad from.
const paddingSize = 1 << 16

// newJSONTemplate parses text, a JSON object.
func newJSONTemplate(text string) jsonTemplate {
	t := jsonTemplate{padding: make([]byte, paddingSize)}
	inner := strings.TrimSpace(text)
	inner = strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(inner, "{"), "}"))
	if inner != "" {
		t.members = newTemplate("," + inner)
	}

	s := random.NewStream(random.PurposePadding)
	for i := range t.padding {
		t.padding[i] = letters[s.Uint64()%64]
	}

	return t
}

// append appends a body of size bytes, or of as many as template and identity
// need: `{"id":"<identity>",` the members of the template, and `"pad":"…"}`.
func (t *jsonTemplate) append(b []byte, of *placeholders, size int, s *random.Stream) []byte {
	start := len(b)
	b = append(b, IdentityJSONPrefix...)
	for range 2 * IdentitySize / 8 {
		b = append(b, "00000000"...)
	}

	b = t.members.append(append(b, '"'), of, s)
	const prefix, suffix = `,"pad":"`, `"}`
	rest := size - (len(b) - start)
	if rest < len(prefix)+len(suffix) {
		for ; rest > 1; rest-- {
			b = append(b, ' ')
		}
		return append(b, '}')
	}

	b = append(b, prefix...)
	b = t.pad(b, rest-len(prefix)-len(suffix), s)
	return append(b, suffix...)
}

// pad appends n random letters.
func (t *jsonTemplate) pad(b []byte, n int, s *random.Stream) []byte {
	for at := int(s.Uint64() % paddingSize); n > 0; at = 0 {
		run := t.padding[at:min(paddingSize, at+n)]
		b, n = append(b, run...), n-len(run)
	}
	return b
}
