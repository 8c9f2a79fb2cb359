package build

import (
	"testing"

	"rmqbench/results"
)

// A laptop's Go is seldom that of the image.
func TestSameBuild(t *testing.T) {
	t.Parallel()

	own := results.Tool{Commit: "abc", Go: "go1.26.8"}
	for other, want := range map[results.Tool]bool{
		{Commit: "abc", Go: "go1.27.0"}: true, {Commit: "def", Go: own.Go}: false, {Commit: "abc", Go: own.Go, SHA256: "1"}: false,
	} {
		if Same(own, other) != want {
			t.Errorf("%+v: want %t", other, want)
		}
	}
}
