package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/workloads/driver"
)

const (
	timerTopic    = "timer"
	timerMessages = 100_000
	timerSize     = 256
	// timerMargin is how long before the due time all timers must be in the wheel. The consumer joins meanwhile.
	timerMargin = 500 * time.Millisecond
)

// measureTimers measures how late a consumer receives timer messages. All are due at the same whole second. Both brokers
// round due times up to a whole second, so spreading them over one would give the same burst, and add the rounding to the
// lateness. The CPU time covers a message's whole life: send, scheduling, delivery and pull.
//
// How far ahead the due time must lie is learned from the previous measurement. A measurement for which that was too
// little is repeated.
func measureTimers(ctx context.Context, t *target, _ int) (s sample, err error) {
	const attempts = 3
	for range attempts {
		if s, err = t.measureTimersOnce(ctx); err != nil || !s.Invalid {
			break
		}
	}
	return s, err
}

func (t *target) measureTimersOnce(ctx context.Context) (s sample, _ error) {
	group, err := t.newGroup(ctx, timerTopic, -1)
	if err != nil {
		return s, err
	}

	before, err := t.countMessages(ctx, t.broker, timerTopic, benchQueues)
	if err != nil {
		return s, err
	}

	r := newReceipts(timerMessages)
	var due time.Time
	s.CPU, err = t.measureCPU(ctx, func() (int64, error) {
		began := time.Now()
		due = began.Add(cmp.Or(t.timerScheduling, 3*time.Second)*5/4 + timerMargin + time.Second).Truncate(time.Second)
		if err := t.scheduleTimers(ctx, due); err != nil {
			return 0, err
		}

		t.timerScheduling = time.Since(began)
		if time.Until(due) < timerMargin {
			s.Invalid = true
			s.Note = "the timers were not scheduled before they were due"
		}
		return t.consume(ctx, driver.ConsumerConfig{Group: group, Topic: timerTopic, Threads: consumers}, 1, r)
	})
	if err != nil {
		return s, err
	}
	if early := due.Sub(r.arrived[0]); early > 0 {
		return s, fmt.Errorf("a timer message was delivered %s early", early)
	}

	s.Value = float64(r.arrived[timerMessages*99/100-1].Sub(due)) / float64(time.Millisecond)
	return s, t.awaitReadable(ctx, timerTopic, benchQueues, before+timerMessages) // no duplicate has followed
}

// scheduleTimers sends the timer messages, and returns when the broker has put them into its wheel.
func (t *target) scheduleTimers(ctx context.Context, due time.Time) error {
	err := t.sendEach(ctx, timerTopic, timerMessages, func(number int) *driver.Message {
		m := numberedMessage(number, timerSize)
		m.DeliverAt = due
		return m
	})
	if err != nil {
		return err
	}

	return retry(ctx, func() error {
		if err := sleep(ctx, idleInterval); err != nil { // the request is too costly to be repeated at once
			return err
		}
		info, err := admin.At(t.client, t.broker.Address).RuntimeInfo(ctx)
		if behind := info["timerOffsetBehind"]; err == nil && behind != "0" {
			err = fmt.Errorf("%s timer messages are not in the wheel", behind)
		}
		return err
	})
}
