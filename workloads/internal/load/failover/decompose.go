package failover

import (
	"cmp"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// addProbeResults fills f from the observations until now. injectedAt is when the fault took effect.
func (o *observations) addProbeResults(f *results.Fault, injectedAt, now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()

	// The next fault may end the probes before any that were sent after this fault has a result.
	hasResult := o.newProducers.lastServed > injectedAt+probeInterval || o.newProducers.waitingSince != never
	if o.unprobed || !hasResult {
		return
	}

	publishedAt := o.nextFault // a gap that began before this time is the first effect of the fault
	if o.published.seen {
		publishedAt = o.published.at
	}
	producers, unserved := o.newProducers.mainGap(now, publishedAt)
	consumers, _ := o.newConsumers.mainGap(now, publishedAt)
	o.addSteps(f, producers, consumers, unserved, injectedAt)

	f.Gap[results.GapServer] = wholeMillis(producers.length())
	if o.readable > 0 {
		f.Gap[results.GapRead] = wholeMillis(consumers.length())
	}
	if producers.open {
		f.Open = append(f.Open, results.GapServer)
	}
	if consumers.open {
		f.Open = append(f.Open, results.GapRead)
	}
	if unserved {
		f.AddNotes(i18n.Coded("fault.notRecovered", "a new client was still not served when observation of the fault ended"))
	}
}

func (o *observations) addSteps(f *results.Fault, producers, consumers interval, unserved bool, injectedAt time.Duration) {
	add := func(seen bool, name string, at, since time.Duration, source, detail string) {
		if seen {
			f.Steps = append(f.Steps, results.FaultStep{
				Name:            name,
				AfterMicros:     (at - injectedAt).Microseconds(),
				UncertainMicros: max(0, at-since).Microseconds(),
				Source:          source,
				Detail:          detail,
			})
		}
	}

	waited := producers.length() > 0
	add(waited, results.StepSilent, producers.begin(), producers.begin()-probeInterval, "new client", "")

	for _, step := range []struct {
		name, source string
		transition
	}{
		{results.StepSlaveRead, "new consumer", o.slaveRead},
		{results.StepLed, "controllers", o.leaderChanged},
		{results.StepDetected, "controller", o.detected},
		{results.StepElected, "controller", o.elected},
		{results.StepSwitched, "new client", o.switched},
		{results.StepPublished, "name server", o.published},
	} {
		add(step.seen, step.name, step.at, step.notBefore, cmp.Or(step.transition.source, step.source), step.detail)
	}

	add(waited && !unserved, results.StepServed, producers.to, producers.called-probeInterval, "new client", "")

	isReadable := consumers.length() > 0 && !consumers.open
	add(isReadable, results.StepReadable, consumers.to, consumers.to-probeInterval, "new consumer", "")
}

func wholeMillis(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
