package protocol

import "encoding/binary"

// SendTemplate makes the headers, in the V2 form, of many sends that differ only in the
// fields of TemplateSend. For the binary encoding it encodes all other fields only once.
type SendTemplate struct {
	header SendMessageRequestHeader
	pieces [5][]byte // the encoded bytes between the values that change; the properties come with their key
}

// NewSendTemplate returns a template for sends like h.
func NewSendTemplate(h SendMessageRequestHeader) *SendTemplate {
	h.Properties = ""
	t := &SendTemplate{header: h}
	e := FieldEncoder{encoding: Binary}
	h.AppendTo(&e)
	from, piece := 0, 0
	for rest := e.buf; len(rest) > 0; {
		key, value, next, _ := cutBinaryField(rest) // our own: it is whole
		end := len(e.buf) - len(next)
		switch string(key) {
		case sendKeysV2[sendQueue], sendKeysV2[sendSysFlag], sendKeysV2[sendBorn]:
			t.pieces[piece] = e.buf[from : end-len(value)-lengthBytes]
			from, piece = end, piece+1
		case sendKeysV2[sendFlag]:
			t.pieces[piece] = e.buf[from:end]
			from, piece = end, piece+1
		}
		rest = next
	}
	t.pieces[piece] = e.buf[from:]
	return t
}

// TemplateSend is the header of one send with a template. Its fields are those of
// SendMessageRequestHeader.
type TemplateSend struct {
	*SendTemplate
	QueueID       int32
	SysFlag       int32
	BornTimestamp int64
	Properties    string
}

// AppendTo writes exactly the bytes that SendMessageRequestHeader would write.
func (s *TemplateSend) AppendTo(e *FieldEncoder) {
	if e.encoding != Binary {
		h := s.header
		h.QueueID, h.SysFlag, h.BornTimestamp, h.Properties = s.QueueID, s.SysFlag, s.BornTimestamp, s.Properties
		h.AppendTo(e)
		return
	}
	e.buf = append(e.buf, s.pieces[0]...)
	e.binaryInt(int64(s.QueueID))
	e.buf = append(e.buf, s.pieces[1]...)
	e.binaryInt(int64(s.SysFlag))
	e.buf = append(e.buf, s.pieces[2]...)
	e.binaryInt(s.BornTimestamp)
	e.buf = append(e.buf, s.pieces[3]...)
	if s.Properties != "" {
		e.String(sendKeysV2[sendProperties], s.Properties)
	}
	e.buf = append(e.buf, s.pieces[4]...)
}

// opaqueAt is the position of the opaque in a frame with the binary header.
const opaqueAt = prefixBytes + 5

// SetOpaque changes the opaque of an encoded command with the binary header.
func SetOpaque(frame []byte, opaque int32) {
	binary.BigEndian.PutUint32(frame[opaqueAt:], uint32(opaque))
}
