//go:build e2e

package combinations

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"rmqbench/test/internal/harness"
)

// checkCommand runs the trial's command, and compares what it reports with what has happened.
func (tr *trial) checkCommand() {
	code, output := tr.await(tr.start())
	if code == exitUsage {
		tr.t.Fatal("the row was refused, but is not in the table of refusals")
	}
	tr.expectExit(code, tr.expectedExits()...)

	runs := tr.readRuns()
	for _, result := range runs {
		tr.checkLedger(result)
		tr.checkFeatures(result)
	}
	if tr.cluster != nil {
		tr.checkCommitLog(runs)
		tr.checkNoLeftovers(groupsThatMayReturn(output)...)
	}

	switch tr.row & commands {
	case run:
		tr.expect("runs", int64(len(runs)), 1)
	case capacity:
		tr.readFile(outDir, "report.html")
	case compare:
		tr.expect("runs", int64(len(runs)), 2)
		tr.readFile(outDir, "compare.html")
	case gate:
		tr.expect("runs", int64(len(runs)), 2)
		tr.checkGate(code)
	}
}

// slowness finds the conditions of a search that a stall of half a second violates. No option
// loosens them. The counts of such a search must be right nevertheless.
var slowness = regexp.MustCompile(`"kind": "(pendingSends|backlog)"`)

// expectedExits returns 0, except where the documentation says that a run lacks the evidence.
func (tr *trial) expectedExits() []int {
	row := tr.row

	// Nobody consumes what the step publishes, and a gRPC endpoint allows no read-back.
	lacksReadBack := row.has(grpc) && row.hasAll(endpointOnly|noConsumer|chain)

	// Nothing shows that the brokers serve an existing topic.
	lacksResponses := row.hasAll(oneWay|noConsumer|noChain) &&
		row.has(noAdminRights|watchLoaded|match)

	if row.has(capacity) {
		if miss := slowness.FindSubmatch(tr.readFile(outDir, "capacity.json")); miss != nil {
			tr.t.Logf("any answer is accepted, because the search has missed %s", miss[1])
			return []int{0, exitInconclusive, exitFailed}
		}
	}
	if lacksReadBack || lacksResponses {
		return []int{exitInconclusive}
	}
	return []int{0}
}

// readRuns returns the run.json of each run that the command has made. Each must have a report.
func (tr *trial) readRuns() (runs []gjson.Result) {
	visit := func(name string, _ fs.DirEntry, err error) error {
		if path.Base(name) == "run.json" {
			runs = append(runs, gjson.ParseBytes(tr.readFile(name)))
			tr.readFile(path.Dir(name), "report.html")
		}
		return err
	}

	harness.Must(tr.t, fs.WalkDir(os.DirFS(tr.dir), outDir, visit))
	if len(runs) == 0 {
		tr.t.Error("there is no run.json")
	}
	return runs
}

// isSearch reports whether a run is the one in which capacity raises the rate.
func isSearch(result gjson.Result) bool { return result.Get("search").Exists() }

// producedBy returns how many messages the producer of a run had to send. capacity chooses its own
// schedule, so only the commit log can confirm its count.
func (tr *trial) producedBy(result gjson.Result) (produced int64) {
	if !tr.row.has(capacity) {
		return rate * seconds
	}

	group := "" // all producers together
	if tr.row.has(chain) {
		group = producerGroup
	}
	for _, send := range result.Get(`phases.#.operations|@flatten|#(name=="send")#`).Array() {
		if send.Get("group").String() == group {
			produced += send.Get("planned").Int()
		}
	}

	if produced == 0 {
		tr.t.Error("a run has planned no message")
	}
	return produced
}

// ofGroup returns the path of a consumer group's count in run.json.
func ofGroup(name, count string) string {
	return fmt.Sprintf("ledger.groups.#(name==%q).%s", name, count)
}

// checkLedger compares the counts of a run with its schedule.
func (tr *trial) checkLedger(result gjson.Result) {
	expect := func(field string, want int64) { tr.expectField(result, field, want) }
	produced := tr.producedBy(result)

	for _, count := range []string{"failed", "lost", "corrupt", "misrouted", "dead"} {
		expect("ledger."+count, 0)
	}

	// A commit that crosses the broker's check can store a transaction twice. checkCommitLog
	// confirms these duplicates.
	if !tr.row.has(transaction) {
		expect("ledger.duplicated", 0)
	}

	if tr.row.has(match) {
		expect(ofGroup(matchGroup, "matches.requests"), produced)
		expect(ofGroup(matchGroup, "matches.severalResults"), 0)
	}

	if isSearch(result) {
		tr.checkSearchLedger(result, produced)
		return
	}

	sent, inLastTopic := produced, produced
	if tr.row.has(chain) {
		expect(ofGroup(stepGroup, "received"), produced)
		inLastTopic += result.Get(ofGroup(stepGroup, "reprocessed")).Int() // published again
		sent += inLastTopic
	}

	expect("ledger.sent", sent)
	expect("ledger.left", 0)
	if tr.row.has(oneWay) {
		expect("ledger.acked", sent-produced)
	} else {
		expect("ledger.acked", sent)
	}

	if !tr.row.has(noConsumer) {
		expect(ofGroup(lastGroup, "received"), inLastTopic*tr.receivers(lastGroup))
	}
	if tr.row.has(match) {
		expect(ofGroup(matchGroup, "matches.noResult"), 0)
	}
}

// checkSearchLedger allows for a search's short drain: the last messages may count as left.
func (tr *trial) checkSearchLedger(result gjson.Result, produced int64) {
	for name, group := range tr.workload.Consumers {
		if group["topic"] == loadedTopic(tr.row) {
			left := result.Get(ofGroup(name, "left")).Int()
			left -= result.Get(ofGroup(name, "unretried")).Int() // received, but not yet published
			tr.expectField(result, ofGroup(name, "received"), produced*tr.receivers(name)-left)
		}
	}
}

// receivers returns how many members of a group must receive each message.
func (tr *trial) receivers(group string) int64 {
	if group == lastGroup && tr.row.has(broadcast) {
		return broadcastMembers
	}
	return 1
}

// checkCommitLog compares the counts of all runs with what the broker has stored.
func (tr *trial) checkCommitLog(runs []gjson.Result) {
	var produced, duplicated, reprocessed int64
	for _, result := range runs {
		produced += tr.producedBy(result)
		duplicated += result.Get("ledger.duplicated").Int()
		reprocessed += result.Get(ofGroup(stepGroup, "reprocessed")).Int()
	}
	tr.expect("messages in the commit log", tr.cluster.countLoad(anyTopic), produced)

	topic := loadedTopic(tr.row)
	copies := int64(len(tr.cluster.listLoad(topic))) - tr.cluster.countLoad(topic)
	if duplicated > copies*tr.receivers(lastGroup) {
		tr.t.Errorf("%d duplicates are reported, but %d copies are stored", duplicated, copies)
	}

	if tr.row.has(capacity) { // a search does not wait for its last timers, commits and steps
		return
	}
	tr.expect("messages in the loaded topic", tr.cluster.countLoad(topic), produced)
	if tr.row.has(chain) {
		published := int64(len(tr.cluster.listLoad(chainTopic)))
		tr.expect("messages in the step's topic", published, produced+reprocessed)
	}
}

// checkFeatures requires that no value of the row was silently ignored.
func (tr *trial) checkFeatures(result gjson.Result) {
	driver := result.Get("driver").String()
	if result.Get("protocol").String() == "gRPC" {
		driver += "-grpc"
	}
	if driver != (tr.row & drivers).String() {
		tr.t.Errorf("the run has used %s", driver)
	}

	if tr.row.has(twoGenerators) {
		tr.expectField(result, "generators.#", 2)
	}
	if tr.row.has(freeze) && !isSearch(result) { // the steps of a search have no faults
		tr.expectField(result, "faults.#", 1)
	}

	for name := range tr.workload.Watch {
		lags := result.Get(`phases.#.groups|@flatten|#(name=="` + name + `")#.maxLag`)
		if len(lags.Array()) == 0 {
			tr.t.Errorf("no phase has the lag of the watched group %s", name)
		}
	}
}

// checkGate requires that the gate agrees with the series, and that a baseline accepts its own runs.
func (tr *trial) checkGate(seriesCode int) {
	code, _ := tr.await(tr.rmqbench("gate", outDir, "--junit", "gate.xml", "--html", "gate.html"))
	tr.expectExit(code, seriesCode)
	tr.readFile("gate.xml")
	tr.readFile("gate.html")
	if seriesCode != 0 {
		return
	}

	code, _ = tr.await(tr.rmqbench("gate", outDir, "--baseline", "baseline.json", "--update"))
	tr.expectExit(code, 0)

	// Two runs may be too few to rule out a regression.
	code, _ = tr.await(tr.rmqbench("gate", outDir, "--baseline", "baseline.json"))
	tr.expectExit(code, 0, exitInconclusive)
}

var runGroupName = regexp.MustCompile(
	fmt.Sprintf(`rmqbench-(%s|%s|%s)-[\w-]+`, stepGroup, lastGroup, matchGroup))

// groupsThatMayReturn returns the groups for which a run asks the user to run cleanup. See "Groups
// that come back" in docs/reference/external-clusters.md.
func groupsThatMayReturn(output string) []string {
	_, advice, _ := strings.Cut(output, "cleanup`")
	return runGroupName.FindAllString(advice, -1)
}

func (tr *trial) checkNoLeftovers(except ...string) {
	if leftovers := without(tr.cluster.listRunResources(), except...); len(leftovers) > 0 {
		tr.t.Errorf("the cluster still has %v", leftovers)
	}
}

func (tr *trial) checkUnharmed(application *bystander) {
	if err := application.finish(); err != nil {
		tr.t.Errorf("the bystander was harmed: %v", err)
	}
}

// readFile returns a file of the trial's directory, which must not be missing or empty.
func (tr *trial) readFile(name ...string) []byte {
	tr.t.Helper()
	content, err := os.ReadFile(filepath.Join(tr.dir, filepath.Join(name...)))
	if len(content) == 0 {
		tr.t.Errorf("%s has no content: %v", filepath.Join(name...), err)
	}
	return content
}

func (tr *trial) expectExit(code int, anyOf ...int) {
	tr.t.Helper()
	if !slices.Contains(anyOf, code) {
		tr.t.Errorf("exit code %d, want %v", code, anyOf)
	}
}

func (tr *trial) expectField(result gjson.Result, field string, want int64) {
	tr.t.Helper()
	if got := result.Get(field); !got.Exists() || got.Int() != want {
		tr.t.Errorf("%s in run.json is %q, want %d", field, got, want)
	}
}

func (tr *trial) expect(what string, got, want int64) {
	tr.t.Helper()
	if got != want {
		tr.t.Errorf("%s: got %d, want %d", what, got, want)
	}
}
