package collect

import (
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/recorder"
)

// maxFeedKinds bounds the lines of the feed in a second. Errors of further kinds are only counted.
const maxFeedKinds = 5

// StartErrorFeed implements load.Config.ShowErrors. It shows the new errors once a second, and stop shows the rest. Clients never
// wait for the output.
func StartErrorFeed(all *recorder.Errors, p driver.Explainer, show func(i18n.Message)) (stop func()) {
	var shown recorder.ErrorCursor
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		tick := time.Tick(time.Second)
		for isLast := false; !isLast; {
			select {
			case <-tick:
			case <-done:
				isLast = true
			}
			showErrors(shown.Next(all), p, show)
		}
	})

	return func() {
		close(done)
		running.Wait()
	}
}

func showErrors(counts []recorder.ErrorCount, p driver.Explainer, show func(i18n.Message)) {
	// Closing a client itself causes errors, of which only the failed sends matter.
	byLine := func(kind recorder.ErrorCount) (recorder.ErrorKey, bool) {
		return recorder.ErrorKey{Op: kind.Op, Code: kind.Code, Outcome: kind.Outcome}, kind.Op == driver.OpSend || !kind.Closing
	}

	now := time.Now().Format(time.TimeOnly)
	var others int64
	for i, kind := range recorder.GroupErrors(counts, byLine) {
		var outcome string
		switch {
		case i >= maxFeedKinds:
			others += kind.Count
			continue
		case kind.Code != 0:
			outcome = recorder.CodeName(p, kind.Code)
		case kind.Outcome != driver.Acked:
			outcome = kind.Outcome.String()
		}

		reason := accounting.DescribeError(outcome, kind.LastText)
		show(i18n.Sprintf("%s client error (%s) ×%d: %s", now, kind.Op, kind.Count, reason))
	}

	if others > 0 {
		show(i18n.Sprintf("%s other client errors ×%d", now, others))
	}
}
