package failover

import (
	"bufio"
	"io"
	"os"
	"strings"
	"time"

	"rmqbench/profiles"
)

// Go nodes log stable lines when a controller loses a master, when it elects another, when that one switches role, and
// when a name server registers it. These times are more precise than polling, and are used where they agree with it.

var logMarkers = []struct {
	event, with string // the message, and another attribute that must be present
	moment      func(*observations) *transition
}{
	{`msg="master lost"`, "", func(s *observations) *transition { return &s.detected }},
	{`msg="master elected"`, "", func(s *observations) *transition { return &s.elected }},
	{`msg="role changed"`, " id=0 ", func(s *observations) *transition { return &s.switched }},
	{`msg="broker registered"`, " id=0 ", func(s *observations) *transition { return &s.published }},
}

const (
	maxLogBytes   = 4 << 20 // per node
	logResolution = time.Millisecond
)

// nodeLog is the part of a node's log that is written after the watch began.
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

// read calls f for each line that has a timestamp in slog's format.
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

// refine replaces polled times by those in the logs.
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

// refine adopts at if it lies within the transition's uncertainty.
func (m *transition) refine(at time.Duration, source string) {
	if m.seen && m.source == "" && m.notBefore-logResolution <= at && at <= m.at {
		m.at, m.notBefore, m.source = at, at-logResolution, source
	}
}
