package results

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The fast decoder agrees with the library, over the whole range of values.
func TestDecoderAgreesWithLibrary(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	qs := []float64{50, 95, 99, 99.9, 100}
	var d Decoder
	for _, n := range []int{1, 2, 19, 20, 150, 5000} {
		h := NewHistogram()
		for i := range n {
			v := int64(math.Pow(highestMicros, random.Float64()))
			if err := h.RecordValue(map[bool]int64{true: v, false: int64(i) * highestMicros}[i > 1]); err != nil {
				t.Fatal(err)
			}
		}

		encoded, err := h.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
		var counts Counts
		if err := errors.Join(err, d.Add(encoded, &counts)); err != nil || !counts.Histogram().Equals(h) {
			t.Fatalf("%d samples are decoded differently: %v", n, err)
		}

		got, total := counts.Percentiles(qs)
		for i, q := range qs {
			if enough := total >= MinSamples(q); (enough && got[i] != float64(ValueAtPercentile(h, q))) ||
				(!enough && !math.IsNaN(got[i])) {
				t.Errorf("p%v of %d samples: %v, want %v", q, n, got[i], ValueAtPercentile(h, q))
			}
		}

		for _, damaged := range [][]byte{nil, encoded[:len(encoded)/8*4], []byte("HISTFAAAAAAAAAAA")} {
			if d.Add(damaged, new(Counts)) == nil || new(Decoder).Add(damaged) == nil {
				t.Errorf("%q is accepted", damaged)
			}
		}
	}
}
