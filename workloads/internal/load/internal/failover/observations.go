package failover

import (
	"bufio"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
)

// observations has everything that was seen of one fault. In its methods, requested is when a request was due
// or sent, and now is when its response arrived.
type observations struct {
	mu         sync.Mutex
	dueAt      time.Time
	targetAddr string        // "" unless the fault hits a replica
	master     string        // address of the master before the fault; "" if unknown
	unprobed   bool          // there are no probes
	nextFault  time.Duration // when the next fault is due, or never

	controllerPoll, routePoll time.Duration // when the last poll that got a response was sent
	detected, elected         transition
	leaderChanged             transition
	published                 transition
	routeWasEmpty             bool // at some time since the fault
	switched                  transition
	lastRejected              map[string]time.Duration // by address: when the last failed probe was sent
	newProducers              *gapTracker              // probes, each with a route lookup and a new connection

	newConsumers *gapTracker // served when a probe's message becomes readable
	readable     int64       // last observed number of readable messages
}

// transition is a step of the recovery. The step happened between notBefore, which is the last poll that did not show
// the step, and at.
type transition struct {
	seen          bool
	at, notBefore time.Duration
	detail        string // an address
	source        string // the log that gave a more precise time, or ""
}

// polledTransition returns a step that a response showed at now, and that had not happened at notBefore.
func polledTransition(notBefore, now time.Duration, detail string) transition {
	return transition{seen: true, at: now, notBefore: min(notBefore, now), detail: detail}
}

func newObservations(at time.Time, before time.Duration) *observations {
	return &observations{
		dueAt:        at,
		nextFault:    never,
		lastRejected: map[string]time.Duration{},
		newProducers: newGapTracker(-before),
		newConsumers: newGapTracker(-before),
	}
}

// recordNextFault records that later gaps belong to another fault. The current fault is still watched until its
// node is back.
func (s *observations) recordNextFault(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextFault = at.Sub(s.dueAt)
}

func (s *observations) recordReplicas(requested, now time.Duration, r *driver.Replicas) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.controllerPoll = requested }()

	if now < 0 || s.master == "" {
		return
	}

	if !s.detected.seen && s.targetAddr != "" && !r.Alive(s.targetAddr) {
		s.detected = polledTransition(s.controllerPoll, now, s.targetAddr)
	}

	hasNewMaster := r.Master != "" && r.Master != s.master
	if !s.elected.seen && hasNewMaster {
		s.elected = polledTransition(s.controllerPoll, now, r.Master)
	}
}

func (s *observations) recordLeader(requested, now time.Duration, leader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now > 0 && !s.leaderChanged.seen && leader != "" {
		s.leaderChanged = polledTransition(requested, now, leader)
	}
}

// recordRoute records the master in the route; "" for none.
func (s *observations) recordRoute(requested, now time.Duration, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.routePoll = requested }()

	if now < 0 {
		return
	}
	if addr == "" {
		s.routeWasEmpty = true
		return
	}

	isNews := addr != s.master || s.routeWasEmpty // the old master may return
	if !s.published.seen && isNews {
		s.published = polledTransition(s.routePoll, now, addr)
	}
}

// recordProbe records the result of a probe message to addr. routed means that the route named that address.
func (s *observations) recordProbe(requested, now time.Duration, addr string, routed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case err != nil:
		s.lastRejected[addr] = max(requested, s.lastRejected[addr])
		if routed {
			s.newProducers.recordRejected(requested, now)
			s.newConsumers.recordRejected(requested, now)
		}
		return
	case routed:
		s.newProducers.recordServed(requested, requested, now)
		s.newConsumers.recordWaiting(requested, now) // a frozen broker has kept the message from its readers too
	}

	// Only a master accepts a message, so another replica that accepts one has switched its role.
	if now > 0 && !s.switched.seen && addr != s.master {
		s.switched = transition{seen: true, at: now, notBefore: max(requested-probeInterval, s.lastRejected[addr]), detail: addr}
	}
}

// recordNoMaster records that a probe found no master in the route.
func (s *observations) recordNoMaster(now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newProducers.recordRejected(now, now)
	s.newConsumers.recordRejected(now, now)
}

func (s *observations) recordReadable(now time.Duration, newest int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest != s.readable { // a lower count is progress too: a new master may have started with fewer messages
		s.newConsumers.recordServed(now, now, now)
		s.readable = newest
	}
}

// probeWait returns how long a new producer has been waiting.
func (s *observations) probeWait(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newProducers.currentWait(now)
}

// Go nodes log stable lines when a controller loses a master, when the controller elects a new master, when the new
// master switches its role, and when a name server registers the new master. These times are more precise than
// polling, and are used if they agree with the polled times.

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

// refine replaces polled times with the times in the logs.
func (s *observations) refine(logs []nodeLog, broker string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range logs {
		logs[i].read(func(at time.Time, line string) {
			if !strings.Contains(line, " broker="+broker+" ") {
				return
			}
			for _, marker := range logMarkers {
				if strings.Contains(line, marker.event) && strings.Contains(line, marker.with) {
					marker.moment(s).refine(at.Sub(s.dueAt.Round(0)), "log of "+logs[i].node.Name)
				}
			}
		})
	}
}

// refine adopts at if it lies within the transition's uncertainty.
func (m *transition) refine(at time.Duration, source string) {
	if m.seen && m.source == "" && m.notBefore-logResolution <= at && at <= m.at {
		m.at = at
		m.notBefore = at - logResolution
		m.source = source
	}
}
