package paths

import (
	"sync"
	"time"

	"rmqbench/workloads/internal/history"
)

// A generator calls Heartbeat.Beat every BeatInterval. It has stalled if it misses several beats.
const (
	BeatInterval = history.Resolution / 2
	maxBeatGap   = 4 * BeatInterval
)

// Heartbeat records the stalls of a process, during which clients would appear to wait for a broker. It is
// safe for concurrent use. The regular beats must wait for no other lock, or its holder would look like a stall.
type Heartbeat struct {
	mu     sync.Mutex
	stalls []history.Span
	last   time.Duration
}

// Beat records that the process runs.
func (h *Heartbeat) Beat(now time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if now-h.last > maxBeatGap {
		h.stalls = append(h.stalls, history.Span{State: history.Stalled, From: h.last, To: now})
	}
	h.last = max(h.last, now)
}

// AddSilence records that the process of the clients has shown no sign of life for some time before now.
func (h *Heartbeat) AddSilence(now, silence time.Duration) {
	if silence > maxBeatGap && now > 0 {
		h.AddStall(max(0, now-silence), now)
	}
}

// AddStall records a time in which the generator could not serve its clients.
func (h *Heartbeat) AddStall(from, to time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stalls = append(h.stalls, history.Span{State: history.Stalled, From: from, To: to})
}

// Take returns the stalls since the last call.
func (h *Heartbeat) Take() []history.Span {
	h.mu.Lock()
	defer h.mu.Unlock()

	stalls := h.stalls
	h.stalls = nil
	return stalls
}
