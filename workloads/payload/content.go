package payload

import (
	"encoding/binary"
	"strconv"
	"strings"
	"sync"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

// appendPlain appends a body that is not JSON. The identity is written over its first bytes later.
func (g *Generator) appendPlain(b []byte, size int, s *random.Stream) []byte {
	b = resize(b, size)
	switch g.content {
	case workloads.ContentZero:
		clear(b)
	case workloads.ContentFile:
		copyCyclic(b, g.data, s)
		copy(b, identityMagic) // keeps a file's content from being parsed as a JSON identity
	case workloads.ContentCompressible:
		fillCompressible(b, randomBytesFor(size, g.ratio), s)
	default:
		fillIncompressible(b, s)
	}
	return b
}

// fillIncompressible copies short bodies from a random position in randomPool, which is ten times faster than
// generating them.
func fillIncompressible(b []byte, s *random.Stream) {
	if len(b) > maxPooledBody {
		fillRandom(b, s)
		return
	}
	copyCyclic(b, randomPool(), s)
}

const maxPooledBody = 16 << 10

// randomPool is larger than deflate's window.
var randomPool = sync.OnceValue(func() []byte {
	pool, s := make([]byte, 64<<10), random.NewStream(random.PurposePadding)
	fillRandom(pool, &s)
	return pool
})

// copyCyclic fills b with data from a random position on, wrapping around at its end.
func copyCyclic(b, data []byte, s *random.Stream) {
	if len(data) == 0 {
		fillRandom(b, s)
		return
	}
	for at := s.Uint64N(uint64(len(data))); len(b) > 0; at = 0 {
		b = b[copy(b, data[at:]):]
	}
}

// resize returns b with length n. Its content is undefined.
func resize(b []byte, n int) []byte {
	if cap(b) < n {
		return make([]byte, n, n+n/4+64)
	}
	return b[:n]
}

func fillRandom(b []byte, s *random.Stream) {
	at := *s // a copy stays in a register
	for len(b) >= 8 {
		binary.LittleEndian.PutUint64(b, at.Uint64())
		b = b[8:]
	}
	for u := at.Uint64(); len(b) > 0; b, u = b[1:], u>>8 {
		b[0] = byte(u)
	}
	*s = at
}

// chunk is the period of compressible content: random bytes, then zeros.
// Deflate codes the zeros of one chunk as one match.
const chunk = 256

// fillCompressible fills b, after the space for the identity, with n random bytes and zeros.
// The random bytes are spread evenly over the chunks.
func fillCompressible(b []byte, n int, s *random.Stream) {
	clear(b[:min(IdentitySize, len(b))])
	b = b[min(IdentitySize, len(b)):]
	for at, used := 0, 0; at < len(b); at += chunk {
		end := min(at+chunk, len(b))
		upTo := int(int64(n) * int64(end) / int64(len(b)))
		part := b[at:end]
		randomBytes := min(upTo-used, len(part))
		fillRandom(part[:randomBytes], s)
		clear(part[randomBytes:])
		used = upTo
	}
}

// A model of the size of compressible content after deflate, in bytes. A block uses fixed or dynamic Huffman
// codes, whichever is shorter.
const (
	costIdentity = 38
	costWrap     = 7   // header, checksum and end marker
	costRun      = 3.0 // the zeros of one chunk
	costFixed    = 1.055
	costCodes    = 75     // the table of dynamic codes
	costDynamic  = 1.0125 // a random byte with dynamic codes; costFixed with fixed ones
)

// randomBytesFor returns how many bytes after the identity must be random, so that a body of
// this size compresses to ratio of it.
func randomBytesFor(size int, ratio float64) int {
	rest := size - IdentitySize
	if ratio >= 1 || rest <= 0 {
		return max(0, rest)
	}
	left := ratio*float64(size) - costIdentity - costWrap - costRun*float64((rest+chunk-1)/chunk)
	n := max(left/costFixed, (left-costCodes)/costDynamic)
	return int(min(max(n, 0), float64(rest)))
}

// template is a JSON object, split at its placeholders.
type template struct {
	parts   []templatePart
	empty   bool // no members
	padding []byte
}

type templatePart struct {
	text  string
	field string // the placeholder after text, or ""
}

type placeholders struct {
	key                []byte
	producer, sequence int64
	step               string
}

// letters that pad a JSON body; 64 of them, none needs escaping.
const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// paddingSize is the number of letters kept to pad from.
const paddingSize = 1 << 16

// newTemplate parses text, a JSON object.
func newTemplate(text string) template {
	inner := strings.TrimSpace(text)
	inner = strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(inner, "{"), "}"))
	t := template{empty: inner == ""}
	fields := []string{workloads.FieldKey, workloads.FieldSequence, workloads.FieldProducer, workloads.FieldStep}
	for inner != "" {
		at, field := len(inner), ""
		for _, f := range fields {
			if i := strings.Index(inner, f); i >= 0 && i < at {
				at, field = i, f
			}
		}
		t.parts = append(t.parts, templatePart{inner[:at], field})
		inner = inner[at+len(field):]
	}
	s := random.NewStream(random.PurposePadding)
	t.padding = make([]byte, paddingSize)
	for i := range t.padding {
		t.padding[i] = letters[s.Uint64()%64]
	}
	return t
}

// append appends a body of size bytes, or of as many as template and identity
// need: `{"id":"<identity>",` the members of the template, and `"pad":"…"}`.
func (t *template) append(b []byte, of *placeholders, size int, s *random.Stream) []byte {
	start := len(b)
	b = append(b, IdentityJSONPrefix...)
	for range 2 * IdentitySize / 8 {
		b = append(b, "00000000"...)
	}
	b = append(b, '"')
	if !t.empty {
		b = append(b, ',')
	}
	for i := range t.parts {
		b = append(b, t.parts[i].text...)
		switch t.parts[i].field {
		case workloads.FieldKey:
			b = append(b, of.key...)
		case workloads.FieldSequence:
			b = strconv.AppendInt(b, of.sequence, 10)
		case workloads.FieldProducer:
			b = strconv.AppendInt(b, of.producer, 10)
		case workloads.FieldStep:
			b = append(b, of.step...)
		}
	}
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
func (t *template) pad(b []byte, n int, s *random.Stream) []byte {
	for at := int(s.Uint64() % paddingSize); n > 0; at = 0 {
		run := t.padding[at:min(paddingSize, at+n)]
		b, n = append(b, run...), n-len(run)
	}
	return b
}
