package wire

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var b backoff
		attempts := 0
		for began := time.Now(); time.Since(began) < time.Minute; attempts++ {
			wait := b.next(defaultBackoff)
			if wait > max(defaultBackoff, time.Since(began)/100) {
				t.Fatalf("a wait of %s after %s", wait, time.Since(began))
			}
			<-time.After(wait)
		}

		b.reset()
		if wait := b.next(defaultBackoff); attempts > 500 || wait != defaultBackoff {
			t.Errorf("%d attempts in a minute, and a wait of %s after a success", attempts, wait)
		}
	})
}
