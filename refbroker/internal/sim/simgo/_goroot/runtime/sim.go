// This file is added to the runtime by simgo. The edits in edits.go call into it.
//
// Invariant: of the goroutines of a seeded bubble, at most one is active, that is, known to Go's scheduler. The others
// are durably blocked or wait in simulation.runnable. The active one stays active while it is preempted, assists the
// collector or makes a system call, so real time and the collector have no influence on the order of events.
//
// There is one P, and holding it protects the queues. They are linked through g.schedlink, because ready must not
// allocate or use write barriers.

package runtime

import (
	"internal/runtime/atomic"
	"internal/stringslite"
	"unsafe"
)

// simulation is the state of a seeded bubble.
type simulation struct {
	bubble    *synctestBubble
	active    bool
	runnable  gQueue
	yieldRate uint64    // a Lock yields with the probability yieldRate/256
	choices   simStream // of the runtime: goroutines, select cases, timers that tie
	values    simStream // of math/rand and crypto/rand
	locals    map[[2]uintptr]*simLocal
}

// simLockSites caches whether the callers of Lock may yield.
var simLockSites [8191]simLockSite

type simLockSite struct {
	pc   uintptr
	ours bool
}

// simChannels counts the channels that were made.
var simChannels atomic.Uintptr

// simStream is a SplitMix64 generator.
type simStream uint64

func (s *simStream) next() uint64 {
	*s += 0x9e3779b97f4a7c15
	x := uint64(*s)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// simulation returns nil outside a seeded bubble.
func (bubble *synctestBubble) simulation() *simulation {
	if bubble == nil {
		return nil
	}
	return bubble.sim
}

// SimSeed implements process.Seed.
func SimSeed(seed uint64) {
	GOMAXPROCS(1)
	synctestWait() // now the caller is the only active goroutine
	bubble, random := getg().bubble, simStream(seed)
	bubble.sim = &simulation{
		bubble:    bubble,
		active:    true,
		yieldRate: [...]uint64{0, 2, 8, 32}[random.next()%4],
		choices:   simStream(random.next()),
		values:    simStream(random.next()),
		locals:    map[[2]uintptr]*simLocal{},
	}
}

// simEnqueue takes over a goroutine that was created or durably blocked. It returns false if gp is not simulated.
func simEnqueue(gp *g) bool {
	s := gp.bubble.simulation()
	if s == nil {
		return false
	}
	s.runnable.pushBack(gp)
	if !s.active { // gp was woken from outside the bubble
		s.activateNext()
	}
	return true
}

// activateNext gives a random runnable goroutine to Go's scheduler, after the active one has blocked, yielded or exited.
func (s *simulation) activateNext() {
	if s == nil {
		return
	}
	s.active = true
	for !s.runnable.empty() {
		for range s.choices.next() % uint64(s.runnable.size) {
			s.runnable.pushBack(s.runnable.pop())
		}
		gp := s.runnable.pop()
		if p := gp.simProcess; p != nil && p.paused && !gp.waitreason.isMutexWait() {
			p.held.pushBack(gp)
			s.addRunning(-1)
			continue
		}
		runqput(getg().m.p.ptr(), gp, true)
		return
	}
	s.active = false
}

// addRunning corrects the bubble's count for goroutines that are runnable but paused, so that time advances.
func (s *simulation) addRunning(n int) {
	lock(&s.bubble.mu)
	s.bubble.running += n
	wake := s.bubble.maybeWakeLocked()
	unlock(&s.bubble.mu)
	if wake != nil {
		ready(wake, 0, true)
	}
}

// simYield lets other goroutines of the bubble run. It returns false if the caller is not simulated.
func simYield(reason waitReason) bool {
	if getg().bubble.simulation() == nil {
		return false
	}
	getg().waitreason = reason
	mcall(simYield_m)
	return true
}

func simYield_m(gp *g) {
	casgstatus(gp, _Grunning, _Grunnable)
	dropg()
	gp.bubble.sim.runnable.pushBack(gp)
	gp.bubble.sim.activateNext()
	schedule()
}

// simBeforeLock yields now and then, so that seeds explore interleavings. It ignores the locks of libraries, since
// their number depends on caches that earlier seeds have filled.
//
//go:linkname simBeforeLock sync.runtime_simBeforeLock
func simBeforeLock(caller uintptr) {
	s := getg().bubble.simulation()
	if s == nil || s.yieldRate == 0 || s.runnable.empty() {
		return
	}
	site := &simLockSites[caller%uintptr(len(simLockSites))]
	if site.pc != caller {
		name := funcname(findfunc(caller))
		ours := stringslite.HasPrefix(name, "rmqbench/") || stringslite.HasPrefix(name, "github.com/hashicorp/raft.")
		*site = simLockSite{caller, ours}
	}
	if site.ours && s.choices.next()%256 < s.yieldRate {
		simYield(waitReasonSyncMutexLock)
	}
}

// SimProcess implements process.Process.
type SimProcess struct {
	paused      bool
	held        gQueue // runnable while paused
	clockOffset int64
}

// SimEnter moves the calling goroutine into p.
func SimEnter(p *SimProcess) (previous *SimProcess) {
	previous, getg().simProcess = getg().simProcess, p
	return previous
}

func (p *SimProcess) SetClockOffset(ns int64) { p.clockOffset = ns }

func (p *SimProcess) Pause() { p.paused = true }

func (p *SimProcess) Resume() {
	p.paused = false
	if s := getg().bubble.simulation(); s != nil {
		systemstack(func() {
			s.addRunning(int(p.held.size))
			s.runnable.pushBackAll(p.held)
			p.held = gQueue{}
		})
	}
}

// now returns the wall clock of the calling process, and the true time as the monotonic reading.
func (s *simulation) now() (sec int64, nsec int32, mono int64) {
	wall := s.bubble.now
	if p := getg().simProcess; p != nil {
		wall += p.clockOffset
	}
	return wall / 1e9, int32(wall % 1e9), s.bubble.now
}

// simChoice replaces cheaprand where the result can be observed.
func simChoice() uint32 {
	if s := getg().bubble.simulation(); s != nil {
		return uint32(s.choices.next())
	}
	return cheaprand()
}

// simValue is the source of math/rand and crypto/rand.
//
//go:linkname simValue
func simValue() uint64 {
	if s := getg().bubble.simulation(); s != nil {
		return s.values.next()
	}
	return unseededRand()
}

// simMapOffset returns where a map iteration starts. It consumes no choice, since libraries iterate to fill caches.
//
//go:linkname simMapOffset internal/runtime/maps.simMapOffset
func simMapOffset() uint64 {
	var choices simStream
	if s := getg().bubble.simulation(); s != nil {
		choices = ^s.choices
	}
	return choices.next()
}

// simHashPointer gives the same hash to all addresses in the heap, because they vary from run to run. A map with such
// keys is a list whose order depends only on its insertions and deletions.
func simHashPointer(p unsafe.Pointer, h uintptr) uintptr {
	if inheap(*(*uintptr)(p)) {
		return h
	}
	return memhash64(p, h)
}

// simBubbleID returns 0 outside a seeded bubble. Seeded bubbles must not overlap in time.
//
//go:linkname simBubbleID sync.runtime_simBubbleID
func simBubbleID() uint64 {
	if s := getg().bubble.simulation(); s != nil {
		return s.bubble.id
	}
	return 0
}

// simLocal replaces the state of a global variable within one process.
type simLocal struct {
	variable unsafe.Pointer // keeps the addresses in the key from being reused
	process  *SimProcess
	values   []any
}

// simLocalValues returns nil outside a seeded bubble.
//
//go:linkname simLocalValues sync.runtime_simLocalValues
func simLocalValues(variable unsafe.Pointer) *[]any {
	s := getg().bubble.simulation()
	if s == nil {
		return nil
	}
	p := getg().simProcess
	key := [2]uintptr{uintptr(variable), uintptr(unsafe.Pointer(p))}
	local := s.locals[key]
	if local == nil {
		local = &simLocal{variable: variable, process: p}
		s.locals[key] = local
	}
	return &local.values
}
