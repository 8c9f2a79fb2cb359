package role

import (
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/broker/config"
)

// TestLease simulates the responses of three controllers, second by second.
func TestLease(t *testing.T) {
	t.Parallel()

	type response struct {
		from  string
		leads bool
	}

	for _, tc := range []struct {
		name      string
		responses [][]response // by second
		want      int          // seconds that the lease holds after them
	}{
		{"no response", nil, 0},
		{"only the leader", [][]response{{{"a", true}}}, 0},
		{"a majority without the leader", [][]response{{{"b", false}, {"c", false}}}, 0},
		{"a majority with the leader", [][]response{{{"a", true}, {"b", false}}}, 9},
		{"then the leader alone", [][]response{{{"a", true}, {"b", false}}, {{"a", true}}, {{"a", true}}}, 7},
		{"then the others alone", [][]response{{{"a", true}, {"b", false}, {"c", false}}, {{"b", false}, {"c", false}}}, 8},
		{"another leads", [][]response{{{"a", true}, {"b", false}}, {{"a", false}, {"b", true}}}, 9},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := config.Default()
				cfg.EnableControllerMode = true
				l := newLease(&cfg)
				l.SetControllerCount(5, false)
				l.SetControllerCount(3, false) // the settings have changed
				l.SetControllerCount(1, true)  // DNS leaves out the others

				for i, second := range tc.responses {
					if i > 0 {
						time.Sleep(time.Second)
					}
					for _, a := range second {
						l.Grant(a.from, l.BeforeHeartbeat(10*time.Second), a.leads)
					}
				}

				got := 0
				for l.Valid() {
					time.Sleep(time.Second)
					got++
				}

				if got != tc.want {
					t.Errorf("the lease holds for %d s, want %d", got, tc.want)
				}
			})
		})
	}
}

// TestExpiredLease: heartbeat responses do not renew an expired lease until the controllers have confirmed the
// master.
func TestExpiredLease(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		cfg := config.Default()
		cfg.EnableControllerMode = true
		l := newLease(&cfg)
		l.SetControllerCount(1, false)
		answered := func() bool { return l.Grant("a", l.BeforeHeartbeat(10*time.Second), true) }
		if answered() || !l.Valid() {
			t.Fatal("a first lease is in doubt")
		}
		sentAt := time.Now()
		time.Sleep(time.Minute)
		if !answered() || l.Valid() {
			t.Error("the lease is back without a question")
		}
		l.Confirm(sentAt)
		if l.Valid() {
			t.Error("a response from before the pause brought it back")
		}
		time.Sleep(time.Second)
		l.Confirm(time.Now())
		if !l.Valid() {
			t.Error("the controllers confirmed it, and it does not hold")
		}
		if answered() {
			t.Error("it is in doubt still")
		}

		l.BeforeHeartbeat(time.Second) // whether it is answered or not
		time.Sleep(950 * time.Millisecond)
		if l.Valid() {
			t.Error("a shorter life does not count")
		}
	})
}
