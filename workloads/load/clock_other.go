//go:build !linux || portable

package load

import "time"

func nanosleep(d time.Duration) { time.Sleep(d) }

// pin does nothing: precise sleeps need Linux.
func (preciseClock) pin() (unpin func()) { return func() {} }
