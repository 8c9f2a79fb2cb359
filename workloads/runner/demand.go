package runner

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
)

// defaultDriverRatePerCore is how many messages a second the default driver can send on schedule for
// each core. It takes about 90 µs of CPU time for a message, and a generator begins to be late when it
// uses half of its cores.
const defaultDriverRatePerCore = 5000

// describeDemand says what a plan needs if its peak is too high for a driver on some cores. Otherwise it
// returns the zero message. A search finds the generator's limit by itself.
func describeDemand(plan *workloads.Plan, driver string, cores int) Message {
	_, peak := plan.PeakPhase()
	needed := int(math.Ceil(peak / defaultDriverRatePerCore))

	sendsBatches := slices.ContainsFunc(plan.Producers, func(p workloads.Producer) bool { return p.Batch > 1 })
	if driver != DefaultDriver || plan.Search != nil || sendsBatches || needed <= cores {
		return Message{}
	}

	return i18n.Sprintf("to send %s on schedule, the driver %s needs about %d cores, and this machine has %d: "+
		"add %s wire, which needs far less CPU time, or lower the rate", i18n.Rate(peak), driver, needed, cores, option.Driver)
}
