package inforce

import (
	"regexp"
	"slices"

	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/usage"
)

// DelayTable is the broker setting that lists the delay of each level.
const DelayTable = "messageDelayLevel"

var timingPatterns = map[string]*regexp.Regexp{
	DelayTable:                 regexp.MustCompile(`^(\d{1,5}[smhd]( |$))+$`),
	"transactionTimeOut":       regexp.MustCompile(`^\d{1,9}$`),
	"transactionCheckInterval": regexp.MustCompile(`^\d{1,9}$`),
}

// TimingPattern returns the pattern of the values of a broker setting that determines when a message is due, and nil for
// any other setting. The user may declare such a setting for an external cluster, whose brokers may not report it.
func TimingPattern(key string) *regexp.Regexp { return timingPatterns[key] }

// Timing returns the broker settings that determine when a message is due. Each has the value that all brokers report, or
// else the value that the user declared, or else "". It returns a usage error if plan uses a delay level that DelayTable
// lacks. protocol is that of the driver.
func (c Cluster) Timing(plan *workloads.Plan, protocol profiles.Protocol) (map[string]string, error) {
	timing := map[string]string{}
	brokers := BrokerSettings(c.Nodes)
	for key := range timingPatterns {
		differs := func(broker map[string]string) bool { return broker[key] != brokers[0][key] }
		timing[key] = c.Declared[key]
		if len(brokers) > 0 && !slices.ContainsFunc(brokers, differs) {
			timing[key] = brokers[0][key]
		}
	}

	if timing[DelayTable] == "" {
		if protocol == profiles.Remoting {
			return timing, nil
		}
		delete(timing, DelayTable) // the driver converts delay levels into delivery times with the default table
	}

	levels := len(payload.DelayLevels(timing[DelayTable])) - 1
	for _, p := range plan.Producers {
		if p.Delay.Level > levels {
			return nil, usage.Errorf("producer group %s uses delay level %d, and messageDelayLevel has only %d {level|levels}",
				p.Name, p.Delay.Level, levels)
		}
	}

	return timing, nil
}
