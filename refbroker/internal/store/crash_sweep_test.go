package store

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestCrashAtEveryOperation interrupts the same run at its k-th disk operation, by a kill and by a power loss,
// for every k. The run covers open, appends and batches over several segments, both flush modes, dispatch, a
// full index file, the checkpoint and a clean shutdown.
func TestCrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{AsyncFlush, SyncFlush} {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/power=%v", mode, power), func(t *testing.T) {
				t.Parallel()
				for k := int64(0); ; k += stride {
					ended, err := false, error(nil)
					synctest.Test(t, func(*testing.T) { ended, err = crashAt(mode, power, k) })
					if err != nil {
						t.Fatalf("operation %d: %v", k, err)
					}
					if ended {
						t.Logf("%d operations", k)
						return
					}
				}
			})
		}
	}
}

// crashAt reports whether the run ended before its k-th operation.
func crashAt(mode string, power bool, k int64) (ended bool, err error) {
	c := newTrial(1) // the same load each time
	c.cfg.FlushDiskType, c.cfg.MaxIndexNum, c.cfg.MaxHashSlotNum = mode, 20, 10
	c.disk.DieAfter(k)
	if err = c.open(); err == nil {
		err = c.runToShutdown()
	}
	if ended = !c.disk.Down(); ended && err != nil {
		return ended, err
	}
	if c.s != nil {
		c.model.recordFlushed(c.s.log.flushed.Load())
	}
	if power {
		c.losePower()
	} else {
		c.cancel()
		c.disk.Kill()
	}
	if err := c.begin(); err != nil {
		return ended, fmt.Errorf("%w, after:\n%s", err, strings.Join(c.did, "\n"))
	}
	return ended, nil
}

// runToShutdown exercises every part of the store and shuts down cleanly.
func (c *trial) runToShutdown() error {
	if err := c.s.startQuiet(); err != nil {
		return err
	}
	for i := 0; i < 24 && !c.disk.Down(); i++ {
		c.append()
		switch i % 6 {
		case 1:
			c.appendBatch()
		case 2:
			c.flush()
		case 3:
			c.dispatch()
		case 4:
			c.s.flushQueues(i%12 == 4)
		case 5:
			c.s.logRetryable(c.s.checkpoint.write())
			time.Sleep(1500 * time.Millisecond)
		}
	}
	if c.disk.Down() {
		return nil
	}
	return c.s.Close()
}
