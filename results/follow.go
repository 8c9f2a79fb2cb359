package results

import (
	"bufio"
	"encoding/json"
	"io"
	"io/fs"
	"math"
	"slices"
	"time"
)

// Follower reads a run in progress. Its Record has the timeline so far, and phases with counts but no latencies.
type Follower struct {
	*Record
	Planned []Phase // all phases of the workload, without times; none until the target has started

	sums   []Phase
	saved  time.Time // of the run.json that was read
	offset int64     // of the first line of the timeline that was not read
}

// Follow returns a Follower that has read nothing yet. The arguments are the same as for OpenFS, and the files
// must implement io.ReaderAt.
func Follow(files fs.FS, dir string) *Follower {
	return &Follower{Record: &Record{Dir: dir, files: files}}
}

// Refresh reads what was written since the last call.
func (f *Follower) Refresh() error {
	if info, err := fs.Stat(f.files, RunFile); err != nil || !info.ModTime().Equal(f.saved) || len(f.Points) == 0 {
		if f.Run, err = ReadRun(f.files, f.Dir); err != nil {
			return err
		}
		f.Planned = f.Run.Phases
		if info != nil {
			f.saved = info.ModTime()
		}
		f.alignStart()
	}

	file, err := f.files.Open(TimelineFile)
	if err != nil {
		return err
	}
	defer file.Close()

	lines := bufio.NewScanner(io.NewSectionReader(file.(io.ReaderAt), f.offset, math.MaxInt64))
	lines.Buffer(nil, maxLogLine)

	for lines.Split(wholeLines); lines.Scan(); { // the scanner stops at a line that is still being written
		var p Point
		f.offset += int64(len(lines.Bytes())) + 1
		if json.Unmarshal(lines.Bytes(), &p) == nil { // Open reports bad lines
			f.AddPoint(p)
			f.sums = sumByPhase(f.sums, []Point{p})
		}
	}

	f.Run.Phases = slices.Clone(f.Planned)
	f.setPhases(f.sums)
	f.Run.Outages = OutagesOf(f.Points)
	return nil
}
