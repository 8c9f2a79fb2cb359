package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// producerRange returns the range of one producer that sends to a and b in turn, every 50 ms for 40 s. A fault lasts from 10
// s to 12 s.
func producerRange(change func(*send), stalls ...Mark) string {
	var sends []send
	for n := range 800 {
		called := time.Duration(n) * 50 * ms
		s := send{n: n, broker: brokers[n%2], called: called, ended: called + ms}
		change(&s)
		sends = append(sends, s)
	}
	slices.SortStableFunc(sends, func(a, b send) int { return int(a.ended - b.ended) })

	var d Detector
	d.Add(stalls...)
	d.AddFault("a", 10*sec)
	d.EndFault(10*sec, 12*sec)

	log := NewSendLog(0, 3*sec)
	for _, s := range sends {
		log.AddResult(&driver.Result{Outcome: s.outcome, Broker: s.broker}, false, s.called, s.ended)
		d.AddClientMarks(log.Take(nil, s.ended, false)...)
		d.Add(Mark{Kind: Acked, Broker: "b", At: s.ended, First: s.called, Last: s.called})
		d.Advance(s.ended - 200*ms)
	}
	d.Finish()

	ranges := d.Ranges(false)
	if len(ranges) == 0 {
		return "no range"
	}
	return fmt.Sprintf("%.1f s, %d open", float64(ranges[0].MaxMillis)/1000, ranges[0].Open)
}

func TestOutageOfOneProducer(t *testing.T) {
	t.Parallel()

	for name, tt := range map[string]struct {
		change func(*send)
		stalls []Mark
		want   string
	}{
		"no effect":               {change: func(*send) {}, want: "0.0 s, 0 open"},
		"every other send fails":  {change: func(s *send) { s.fail(10*sec, 25*sec, driver.Unsent) }, want: "14.9 s, 0 open"},
		"sends hang, then return": {change: func(s *send) { s.freeze(10*sec, 12*sec) }, want: "1.1 s, 0 open"},
		"failures until the end":  {change: func(s *send) { s.fail(10*sec, 50*sec, driver.Unsent) }, want: "29.9 s, 1 open"},
		"failures long after":     {change: func(s *send) { s.fail(20*sec, 25*sec, driver.Unsent) }, want: "0.0 s, 0 open"},
		"failures from before":    {change: func(s *send) { s.fail(5*sec, 25*sec, driver.Unsent) }, want: "no range"},
		"scattered errors do not prolong it": {
			change: func(s *send) {
				s.fail(10*sec, 12*sec, driver.Unsent)
				if s.n%30 == 0 && s.called > 13*sec {
					s.outcome = driver.Busy
				}
			},
			want: "1.9 s, 0 open",
		},
		"the new master serves for a moment, and fails again": {
			change: func(s *send) {
				s.fail(10*sec, 11*sec, driver.Unsent)
				s.fail(11400*ms, 13*sec, driver.Busy)
			},
			want: "3.0 s, 0 open",
		},
		"it fails again after a recovery": {
			change: func(s *send) {
				s.fail(10*sec, 11*sec, driver.Unsent)
				s.fail(13*sec, 15*sec, driver.Busy)
			},
			want: "1.9 s, 0 open",
		},
		"the generator stalls": {
			change: func(s *send) {
				if s.in(11*sec, 11100*ms) {
					s.ended = 14 * sec
					s.outcome = driver.Timeout
				} else if s.in(11100*ms, 14*sec) {
					s.called = 14 * sec
					s.ended = 14*sec + ms
				}
			},
			stalls: []Mark{{Kind: Stalled, First: 11050 * ms, At: 14 * sec}},
			want:   "0.0 s, 0 open",
		},
	} {
		if got := producerRange(tt.change, tt.stalls...); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

// With two masters, a member may get nothing for long, only because the producers use the broker whose queues it lacks.
func TestMemberWithoutMessagesHasNoOutage(t *testing.T) {
	t.Parallel()

	// The member gets nothing from 10 s until 70 s. The message that it gets then has waited for 20 s.
	silence := ClientMark{Kind: MemberSilent, From: 10 * sec, To: 70 * sec, Wait: 20 * sec, IsUnusual: true}

	for name, tt := range map[string]struct{ refusedUntil, want time.Duration }{
		"the producers turn to another broker at once": {10300 * ms, 20 * sec},
		"the producers are out for most of the time":   {45 * sec, 60 * sec},
	} {
		view := memberView{
			fault:      &faultEffects{at: 10 * sec, onset: span{10 * sec, 60 * sec}},
			subscriber: &subscriber{},
			refusal:    refusal{some: span{10 * sec, tt.refusedUntil}},
		}
		if got := view.outageIn(silence).length(); got != tt.want {
			t.Errorf("%s: an outage of %s, want %s", name, got, tt.want)
		}
	}
}

func TestOutageIsAnnouncedOnce(t *testing.T) {
	t.Parallel()

	var d Detector
	d.AddFault("a", 10*sec)
	first := results.Outage{Clients: results.Producers, Broker: "a", AtMillis: 10_000, Millis: 500}
	second := results.Outage{Clients: results.Producers, Broker: "a", AtMillis: 11_000, Millis: 200}
	ongoing := results.Outage{Clients: results.Producers, Broker: "a", AtMillis: 11_000, Open: true, Unrecovered: true}

	failures := ClientMark{Kind: SendsFailed, From: 10 * sec, Last: 12 * sec, To: 12 * sec, Open: true}
	failures.Client.Subscriber = noSubscriber
	d.AddClientMarks(failures)
	d.Advance(12 * sec)
	if due := d.AwaitLastClient([]results.LiveEvent{first.EndEvent(), ongoing.BeginEvent(), second.EndEvent()}); len(due) > 0 {
		t.Errorf("while a producer fails: %+v", due)
	}

	failures.close(ack{called: 13 * sec, at: 13 * sec})
	d.AddClientMarks(failures)
	d.Advance(14 * sec)
	if due := d.AwaitLastClient(nil); len(due) != 1 || due[0].Outage != 3000 {
		t.Errorf("after the last producer: %+v", due)
	}
}

func TestClientLogsDoNotAllocate(t *testing.T) {
	log := NewSendLog(0, 3*sec)
	activity := NewActivity(0, 1)
	activity.FollowMember(0)

	var now time.Duration
	var marks []Mark
	var clientMarks []ClientMark
	allocations := testing.AllocsPerRun(100, func() {
		for n := range 100 {
			now += ms
			log.AddResult(&driver.Result{Outcome: driver.Outcome(n % 2), Broker: brokers[n%3]}, false, now-ms, now)
			activity.AddDelivery(brokers[n%2], 0, now, now)
		}

		marks = activity.Take(marks[:0], now)
		clientMarks = activity.TakeClientMarks(log.Take(clientMarks[:0], now, false), now, false)
	})
	if allocations > 0 || len(clientMarks) > 5 {
		t.Errorf("100 sends and deliveries take %v allocations and %d marks", allocations, len(clientMarks))
	}
}
