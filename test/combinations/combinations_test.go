//go:build e2e

// Package combinations tests that the features of rmqbench work together, and that no run harms an
// application on the same cluster.
//
// A row has one value of each dimension, such as the command, the driver and the kind of message.
// Each row is a short run of the real program against a healthy refbroker. It must either report
// the counts that the schedule and the broker's commit log give, or be in the table of refusals.
// With -all, the rows cover every pair of values. Without it, a sample runs that needs no Java.
package combinations

import (
	"flag"
	"runtime"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/rlog"

	"rmqbench/test/internal/harness"
)

var (
	all        = flag.Bool("all", false, "cover every pair of values; needs Java")
	seed       = flag.Uint64("seed", 1, "`number` that chooses the rows of -all, and when runs are killed")
	otherBuild = flag.String("rmqbench", "", "absolute `path` of another build of rmqbench to test")
)

func TestMain(m *testing.M) {
	rlog.SetLogLevel("fatal")
	harness.Main(m, 10)
}

func program(t *testing.T) string {
	if *otherBuild != "" {
		return *otherBuild
	}
	return harness.Program(t, "rmqbench")
}

// sample has what the guides suggest, and every value that needs no Java. A dimension that a row
// leaves out has its default.
var sample = []values{
	capacity | watchLoaded | noConsumer,
	capacity | match | noConsumer,
	capacity | watchNeighbour,
	clientGo | watchNeighbour,
	clientGo | watchLoaded | match | noConsumer,
	clientGo | clientOnly,
	clientGo | startedByRun | chain | batch,
	wireGRPC | endpointOnly | ordered | orderly,
	drill | freeze | delayed | pull,
	gate | clientOnly | transaction | twoGenerators,
	compare | oneWay | broadcast,
	startedByRun | priority | pop,
	request,
}

func TestPairs(t *testing.T) {
	runInParallel(t)

	var rows []values
	for _, row := range sample {
		rows = append(rows, row.withDefaults())
	}

	if *all {
		rows = coverPairs(rows)
		missing, refused := pairsMissingFrom(rows), pairsMissingFrom(runnableRows())
		if len(missing) != len(refused) {
			t.Errorf("the rows lack the pairs %v, but only %v are refused", missing, refused)
		}
		t.Logf("%d rows cover %d pairs", len(rows), len(pairsMissingFrom(nil))-len(missing))
	}

	forEachRow(t, rows, func(t *testing.T, row values) {
		tr := newTrial(t, row)
		if row.has(startedByRun) {
			tr.checkCommand()
			return
		}

		application := tr.startBystander()
		tr.checkCommand()
		tr.checkUnharmed(application)
	})
}

func runInParallel(t *testing.T) {
	if testing.Short() {
		t.Skip("the runs take real time")
	}
	t.Parallel()
}

// javaSlots limits the rows with a Java client. A cold JVM that waits for a CPU exceeds the
// client's fixed timeouts.
var javaSlots = make(chan struct{}, 2*runtime.GOMAXPROCS(0))

// forEachRow runs a parallel subtest for each row. Rows that need Java run only with -all.
func forEachRow(t *testing.T, rows []values, test func(*testing.T, values)) {
	for _, row := range rows {
		row = row.withDefaults()
		if row.has(java) && !*all {
			continue
		}

		t.Run(row.String(), func(t *testing.T) {
			t.Parallel()
			if row.has(java) {
				javaSlots <- struct{}{}
				defer func() { <-javaSlots }()
			}
			test(t, row)
		})
	}
}
