// Package protocol encodes and decodes RocketMQ's remoting protocol (Java:
// org.apache.rocketmq.remoting.protocol and MessageDecoder). It does no I/O.
//
//   - A frame holds one [Command]; see [DecodeCommand] and [AppendCommand].
//   - The fields of a command are read and written through header structs; see [Header].
//   - Most bodies are JSON in the dialect of fastjson; see [Marshal], [Unmarshal] and [UnmarshalRequest].
//   - Messages have the same record format on the wire and in the commit log; see [Message].
//
// Decoding checks every length before it uses it, and does not copy: the strings and the body of a decoded
// Command point into its frame and are valid until the frame is reused. Clone what you keep longer. Frames,
// headers and records are encoded and decoded without allocation.
//
// Functions are safe for concurrent use. Values are not, unless their documentation says so.
//
// Client and server share this package, so a wrong field name would pass every test between them. The tests
// therefore compare with frames of the Java programs in testdata/golden, which test/tools/capture records.
package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxFrame is the default limit on the length of a frame, including its length field.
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

// Version is the version that this implementation puts in its commands: V5_3_2.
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

// Command is a request or a response (Java: RemotingCommand).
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

// IsResponse reports whether c is a response.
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

// Field is one entry of a command's extFields. All values are sent as text.
type Field struct{ Key, Value string }

// Fields are the extFields of a command, in the order in which they were sent. Fields
// that were null are left out.
type Fields []Field

// Get returns the value of key, and whether it is present. If a key was sent twice, the last value counts, as
// in Java.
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

// ResponseHasFields reports whether Java's responses to a request code always have extFields, if only an empty
// object. Some clients read a field before they check the response code, and fail without the object.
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

// ResponseError is a response whose code is not RespSuccess (Java: MQBrokerException).
type ResponseError struct {
	Code   ResponseCode
	Remark string
}

func (r *ResponseError) Error() string {
	return fmt.Sprintf("%s (%d): %s", r.Code.Name(), r.Code, r.Remark)
}

// Err returns nil for a response with RespSuccess, and a *ResponseError for any other.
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

// Language is the language of the program that sent a command: RocketMQ's
// LanguageCode, a byte in the binary header and a name in the JSON one.
type Language uint8

// The languages that RocketMQ knows.
const (
	LanguageJava Language = iota
	LanguageCPP
	LanguageDotNet
	LanguagePython
	LanguageDelphi
	LanguageErlang
	LanguageRuby
	LanguageOther
	LanguageHTTP
	LanguageGo
	LanguagePHP
	LanguageOMS
	LanguageRust
	LanguageNodeJS
)

// LanguageUnknown stands for all names that RocketMQ does not know.
const LanguageUnknown Language = 255

var languageNames = [...]string{
	"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER",
	"HTTP", "GO", "PHP", "OMS", "RUST", "NODE_JS",
}

// String returns the name that is used in JSON headers.
func (l Language) String() string {
	if int(l) < len(languageNames) {
		return languageNames[l]
	}
	return "UNKNOWN"
}

// parseLanguage accepts a name in any case or an ordinal, as fastjson does. Anything else is LanguageUnknown.
func parseLanguage(name string) Language {
	if i := slices.Index(languageNames[:], name); i >= 0 {
		return Language(i)
	}

	for i, n := range languageNames {
		if strings.EqualFold(n, name) {
			return Language(i)
		}
	}

	if name != "" && name[0] <= '9' {
		if n, err := strconv.Atoi(name); err == nil && n >= 0 && n < len(languageNames) {
			return Language(n)
		}
	}

	return LanguageUnknown
}

// MarshalText returns the language's name.
func (l Language) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText reads a name. An unknown one becomes LanguageUnknown.
func (l *Language) UnmarshalText(text []byte) error {
	*l = parseLanguage(string(text))
	return nil
}
