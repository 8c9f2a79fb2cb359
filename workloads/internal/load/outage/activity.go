package outage

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/results"
)

const (
	// A member is saturated during a beat if it had no idle handler for at least saturatedPercent of the beat.
	saturatedPercent = 80
	// maxRetryWait bounds how long a failed message counts as blocking its queue, because the queue may be reassigned.
	maxRetryWait = 30 * time.Second
)

// Activity condenses what the handlers of one member do into marks. It is safe for concurrent use, and does not allocate
// in the steady state.
type Activity struct {
	subscriber, threads int

	mu      sync.Mutex
	brokers []brokerActivity
	marks   []Mark
	member  *memberLog // nil unless FollowMember was called

	working           int
	changed, lastBeat time.Duration
	saturated         time.Duration // since lastBeat
}

type brokerActivity struct {
	name     string
	lastTick time.Duration // of its latest mark
	working  int
	retries  map[int32]time.Duration // by queue: when the handler failed on the message that blocks the queue
}

// NewActivity returns the activity of a member that has a number of handlers.
func NewActivity(subscriber, threads int) *Activity {
	return &Activity{subscriber: subscriber, threads: threads}
}

// FollowMember makes the activity keep the marks for TakeClientMarks. It must precede all other calls.
func (a *Activity) FollowMember(number int) {
	a.member = new(memberLog)
	a.member.client = ClientID{a.subscriber, number}
}

func (a *Activity) brokerOf(name string) *brokerActivity {
	name = cmp.Or(name, results.Unattributed)
	for i := range a.brokers {
		if a.brokers[i].name == name {
			return &a.brokers[i]
		}
	}

	a.brokers = append(a.brokers, brokerActivity{name: strings.Clone(name), lastTick: -never}) // the name may alias a frame
	return &a.brokers[len(a.brokers)-1]
}

// markServed adds a mark of the kind Delivered, at most one for each tick. due is as for AddDelivery.
func (a *Activity) markServed(b *brokerActivity, at, due time.Duration) {
	if a.member != nil {
		a.member.addServed(at, due)
	}

	if tick := at / Tick * Tick; tick > b.lastTick {
		b.lastTick = tick
		a.marks = append(a.marks, Mark{Kind: Delivered, Broker: b.name, Subscriber: a.subscriber, At: tick})
	}
}

// AddDelivery records a delivery of any message. due is since when the member should have had it, or at if that is unknown.
func (a *Activity) AddDelivery(broker string, queue int32, at, due time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()

	b := a.brokerOf(broker)
	a.markServed(b, at, due)
	if len(b.retries) > 0 {
		delete(b.retries, queue)
	}
}

// AddWork records that a handler has begun (1) or ended (-1) to process a message.
func (a *Activity) AddWork(broker string, change int, at time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.advance(at)
	a.working += change
	a.brokerOf(broker).working += change
}

// AddRetry records that a queue is blocked until a failed message has been delivered again.
func (a *Activity) AddRetry(broker string, queue int32, at time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()

	b := a.brokerOf(broker)
	if b.retries == nil {
		b.retries = map[int32]time.Duration{}
	}
	b.retries[queue] = at
}

// advance counts the time since the last change as saturated, if all handlers were busy in it.
func (a *Activity) advance(to time.Duration) {
	if a.working >= a.threads {
		a.saturated += max(0, to-a.changed)
	}
	a.changed = max(a.changed, to)
}

// Take appends the marks since the last call to out. A broker counts as serving while one of its messages is in progress.
func (a *Activity) Take(out []Mark, now time.Duration) []Mark {
	a.mu.Lock()
	defer a.mu.Unlock()

	for i := range a.brokers {
		b := &a.brokers[i]
		for queue, failed := range b.retries {
			if now-failed > maxRetryWait {
				delete(b.retries, queue)
			}
		}

		if b.working > 0 || len(b.retries) > 0 {
			a.markServed(b, now, now)
		}
	}

	if beat := now - a.lastBeat; beat >= BeatInterval {
		a.advance(now)
		if 100*a.saturated >= saturatedPercent*beat {
			a.marks = append(a.marks, Mark{Kind: Held, Subscriber: a.subscriber, First: a.lastBeat, At: now})
		}
		a.lastBeat = now
		a.saturated = 0
	}

	out = append(out, a.marks...)
	a.marks = slices.Delete(a.marks, 0, len(a.marks))
	return out
}

// TakeClientMarks appends the member's marks since the last call to out. isLast says that there will be no further call.
func (a *Activity) TakeClientMarks(out []ClientMark, now time.Duration, isLast bool) []ClientMark {
	if a.member == nil {
		return out
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	return a.member.take(out, now, isLast)
}
