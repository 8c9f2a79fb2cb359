package protocol

import "rmqbench/refbroker/protocol/fastjson"

// DecodedLimit returns how many bytes of lists and tables a request body of size bytes may
// decode to: eight times its size for small bodies, falling to twice its size for large ones.
// Bodies of real clients decode to about their own size, but "{}," becomes a whole struct.
func DecodedLimit(size int) int64 {
	n := int64(size)
	return min(32<<10+8*n, max(16<<20, 2*n))
}

// UnmarshalRequest is Unmarshal for a body that any peer may have sent. Before it decodes
// anything, it refuses a body that exceeds DecodedLimit with an error that wraps ErrDecodedTooLarge.
func UnmarshalRequest(body []byte, v any) error {
	left := fastjson.Budget(DecodedLimit(len(body)))
	return fastjson.Unmarshal(body, v, &left)
}

// Marshal returns the JSON of a body, in the form that Java's fastjson and client-go
// read. It has no white space, and members in alphabetical order, which are named by the
// tags of encoding/json. Nil pointers are left out. Nil slices and maps are written as
// empty ones, unless they are omitempty. Byte slices are base64. Keys that are numbers
// have quotes. Keys that are a MessageQueue are objects: {{"brokerName":…}:5}, which is
// not standard JSON.
func Marshal(v any) []byte { return AppendJSON(nil, v) }

// MarshalUnquoted is Marshal, but without quotes around keys that are numbers. fastjson
// writes them like that to old clients.
func MarshalUnquoted(v any) []byte { return fastjson.AppendUnquoted(nil, v) }

// AppendJSON appends the JSON that Marshal returns.
func AppendJSON(dst []byte, v any) []byte { return fastjson.Append(dst, v) }

// Unmarshal reads a body into v, as encoding/json does, but accepts what fastjson
// accepts: clients in C++ and Python write enums as numbers, and some numbers as text.
// It knows two more tags: enum:"A,B" lists the names of an enum in Java's order, and
// also:"name" is another name of a member. Errors wrap ErrBadJSON.
//
// Unmarshal is for files and for the responses of nodes. See UnmarshalRequest.
func Unmarshal(body []byte, v any) error { return fastjson.Unmarshal(body, v, nil) }

// DecodedCost returns an upper estimate of the memory, in bytes, that decoding the request c
// takes besides copies of its frame. header is the length of its encoded header. The cost is 0
// for requests that carry messages.
func (c *Command) DecodedCost(header int) int64 {
	switch c.Code {
	case CodeSendMessage, CodeSendMessageV2, CodeSendBatchMessage, CodeSendReplyMessage, CodeSendReplyMessageV2:
		return 0
	}
	const usualHeader = 512
	cost := 16 * int64(max(header-usualHeader, 0)) // the rest may be a filter expression, which is compiled
	size := len(c.Body)
	if size == 0 {
		return cost
	}
	if c.Code == CodeRegisterBroker && c.Body[0] == zlibMark {
		size, _ = inflatedSize(c.Body) // 0 for a body that will be refused
		return cost + 5*int64(size)/2 + 2*registrationLimit(size)
	}
	return cost + 2*DecodedLimit(size) // lists and tables grow by copying
}
