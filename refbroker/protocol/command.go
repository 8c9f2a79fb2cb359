// Package protocol encodes and decodes RocketMQ's remoting protocol: frames,
// commands with both header encodings, codes, request and response headers,
// JSON bodies and the message record. It does no input or output.
//
//   - Frames: FrameSize checks the length. DecodeCommand and AppendCommand read and
//     write a whole frame, AppendHead writes one without its body.
//   - Fields of a command: FieldReader reads any of them. The headers of sends and
//     pulls, which every message needs, have types that do not allocate, such as
//     SendMessageRequestHeader. Those of rare requests are plain structs for HeaderFields
//     and DecodeHeader.
//   - JSON bodies: the structs are in the body_*.go files. Unmarshal and Marshal read
//     and write them. ToStandard turns the output of fastjson into standard JSON.
//     UnmarshalRequest also limits the memory that a body may decode to.
//   - Messages: DecodeMessage and AppendMessage; batches: DecodeBatch and
//     AppendBatchItem; properties: Property, AppendProperty and others.
//
// The byte layouts are described beside their code: frames in encode.go, records in
// message.go, batches in record.go, registrations in body_register.go.
// testdata/golden holds frames of the real programs, recorded by test/capture.
//
// Decoding does not copy: the strings and the body of a decoded Command point into
// its frame, and are valid as long as the frame is not used again. Clone what you
// keep longer. Decoding checks every length before it uses it.
package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
)

// MaxFrame is the longest frame that everybody accepts, its length field included. Nodes
// and clients can be told to accept longer ones.
const MaxFrame = 16 << 20

// Encoding is the form of a command's header.
type Encoding uint8

// The header encodings.
const (
	JSON   Encoding = 0
	Binary Encoding = 1 // "ROCKETMQ"
)

// Flag bits of a command.
const (
	FlagResponse int32 = 1
	FlagOneway   int32 = 2
)

// Version is the version that this implementation names in its commands: V5_3_2.
const Version int32 = 477

// VersionStandardJSON is V4_9_4. From this version on, clients get routes in standard
// JSON, in which keys that are numbers have quotes.
const VersionStandardJSON int32 = 401

// VersionDesc is the name of Version.
const VersionDesc = "V5_3_2"

// versions divides Java's version numbers into ranges, newest first. Within a range all
// minor versions have the same number of releases, and each release follows its
// snapshot. An entry holds the first snapshot of its range.
var versions = []struct{ snapshot, minor, patch, releases int32 }{
	{212, 40, 0, 10}, {86, 33, 1, 9}, {46, 31, 0, 10}, {16, 30, 1, 15},
}

// VersionName returns the name of a version number, such as V4_9_7. For versions before
// V3_0_1 it returns the number.
func VersionName(version int32) string {
	for _, v := range versions {
		if version < v.snapshot {
			continue
		}
		n := (version - v.snapshot) / 2
		minor := v.minor + n/v.releases
		name := fmt.Sprintf("V%d_%d_%d", minor/10, minor%10, v.patch+n%v.releases)
		if version%2 == 0 {
			name += "_SNAPSHOT"
		}
		return name
	}
	return strconv.Itoa(int(version))
}

// Command is a remoting command: a request or a response.
type Command struct {
	Code     RequestCode  // of a request; 0 in a response
	Status   ResponseCode // of a response; the wire has one field for both codes
	Language Language
	Version  int32
	Opaque   int32
	Flag     int32
	Remark   string
	Fields   Fields // extFields as decoded, or to be encoded
	Header   Header // encoded after Fields; never set by decoding
	Body     []byte
	Encoding Encoding
}

// IsResponse reports whether c answers a request.
func (c *Command) IsResponse() bool { return c.Flag&FlagResponse != 0 }

// WireCode returns the code as it is encoded: Status for a response, Code for a request.
func (c *Command) WireCode() int32 {
	if c.IsResponse() {
		return int32(c.Status)
	}
	return int32(c.Code)
}

// setWireCode sets Code or Status, depending on Flag.
func (c *Command) setWireCode(code int32) {
	if c.IsResponse() {
		c.Status = ResponseCode(code)
	} else {
		c.Code = RequestCode(code)
	}
}

// IsOneway reports whether the sender of c wants no response.
func (c *Command) IsOneway() bool { return c.Flag&FlagOneway != 0 }

// Field is one entry of a command's extFields; values travel as text.
type Field struct{ Key, Value string }

// Fields are the extFields of a command, in the order in which they were sent. Fields
// that were null are left out.
type Fields []Field

// Get returns the value of key, and whether it is there. If a key was sent twice, the
// last value counts, as in Java.
func (f Fields) Get(key string) (string, bool) {
	for i := len(f) - 1; i >= 0; i-- {
		if f[i].Key == key {
			return f[i].Value, true
		}
	}
	return "", false
}

// Set replaces the value of key, or appends the field if it is not there.
func (f *Fields) Set(key, value string) {
	for i := len(*f) - 1; i >= 0; i-- {
		if (*f)[i].Key == key {
			(*f)[i].Value = value
			return
		}
	}
	*f = append(*f, Field{key, value})
}

// ResponseHasFields reports whether answers to requests with a code always have extFields, if
// only an empty object, as RocketMQ's do. Some clients look for a field before they look at
// the code of the answer, and fail without the object.
func ResponseHasFields(code RequestCode) bool {
	switch code {
	case CodeSendMessage, CodeSendMessageV2, CodeSendBatchMessage, CodePullMessage, CodeLitePullMessage,
		CodeQueryMessage, CodeQueryConsumerOffset, CodeUpdateConsumerOffset, CodeSearchOffsetByTimestamp,
		CodeGetMaxOffset, CodeGetMinOffset, CodeGetEarliestMsgStoreTime, CodeUnregisterClient,
		CodeGetConsumerListByGroup, CodeGetKVConfig, CodeRegisterBroker:
		return true
	}
	return false
}

// ResponseError is an answer with another code than success, as an error.
type ResponseError struct {
	Code   ResponseCode
	Remark string
}

func (r *ResponseError) Error() string {
	return fmt.Sprintf("%s (%d): %s", r.Code.Name(), r.Code, r.Remark)
}

// Err returns nil for an answer with RespSuccess, and a *ResponseError for any other answer.
func (c *Command) Err() error {
	if c.Status == RespSuccess {
		return nil
	}
	return &ResponseError{c.Status, c.Remark}
}

// IsResponseError reports whether err is a *ResponseError with one of these codes, or with any code if none is given.
func IsResponseError(err error, codes ...ResponseCode) bool {
	var r *ResponseError
	return errors.As(err, &r) && (len(codes) == 0 || slices.Contains(codes, r.Code))
}
