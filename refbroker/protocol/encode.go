package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"

	"rmqbench/refbroker/protocol/fastjson"
)

// The frame of a command, as in RocketMQ's RemotingCommand (integers big-endian):
//
//	offset  bytes  field
//	     0      4  length of what follows: 4 + header + body
//	     4      1  encoding of the header: 0 JSON, 1 binary
//	     5      3  length of the header
//	     8      h  header
//	   8+h      b  body, absent when empty
//
// The binary header, as in RocketMQSerializable:
//
//	   0      2  code
//	   2      1  language
//	   3      2  version
//	   5      4  opaque
//	   9      4  flag
//	  13      4  length of the remark, 0 for none
//	  17      r  remark
//	17+r      4  bytes of the fields
//	21+r         fields: key length (2), key, value length (4), value
const (
	lengthBytes  = 4
	prefixBytes  = 8
	binaryFixed  = 21
	maxHeaderLen = 1<<24 - 1
	maxBinaryKey = math.MaxInt16
)

// ErrFrameTooLarge means that a frame would exceed the limit, or that its header length would not fit in three
// bytes.
var ErrFrameTooLarge = errors.New("frame too large")

// AppendCommand appends c as a whole frame, with its body. If the frame would be longer
// than limit, it returns dst unchanged and ErrFrameTooLarge.
func AppendCommand(dst []byte, c *Command, limit int) ([]byte, error) {
	dst, err := AppendHead(dst, c, len(c.Body), limit)
	if err != nil {
		return dst, err
	}
	return append(dst, c.Body...), nil
}

// AppendHead is AppendCommand without the body: the caller sends that itself, bodyLen bytes.
// c.Body is ignored.
func AppendHead(dst []byte, c *Command, bodyLen, limit int) ([]byte, error) {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, 0, 0, 0, 0)
	if c.Encoding == Binary {
		dst = appendBinaryHeader(dst, c)
	} else {
		dst = appendJSONHeader(dst, c)
	}
	header := len(dst) - start - prefixBytes
	size := prefixBytes + header + bodyLen
	if header > maxHeaderLen || size > limit {
		return dst[:start], fmt.Errorf("encode command %d of %d bytes: %w", c.WireCode(), size, ErrFrameTooLarge)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(size-lengthBytes))
	binary.BigEndian.PutUint32(dst[start+4:], uint32(c.Encoding)<<24|uint32(header))
	return dst, nil
}

func appendJSONHeader(dst []byte, c *Command) []byte {
	dst = append(dst, `{"code":`...)
	dst = strconv.AppendInt(dst, int64(c.WireCode()), 10)
	if c.Fields != nil || c.Header != nil {
		dst = append(dst, `,"extFields":{`...)
		dst = appendFields(dst, c)
		dst = append(dst, '}')
	}
	dst = append(dst, `,"flag":`...)
	dst = strconv.AppendInt(dst, int64(c.Flag), 10)
	dst = append(dst, `,"language":"`...)
	dst = append(dst, c.Language.String()...)
	dst = append(dst, `","opaque":`...)
	dst = strconv.AppendInt(dst, int64(c.Opaque), 10)
	if c.Remark != "" {
		dst = append(dst, `,"remark":`...)
		dst = fastjson.AppendString(dst, c.Remark)
	}
	dst = append(dst, `,"serializeTypeCurrentRPC":"JSON","version":`...)
	dst = strconv.AppendInt(dst, int64(c.Version), 10)
	return append(dst, '}')
}

func appendBinaryHeader(dst []byte, c *Command) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(c.WireCode()))
	dst = append(dst, byte(c.Language))
	dst = binary.BigEndian.AppendUint16(dst, uint16(c.Version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.Opaque))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.Flag))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(c.Remark)))
	dst = append(dst, c.Remark...)
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = appendFields(dst, c)
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// encoders pools FieldEncoders, which would otherwise escape to the heap through the Header interface.
var encoders = sync.Pool{New: func() any { return new(FieldEncoder) }}

func appendFields(dst []byte, c *Command) []byte {
	if len(c.Fields) == 0 && c.Header == nil {
		return dst
	}
	e := encoders.Get().(*FieldEncoder)
	e.buf, e.encoding, e.more = dst, c.Encoding, false
	for i := range c.Fields {
		e.String(c.Fields[i].Key, c.Fields[i].Value)
	}
	if c.Header != nil {
		c.Header.AppendTo(e)
	}
	dst, e.buf = e.buf, nil
	encoders.Put(e)
	return dst
}

// FieldEncoder writes the fields of a command in either encoding. All values are sent as
// text. It allocates only to grow the frame.
type FieldEncoder struct {
	buf      []byte
	encoding Encoding
	more     bool // a field was written already
}

// String writes a field. A key that is empty or too long for the binary
// encoding (32767 bytes) is left out.
func (e *FieldEncoder) String(key, value string) { appendText(e, key, value) }

// Bytes is String for text in a byte slice.
func (e *FieldEncoder) Bytes(key string, value []byte) { appendText(e, key, value) }

func appendText[T string | []byte](e *FieldEncoder, key string, value T) {
	if !e.key(key) {
		return
	}
	if e.encoding == Binary {
		e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(len(value)))
		e.buf = append(e.buf, value...)
		return
	}
	e.buf = fastjson.AppendString(e.buf, value)
}

// Int writes a number in decimal.
func (e *FieldEncoder) Int(key string, value int64) {
	if !e.key(key) {
		return
	}
	if e.encoding == Binary {
		e.binaryInt(value)
		return
	}
	e.buf = append(e.buf, '"')
	e.buf = strconv.AppendInt(e.buf, value, 10)
	e.buf = append(e.buf, '"')
}

// binaryInt writes a value of the binary encoding.
func (e *FieldEncoder) binaryInt(value int64) {
	at := len(e.buf)
	e.buf = append(e.buf, 0, 0, 0, 0)
	e.buf = strconv.AppendInt(e.buf, value, 10)
	binary.BigEndian.PutUint32(e.buf[at:], uint32(len(e.buf)-at-4))
}

// Bool writes true or false.
func (e *FieldEncoder) Bool(key string, value bool) { e.String(key, strconv.FormatBool(value)) }

// key writes the key and the separators before a value.
func (e *FieldEncoder) key(key string) bool {
	if key == "" || len(key) > maxBinaryKey {
		return false
	}
	if e.encoding == Binary {
		e.buf = binary.BigEndian.AppendUint16(e.buf, uint16(len(key)))
		e.buf = append(e.buf, key...)
		return true
	}
	if e.more {
		e.buf = append(e.buf, ',')
	}
	e.more = true
	e.buf = fastjson.AppendString(e.buf, key)
	e.buf = append(e.buf, ':')
	return true
}
