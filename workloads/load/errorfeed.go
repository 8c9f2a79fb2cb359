package load

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// maxFeedKinds bounds the lines of the feed in a second. Errors of further kinds are only counted.
const maxFeedKinds = 5

// startFeed implements Config.ShowErrors. It shows the new errors once a second, and stop shows the rest. Clients never
// wait for the output.
func (c *clientErrors) startFeed(show func(i18n.Message)) (stop func()) {
	var shown recorder.ErrorCursor
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for tick, stopped := time.Tick(time.Second), false; !stopped; c.showErrors(shown.Next(&c.Errors), show) {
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
		return i18n.Term(outcome + remark)
	}
	return i18n.Sprintf("%s: %s", i18n.Term(outcome), i18n.Term(remark))
}

func (c *clientErrors) showErrors(counts []recorder.ErrorCount, show func(i18n.Message)) {
	now, others := time.Now().Format(time.TimeOnly), int64(0)
	for i, k := range recorder.GroupErrors(counts, func(k recorder.ErrorCount) (recorder.ErrorKey, bool) {
		return recorder.ErrorKey{Op: k.Op, Code: k.Code, Outcome: k.Outcome}, k.Op == opSend || !k.Closing
	}) {
		var outcome string
		switch {
		case i >= maxFeedKinds:
			others += k.Count
			continue
		case k.Code != 0:
			outcome = recorder.CodeName(c.protocol, k.Code)
		case k.Outcome != driver.Acked:
			outcome = k.Outcome.String()
		}
		show(i18n.Sprintf("%s client error (%s) ×%d: %s", now, k.Op, k.Count, describeError(outcome, k.LastText)))
	}
	if others > 0 {
		show(i18n.Sprintf("%s other client errors ×%d", now, others))
	}
}
