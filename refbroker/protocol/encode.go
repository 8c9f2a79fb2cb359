package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"

	"rmqbench/internal/fastjson"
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
	dst = appendInt(dst, c.WireCode())
	if c.Fields != nil || c.Header != nil {
		dst = append(dst, `,"extFields":{`...)
		dst = append(bytes.TrimSuffix(appendFields(dst, c), []byte(",")), '}')
	}

	dst = append(dst, `,"flag":`...)
	dst = appendInt(dst, c.Flag)
	dst = append(dst, `,"language":"`...)
	dst = append(dst, c.Language.String()...)
	dst = append(dst, `","opaque":`...)
	dst = appendInt(dst, c.Opaque)
	if c.Remark != "" {
		dst = append(dst, `,"remark":`...)
		dst = fastjson.AppendString(dst, c.Remark)
	}

	dst = append(dst, `,"serializeTypeCurrentRPC":"JSON","version":`...)
	dst = appendInt(dst, c.Version)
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
	e.buf = dst
	e.encoding = c.Encoding

	for _, f := range c.Fields {
		e.field(f)
	}

	if c.Header != nil {
		c.Header.AppendTo(e)
	}

	dst = e.buf
	e.buf = nil
	encoders.Put(e)
	return dst
}

// FieldEncoder writes the fields of a command in either encoding. All values are sent as text. It allocates only to
// grow the frame.
//
// Its methods are for headers, whose keys are constants, and do not check them: a key must be a short name without
// quotes, backslashes and control characters. Other keys belong in Command.Fields.
type FieldEncoder struct {
	buf      []byte // in JSON, each field is followed by a comma
	encoding Encoding
}

// String writes a text.
func (e *FieldEncoder) String(key, value string) {
	buf := e.beginField(key)
	if e.encoding == Binary {
		e.endField(append(buf, value...), len(buf))
	} else {
		e.endField(fastjson.AppendEscaped(buf, value), len(buf))
	}
}

// Int writes a number in decimal.
func (e *FieldEncoder) Int(key string, value int64) {
	buf := e.beginField(key)
	e.endField(appendInt(buf, value), len(buf))
}

// Bool writes true or false.
func (e *FieldEncoder) Bool(key string, value bool) {
	buf := e.beginField(key)
	e.endField(strconv.AppendBool(buf, value), len(buf))
}

// field writes a field with any key. A key that is empty or too long for the binary encoding is left out.
func (e *FieldEncoder) field(f Field) {
	switch {
	case f.Key == "" || len(f.Key) > maxBinaryKey:
	case e.encoding == Binary:
		e.String(f.Key, f.Value)
	default:
		buf := append(fastjson.AppendString(e.buf, f.Key), ':')
		e.buf = append(fastjson.AppendString(buf, f.Value), ',')
	}
}

// beginField returns the buffer with all that precedes a value. The caller appends the value and calls endField.
func (e *FieldEncoder) beginField(key string) []byte {
	if e.encoding == Binary {
		return append(append(binary.BigEndian.AppendUint16(e.buf, uint16(len(key))), key...), 0, 0, 0, 0)
	}
	return append(append(append(e.buf, '"'), key...), `":"`...)
}

// endField completes the field whose value is buf[start:].
func (e *FieldEncoder) endField(buf []byte, start int) {
	if e.encoding == Binary {
		binary.BigEndian.PutUint32(buf[start-4:], uint32(len(buf)-start))
	} else {
		buf = append(buf, `",`...)
	}
	e.buf = buf
}

// binaryInt writes a value of the binary encoding, after its key.
func (e *FieldEncoder) binaryInt(value int64) {
	e.endField(appendInt(append(e.buf, 0, 0, 0, 0), value), len(e.buf)+4)
}

// appendInt appends n in decimal. Most numbers in headers have one digit.
func appendInt[T int32 | int64](dst []byte, n T) []byte {
	if uint64(n) <= 9 {
		return append(dst, '0'+byte(n))
	}
	return strconv.AppendInt(dst, int64(n), 10)
}
