package store

import "time"

// residencySample is what was in the page cache of a file of the log when it was last asked about.
type residencySample struct {
	at      time.Time
	step    int64  // bytes from one place that was asked about to the next
	evicted []bool // whether it was on disk only
}

// IsCold reports whether an offset of the log is likely to be on disk only. It is if it is farther
// from the end than accessMessageInMemoryHotRatio says and, with coldDataScanEnable, was not in
// the page cache a while ago. A while ago, because the system reads ahead: to a reader that goes
// through old messages, the next ones would always seem to have been in memory.
func (s *Store) IsCold(phys int64) bool {
	cfg := s.settings()
	if s.log.writeOffset.Load()-phys <= s.hotBytes {
		return false
	}
	if !cfg.ColdDataScanEnable {
		return true
	}
	f := s.log.find(phys)
	if f == nil {
		return false
	}
	defer f.release()
	t := f.residency.Load()
	if t == nil || time.Since(t.at) >= ms(cfg.TimerColdDataCheckIntervalMs) {
		t = s.sampleResidency(f, int64(max(cfg.SampleSteps, 1))*4096)
		f.residency.Store(t)
	}
	return t.evicted[(phys-f.base)/t.step]
}

// sampleResidency asks what of a file is in the page cache: some ten milliseconds for a file of 1 GiB.
func (s *Store) sampleResidency(f *segment, step int64) *residencySample {
	t := &residencySample{at: time.Now(), step: step, evicted: make([]bool, (f.size+step-1)/step)}
	for i := range t.evicted {
		in, err := f.mapping.Resident(int64(i) * step)
		if err != nil {
			s.logger.Warn("cannot ask what is in the page cache: the rest of the file counts as if it were", "file", f.path, "err", err)
			break
		}
		t.evicted[i] = !in
	}
	return t
}
