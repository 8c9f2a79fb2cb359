package filter

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/murmur3"
)

// Bloom has the dimensions of the bloom filters in consume queue extensions (Java: BloomFilter). Each consumer
// group with an SQL filter owns a few bits, which are set for the messages that match it.
type Bloom struct {
	Bits      int // size of a filter, a multiple of 8
	Positions int // bits per key
}

// NewBloom returns the dimensions for a false positive rate, in percent, at a number of keys.
func NewBloom(errorPercent, keys int) (Bloom, error) {
	switch {
	case errorPercent < 1 || errorPercent >= 100:
		return Bloom{}, fmt.Errorf("the error rate of the bloom filter is %d percent, want 1 to 99", errorPercent)
	case keys < 1 || keys > math.MaxInt32/64:
		return Bloom{}, fmt.Errorf("the bloom filter is to hold %d keys, want 1 to %d", keys, math.MaxInt32/64)
	}

	rate := float64(errorPercent) / 100
	size := math.Ceil(float64(keys) * (math.Log(1/rate) / math.Log(2)) * (math.Log(math.E) / math.Log(2)))
	return Bloom{
		Bits:      8 * int(math.Ceil(size/8)),
		Positions: int(math.Ceil(math.Log(rate) / math.Log(0.5))),
	}, nil
}

// Of returns the bit positions of a key.
func (b Bloom) Of(key string) []int32 {
	hash := murmur3.StringSum64(key) // the first half of MurmurHash3_x64_128, as Guava's asLong
	positions := make([]int32, b.Positions)
	for i := range positions {
		at := int32(hash) + int32(i+1)*int32(hash>>32)
		if at < 0 {
			at = ^at
		}
		positions[i] = at % int32(b.Bits)
	}

	return positions
}

// Valid reports whether size and positions fit these dimensions.
func (b Bloom) Valid(size int, positions []int32) bool {
	outside := func(p int32) bool { return p < 0 || int(p) >= size }
	return size == b.Bits && len(positions) == b.Positions && !slices.ContainsFunc(positions, outside)
}

// Set sets valid positions in a bit map of b.Bits/8 bytes.
func (b Bloom) Set(bitMap []byte, positions []int32) {
	for _, p := range positions {
		bitMap[p/8] |= 1 << (p % 8)
	}
}

// Has reports whether valid positions are all set.
func (b Bloom) Has(bitMap []byte, positions []int32) bool {
	for _, p := range positions {
		if bitMap[p/8]&(1<<(p%8)) == 0 {
			return false
		}
	}
	return true
}
