package protocol

import (
	"errors"
	"fmt"
	"reflect"
)

// ErrDecodedTooLarge means that a request would take too much memory when it is decoded.
var ErrDecodedTooLarge = errors.New("too large when decoded")

// DecodedLimit returns how many bytes of lists and tables a request body of size bytes may
// decode to: eight times its size for small bodies, falling to twice its size for large ones.
// Bodies of real clients decode to about their own size, but "{}," becomes a whole struct.
func DecodedLimit(size int) int64 {
	n := int64(size)
	return min(32<<10+8*n, max(16<<20, 2*n))
}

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

// UnmarshalRequest is Unmarshal for a body that any peer may have sent. Before it decodes
// anything, it refuses a body that exceeds DecodedLimit with an error that wraps ErrDecodedTooLarge.
func UnmarshalRequest(body []byte, v any) error {
	left := allowance(DecodedLimit(len(body)))
	return unmarshal(body, v, &left)
}

// allowance is how many bytes decoding may still allocate. A nil allowance has no limit.
type allowance int64

// Estimates of what encoding/json allocates, in bytes.
const (
	mapCost     = 48 // an empty map, which several structs have by default
	genericCost = 64 // a value or a key that is decoded into any
)

var errAllowance = fmt.Errorf("%w: it has too many elements", ErrDecodedTooLarge)

func (a *allowance) take(n int64) error {
	if a == nil {
		return nil
	}
	if *a -= allowance(n); *a < 0 {
		return errAllowance
	}
	return nil
}

// elementCost returns the memory for one element of a list or table of type t, 0 for other types.
func elementCost(t reflect.Type) int64 {
	if t == nil || t.Kind() != reflect.Slice && t.Kind() != reflect.Map {
		return 0
	}
	var cost int64
	if t.Kind() == reflect.Map {
		cost = int64(t.Key().Size())
	}
	element := t.Elem()
	for ; element.Kind() == reflect.Pointer; element = element.Elem() {
		cost += int64(element.Size())
	}
	if element.Kind() == reflect.Struct || element.Kind() == reflect.Map {
		cost += mapCost
	}
	return cost + int64(element.Size())
}
