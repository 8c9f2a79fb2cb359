package judge

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
)

const (
	// faultRecoveryTime is how long sends may fail after a planned fault is over. The official clients refresh their
	// routes every 30 s, and the node has to register first.
	faultRecoveryTime = 40 * time.Second
	// outageGap is how long most sends must succeed for an outage to be over.
	outageGap = 5 * time.Second
)

// sendCount counts the sends that have ended.
type sendCount struct{ all, failed int64 }

func (c *sendCount) add(o sendCount)    { c.all, c.failed = c.all+o.all, c.failed+o.failed }
func (c *sendCount) errorRate() float64 { return float64(c.failed) / float64(max(1, c.all)) }
func (c *sendCount) mostFailed() bool   { return 2*c.failed > c.all }

// Interval has the sends that ended in an interval of the run.
type Interval struct {
	From, To time.Duration
	Sends    []Sends
}

// Sends counts messages that a producer group sent to a broker, and that were due in one phase.
type Sends struct {
	Phase         *workloads.Phase
	Group, Broker string
	All, Failed   int64
	Dropped       int64 // of Failed
}

// sendErrors counts the sends that ended outside planned faults, for the default check on errors and for
// limits.abortAfter. The interval in which the recovery from a fault ends is left out as a whole.
type sendErrors struct {
	faults       int           // in effect
	excusedUntil time.Duration // end of the recovery from the faults that are over

	checked  sendCount         // what the default check covers
	excluded int64             // the other sends after the warm-up
	failing  []failingInterval // only in a drill

	outage               sendCount
	outageFrom, outageTo time.Duration // of the intervals in which most sends failed
}

// failingInterval is an interval with failures. It is kept because an outage is recognized only some time after it began.
type failingInterval struct {
	from, to time.Duration
	checked  sendCount
	dropped  int64
}

// excuseOutages treats the outages of a drill as planned faults. It returns how many messages were dropped in them, and
// a note if the check on errors has left out failures.
func (s *sendErrors) excuseOutages(outages []results.Outage) (dropped int64, note i18n.Message) {
	before := s.checked.failed
	for _, in := range s.failing {
		if slices.ContainsFunc(outages, func(o results.Outage) bool {
			return o.Clients == results.Producers && o.AtMillis <= in.to.Milliseconds() && (in.from-faultRecoveryTime).Milliseconds() < o.EndMillis()
		}) {
			s.checked.add(sendCount{-in.checked.all, -in.checked.failed})
			s.excluded, dropped = s.excluded+in.checked.all, dropped+in.dropped
		}
	}
	if n := before - s.checked.failed; n > 0 {
		note = i18n.Coded("drill.excused", "the default check on errors leaves out the sends that failed around outages (%s)", i18n.Count(n))
	}
	return dropped, note
}

// BeginFault records that sends are expected to fail, until some time after EndFault.
func (j *Judge) BeginFault() { j.sends.faults++ }

// EndFault records that a fault is over. sendsEnd is when the sends that began during it must have ended.
func (j *Judge) EndFault(sendsEnd time.Duration) {
	j.sends.faults--
	j.sends.excusedUntil = sendsEnd + faultRecoveryTime
}

// AddInterval takes the next interval. One without results does not end a series of failures, because sends to a frozen
// broker have none until they time out.
func (j *Judge) AddInterval(in Interval) {
	j.now = in.To
	s, total, own := &j.sends, sendCount{}, failingInterval{from: in.From, to: in.To}
	excused := s.faults > 0 || in.From < s.excusedUntil
	for _, part := range in.Sends {
		n := sendCount{part.All, part.Failed}
		switch total.add(n); {
		case part.Phase.Warmup:
			continue
		case excused || j.plan.LimitsErrors(part.Phase.Name, part.Group, part.Broker):
			s.excluded += n.all
		default:
			own.checked.add(n)
		}
		own.dropped += part.Dropped
	}
	if s.checked.add(own.checked); j.plan.Drill && total.failed > 0 {
		s.failing = append(s.failing, own)
	}
	if s.outage.all == 0 {
		s.outageFrom = in.From
	}
	if s.outage.add(total); total.mostFailed() {
		s.outageTo = in.To
	}
	if excused || !s.outage.mostFailed() || total.all > 0 && in.To-s.outageTo >= outageGap {
		s.outage, s.outageFrom = sendCount{}, s.outageTo
	}
}

// failingFor returns for how long most sends have been failing.
func (s *sendErrors) failingFor() time.Duration { return s.outageTo - s.outageFrom }

// result evaluates the default check on errors.
func (s *sendErrors) result(t workloads.Threshold) results.Threshold {
	if s.checked.all == 0 {
		return NotChecked(t.Text)
	}
	actual := FormatValue(t, s.checked.errorRate())
	if s.excluded > 0 {
		actual = i18n.Coded("actual.ofSends", "%s in %s of %s sends", actual, i18n.Count(s.checked.all), i18n.Count(s.checked.all+s.excluded))
	}
	return evaluated(t, s.checked.errorRate(), actual)
}
