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
	isProxied  bool          // the probes go through proxies, and not to replicas
	unprobed   bool          // there are no probes
	nextFault  time.Duration // when the next fault is due, or never

	controllerPoll, routePoll time.Duration // when the last poll that got a response was sent
	detected, elected         transition
	leaderChanged             transition
	published                 transition
	routeWasEmpty             bool // at some time since the fault
	switched                  transition
	lastRejected              map[string]time.Duration // by address: when the last failed probe was sent
	newProducer               *probeClient             // probes, each with a route lookup and a new connection

	newConsumer *probeClient  // served when a probe's message becomes readable
	unreadSince time.Duration // when the oldest acknowledged probe since then was sent, or never
	readable    int64         // last observed number of readable messages
	slaveRead   transition    // a slave has served a pull while the broker had no master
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
		unreadSince:  never,
		lastRejected: map[string]time.Duration{},
		newProducer:  newProbeClient(before),
		newConsumer:  newProbeClient(before),
	}
}

// recordNextFault records that later steps belong to another fault. The current fault is still watched until its
// node is back.
func (o *observations) recordNextFault(at time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nextFault = at.Sub(o.dueAt)
}

func (o *observations) recordReplicas(requested, now time.Duration, r *driver.Replicas) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer func() { o.controllerPoll = requested }()

	if now < 0 || o.master == "" {
		return
	}

	if !o.detected.seen && o.targetAddr != "" && !r.Alive(o.targetAddr) {
		o.detected = polledTransition(o.controllerPoll, now, o.targetAddr)
	}

	hasNewMaster := r.Master != "" && r.Master != o.master
	if !o.elected.seen && hasNewMaster {
		o.elected = polledTransition(o.controllerPoll, now, r.Master)
	}
}

func (o *observations) recordLeader(requested, now time.Duration, leader string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now > 0 && !o.leaderChanged.seen && leader != "" {
		o.leaderChanged = polledTransition(requested, now, leader)
	}
}

// recordRoute records the master in the route; "" for none.
func (o *observations) recordRoute(requested, now time.Duration, addr string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer func() { o.routePoll = requested }()

	if now < 0 {
		return
	}
	if addr == "" {
		o.routeWasEmpty = true
		return
	}

	isNews := addr != o.master || o.routeWasEmpty // the old master may return
	if !o.published.seen && isNews {
		o.published = polledTransition(o.routePoll, now, addr)
	}
}

// recordProbe records the result of a probe message to addr. routed means that the route named that address.
func (o *observations) recordProbe(requested, now time.Duration, addr string, routed bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case err != nil:
		o.lastRejected[addr] = max(requested, o.lastRejected[addr])
		if routed {
			o.newProducer.recordFailed(requested, now)
			o.newConsumer.recordFailed(requested, now)
		}
		return
	case routed:
		o.newProducer.recordServed(requested, now)
		o.unreadSince = min(o.unreadSince, requested) // a frozen broker has kept the message from its readers too
	}

	// Only a master accepts a message, so another replica that accepts one has switched its role.
	if now > 0 && !o.switched.seen && addr != o.master && !o.isProxied {
		o.switched = transition{seen: true, at: now, notBefore: max(requested-probeInterval, o.lastRejected[addr]), detail: addr}
	}
}

// recordNoMaster records that a probe found no master in the route.
func (o *observations) recordNoMaster(now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.newProducer.recordFailed(now, now)
	o.newConsumer.recordFailed(now, now)
}

func (o *observations) recordReadable(now time.Duration, newest int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if newest != o.readable { // a lower count is progress too: a new master may have started with fewer messages
		o.newConsumer.recordServed(min(o.unreadSince, now), now)
		o.unreadSince = never
		o.readable = newest
	}
}

func (o *observations) recordSlaveRead(requested, now time.Duration, addr string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now > 0 && requested < o.nextFault {
		o.slaveRead = polledTransition(requested-probeInterval, now, addr)
	}
}

func (o *observations) hasSlaveRead() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.slaveRead.seen
}

// probeWait returns how long a new producer has been waiting.
func (o *observations) probeWait(now time.Duration) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return max(0, now-o.newProducer.failingSince)
}

// Go nodes log stable lines when a controller loses a master, when the controller elects a new master, when the new
// master switches its role, and when a name server registers the new master. These times are more precise than
// polling, and are used if they agree with the polled times.

var logMarkers = []struct {
	event, with string // the message, and another attribute that must be present
	moment      func(*observations) *transition
}{
	{`msg="master lost"`, "", func(o *observations) *transition { return &o.detected }},
	{`msg="master elected"`, "", func(o *observations) *transition { return &o.elected }},
	{`msg="role changed"`, " id=0 ", func(o *observations) *transition { return &o.switched }},
	{`msg="broker registered"`, " id=0 ", func(o *observations) *transition { return &o.published }},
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

// forEachLine calls f for each line that has a timestamp in slog's format.
func (l *nodeLog) forEachLine(f func(at time.Time, line string)) {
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

// refineFromLogs replaces polled times with the times in the logs.
func (o *observations) refineFromLogs(logs []nodeLog, broker string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for i := range logs {
		logs[i].forEachLine(func(at time.Time, line string) {
			if !strings.Contains(line, " broker="+broker+" ") {
				return
			}
			for _, marker := range logMarkers {
				if strings.Contains(line, marker.event) && strings.Contains(line, marker.with) {
					marker.moment(o).adoptLoggedTime(at.Sub(o.dueAt.Round(0)), "log of "+logs[i].node.Name)
				}
			}
		})
	}
}

// adoptLoggedTime adopts at if it lies within the transition's uncertainty.
func (t *transition) adoptLoggedTime(at time.Duration, source string) {
	if t.seen && t.source == "" && t.notBefore-logResolution <= at && at <= t.at {
		t.at = at
		t.notBefore = at - logResolution
		t.source = source
	}
}
