package store

import (
	"strings"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestCold: what is far from the end of the log counts as being on disk only, unless the page
// cache had it when it was last asked.
func TestCold(t *testing.T) {
	t.Parallel()
	disk, cfg := vfstest.NewDisk(1, 0), smallConfig("/store")
	cfg.AccessMessageInMemoryHotRatio, cfg.TimerColdDataCheckIntervalMs, cfg.SampleSteps = 0, 0, 1
	s := quiet(t, disk, cfg)
	s.put(message("T", 0, strings.Repeat("x", 9000)))
	end, file := s.MaxPhysical(), "/store/commitlog/"+fileName(0)
	cold := func(pages ...bool) {
		t.Helper()
		equal(t, []bool{s.IsCold(0), s.IsCold(4096), s.IsCold(8192), s.IsCold(end)}, pages)
	}
	cold(true, true, true, false)
	s.cfg.ColdDataScanEnable = true
	cold(false, false, false, false)
	must(t, disk.Evict(file, 4096, 8192))
	cold(false, true, false, false)
	s.cfg.TimerColdDataCheckIntervalMs = 3_600_000
	must(t, disk.Evict(file, 0, 4096))
	cold(false, true, false, false)
	s.hotBytes = end
	cold(false, false, false, false)
}
