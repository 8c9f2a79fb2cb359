package store

import (
	"fmt"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// TestLostIndexFileIsRebuilt deletes or truncates each index file of a stopped or killed store. All keys are still
// found, also those of a record whose keys are in two files.
func TestLostIndexFileIsRebuilt(t *testing.T) {
	t.Parallel()

	for file := range 4 {
		for _, size := range []int{-1, 0, 30, 700} {
			for _, killed := range []bool{false, true} {
				t.Run(fmt.Sprint("file=", file, " size=", size, " killed=", killed), func(t *testing.T) {
					t.Parallel()

					disk := vfstest.NewDisk(1, 0)
					cfg := smallConfig("/store")
					cfg.MaxIndexNum = 50

					s := openWithoutLoops(t, disk, cfg)
					for i := range 80 {
						s.put(message("T", 0, fmt.Sprint("m", i), protocol.PropKeys, fmt.Sprint("a", i, " b", i)))
					}

					s.allDurable()
					path := s.index.Files()[file].Path

					if killed {
						disk.Kill()
					} else {
						must(t, s.Close())
					}

					var content []byte
					if size >= 0 {
						content = disk.Files()[path][:size]
					}

					must(t, vfstest.Replace(disk, path, content))
					s = openWithoutLoops(t, disk, cfg)
					for i := range 80 {
						equal(t, s.byKey("T", fmt.Sprint("a", i)), []string{fmt.Sprint("m", i)})
						equal(t, s.byKey("T", fmt.Sprint("b", i)), []string{fmt.Sprint("m", i)})
					}
				})
			}
		}
	}
}
