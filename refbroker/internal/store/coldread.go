package store

import "time"

// cacheTable is what was in the page cache of a file of the log when it was last asked about.
type cacheTable struct {
	at   time.Time
	step int64  // bytes from one place that was asked about to the next
	out  []bool // whether it was on disk only
}

// IsCold reports whether an offset of the log is likely to be on disk only. It is if it is farther
// from the end than accessMessageInMemoryHotRatio says and, with coldDataScanEnable, was not in
// the page cache a while ago. A while ago, because the system reads ahead: to a reader that goes
// through old messages, the next ones would always seem to have been in memory.
func (s *Store) IsCold(phys int64) bool {
	cfg := s.live()
	if s.log.wrote.Load()-phys <= s.hot {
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
	t := f.seen.Load()
	if t == nil || time.Since(t.at) >= ms(cfg.TimerColdDataCheckIntervalMs) {
		t = s.askCache(f, int64(max(cfg.SampleSteps, 1))*4096)
		f.seen.Store(t)
	}
	return t.out[(phys-f.base)/t.step]
}

// askCache asks what of a file is in the page cache: some ten milliseconds for a file of 1 GiB.
func (s *Store) askCache(f *logFile, step int64) *cacheTable {
	t := &cacheTable{at: time.Now(), step: step, out: make([]bool, (f.size+step-1)/step)}
	for i := range t.out {
		in, err := f.view.Resident(int64(i) * step)
		if err != nil {
			s.logger.Warn("cannot ask what is in the page cache: the rest of the file counts as if it were", "file", f.path, "err", err)
			break
		}
		t.out[i] = !in
	}
	return t
}
