package failover

import (
	"bufio"
	"io"
	"os"
	"strings"
	"time"

	"rmqbench/profiles"
)

// Nodes in Go log, in lines that do not change, when a controller misses a master, when it
// has elected another, when that one takes over, and when a name server knows it. That is
// more precise than asking every ten milliseconds. If a log agrees with what was seen, the
// time in the log is used.

// logMarkers are the log lines that mark the steps after a fault.
var logMarkers = []struct {
	event, with string // its message, and another attribute
	moment      func(*observations) *transition
}{
	{`msg="master lost"`, "", func(s *observations) *transition { return &s.detected }},
	{`msg="master elected"`, "", func(s *observations) *transition { return &s.elected }},
	{`msg="role changed"`, " id=0 ", func(s *observations) *transition { return &s.switched }},
	{`msg="broker registered"`, " id=0 ", func(s *observations) *transition { return &s.published }},
}

const (
	maxLogBytes   = 4 << 20 // bytes of a node's log that are read at most
	logResolution = time.Millisecond
)

// nodeLog is what a node logs after a fault is about to strike.
type nodeLog struct {
	node profiles.Node
	from int64
}

func nodeLogs(nodes []profiles.Node) []nodeLog {
	var all []nodeLog
	for _, n := range nodes {
		if info, err := os.Stat(n.Log); err == nil {
			all = append(all, nodeLog{n, info.Size()})
		}
	}
	return all
}

// read calls f for each line that was logged since, with its time. Lines of other programs
// are left out.
func (l *nodeLog) read(f func(at time.Time, line string)) {
	file, err := os.Open(l.node.Log)
	if err != nil {
		return
	}
	defer file.Close()
	lines := bufio.NewScanner(io.NewSectionReader(file, l.from, maxLogBytes))
	for lines.Scan() {
		stamp, rest, _ := strings.Cut(strings.TrimPrefix(lines.Text(), "time="), " ")
		if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil {
			f(at, rest)
		}
	}
}

// refine replaces the times of what was seen by the more precise ones in the logs.
func (s *observations) refine(logs []nodeLog, broker string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range logs {
		logs[i].read(func(at time.Time, line string) {
			if !strings.Contains(line, " broker="+broker+" ") {
				return
			}
			for _, w := range logMarkers {
				if strings.Contains(line, w.event) && strings.Contains(line, w.with) {
					w.moment(s).refine(at.Sub(s.dueAt.Round(0)), "log of "+logs[i].node.Name)
				}
			}
		})
	}
}

// refine takes the time at, if the moment can have been then.
func (m *transition) refine(at time.Duration, source string) {
	if m.seen && m.source == "" && m.notBefore-logResolution <= at && at <= m.at {
		m.at, m.notBefore, m.source = at, at-logResolution, source
	}
}
