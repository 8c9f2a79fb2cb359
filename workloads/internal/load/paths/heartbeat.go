package paths

import (
	"time"

	"rmqbench/workloads/internal/history"
)

// A generator calls Heartbeat.Beat every BeatInterval. It has stalled if it misses several beats.
const (
	BeatInterval = history.Resolution / 2
	maxBeatGap   = 4 * BeatInterval
)

// Heartbeat records the stalls of a process, during which clients would appear to wait for a broker.
type Heartbeat struct {
	Stalls []history.Span
	last   time.Duration
}

// Beat records that the process runs.
func (h *Heartbeat) Beat(now time.Duration) {
	h.AddSilence(now, now-h.last)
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
	h.Stalls = append(h.Stalls, history.Span{State: history.Stalled, From: from, To: to})
}
