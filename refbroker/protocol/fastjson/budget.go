package fastjson

import (
	"errors"
	"fmt"
	"reflect"
)

// ErrDecodedTooLarge means that a request would take too much memory when it is decoded.
var ErrDecodedTooLarge = errors.New("too large when decoded")

// Budget is the number of bytes that decoding may still allocate. A nil *Budget has no limit.
type Budget int64

// Estimates of what encoding/json allocates, in bytes.
const (
	mapCost     = 48 // an empty map, which several structs have by default
	genericCost = 64 // a value or a key that is decoded into any
)

var errBudget = fmt.Errorf("%w: it has too many elements", ErrDecodedTooLarge)

// Take deducts n bytes. Once the budget is exceeded, it returns an error that wraps ErrDecodedTooLarge.
func (a *Budget) Take(n int64) error {
	if a == nil {
		return nil
	}
	if *a -= Budget(n); *a < 0 {
		return errBudget
	}
	return nil
}

// ElementCost returns the bytes that one element of a slice or map of type t takes, and 0 for other types.
func ElementCost(t reflect.Type) int64 {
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
