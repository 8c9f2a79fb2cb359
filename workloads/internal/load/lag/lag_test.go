package lag

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/backlog"
	"rmqbench/workloads/internal/history"
)

const (
	poll = 200 * time.Millisecond
	tick = 10 * time.Millisecond
	sec  = time.Second
)

// edges implements Phases.
type edges []time.Duration

func (e edges) From(i int) time.Duration { return e[i] }
func (e edges) To(i int) time.Duration   { return e[i+1] }

func (e edges) PhaseAt(at time.Duration) (i int) {
	for i < len(e)-2 && at >= e[i+1] {
		i++
	}
	return i
}

// application is a group whose members share eight queues, and commit each at its own time.
type application struct {
	inflow       func(at time.Duration) float64
	members      func(at time.Duration) int
	perMember    float64
	commit       time.Duration
	firstCommit  time.Duration
	backlog      float64 // before the run
	handlerTime  time.Duration
	isUnreadable func(at time.Duration) bool

	ends, positions [8]float64
	committed       [8]int64
}

func newApplication(inflow float64, commit time.Duration) *application {
	return &application{
		inflow:       during(0, 10*sec, inflow),
		members:      func(time.Duration) int { return 2 },
		perMember:    200,
		commit:       commit,
		isUnreadable: func(time.Duration) bool { return false },
	}
}

func during(from, to time.Duration, rate float64) func(time.Duration) float64 {
	return func(at time.Duration) float64 {
		if at < from || at >= to {
			return 0
		}
		return rate
	}
}

func (a *application) advance(at time.Duration) {
	members := a.members(at)
	for q := range a.ends {
		a.ends[q] += a.inflow(at) * tick.Seconds() / 8
		if members == 0 {
			continue
		}

		finished := max(a.positions[q], a.ends[q]-a.inflow(at)*a.handlerTime.Seconds()/8)
		a.positions[q] = min(finished, a.positions[q]+a.perMember*float64(members)*tick.Seconds()/8)
		if (at+time.Hour+a.firstCommit+time.Duration(q%members)*1300*time.Millisecond)%a.commit == 0 {
			a.committed[q] = int64(a.positions[q])
		}
	}
}

// watch returns the progress in each phase. The readings begin early enough to locate the group.
func (a *application) watch(phases edges) (all []results.GroupProgress, tracker *OffsetTracker) {
	start := time.Unix(1e9, 0)
	tracker = NewOffsetTracker(phases, len(phases)-1, poll, Client{})
	tracker.Start(start)
	for q := range a.ends {
		a.ends[q] = a.backlog / 8
	}

	end := phases[len(phases)-1]
	for at := -10 * sec; at <= end; at += tick {
		a.advance(at)
		if at < -MinStall || at%poll != 0 || a.isUnreadable(at) {
			continue
		}

		offsets := Offsets{At: start.Add(at), Members: a.members(at), Positions: map[driver.Queue]driver.Position{}}
		for q := range a.ends {
			offsets.Positions[driver.Queue{ID: int32(q)}] = driver.Position{Max: int64(a.ends[q]), Committed: a.committed[q]}
		}
		tracker.Add(offsets)
	}

	tracker.Finish(start.Add(end))
	for i := range len(phases) - 1 {
		all = append(all, results.GroupProgress{Watched: true})
		tracker.Describe(i, phases.To(i)-phases.From(i), &all[i])
		backlog.DescribeGroup(&all[i], tracker.Curve(i))
	}
	return all, tracker
}

func wantNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if math.Abs(got-want) > tolerance {
		t.Errorf("%s is %.1f, want %.1f ± %.1f", what, got, want, tolerance)
	}
}

// forEachClient runs f for clients that commit often and seldom, at various times within a phase.
func forEachClient(t *testing.T, f func(t *testing.T, newClient func(inflow float64) *application)) {
	t.Parallel()

	for _, commit := range []time.Duration{100 * time.Millisecond, sec, 5 * sec} {
		for first := time.Duration(0); first < commit; first += 730 * time.Millisecond {
			t.Run(fmt.Sprint(commit, "+", first), func(t *testing.T) {
				f(t, func(inflow float64) *application {
					a := newApplication(inflow, commit)
					a.firstCommit = first
					return a
				})
			})
		}
	}
}

func TestLimitInShortPhase(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(0)
		a.inflow = func(at time.Duration) float64 { return during(0, 5*sec, 100)(at) + during(5*sec, 10*sec, 1000)(at) }
		got, _ := a.watch(edges{0, 5 * sec, 10 * sec, 40 * sec})

		wantNear(t, "the calm rate", got[0].Trend.Rate, 100, 10)
		wantNear(t, "the inflow", got[1].Trend.Inflow, 1000, 10)
		wantNear(t, "the limit", got[1].Trend.Rate, 400, 40)
		wantNear(t, "the growth", got[1].Trend.Growth.Rate, 600, 60)
		wantNear(t, "the rate of the overload", got[1].Overload.Rate, 400, 40)
		wantNear(t, "the drain rate", got[2].CatchUp.Rate, 400, 40)
		wantNear(t, "the commits", float64(got[1].Offsets.CommitMillis), float64(a.commit.Milliseconds()), 300)

		// The true time is 7.5 s.
		if late := time.Duration(got[2].CatchUp.Millis-7500) * time.Millisecond; late < -tick || late > got[2].Offsets.Resolution() {
			t.Errorf("the catch-up is %s late", late)
		}
	})
}

// The saw teeth of commits are neither growth nor an overload, also when the load falls.
func TestKeepingUp(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(0)
		a.inflow = func(at time.Duration) float64 { return during(0, 10*sec, 390)(at) + during(10*sec, 20*sec, 50)(at) }
		got, tracker := a.watch(edges{0, 10 * sec, 20 * sec, 30 * sec})

		for i, phase := range got {
			if phase.Overload != nil || phase.CatchUp != nil || phase.Trend.Growth.AtLeast > 0 {
				t.Errorf("phase %d: %+v, %+v, %+v", i, phase.Overload, phase.CatchUp, phase.Trend.Growth)
			}
		}
		wantNear(t, "the rate", got[0].Trend.Rate, 390, 20)
		if !tracker.HasCaughtUp(tracker.start.Add(20 * sec)) {
			t.Error("it has not caught up")
		}
	})
}

func TestSlightOverload(t *testing.T) {
	t.Parallel()

	got, _ := newApplication(420, sec).watch(edges{0, 10 * sec, 20 * sec})
	if !got[0].Trend.Grows() || got[0].Overload == nil {
		t.Fatalf("%+v, %+v", got[0].Trend.Growth, got[0].Overload)
	}
	wantNear(t, "the rate", got[0].Overload.Rate, 400, 8)
}

func TestBacklogBeforeRun(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(100)
		a.backlog = 50_000
		got, tracker := a.watch(edges{0, 5 * sec, 20 * sec})

		wantNear(t, "the rate", got[0].Trend.Rate, 400, 20)
		wantNear(t, "the inflow", got[0].Trend.Inflow, 100, 5)
		if got[0].CatchUp.Millis != -1 || got[0].Overload != nil || tracker.HasCaughtUp(tracker.start) {
			t.Errorf("%+v, %+v", got[0].CatchUp, got[0].Overload)
		}
	})
}

func TestBrokerDoesNotRespond(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(0)
		a.inflow = during(0, 20*sec, 1000)
		a.isUnreadable = func(at time.Duration) bool { return at > 4*sec && at < 12*sec }
		got, _ := a.watch(edges{0, 10 * sec, 20 * sec, 60 * sec})

		for i, unread := range []float64{6000, 2000} {
			wantNear(t, "the rate", got[i].Trend.Rate, 400, 40)
			wantNear(t, "the unread time", float64(got[i].Offsets.UnreadMillis), unread, 1)
		}
	})
}

func TestMembersComeAndGo(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(0)
		a.inflow = during(0, 60*sec, 600)
		a.members = func(at time.Duration) int { return []int{4, 2, 2, 8, 8, 8, 8}[min(6, max(0, at)/(15*sec))] }
		got, _ := a.watch(edges{0, 60 * sec, 90 * sec})

		overload := got[0].Overload
		wantNear(t, "the rate", overload.Rate, 400, 40)
		wantNear(t, "the start", float64(overload.FromMillis), 15_000, float64(a.commit.Milliseconds())+1000)
		if overload.Members != 2 || *got[0].Members != (results.MemberRange{Min: 2, Max: 8}) {
			t.Errorf("%+v, %+v", overload, got[0].Members)
		}
	})
}

func TestGroupWithoutMembers(t *testing.T) {
	t.Parallel()

	a := newApplication(100, sec)
	a.members = func(time.Duration) int { return 0 }
	got, _ := a.watch(edges{0, 10 * sec, 40 * sec})
	if p := got[0]; p.Trend.Rate != 0 || p.Overload.Members != 0 || p.Members.Max != 0 || got[1].CatchUp.Millis != -1 {
		t.Errorf("%+v, %+v, %+v", p.Trend, p.Overload, got[1].CatchUp)
	}
}

func TestRampFindsOnsetInBoundedMemory(t *testing.T) {
	t.Parallel()

	a := newApplication(0, 5*sec)
	a.inflow = func(at time.Duration) float64 { return during(0, 600*sec, at.Seconds())(at) }
	got, tracker := a.watch(edges{0, 600 * sec, 620 * sec})

	wantNear(t, "the start", float64(got[0].Overload.FromMillis), 400_000, 20_000)
	wantNear(t, "the peak", got[0].Overload.PeakInflow, 600, 40)
	history := len(tracker.queues[driver.Queue{}].history)
	kept := len(tracker.tracker.series[0].samples)
	if kept > maxSamples || kept < maxSamples/2 || history+len(tracker.pending) > 80+int(maxHandlerTime/poll) {
		t.Errorf("%d samples, a history of %d, and %d pending", kept, history, len(tracker.pending))
	}
}

// A service with many threads and a slow handler has a backlog that grows with the load, also while it keeps up.
func TestRampWithSlowHandlers(t *testing.T) {
	t.Parallel()

	const handlerSeconds = 0.5
	arrivedBy := func(seconds float64) float64 { return 20*seconds + 2*seconds*seconds } // from 20/s to 180/s

	progressWith := func(limit float64) (got results.GroupProgress) {
		tracker := NewTracker(edges{0, 40 * sec}, 1)
		consumed := 0.0
		for at := time.Duration(0); at <= 40*sec; at += poll {
			arrived := arrivedBy(at.Seconds())
			consumed = min(consumed+limit*poll.Seconds(), arrivedBy(max(0, at.Seconds()-handlerSeconds)))
			tracker.Add(history.Sample{At: at, Arrived: arrived, Consumed: consumed, Backlog: arrived - consumed, Members: 1})
		}

		tracker.Describe(0, &got)
		backlog.DescribeGroup(&got, tracker.Curve(0))
		return got
	}

	behind := progressWith(100)
	wantNear(t, "the start", float64(behind.Overload.FromMillis), 20_000, 1000)
	wantNear(t, "the rate", behind.Overload.Rate, 100, 1)
	if behind.Trend.Growth.AtLeast <= 0 {
		t.Errorf("above the limit, the growth is only %+v", behind.Trend.Growth)
	}

	if keepingUp := progressWith(200); keepingUp.Overload != nil || keepingUp.Trend.Growth.AtLeast > 0 {
		t.Errorf("below the limit: %+v, %+v", keepingUp.Overload, keepingUp.Trend.Growth)
	}
}

// With slow handlers and other producers, a group always has old messages, also when it has caught up.
func TestCatchUpWithSlowHandlers(t *testing.T) {
	forEachClient(t, func(t *testing.T, newClient func(float64) *application) {
		a := newClient(0)
		a.handlerTime = 2 * sec
		a.inflow = func(at time.Duration) float64 { return 100 + during(10*sec, 15*sec, 900)(at) }
		got, tracker := a.watch(edges{0, 10 * sec, 15 * sec, 60 * sec})

		if !tracker.HasCaughtUp(tracker.start.Add(15 * sec)) {
			t.Error("it has not caught up")
		}

		// The drain begins with 3,720 messages more than the handlers hold, which go at 300 a second.
		late := time.Duration(got[2].CatchUp.Millis-12_400) * time.Millisecond
		if late < -maxTransitTime || late > got[2].Offsets.Resolution() {
			t.Errorf("the catch-up is %s late", late)
		}
	})
}

func TestProgress(t *testing.T) {
	t.Parallel()

	var progress Progress
	for i, lag := range []int64{900, 950, 800, 800, 850, 800} {
		if isFalling := progress.Add(time.Unix(1e9, 0).Add(time.Duration(i)*10*sec), lag); isFalling != (i < 5) {
			t.Errorf("reading %d: falling is %t", i, isFalling)
		}
	}
}

// An offset that goes back once is no consumption, and one that was reset counts from where it is.
func TestOffsetGoesBack(t *testing.T) {
	t.Parallel()

	for want, offsets := range map[int64][]int64{30: {100, 110, 50, 120, 130}, 40: {100, 110, 50, 60, 80}} {
		start := time.Unix(1e9, 0)
		tracker := NewOffsetTracker(edges{0, time.Hour}, 1, poll, Client{})
		tracker.Start(start)
		for i, offset := range offsets {
			positions := map[driver.Queue]driver.Position{{}: {Max: 1000, Committed: offset}}
			tracker.Add(Offsets{At: start.Add(time.Duration(i) * poll), Positions: positions})
		}

		if point, _ := tracker.TakePoint(start.Add(sec)); point.Consumed != want {
			t.Errorf("%v: consumed %d, want %d", offsets, point.Consumed, want)
		}
	}
}

func TestGrowth(t *testing.T) {
	t.Parallel()

	const rate = 10_000
	random := rand.New(rand.NewPCG(1, 2))
	except := func(odd, value float64, usual func(float64) float64) func(float64) float64 {
		return func(i float64) float64 { return map[bool]float64{true: value, false: usual(i)}[i == odd] }
	}

	for _, c := range []struct {
		name    string
		samples int
		backlog func(i float64) float64
		grows   bool
	}{
		{"flat", 20, func(float64) float64 { return 300 }, false},
		{"noise", 60, func(float64) float64 { return 300 + 2000*random.Float64() }, false},
		{"saw teeth", 60, func(i float64) float64 { return float64(int(i)%5) * rate }, false},
		{"grows by a tenth", 20, func(i float64) float64 { return i*rate/10 + 500*random.Float64() }, true},
		{"grows, with a hole in it", 20, except(10, 0, func(i float64) float64 { return i * rate / 5 }), true},
		{"goes down", 20, func(i float64) float64 { return 1e6 - i*rate }, false},
		{"one spike", 20, except(15, 1e6, func(float64) float64 { return 10 }), false},
		{"few samples", 7, func(i float64) float64 { return i * rate }, false},
	} {
		tracker := NewTracker(edges{0, time.Hour}, 1)
		for i := range c.samples {
			tracker.Add(history.Sample{At: time.Duration(i) * sec, Arrived: float64(i * rate), Backlog: c.backlog(float64(i))})
		}

		var got results.GroupProgress
		tracker.Describe(0, &got)
		backlog.DescribeGroup(&got, tracker.Curve(0))
		growth := got.Trend.Growth
		if (growth == nil) != (c.samples < 8) || (growth != nil && growth.AtLeast > 0) != c.grows {
			t.Errorf("%s: %+v", c.name, growth)
		}
	}
}

// A search skips most of its phases, so a backlog may follow a phase without a length.
func TestBacklogAfterSkippedPhase(t *testing.T) {
	t.Parallel()

	all, _ := newApplication(800, sec).watch(edges{0, 10 * sec, 10 * sec, 40 * sec})
	if last := all[2]; last.CatchUp == nil || math.Abs(float64(last.Backlog)-4000) > 200 {
		t.Errorf("want a catch-up with about 4,000 messages: %+v", last)
	}
}
