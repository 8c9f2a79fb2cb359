//go:build java

package service

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

const (
	// behindShare is the share of the orders that must be waiting at the end of the load for the
	// service to have fallen behind. The mildest overload of the scenarios leaves twice as many.
	behindShare = 0.1

	// longWait is how long an order waits at a constant rate if behindShare of them are before it.
	longWait = time.Duration(behindShare * float64(loadDuration))

	// fullShare is the share of its limit above which a service may queue, because a call takes a
	// little longer than its sleep.
	fullShare = 0.97
)

// The outcomes in the service's log.
const (
	started   = "started"
	succeeded = "ok"
	failed    = "failed"
)

// call is one line of the service's log. All times in this file are in Unix milliseconds.
type call struct {
	instance, attempt int
	outcome, key      string
	start, at         int64
}

func isOrder(key string) bool { return strings.HasPrefix(key, "order-") }

func (tr *trial) logPath(instance int) string {
	return filepath.Join(tr.dir, fmt.Sprintf("service-%d.log", instance+1))
}

// readLogs returns the lines of all instances, in the order of their times.
func (tr *trial) readLogs() (calls []call) {
	for instance := range tr.instances {
		text, err := os.ReadFile(tr.logPath(instance))
		harness.Must(tr.t, err)

		for line := range strings.Lines(string(text)) {
			c := call{instance: instance}
			_, err := fmt.Sscanf(line, "call %s %d %d %d %s", &c.outcome, &c.start, &c.at, &c.attempt, &c.key)
			if err == nil && strings.HasSuffix(line, "\n") {
				calls = append(calls, c)
			}
		}
	}

	slices.SortStableFunc(calls, func(a, b call) int { return cmp.Compare(a.at, b.at) })
	return calls
}

type runTimes struct{ start, loadStart, loadEnd, drainEnd, exit int64 }

func timesOf(run *results.Run, exited time.Time) runTimes {
	start := run.Started.UnixMilli()
	return runTimes{
		start:     start,
		loadStart: start + run.Phases[0].StartMillis,
		loadEnd:   start + run.Phases[0].EndMillis,
		drainEnd:  start + run.Phases[len(run.Phases)-1].EndMillis,
		exit:      exited.UnixMilli(),
	}
}

// evidence is what the truth is derived from. The topic is needed for the messages that never
// reached the handler.
type evidence struct {
	runTimes
	calls                 []call
	messages, deadLetters []message
}

func (tr *trial) deriveTruth(times runTimes) *truth {
	e := &evidence{times, tr.readLogs(), tr.readTopic(), tr.readDeadLetters()}
	want := &truth{
		Group: tr.group, Topic: tr.topic, Kind: tr.kind, Size: tr.size,
		Role: tr.role, IsExtra: tr.isExtra, Limit: tr.limit(),
	}
	if tr.usesGRPC() {
		want.Kind = "grpc"
	}
	if !tr.killed.IsZero() {
		want.KillMillis = tr.killed.UnixMilli() - times.start
	}

	e.setRates(want)
	e.setCounts(want)
	e.setCondition(want)
	return want
}

// firstTimes returns when each key first had an outcome, up to a time.
func (e *evidence) firstTimes(outcome string, until int64) map[string]int64 {
	times := map[string]int64{}
	for _, c := range slices.Backward(e.calls) {
		if c.outcome == outcome && c.at <= until {
			times[c.key] = c.at
		}
	}
	return times
}

func (e *evidence) setRates(want *truth) {
	const seconds = int64(loadDuration / time.Second)
	want.Arrived = make(series, seconds)
	want.Handled = make(series, seconds)
	want.Processed = make(series, seconds)

	add := func(s series, at int64) {
		if second := (at - e.loadStart) / 1000; at >= e.loadStart && second < seconds {
			s[second]++
		}
	}

	for _, m := range e.messages {
		add(want.Arrived, m.stored)
	}
	for _, at := range e.firstTimes(succeeded, e.exit) {
		add(want.Processed, at)
	}
	for _, c := range e.calls {
		if c.outcome != started {
			add(want.Handled, c.at)
		}
	}
}

// counts cover the time from the start of the run to some moment.
type counts struct{ failures, redeliveries, deadLetters, ownDeadLetters, unfinished int }

func (e *evidence) countUntil(until int64) (n counts) {
	for _, c := range e.calls {
		switch {
		case c.at < e.start || c.at > until:
		case c.outcome == failed:
			n.failures++
		case c.outcome == started && c.attempt > 1:
			n.redeliveries++
		}
	}

	unfinished := e.firstTimes(failed, until)
	for key := range e.firstTimes(succeeded, until) {
		delete(unfinished, key)
	}

	for _, m := range e.deadLetters {
		if m.stored > until {
			continue
		}

		delete(unfinished, m.key)
		if m.stored >= e.start {
			n.deadLetters++
		}
		if isOrder(m.key) {
			n.ownDeadLetters++
		}
	}

	n.unfinished = len(unfinished)
	return n
}

func (e *evidence) setCounts(want *truth) {
	early := e.countUntil(e.drainEnd)
	late := e.countUntil(e.exit)
	boundsOf := func(values ...int) bounds { return bounds{slices.Min(values), slices.Max(values)} }

	want.FailedAttempts = late.failures
	want.DeadLetters = boundsOf(early.deadLetters, late.deadLetters)
	want.OwnDeadLetters = boundsOf(early.ownDeadLetters, late.ownDeadLetters)
	if want.Kind == "broadcast" { // it discards a message that fails
		return
	}

	// A retry may be counted when it is requested, or when it is delivered.
	want.Retries = boundsOf(early.redeliveries, late.redeliveries, late.failures-late.deadLetters)
	want.Unfinished = boundsOf(early.unfinished, late.unfinished)
}

func (e *evidence) setCondition(want *truth) {
	end := e.drainEnd + longWait.Milliseconds()
	starts := e.firstTimes(started, end)
	successes := e.firstTimes(succeeded, end)

	waiting := 0 // at the end of the load
	for _, m := range e.messages {
		if !isOrder(m.key) {
			continue
		}

		want.Orders++
		if successes[m.key] == 0 {
			want.Unprocessed++
		}

		start := cmp.Or(starts[m.key], end)
		want.LongestWaitMillis = max(want.LongestWaitMillis, start-m.stored)
		if start > e.loadEnd {
			waiting++
		}
	}

	isBehind := float64(waiting) > behindShare*float64(want.Orders)
	want.IsSaturated = isBehind && want.Arrived.mean() > want.Limit

	switch {
	case isBehind || want.Unprocessed > 0:
		want.Condition = harmed
	case want.LongestWaitMillis > longWait.Milliseconds() || want.Arrived.mean() > fullShare*want.Limit:
		want.Condition = delayed
	case want.FailedAttempts > 0 || want.KillMillis > 0:
		want.Condition = disturbed
	default:
		want.Condition = healthy
	}
}
