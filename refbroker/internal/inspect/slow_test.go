//go:build e2e

package inspect

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// TestNothingPanics garbles any byte of any file.
func TestNothingPanics(t *testing.T) {
	t.Parallel()

	cfg := javaStore(t, "java-write")
	var paths []string
	filepath.Walk(cfg.StorePathRootDir, func(path string, info os.FileInfo, err error) error { //nolint:errcheck // it exists
		if err == nil && info.Size() > 0 && info.Mode().IsRegular() {
			paths = append(paths, path)
		}
		return nil
	})

	const seed = 1 // fixed, so that an unrelated change cannot fail by chance
	r := rand.New(rand.NewPCG(seed, 1))
	for round := range 200 {
		path := paths[r.IntN(len(paths))]
		was, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		b := bytes.Clone(was)
		for range 1 + r.IntN(4) {
			b[r.IntN(len(b))] ^= byte(1 + r.IntN(255))
		}

		write(t, "/", path, string(b))
		f, err := Open(cfg)
		if err == nil {
			_, err = Verify(t.Context(), f, nil)
		}
		if err == nil {
			_, err = f.Stats()
		}
		if err == nil {
			_, _, err = (&Dump{Queue: -1, Body: true}).Records(f, io.Discard)
		}
		if err == nil {
			err = (&Dump{JSON: true}).Index(f, io.Discard)
		}
		if err != nil {
			t.Fatalf("seed %d, round %d, %s: %v", seed, round, path, err)
		}

		write(t, "/", path, string(was))
	}
}
