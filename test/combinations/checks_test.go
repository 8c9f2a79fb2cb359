//go:build e2e

package combinations

import (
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
	code, _ := tr.await(tr.start())
	if code == exitUsage {
		tr.t.Fatal("the row was refused, but is not in the table of refusals")
	}
	tr.expectExit(code, tr.expectedExits()...)

	runs := tr.readRuns()
	var sent int64
	for _, result := range runs {
		tr.checkLedger(result)
		tr.checkFeatures(result)
		sent += tr.producedBy(result)
	}

	if tr.cluster != nil {
		tr.expect("messages in the loaded topic", tr.cluster.countLoad(loadedTopic(tr.row)), sent)
		if tr.row.has(chain) {
			tr.expect("messages in the step's topic", tr.cluster.countLoad(chainTopic), sent)
		}
		tr.checkNoLeftovers()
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
	lacksResponses := row.hasAll(oneWay|noConsumer|noChain|noMatch) &&
		row.has(noAdminRights|watchLoaded)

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

// sendsPerMessage is 2 in a chain, because the ledger includes the sends of the step.
func (tr *trial) sendsPerMessage() int64 {
	if tr.row.has(chain) {
		return 2
	}
	return 1
}

// producedBy returns how many messages the producer of a run had to send. A search chooses its own
// schedule, so only the commit log can confirm its count.
func (tr *trial) producedBy(result gjson.Result) int64 {
	if tr.row.has(capacity) {
		return max(1, result.Get("ledger.sent").Int()/tr.sendsPerMessage())
	}
	return rate * seconds
}

func (tr *trial) checkLedger(result gjson.Result) {
	expect := func(field string, want int64) { tr.expectField(result, "ledger."+field, want) }
	group := func(name string) string { return `groups.#(name=="` + name + `").` }

	produced := tr.producedBy(result)
	sent := produced * tr.sendsPerMessage()
	expect("sent", sent)
	if tr.row.has(oneWay) {
		expect("acked", sent-produced)
	} else {
		expect("acked", sent)
	}

	for field := range strings.FieldsSeq("failed lost left duplicated corrupt misrouted dead") {
		expect(field, 0)
	}

	switch {
	case tr.row.has(broadcast):
		expect(group(lastGroup)+"received", produced*broadcastMembers)
	case !tr.row.has(noConsumer):
		expect(group(lastGroup)+"received", produced)
	}

	if tr.row.has(chain) {
		expect(group(stepGroup)+"received", produced)
	}
	if tr.row.has(match) {
		expect(group(matchGroup)+"matches.requests", produced)
		expect(group(matchGroup)+"matches.noResult", 0)
		expect(group(matchGroup)+"matches.severalResults", 0)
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
	if tr.row.has(freeze) && !result.Get("search").Exists() { // the steps of a search have no faults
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

func (tr *trial) checkNoLeftovers() {
	if leftovers := tr.cluster.listRunResources(); len(leftovers) > 0 {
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
