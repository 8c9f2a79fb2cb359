package outage

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// creditSlaveReads ends the gap of a new consumer where a slave began to serve it. The probes alone would let the gap last
// until the next master, because they wait for new messages, and no message is stored without a master.
//
// The gap stays if consumers may have waited for messages that only the lost master had, or if the next master has kept
// them waiting too.
func creditSlaveReads(run *results.Run, f *results.Fault) {
	slaveRead := f.Step(results.StepSlaveRead)
	if _, hasGap := f.Gap[results.GapRead]; slaveRead == nil || !hasGap {
		return
	}

	gap := wholeMillis(time.Duration(slaveRead.AfterMicros) * time.Microsecond)
	if gap >= f.Gap[results.GapRead] || masterWithheldMessages(f) {
		return
	}
	if !slavesHadAllMessages(run, f) && consumersWaitedForMaster(f) {
		f.AddNotes(i18n.Coded("fault.slaveBehind", "a slave served consumers after %s, but it may have lacked the latest "+
			"messages, so the wait for a master counts as the cluster's share", i18n.Micros(slaveRead.AfterMicros)))
		return
	}

	readable := *slaveRead
	readable.Name = results.StepReadable
	f.Steps = slices.DeleteFunc(f.Steps, func(step results.FaultStep) bool { return step.Name == results.StepReadable })
	f.Steps = append(f.Steps, readable)

	f.Gap[results.GapRead] = gap
	f.Open = slices.DeleteFunc(f.Open, func(name string) bool { return name == results.GapRead })
}

// masterWithheldMessages reports whether the next master acknowledged messages long before it let consumers read them.
func masterWithheldMessages(f *results.Fault) bool {
	served := f.Step(results.StepServed)
	readable := f.Step(results.StepReadable)
	if served == nil {
		return false
	}
	return readable == nil || readable.AfterMicros-served.AfterMicros > stallLimit.Microseconds()
}

// slavesHadAllMessages reports whether a slave could deliver every acknowledged message. With controllers, a slave holds
// back the latest messages until a master confirms them.
func slavesHadAllMessages(run *results.Run, f *results.Fault) bool {
	return run.Profile.Durability.IsReplicated() && f.Step(results.StepDetected) == nil
}

// consumersWaitedForMaster reports whether the fault's worst outage for consumers lasted until there was a master again.
func consumersWaitedForMaster(f *results.Fault) bool {
	consumed := f.Step(results.StepConsumed)
	if consumed == nil {
		return slices.Contains(f.Open, results.GapConsume)
	}

	// The workload's consumers may find the master slightly before the probes do.
	served := f.Step(results.StepServed)
	return served != nil && consumed.AfterMicros > served.AfterMicros-stallLimit.Microseconds()
}
