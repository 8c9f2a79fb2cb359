package load

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// maxFeedKinds bounds the lines of an errorFeed in a second. Errors of further kinds are only counted.
const maxFeedKinds = 5

// errorFeed implements Config.ShowErrors. Clients never wait for the output, and adding to a known kind does not
// allocate. A nil feed does nothing.
type errorFeed struct {
	protocol driver.Protocol

	mu        sync.Mutex
	feedBatch // since the last output
}

type feedBatch struct {
	Kinds  []feedKind
	Others int64
}

// feedKind counts the errors with one Op, Code and outcome. Text is that of the first one.
type feedKind struct {
	driver.ClientError
	Outcome string // of a send
	Count   int64
}

func (f *errorFeed) add(err driver.ClientError, outcome string) {
	if f == nil {
		return
	}
	if err.Code != 0 {
		outcome = "" // the code says more
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count(feedKind{err, outcome, 1})
}

func (b *feedBatch) count(n feedKind) {
	i := slices.IndexFunc(b.Kinds, func(k feedKind) bool { return k.Op == n.Op && k.Code == n.Code && k.Outcome == n.Outcome })
	switch {
	case i >= 0:
		b.Kinds[i].Count += n.Count
	case len(b.Kinds) == maxFeedKinds:
		b.Others += n.Count
	default:
		text := strings.Clone(recorder.CleanRemark(n.Text)) // a remark may be part of a driver's buffer
		b.Kinds = append(b.Kinds, feedKind{driver.ClientError{Op: n.Op, Code: n.Code, Text: text}, n.Outcome, n.Count})
	}
}

// take returns the errors since the last call.
func (f *errorFeed) take() (b feedBatch) {
	if f != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		b, f.feedBatch = f.feedBatch, b
	}
	return b
}

// merge adds the errors of a generator.
func (f *errorFeed) merge(b feedBatch) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Others += b.Others
	for _, k := range b.Kinds {
		f.count(k)
	}
}

// start shows the errors once a second. stop shows the rest.
func (f *errorFeed) start(show func(i18n.Message)) (stop func()) {
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for tick, stopped := time.Tick(time.Second), false; !stopped; f.flush(show) {
			select {
			case <-tick:
			case <-done:
				stopped = true
			}
		}
	})
	return func() { close(done); running.Wait() }
}

// describeError joins an outcome or the name of a code, and a remark. Either may be empty. As terms, the drivers'
// own remarks are translated, and those of brokers and libraries stay as they are.
func describeError(outcome, remark string) i18n.Message {
	if rest, ok := strings.CutPrefix(remark, driver.Unsent.String()+": "); ok {
		outcome, remark = cmp.Or(outcome, driver.Unsent.String()), rest
	}
	if outcome == "" || remark == "" {
		return results.Term(outcome + remark)
	}
	return i18n.Sprintf("%s: %s", results.Term(outcome), results.Term(remark))
}

func (f *errorFeed) flush(show func(i18n.Message)) {
	b := f.take()
	now := time.Now().Format(time.TimeOnly)
	for _, k := range b.Kinds {
		if k.Code != 0 {
			k.Outcome = recorder.CodeName(f.protocol, k.Code)
		}
		show(i18n.Sprintf("%s client error (%s) ×%d: %s", now, k.Op, k.Count, describeError(k.Outcome, k.Text)))
	}
	if b.Others > 0 {
		show(i18n.Sprintf("%s other client errors ×%d", now, b.Others))
	}
}
