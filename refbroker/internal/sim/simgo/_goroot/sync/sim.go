// This file is added to package sync by simgo. It keeps global state from leaking from one seed into the next.

package sync

import (
	"internal/abi"
	"internal/stringslite"
	"runtime"
	"unsafe"
)

//go:linkname runtime_simBeforeLock
func runtime_simBeforeLock(caller uintptr)

//go:linkname runtime_simLocalValues
func runtime_simLocalValues(variable unsafe.Pointer) *[]any

//go:linkname runtime_simBubbleID
func runtime_simBubbleID() uint64

// simItems returns the pool's items in the calling bubble, which the collector never drops, or nil outside one.
func (p *Pool) simItems() *[]any {
	id := runtime_simBubbleID()
	if id == 0 {
		return nil
	}
	if p.simBubble != id {
		p.simBubble, p.simStack = id, nil
	}
	return &p.simStack
}

func (p *Pool) simGet(items *[]any) (x any) {
	if last := len(*items) - 1; last >= 0 {
		x, *items = (*items)[last], (*items)[:last]
	} else if p.New != nil {
		x = p.New()
	}
	return x
}

// OnceValue is as usual, except that each simulated process has its own value of a package variable of rmqbench.
func OnceValue[T any](f func() T) func() T {
	shared := sharedOnceValue(f)
	if !simIsPackageLevel(f) {
		return shared
	}
	variable := unsafe.Pointer(new(int))
	return func() T {
		local := runtime_simLocalValues(variable)
		if local == nil {
			return shared()
		}
		if len(*local) == 0 {
			*local = append(*local, sharedOnceValue(f))
		}
		return (*local)[0].(func() T)()
	}
}

func simIsPackageLevel(f any) bool {
	name := runtime.FuncForPC(abi.FuncPCABIInternal(f)).Name()
	return stringslite.HasPrefix(name, "rmqbench/") && stringslite.Index(name, ".init.func") > 0
}
