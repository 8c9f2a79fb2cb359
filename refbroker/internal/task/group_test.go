package task

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestGroupWaitsForWorkAddedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		g.Wait()
		began := time.Now()
		g.Go(func() { time.Sleep(2 * time.Second) })
		time.AfterFunc(time.Second, func() { g.Go(func() { time.Sleep(2 * time.Second) }) })
		g.Wait()
		if time.Since(began) != 3*time.Second {
			t.Errorf("Wait returned after %s", time.Since(began))
		}
	})
}
