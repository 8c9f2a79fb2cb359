// This file is added to the implementation of maps by simgo.

package maps

import (
	"internal/abi"
	"unsafe"
)

//go:linkname simMapOffset
func simMapOffset() uint64

//go:linkname typehash runtime.typehash
func typehash(t *abi.Type, p unsafe.Pointer, seed uintptr) uintptr

// simHash avoids the compiler's hash functions for keys that may contain addresses.
func simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if typ.Key.Pointers() && typ.Key.Kind() != abi.String {
		return typehash(typ.Key, key, seed)
	}
	return typ.Hasher(key, seed)
}
