package load

import (
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/recorder"
)

// maxFeedKinds bounds the lines of the feed in a second. Errors of further kinds are only counted.
const maxFeedKinds = 5

// startErrorFeed implements Config.ShowErrors. It shows the new errors once a second, and stop shows the rest. Clients never
// wait for the output.
func startErrorFeed(all *recorder.Errors, p driver.Explainer, show func(i18n.Message)) (stop func()) {
	var shown recorder.ErrorCursor
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for tick, stopped := time.Tick(time.Second), false; !stopped; showErrors(shown.Next(all), p, show) {
			select {
			case <-tick:
			case <-done:
				stopped = true
			}
		}
	})

	return func() {
		close(done)
		running.Wait()
	}
}

func showErrors(counts []recorder.ErrorCount, p driver.Explainer, show func(i18n.Message)) {
	now := time.Now().Format(time.TimeOnly)
	others := int64(0)
	for i, k := range recorder.GroupErrors(counts, func(k recorder.ErrorCount) (recorder.ErrorKey, bool) {
		return recorder.ErrorKey{Op: k.Op, Code: k.Code, Outcome: k.Outcome}, k.Op == driver.OpSend || !k.Closing
	}) {
		var outcome string
		switch {
		case i >= maxFeedKinds:
			others += k.Count
			continue
		case k.Code != 0:
			outcome = recorder.CodeName(p, k.Code)
		case k.Outcome != driver.Acked:
			outcome = k.Outcome.String()
		}

		show(i18n.Sprintf("%s client error (%s) ×%d: %s", now, k.Op, k.Count, accounting.DescribeError(outcome, k.LastText)))
	}

	if others > 0 {
		show(i18n.Sprintf("%s other client errors ×%d", now, others))
	}
}
