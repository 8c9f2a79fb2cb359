//go:build soak

package controller

import (
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"time"
)

// Leaders die one after the other on an overloaded machine. The test measures how long there is
// no leader, and checks that no living leader loses its role.
func TestSoakLeaders(t *testing.T) {
	g := newTestGroup(t, 3, nil)

	for range 2 * runtime.GOMAXPROCS(0) {
		hog := exec.Command("sh", "-c", "while :; do :; done")
		if err := hog.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = hog.Process.Kill()
			_ = hog.Wait()
		}()
	}

	var gaps []time.Duration
	for range 12 {
		leader := g.leader()
		terms := len(g.log.find("controller leads"))
		time.Sleep(3 * time.Second) // in which nothing is to happen
		if now := len(g.log.find("controller leads")); now != terms {
			t.Errorf("%d elections though nobody died", now-terms)
		}

		// As if its process ended: it does not hand over, and the others hear nothing more.
		g.nodes[leader].consensus.Load().leading.Store(false)
		began := time.Now()
		g.stop(leader)
		g.leader()
		gaps = append(gaps, time.Since(began))
		g.start(leader)
	}

	slices.Sort(gaps)
	t.Logf("nobody led for %s in the middle, %s at most: %s", gaps[len(gaps)/2], gaps[len(gaps)-1], gaps)
}
