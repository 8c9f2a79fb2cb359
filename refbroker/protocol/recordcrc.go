package protocol

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// With enabledAppendPropCRC the last property of a record is the checksum of everything before it: "__CRC32#" 0x01, ten
// decimal digits, least significant first, 0x02.
//
// A Java broker without that setting keeps the property when it stores a message again, for example after a delay. A
// checksum that does not match is therefore no proof of damage. To tell the two apart, this package puts an empty
// property before the checksum. All parsers skip it, and so Java never writes it again.
const (
	propCRCLen = len(PropCRC32) + 1 + crcDigits + 1
	crcDigits  = 10
	crcMark    = "\x02\x02"
	crcPrefix  = crcMark + PropCRC32 + "\x01"
)

// AppendMessageCRC appends m as a record that ends with the checksum property. The
// checksum is 0 until SealMessageCRC sets it, which has to be called after PatchMessage.
// If m fails CheckSize, or its properties leave no room for the checksum, it appends
// nothing.
func AppendMessageCRC(dst []byte, m *Message) []byte {
	start := len(dst)
	properties := len(m.Properties)
	if properties+MessageCRCRoom(m.Properties) > MaxPropertiesLen {
		return dst
	}

	dst = AppendMessage(dst, m)
	if len(dst) == start {
		return dst
	}

	at := len(dst) - properties
	if properties == 0 || dst[len(dst)-1] != pairEnd {
		dst = append(dst, pairEnd)
	}

	dst = AppendCRCProperty(dst)
	binary.BigEndian.PutUint16(dst[at-2:], uint16(len(dst)-at))
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// AppendCRCProperty appends the checksum property, with checksum 0, to properties that
// end with a separator.
func AppendCRCProperty(properties []byte) []byte {
	return append(properties, "\x02"+PropCRC32+"\x010000000000\x02"...)
}

// MessageCRCRoom returns how many bytes AppendMessageCRC adds after properties.
func MessageCRCRoom(properties string) int {
	if n := len(properties); n > 0 && properties[n-1] == pairEnd {
		return 1 + propCRCLen
	}
	return len(crcMark) + propCRCLen
}

// SealMessageCRC sets the checksum of a record made by AppendMessageCRC. It leaves other records as they are.
func SealMessageCRC(record []byte) {
	if !endsInMarkedCRC(record) {
		return
	}

	end := len(record) - propCRCLen
	crc := crc32.ChecksumIEEE(record[:end]) & crcMask
	for i := range crcDigits {
		record[end+len(PropCRC32)+1+i] = '0' + byte(crc%10)
		crc /= 10
	}
}

func endsInMarkedCRC(record []byte) bool {
	at := len(record) - propCRCLen - len(crcMark)
	return at >= fixedV4 && record[len(record)-1] == pairEnd && strings.HasPrefix(UnsafeString(record[at:]), crcPrefix)
}

// RecordCRC is the result of VerifyMessageCRC.
type RecordCRC uint8

// The states of a record's checksum property.
const (
	CRCAbsent  RecordCRC = iota
	CRCValid             // the whole record is intact
	CRCInvalid           // the record is damaged
	CRCForeign           // Java wrote the record, and either copied the property from another one, or it is damaged
)

// VerifyMessageCRC verifies the checksum property of one whole record.
func VerifyMessageCRC(record []byte) RecordCRC {
	end := len(record) - propCRCLen
	if end-len(crcMark) < fixedV4 {
		return CRCAbsent
	}

	marked := endsInMarkedCRC(record)
	want, isNumber := parseCRC(record[end+len(PropCRC32)+1:][:crcDigits])
	named := marked || (record[len(record)-1] == pairEnd && strings.HasPrefix(UnsafeString(record[end:]), PropCRC32+"\x01"))
	switch {
	case named && isNumber && uint64(crc32.ChecksumIEEE(record[:end])&crcMask) == want:
		return CRCValid
	case marked, hasDamagedCRCName(record):
		return CRCInvalid
	case isNumber && uint64(crc32.Update(crc32.ChecksumIEEE(record[:end-len(crcMark)]), crc32.IEEETable, markBytes)&crcMask) == want:
		return CRCInvalid // the damage is in the mark, the name or the last separator
	case named:
		return CRCForeign
	}

	return CRCAbsent
}

// hasDamagedCRCName reports whether a record ends like one with a checksum, except for one byte. That cannot be the first byte
// of the mark, where a record from Java has the end of another property.
func hasDamagedCRCName(record []byte) bool {
	tail := record[len(record)-propCRCLen-len(crcMark):]
	wrong := 0
	for i := range len(crcPrefix) {
		if tail[i] != crcPrefix[i] {
			wrong++
		}
	}

	if tail[len(tail)-1] != pairEnd {
		wrong++
	}
	return wrong == 1 && tail[0] == crcMark[0]
}

var markBytes = []byte(crcMark)

func parseCRC(digits []byte) (n uint64, ok bool) {
	for i := len(digits) - 1; i >= 0; i-- {
		d := digits[i] - '0'
		if d > 9 {
			return 0, false
		}
		n = 10*n + uint64(d)
	}
	return n, true
}
