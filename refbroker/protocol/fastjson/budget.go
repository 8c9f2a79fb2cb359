package fastjson

import (
	"errors"
	"fmt"
	"reflect"
)

// ErrDecodedTooLarge means that a request would take too much memory when it is decoded.
var ErrDecodedTooLarge = errors.New("too large when decoded")

// Budget is how many bytes decoding may still allocate. A nil allowance has no limit.
type Budget int64

// Estimates of what encoding/json allocates, in bytes.
const (
	mapCost     = 48 // an empty map, which several structs have by default
	genericCost = 64 // a value or a key that is decoded into any
)

var errBudget = fmt.Errorf("%w: it has too many elements", ErrDecodedTooLarge)

func (a *Budget) Take(n int64) error {
	if a == nil {
		return nil
	}
	if *a -= Budget(n); *a < 0 {
		return errBudget
	}
	return nil
}

// ElementCost returns the memory for one element of a list or table of type t, 0 for other types.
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
