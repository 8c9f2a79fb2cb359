package main

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
)

// stages are all stages, in the order in which they are measured.
var stages = []stage{
	asyncStage,
	wideStage,
	syncStage,
	everydayStage,
	pathsStage,
	proxyStage,
	localProxyStage,
	replicationStage,
	backlogStage,
	bootStage,
	recoveryStage,
	millionStage,
	queuesStage,
	transactionWorkloadStage,
	backlogWorkloadStage,
	clientsStage,
	groupsStage,
	topicsStage,
	heapStage,
	hugeStage,
	clientStage,
}

// stage is one setup of the brokers. Its rows share the broker processes, or start their own.
//
// A stage that follows another takes over its running brokers if it is measured right after it, which saves most of the
// warm-up. Both must have the same profile, settings and versions of Java.
type stage struct {
	name     string
	follows  string
	profile  string                  // the profiles' name after "go-" and "java-"; "": single
	adjust   func(*profiles.Profile) // changes the profile before each start; may be nil
	settings map[string]string       // of all brokers, besides the profile's

	rounds   int  // at most this many; 0: as many as -rounds says
	long     bool // without -rows, `make bench` leaves it out
	oneJava  bool // only the first version of -java is measured
	goOnly   bool // no version of Java is measured
	serial   bool // each target is measured and removed before the next is prepared, because two would not fit
	discards bool // no row reads what an earlier measurement has written, so the commit log's old files are emptied after each

	limit   func(ctx context.Context, b *bench) (*target, error)
	prepare func(ctx context.Context, t *target) error // called once for each broker, before the first round
	rows    []row
}

// row is one line of the table.
type row struct {
	name    string // for -rows, and in the stored data
	title   string
	unit    unit
	goal    goal
	limited bool // the stage's limit is measured too
	linux   bool // it can only be measured on Linux
	ownHeap bool // Java's value is mostly the heap that this program gives it, so there is no lead over it
	warm    bool // before the first round, measure is repeated with warmUpRound until the target is warm

	curve *curve  // the curve of which the row is a point; may be nil
	x     float64 // its position on the curve

	// A row has either measure or from. measure takes one measurement on one target. from names an earlier row of the stage,
	// whose samples bring those of this row along, in sample.derived.
	measure measureFunc
	from    string
}

type measureFunc = func(ctx context.Context, t *target, round int) (sample, error)

// warmUpRound is the round of the measurements that warm a target up.
const warmUpRound = -1

// goal is what refbroker has to reach at a row. Factors refer to the better version of Java. Zero fields set no goal.
type goal struct {
	value float64 // factor by which the row's value is better than Java's
	cpu   float64 // Java's CPU time per message, divided by refbroker's

	atMost, atLeast float64 // bounds on the value that is measured on refbroker
}

// curve shows how the CPU time per message grows with one property of the load.
type curve struct {
	name      string  // of its plot's file
	axis      string  // what row.x counts
	maxGrowth float64 // goal for refbroker, see growth.factor; 0: growth is to be expected
}

// unit is the unit of a row's values.
type unit struct {
	name   string
	lower  bool // lower is better
	digits int  // after the decimal point
}

var (
	perSecond = unit{name: "msg/s"}
	queries   = unit{name: "queries/s"}
	gigabytes = unit{name: "GB/s", digits: 2}
	megabytes = unit{name: "MB", lower: true}
	millis    = unit{name: "ms", lower: true}
	micros    = unit{name: "µs", lower: true}

	percentOfCore = unit{name: "% of a core", lower: true, digits: 2}
)

// sample is one measurement of one target at one row. Durations are 0 if the row does not measure them.
type sample struct {
	Value    float64       `json:"value"`
	CPU      time.Duration `json:"cpuNanos,omitempty"` // of the servers, per message; see target.measureCPU
	P50      time.Duration `json:"p50Nanos,omitempty"` // of one request
	P99      time.Duration `json:"p99Nanos,omitempty"`
	Rejected int64         `json:"rejected,omitempty"` // requests rejected with SYSTEM_BUSY, which are retried
	Note     string        `json:"note,omitempty"`     // shown in the table
	Invalid  bool          `json:"invalid,omitempty"`  // it counts for nothing, and Note says why

	acked   int64             // of a row of sends: the messages acknowledged, those of the lead-in too
	derived map[string]sample // by the names of the rows that are from this one
}

// choose returns the stages with those of their rows whose names match one of the comma-separated patterns, and the rows
// that these are from. Without patterns it returns the stages that are not long.
func choose(all []stage, patterns string) ([]stage, error) {
	if patterns == "" {
		return slices.DeleteFunc(slices.Clone(all), func(s stage) bool { return s.long }), nil
	}

	var chosen []stage
	unmatched := strings.Split(patterns, ",")
	for _, s := range all {
		wanted := map[string]bool{}
		for _, r := range s.rows {
			matches := func(pattern string) bool {
				ok, _ := path.Match(pattern, r.name)
				return ok
			}
			if slices.ContainsFunc(strings.Split(patterns, ","), matches) {
				wanted[r.name] = true
				wanted[r.from] = true
			}

			unmatched = slices.DeleteFunc(unmatched, matches)
		}

		s.rows = slices.DeleteFunc(slices.Clone(s.rows), func(r row) bool { return !wanted[r.name] })
		if len(s.rows) > 0 {
			chosen = append(chosen, s)
		}
	}

	if len(unmatched) > 0 {
		return nil, fmt.Errorf("no row is called %q; -list shows them all", unmatched[0])
	}
	return chosen, nil
}

func listRows(w io.Writer, all []stage) {
	for _, s := range all {
		for _, r := range s.rows {
			fmt.Fprintf(w, "%-20s %s\n", r.name, r.title)
		}
	}
}
