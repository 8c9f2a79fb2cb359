//go:build !linux || portable

package clock

import "time"

func nanosleep(d time.Duration) { time.Sleep(d) }

// Pin does nothing: precise sleeps need Linux.
func (Precise) Pin() (unpin func()) { return func() {} }
