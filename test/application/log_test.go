//go:build application

package application

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
)

// The events of the application's log.
const (
	started  = "started"  // the producer has started, and with it the period of its route refresh
	sent     = "sent"     // send has returned SEND_OK
	failed   = "failed"   // send has thrown an exception, or returned another status
	received = "received" // the listener has got a message
)

// anyBroker selects the entries of all brokers.
const anyBroker = ""

type entry struct {
	at     time.Time
	event  string
	broker string
	order  string
	called time.Time // of a send
}

// applicationLog is all that the application's operator knows. Its entries are in the order of time.
type applicationLog []entry

// window is the time that belongs to one fault. It includes from, and excludes to.
type window struct{ from, to time.Time }

func (w window) contains(at time.Time) bool { return !at.Before(w.from) && at.Before(w.to) }

func parseLog(text string) (log applicationLog, _ error) {
	for line := range strings.Lines(text) {
		var e entry
		var millis int64
		if _, err := fmt.Sscan(line, &millis, &e.event, &e.broker, &e.order); err != nil {
			return nil, fmt.Errorf("the application has logged %q: %w", line, err)
		}

		e.at = time.UnixMilli(millis)
		if _, call, isSend := strings.Cut(line, " called="); isSend {
			if _, err := fmt.Sscan(call, &millis); err != nil {
				return nil, fmt.Errorf("the application has logged %q: %w", line, err)
			}
			e.called = time.UnixMilli(millis)
		}

		log = append(log, e)
	}

	return log, nil
}

// times returns when an event happened at a broker.
func (l applicationLog) times(event, broker string) (all []time.Time) {
	for _, e := range l {
		if e.event == event && (broker == anyBroker || e.broker == broker) {
			all = append(all, e.at)
		}
	}
	return all
}

func (l applicationLog) count(event, broker string, w window) (n int64) {
	for _, at := range l.times(event, broker) {
		if w.contains(at) {
			n++
		}
	}
	return n
}

// outage returns the longest time within the window in which an event did not happen at a broker.
func (l applicationLog) outage(event, broker string, w window) (longest time.Duration) {
	previous := w.from
	for _, at := range l.times(event, broker) {
		if w.contains(at) {
			longest = max(longest, at.Sub(previous))
			previous = at
		}
	}

	return max(longest, w.to.Sub(previous))
}

// longestWait returns the longest time from an acknowledgement in the window to the first delivery of its
// order. That is the consumer's outage.
func (l applicationLog) longestWait(w window) (longest time.Duration) {
	firstReceived := map[string]time.Time{}
	for _, e := range slices.Backward(l) {
		if e.event == received {
			firstReceived[e.order] = e.at
		}
	}

	for _, e := range l {
		if at, wasReceived := firstReceived[e.order]; wasReceived && e.event == sent && w.contains(e.at) {
			longest = max(longest, at.Sub(e.at))
		}
	}
	return longest
}

// failingTime returns the time from the call of the window's first failed send to the first acknowledgement of a send that was
// called after the last one. That is the producer's outage. It is 0 if no send failed.
func (l applicationLog) failingTime(w window) time.Duration {
	var calls []time.Time
	for _, e := range l {
		if e.event == failed && w.contains(e.at) {
			calls = append(calls, e.called)
		}
	}
	if len(calls) == 0 {
		return 0
	}

	first := slices.MinFunc(calls, time.Time.Compare)
	last := slices.MaxFunc(calls, time.Time.Compare)
	for _, e := range l {
		if e.event == sent && w.contains(e.at) && e.called.After(last) {
			return e.at.Sub(first)
		}
	}

	return w.to.Sub(first)
}

func TestOutageInLog(t *testing.T) {
	log, err := parseLog(`0 sent a order-1 called=0
1000 sent a order-2 called=900
2000 failed - order-3 called=1500 timeout
3000 sent b order-4 called=2900
4000 received a order-2
7000 sent a order-5 called=6900
9000 sent a order-6 called=8900
`)
	harness.Must(t, err)

	w := window{time.UnixMilli(500), time.UnixMilli(9000)}
	for _, c := range []struct {
		event, broker string
		want          time.Duration
	}{
		{sent, "a", 6 * time.Second},
		{sent, anyBroker, 4 * time.Second},
		{received, "a", 5 * time.Second}, // it has not ended
		{received, "b", 8500 * time.Millisecond},
	} {
		if got := log.outage(c.event, c.broker, w); got != c.want {
			t.Errorf("%s at %q: an outage of %s, want %s", c.event, c.broker, got, c.want)
		}
	}

	if n := log.count(failed, anyBroker, w); n != 1 {
		t.Errorf("%d failed sends, want 1", n)
	}
	if got := log.longestWait(w); got != 3*time.Second {
		t.Errorf("an order waited for %s, want 3s", got)
	}
	if got := log.failingTime(w); got != 1500*time.Millisecond {
		t.Errorf("sends failed for %s, want 1.5s", got)
	}
}
