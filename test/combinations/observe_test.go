//go:build e2e

package combinations

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/test/internal/harness"
)

// An observation has no messages, consumers or faults, so it is no dimension of the pairs.

// newObservation returns a trial that only watches one of the bystander's groups.
func newObservation(t *testing.T, row values, duration string) *trial {
	tr := newTrial(t, row)
	tr.flags = slices.DeleteFunc(tr.flags, func(flag string) bool { return flag == "--yes" })
	tr.writeFile("observe.yaml", object{
		"topics":     object{plainTopic: nil},
		"watch":      object{plainGroup: object{"topic": plainTopic}},
		"phases":     object{"sale": object{"duration": duration}, "tail": object{"duration": "1s"}},
		"thresholds": []string{"lag.max <= 10000", "consumeRate < 1000/s"},
	})
	return tr
}

func (tr *trial) observe(command string) *harness.Process {
	return tr.rmqbench(slices.Concat(strings.Fields(command), []string{"observe.yaml"}, tr.flags)...)
}

var figureOfProducers = regexp.MustCompile(`(?i)\b(sent|acked|lost|send latency|ledger)\b`)

func (tr *trial) expectObserved(process *harness.Process, want int) {
	code, output := tr.await(process)
	tr.expectExit(code, want)
	if figure := figureOfProducers.FindString(output); figure != "" {
		tr.t.Errorf("the output has %q", figure)
	}
}

// readState returns all that a client can change. The versions of the tables also show a topic or
// a group that was deleted again.
func (c *cluster) readState() []any {
	topics, topicsErr := c.broker.TopicConfigs(c.t.Context())
	groups, groupsErr := c.broker.GroupConfigs(c.t.Context())
	offsets, offsetsErr := c.broker.ConsumerOffsets(c.t.Context())
	harness.Must(c.t, errors.Join(topicsErr, groupsErr, offsetsErr))
	return []any{c.readSettings(), topics, groups, offsets, len(c.readCommitLog())}
}

func TestObservationWritesNothing(t *testing.T) {
	runInParallel(t)

	forEachRow(t, []values{run, clientOnly | clientGo, twoGenerators}, func(t *testing.T, row values) {
		tr := newObservation(t, row, "3s")
		before := tr.cluster.readState()

		tr.expectObserved(tr.observe("run --dry-run"), 0)
		tr.expectObserved(tr.observe("capacity"), exitUsage)
		tr.expectObserved(tr.observe("run"), exitInconclusive) // nothing has arrived
		if diff := cmp.Diff(before, tr.cluster.readState()); diff != "" {
			t.Errorf("the cluster has changed (-before +after):\n%s", diff)
		}
	})
}

func TestSignalEndsObservation(t *testing.T) {
	runInParallel(t)

	signals := map[values]syscall.Signal{adminRights: syscall.SIGTERM, clientOnly: syscall.SIGINT}
	forEachRow(t, []values{adminRights, clientOnly}, func(t *testing.T, row values) {
		tr := newObservation(t, row, "9m")
		application := tr.startBystander()

		process := tr.observe("run")
		process.Await(`[1-5]\d sale .* consumed [1-9]`)
		harness.Must(t, process.Process.Signal(signals[row&(adminRights|clientOnly)]))

		tr.expectObserved(process, 0)
		tr.expectObserved(tr.rmqbench("report", outDir), 0)
		tr.checkUnharmed(application)
	})
}
