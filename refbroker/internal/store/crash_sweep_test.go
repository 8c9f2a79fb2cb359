package store

import (
	"fmt"
	"strings"
	"time"
)

// crashAt reports whether the run ended before its k-th operation.
func crashAt(mode string, power bool, k int64) (ended bool, err error) {
	c := newTrial(1) // the same load each time
	c.cfg.FlushDiskType = mode
	c.cfg.MaxIndexNum = 20
	c.cfg.MaxHashSlotNum = 10
	c.disk.DieAfter(k)
	if err = c.open(); err == nil {
		err = c.runToShutdown()
	}

	ended = !c.disk.Down()
	if ended && err != nil {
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
