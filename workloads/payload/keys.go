package payload

import (
	"strconv"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

type keyChooser struct {
	workloads.Keys
	zipf random.Zipf
}

func newKeyChooser(k workloads.Keys) keyChooser {
	out := keyChooser{Keys: k}
	if k.Kind == workloads.KeyZipf {
		out.zipf = random.NewZipf(max(1, k.Count), k.S)
	}
	return out
}

// isRandom reports whether keys are drawn at random. Otherwise they follow from the index.
func (k *keyChooser) isRandom() bool {
	return k.Kind == workloads.KeyUniform || k.Kind == workloads.KeyZipf
}

// append appends the key of message index, if messages have keys.
func (k *keyChooser) append(b []byte, s *random.Stream, index int64) []byte {
	var number uint64
	switch k.Kind {
	case workloads.KeyUniform:
		number = s.Uint64N(uint64(max(1, k.Count)))
	case workloads.KeyZipf:
		number = k.zipf.Sample(s)
	case workloads.KeySequential:
		number = uint64(index)
	case workloads.KeyFlow:
		steps := int64(max(1, len(k.Steps)))
		number = uint64(index/steps + (steps-1-index%steps)*int64(k.Open))
	default:
		return b
	}
	return strconv.AppendUint(append(b, k.Prefix...), number, 10)
}

// step returns the name of the step that message index is in its key's flow, or "".
func (k *keyChooser) step(index int64) string {
	if k.Kind != workloads.KeyFlow || len(k.Steps) == 0 {
		return ""
	}
	return k.Steps[index%int64(len(k.Steps))]
}
