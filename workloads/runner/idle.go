package runner

import (
	"context"
	"time"

	"github.com/prometheus/procfs"
)

const (
	lookEvery = time.Second
	calm      = 2    // looks in a row that find the machine quiet
	spare     = 0.05 // share of the processors that may be in use beyond that before the first run
)

// quietness waits until the machine is as quiet as it was before the first run.
type quietness struct {
	limit  time.Duration
	busy   func() (busy, total float64, err error) // processor seconds since some moment
	begun  bool
	before float64 // share of the processors that was in use
}

// wait returns how long it took, and whether the machine is quiet. Before the
// first run it learns what quiet is. A machine without such figures counts as quiet.
func (q *quietness) wait(ctx context.Context) (took time.Duration, quiet bool) {
	if q.limit <= 0 {
		return 0, true
	}
	if !q.begun {
		q.begun = true
		q.before, _ = q.look(ctx)
		return 0, true
	}
	began := time.Now()
	for row := 0; row < calm; {
		if time.Since(began) >= q.limit || ctx.Err() != nil {
			return time.Since(began), false
		}
		share, ok := q.look(ctx)
		switch {
		case !ok:
			return 0, true
		case share <= q.before+spare:
			row++
		default:
			row = 0
		}
	}
	return time.Since(began), true
}

// look returns the share of the processors that is in use, disks being waited for included.
func (q *quietness) look(ctx context.Context) (share float64, ok bool) {
	busy, total, err := q.busy()
	if err != nil {
		return 0, false
	}
	select {
	case <-ctx.Done():
		return 0, false
	case <-time.After(lookEvery):
	}
	after, all, err := q.busy()
	if err != nil || all <= total {
		return 0, false
	}
	return (after - busy) / (all - total), true
}

// busyTimes reads /proc/stat.
func busyTimes() (busy, total float64, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0, err
	}
	stat, err := fs.Stat()
	if err != nil {
		return 0, 0, err
	}
	c := stat.CPUTotal // guests are part of User
	busy = c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal + c.Iowait
	return busy, busy + c.Idle, nil
}
