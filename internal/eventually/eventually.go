// Package eventually lets a test wait for a condition that another goroutine or process brings about.
//
// It polls on the calling goroutine, which must be the test's own, and starts no other. It uses only time.Sleep and
// time.Since, so inside a testing/synctest bubble it waits in virtual time.
package eventually

import (
	"errors"
	"testing"
	"time"
)

// Timeout bounds every wait. It is longer than any stall of a busy machine, and only a failing test reaches it.
const Timeout = 5 * time.Minute

// The pause between two polls grows with the wait: a short wait ends promptly, and a long one uses little CPU time.
const (
	minPause     = time.Millisecond
	maxPause     = 250 * time.Millisecond
	waitPerPause = 25
)

// NoError calls check until it returns nil. After Timeout it ends the test with the last error, which should say what is
// missing.
func NoError(t testing.TB, check func() error) {
	t.Helper()

	began := time.Now()
	for err := check(); err != nil; err = check() {
		waited := time.Since(began)
		if waited > Timeout {
			t.Fatalf("after waiting for %s: %v", Timeout, err)
		}
		time.Sleep(min(minPause+waited/waitPerPause, maxPause))
	}
}

// True calls condition until it returns true. After Timeout it ends the test, and names what was awaited.
func True(t testing.TB, what string, condition func() bool) {
	t.Helper()

	NoError(t, func() error {
		if condition() {
			return nil
		}
		return errors.New("still awaited: " + what)
	})
}
