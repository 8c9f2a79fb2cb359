package main

import (
	"fmt"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// scenario is one run: what is planted, and what the report has to say.
type scenario struct {
	name    string
	planted string // in words
	fault   fault
	rate    float64 // messages a second
	length  time.Duration
	change  func(*workloads.Plan) // adjusts the plan; may be nil

	// For scenarios about latency: the percentiles and their calculated values.
	op          string // results.OpSend or results.OpDelivery; "" when it is about counts
	percentiles []expectedPercentile

	// For scenarios about counts: the kind of violation that names each message, or "".
	kind  string
	count func(*results.Ledger) int64 // the entry of the ledger that counts them

	check string // the one of results.ConsistencyChecks that it is about, or ""
}

// expectedPercentile is a percentile and its calculated value, without the latency that a send has anyway.
type expectedPercentile struct {
	name string
	want time.Duration
}

const (
	topicName      = "plant"
	loadPhase      = "load"
	groupName      = "finders"
	topicQueues    = 4
	maxInFlight    = 4000
	sendTimeout    = 20 * time.Second
	lostAckTimeout = time.Second // in the scenario with lost acknowledgements
	drainTimeout   = 8 * time.Second
	lateBy         = 400 * time.Millisecond
	messageDelay   = time.Second
)

// latencyScenarios lists the scenarios with known latencies. Each spans whole periods of its fault. Short ones have half
// the length and half the rate.
func latencyScenarios(short bool) []scenario {
	scale, rate := time.Duration(2), 1000.
	if short {
		scale, rate = 1, 500
	}

	once := scale * 400 * time.Millisecond
	whole := scale * 4 * time.Second
	const every, period = 500 * time.Millisecond, 5 * time.Second
	const slow = 200 * time.Millisecond
	warming := scale * time.Second
	return []scenario{
		{
			name:        "stall",
			planted:     formatDuration(once) + ", once in " + formatDuration(whole),
			rate:        rate,
			length:      whole,
			op:          results.OpSend,
			fault:       fault{hold: stall(scale*time.Second, once, 0)},
			percentiles: []expectedPercentile{{"p99", percentile(99, once, once, whole)}, {"p99.9", percentile(99.9, once, once, whole)}},
		}, {
			name:    "periodic stall",
			planted: formatDuration(every) + ", every " + formatDuration(period),
			rate:    rate,
			length:  scale * period,
			op:      results.OpSend,
			fault:   fault{hold: stall(2*time.Second, every, period)},
			percentiles: []expectedPercentile{
				{"p99", percentile(99, every, every, period)}, {"p99.9", percentile(99.9, every, every, period)},
			},
		}, {
			name:    "slow start",
			planted: formatDuration(slow) + " at first, down to 0 within " + formatDuration(warming) + " of " + formatDuration(whole),
			rate:    rate,
			length:  whole,
			op:      results.OpSend,
			fault:   fault{hold: slowStart(slow, warming)},
			percentiles: []expectedPercentile{
				{"p90", percentile(90, slow, warming, whole)}, {"p99", percentile(99, slow, warming, whole)}, {"p99.9",
					percentile(99.9, slow, warming, whole)},
			},
		},
	}
}

func formatDuration(d time.Duration) string {
	if d%time.Second == 0 {
		return fmt.Sprintf("%d s", d/time.Second)
	}
	return fmt.Sprintf("%d ms", d/time.Millisecond)
}

// countScenarios lists the scenarios that affect known messages.
func countScenarios() []scenario {
	some := func(d anomaly) fault {
		return fault{anomaly: d, every: 25, first: 100, last: 699}
	}

	burst := fault{anomaly: reject, every: 1, first: 750, last: 789} // 80 ms
	of := func(name, planted, kind string, f fault, count func(*results.Ledger) int64) scenario {
		return scenario{name: name, planted: planted, fault: f, kind: kind, count: count, rate: 500, length: 3 * time.Second}
	}

	lostAcks := of("lost ack", "stored and delivered, no response", "", some(loseAck), func(l *results.Ledger) int64 {
		return l.Unknown
	})

	lostAcks.change = func(p *workloads.Plan) { p.Producers[0].Timeout = lostAckTimeout }
	swaps := of("swap", "two messages of a key are swapped", "outOfOrder", some(swap), func(l *results.Ledger) int64 {
		return l.OutOfOrder
	})

	swaps.change = enableOrderCheck
	return []scenario{
		of("nothing", "no fault", "", fault{}, func(l *results.Ledger) int64 {
			return l.Failed + l.Unknown + l.Lost + l.Duplicated + l.OutOfOrder + l.Corrupt + l.Foreign
		}),
		lostAcks,
		of("lost message", "acknowledged, never delivered", "lost", some(lose), func(l *results.Ledger) int64 { return l.Lost }),
		of("duplicate", "delivered twice, half of them a second later", "duplicated", some(duplicate), func(l *results.Ledger) int64 {
			return l.Duplicated
		}),
		swaps,
		of("corrupt content", "one bit flipped", "corrupt", some(corrupt), func(l *results.Ledger) int64 { return l.Corrupt }),
		of("rejection burst", "code 2 for 80 ms", "", burst, func(l *results.Ledger) int64 { return l.Failed }),
	}
}

// consistencyScenarios lists the runs that each break one consistency check. They are short, because
// no time is measured.
func consistencyScenarios() []scenario {
	of := func(name, planted, check string, d anomaly) scenario {
		return scenario{
			name:    name,
			planted: planted,
			check:   check,
			rate:    500,
			length:  600 * time.Millisecond,
			fault:   fault{anomaly: d, every: 13, first: 20, last: 260},
			change: func(p *workloads.Plan) {
				p.Phases[1].Duration = 4 * time.Second // a drain with lost messages takes all its time
				for _, check := range results.ConsistencyChecks {
					p.Thresholds = append(p.Thresholds, workloads.Threshold{Text: check + " == 0", Metric: check, Cmp: "=="})
				}
			},
		}
	}

	conflict := of("offset conflict", "two messages acknowledged at one offset", results.KindOffsetConflict, overwrite)
	skipped := of("skipped offset", "left out of the pull response", results.KindSkippedOffset, lose)
	conflict.kind = results.KindLost
	skipped.kind = results.KindLost

	return []scenario{
		of("offset mismatch", "acknowledged with a wrong offset", results.KindOffsetMismatch, misreport),
		conflict,
		skipped,
		of("backward step", "delivered after the next offset", results.KindBackwardStep, overtake),
		of("disappeared", "delivered, and then dropped from its queue", results.KindDisappeared, vanish),
	}
}

// delayScenarios lists the scenarios with messages delayed by a second. One in twenty is early or late, which shows
// in p99 and not in p90.
func delayScenarios() []scenario {
	off := func(by time.Duration) fault { return fault{anomaly: shift, every: 20, shift: by} }
	delay := func(p *workloads.Plan) {
		p.Producers[0].Delay = workloads.Delay{After: fixed(float64(messageDelay.Microseconds())), Share: 1}
	}

	return []scenario{
		{
			name:        "late timer",
			planted:     "5 % delivered 400 ms after they were due",
			rate:        300,
			length:      4 * time.Second,
			change:      delay,
			fault:       off(lateBy),
			op:          results.OpDelivery,
			percentiles: []expectedPercentile{{"p90", 0}, {"p99", lateBy}},
		}, {
			name:    "early timer",
			planted: "5 % delivered 400 ms before they were due",
			rate:    300,
			length:  4 * time.Second,
			change:  delay,
			fault:   off(-lateBy),
			kind:    "early",
			count:   func(l *results.Ledger) int64 { return l.Early },
		},
	}
}

// enableOrderCheck turns on ordered sends and the order check.
func enableOrderCheck(p *workloads.Plan) {
	p.Producers[0].Ordered = true
	p.Producers[0].Keys = workloads.Keys{Kind: workloads.KeyUniform, Count: 20, Prefix: "key-"}
	p.Thresholds = []workloads.Threshold{{Text: "outOfOrder == 0", Metric: "outOfOrder", Cmp: "=="}}
}

func fixed(n float64) workloads.Dist { return workloads.Dist{Kind: workloads.DistFixed, A: n} }

// plan returns the scenario's plan. Scenarios about send latency have no consumer.
func (s *scenario) plan() *workloads.Plan {
	p := &workloads.Plan{
		Name:   "plant",
		Seed:   1,
		Topics: []workloads.Topic{{Name: topicName, Queues: topicQueues}},
		Producers: []workloads.Producer{{
			Name:        "planter",
			Topic:       topicName,
			Count:       1,
			MaxInFlight: maxInFlight,
			Timeout:     sendTimeout,
			Size:        fixed(256),
			Content:     workloads.Content{Kind: workloads.ContentRandom},
			Batch:       1,
		}},
		Phases: []workloads.Phase{{
			Name:     loadPhase,
			Duration: s.length,
			Arrivals: []workloads.Arrivals{{
				Producer: "planter",
				Process:  workloads.Constant,
				Rate:     []workloads.RatePoint{{PerSecond: s.rate}},
			}},
		}},
		// The machine may be busy; the comparison with the ground truth shows whether that mattered.
		Limits: workloads.Limits{LatenessP99: time.Minute, DropShare: 1, Interval: 500 * time.Millisecond},
	}

	if s.op != results.OpSend {
		p.Consumers = []workloads.Consumer{{
			Name:      groupName,
			Topic:     topicName,
			Members:   1,
			Tags:      "*",
			Mode:      workloads.Push,
			Threads:   1,
			PullBatch: 32,
		}}

		p.Phases = append(p.Phases, workloads.Phase{Name: "drain", Duration: drainTimeout, Drain: true})
	}

	if s.change != nil {
		s.change(p)
	}
	return p
}
