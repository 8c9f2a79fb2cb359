// Package paths condenses what the clients of a generator do into the spans of a history. It records,
// and does not judge. The spans in which a queue waits come from the ledger, because no single
// generator knows which messages are outstanding.
//
// Nothing here reads a clock, and nothing allocates for a message in the steady state.
package paths

import (
	"slices"
	"strings"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// idleAfter is how long a producer must have used only other brokers to have left one. A round robin
// over the default 8 queues of two brokers comes back sooner from 2 sends a second on.
const idleAfter = 5 * time.Second

// Producer records the paths of one producer. It is not safe for concurrent use.
//
// The acknowledgements of a path divide its time into silences. Each send that fails or waits is work
// in every silence that it overlaps, and a silence with work is reported as a span. A send that times
// out ends long after later sends were acknowledged, so a path keeps its silences for as long as a
// send can last. It keeps none that is shorter than history.Resolution, which bounds their number.
type Producer struct {
	number  int
	keepFor time.Duration
	lastAck time.Duration
	paths   []*sendPath
}

type sendPath struct {
	served      history.Span // To is the latest result
	isAnnounced bool

	current    silence
	reportedAt time.Duration // of current; 0 if it has not been reported
	earlier    []silence     // in order
	left       []silence     // that endIfLeft has ended since the last report
	brief      silence       // the longest with a failure since the last report, among those too short for earlier
}

// silence is the time between two acknowledgements of a path. From is history.Never unless it has work.
type silence struct {
	history.Span
	isNews bool
}

// NewProducer returns the recorder of the producer with a number in the ledger. timeout is that of
// one attempt to send.
func NewProducer(number int, timeout time.Duration) *Producer {
	const attempts = 3 // the default of the official clients
	return &Producer{number: number, keepFor: attempts * max(timeout, driver.DefaultTimeout)}
}

// AddResult records the outcome of a send, after the client's own retries.
func (p *Producer) AddResult(m *driver.Message, r *driver.Result, called, ended time.Duration) {
	// A one-way send shows no progress, and the time until a reply depends on the consumers.
	if m.OneWay || r.Outcome == driver.NoReply {
		return
	}

	messages := int64(m.Messages())
	switch {
	case r.Outcome == driver.Acked:
		if m.Request {
			called = ended
		}
		path := p.pathOf(r.Broker, called)
		path.endIfLeft(called, p.lastAck)
		path.addAck(called, ended, messages)
		p.lastAck = max(p.lastAck, ended)
	case r.Broker == "" && len(p.paths) > 0:
		p.addUnnamedFailure(called, ended, messages)
	default:
		path := p.pathOf(r.Broker, called)
		path.endIfLeft(called, p.lastAck)
		path.addWork(called, ended, messages, 0)
	}
}

func (p *Producer) pathOf(broker string, firstUse time.Duration) *sendPath {
	for _, path := range p.paths {
		if path.served.Broker == broker {
			return path
		}
	}
	if len(p.paths) >= results.MaxBrokers && broker != results.OtherBrokers {
		return p.pathOf(results.OtherBrokers, firstUse)
	}

	name := history.Path{Client: p.number, Broker: strings.Clone(broker)} // the name may alias a frame
	path := &sendPath{served: history.Span{State: history.Served, Path: name, From: firstUse}}

	// An earlier send may still be waiting.
	path.beginSilence(max(0, firstUse-p.keepFor))
	p.paths = append(p.paths, path)
	return path
}

// addUnnamedFailure records a failure that names no broker, such as a missing route. It counts for the
// broker in use that was silent for longest. For the others it is work too, but that is reported only
// if their silences get a failure of their own.
func (p *Producer) addUnnamedFailure(called, ended time.Duration, messages int64) {
	likeliest := p.paths[0]
	longest := time.Duration(-1)
	for _, path := range p.paths {
		if path.served.To < min(called, p.lastAck)-idleAfter {
			continue
		}

		path.addWork(called, ended, 0, 0)
		for s := range path.silencesSince(called) {
			if length := min(s.NextProgress, ended) - s.LastProgress; length > longest {
				longest = length
				likeliest = path
			}
		}
	}

	likeliest.addWork(called, ended, messages, 0)
}

func (p *sendPath) beginSilence(at time.Duration) {
	p.reportedAt = 0
	p.current = silence{Span: history.Span{Path: p.served.Path, From: history.Never, LastProgress: at, NextProgress: history.Never}}
}

// endIfLeft ends the current silence before a send, if the producer has used only other brokers for idleAfter
// since its last work. Otherwise the span would cover the time in which nobody used the path.
func (p *sendPath) endIfLeft(called, lastAck time.Duration) {
	if p.current.From == history.Never || min(called, lastAck)-p.current.To < idleAfter {
		return
	}

	p.current.LastAck = lastAck
	p.current.isNews = p.current.isNews || p.reportedAt > 0
	p.left = append(p.left, p.current)
	p.beginSilence(called)
}

// silencesSince yields the silences that had not ended at a time, the latest first.
func (p *sendPath) silencesSince(at time.Duration) func(func(*silence) bool) {
	return func(yield func(*silence) bool) {
		wantsMore := yield(&p.current)
		for i := len(p.earlier) - 1; wantsMore && i >= 0 && p.earlier[i].NextProgress > at; i-- {
			wantsMore = yield(&p.earlier[i])
		}
	}
}

// addWork adds a send to the silences that it overlaps. Its messages count only in the silence in
// which it spent the most time.
func (p *sendPath) addWork(called, ended time.Duration, failed, delayed int64) {
	p.served.To = max(p.served.To, ended)

	var main *silence
	var longestWait time.Duration
	for s := range p.silencesSince(called) {
		from := max(called, s.LastProgress)
		to := min(ended, s.NextProgress)
		wait := to - from

		// A failure that later sends have overtaken says nothing about a brief silence after those.
		failsHere := delayed == 0 && wait >= 0 && (called >= s.LastProgress || ended-called < history.Resolution)
		if wait < history.Resolution && !failsHere {
			continue
		}

		s.From = min(s.From, from)
		s.To = max(s.To, to)
		s.LongestWait = max(s.LongestWait, wait)
		s.isNews = s.isNews || failed+delayed > 0
		if wait >= longestWait {
			longestWait = wait
			main = s
		}
	}

	if main != nil {
		main.Failed += failed
		main.Delayed += delayed
	}
}

func (p *sendPath) addAck(called, at time.Duration, messages int64) {
	current := &p.current
	at = max(at, current.LastProgress) // concurrent results read the clock before they are recorded
	p.served.To = max(p.served.To, at)
	if at-called >= history.Resolution {
		p.addWork(called, at, 0, messages)
	}

	isBrief := at-current.LastProgress < history.Resolution
	if isBrief && current.From == history.Never { // the usual case
		current.LastProgress = at
		return
	}

	current.NextProgress = at
	current.Resumed = called
	current.LastAck = 0
	current.isNews = current.isNews || p.reportedAt > 0

	switch {
	case !isBrief:
		p.earlier = append(p.earlier, *current)
	case current.isNews && at-current.From > p.brief.NextProgress-p.brief.From:
		p.brief = *current
	}
	p.beginSilence(at)
}

// Take appends the spans that have changed to out. isLast says that there will be no more results.
func (p *Producer) Take(out []history.Span, now time.Duration, isLast bool) []history.Span {
	for _, path := range p.paths {
		if isLast {
			out = append(out, path.served)
		} else if !path.isAnnounced {
			out = append(out, path.served)
			out[len(out)-1].To = history.Never
		}
		path.isAnnounced = true

		for i := range path.earlier {
			out = path.earlier[i].appendNews(out)
		}
		path.earlier = slices.DeleteFunc(path.earlier, func(s silence) bool { return s.NextProgress < now-p.keepFor })

		for i := range path.left {
			out = path.left[i].appendNews(out)
		}
		path.left = nil

		out = path.brief.appendNews(out)
		path.brief = silence{}
		out = path.appendCurrent(out, p.lastAck, now, isLast)
	}
	return out
}

// appendCurrent reports the silence that has not ended, at most once in history.UpdateInterval.
func (p *sendPath) appendCurrent(out []history.Span, lastAck, now time.Duration, isLast bool) []history.Span {
	current := &p.current
	leftAt := current.To + idleAfter
	hasJustLeft := current.LastAck < leftAt && leftAt <= lastAck
	if p.reportedAt > 0 && (isLast || hasJustLeft) {
		current.isNews = true
	}

	isDue := isLast || now-max(p.reportedAt, current.From) >= history.UpdateInterval
	if !current.isNews || !isDue {
		return out
	}

	p.reportedAt = now
	current.LastAck = lastAck
	return current.appendNews(out)
}

func (s *silence) appendNews(out []history.Span) []history.Span {
	if !s.isNews {
		return out
	}

	s.isNews = false
	s.State = history.Waiting
	if s.Failed > 0 {
		s.State = history.Failing
	}
	return append(out, s.Span)
}
