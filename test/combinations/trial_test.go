//go:build e2e

package combinations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
)

const (
	exitUsage        = 2
	exitInconclusive = 97
	exitFailed       = 99
)

// outDir is where the command of a trial writes its results.
const outDir = "out"

// trial is the command of one row, with a cluster and a directory of its own. A test may change the
// workload and add flags before it starts the command.
type trial struct {
	t        *testing.T
	row      values
	dir      string
	cluster  *cluster // nil if the run starts its own
	workload *workload
	flags    []string
}

// newTrial prepares what a user would have before running the command.
func newTrial(t *testing.T, row values) *trial {
	tr := &trial{t: t, row: row, dir: shortTempDir(t), workload: newWorkload(row)}

	tr.addFlags("--out", outDir, "--driver", strings.TrimSuffix((row&drivers).String(), "-grpc"))
	if row.has(java) {
		tr.addFlags("--set", "java.warmUp=false")
	}
	if row.has(twoGenerators) {
		tr.addFlags("--generators", "2")
	}

	if row.has(startedByRun) {
		tr.addFlags(brokerFlags...)
		if row.has(grpc) {
			tr.addFlags("--profile", "go-proxy", "--set", "protocol=grpc")
		}
		return tr
	}

	tr.cluster = startCluster(t)
	tr.cluster.createApplication(messageKinds[row&kinds].topicType)
	tr.addAddresses()
	tr.addConsent()
	if row.has(noAdminRights) {
		tr.provision()
	}
	return tr
}

func (tr *trial) addFlags(flags ...string) { tr.flags = append(tr.flags, flags...) }

func (tr *trial) addAddresses() {
	c := tr.cluster
	switch {
	case tr.row.has(endpointOnly):
	case tr.row.has(freeze):
		tr.writeFile("profile.yaml", object{
			"name": "shared", "kind": "external", "namesrv": []string{c.nameServerAddr},
			"nodes": []object{{
				"name": "one", "role": "broker", "address": c.brokerAddr,
				"freeze": fmt.Sprint("kill -STOP ", c.brokerPID),
				"thaw":   fmt.Sprint("kill -CONT ", c.brokerPID),
			}},
		})
		tr.addFlags("--profile", "profile.yaml")
	default:
		tr.addFlags("--namesrv", c.nameServerAddr)
	}

	switch {
	case tr.row.has(grpc):
		tr.addFlags("--endpoint", c.grpcProxy)
	case tr.row.has(endpointOnly):
		tr.addFlags("--endpoint", c.remotingProxy)
	}

	if tr.row.has(clientOnly) {
		tr.addFlags("--set", "provision=false")
	}
}

// addConsent gives only the permissions that the documentation requires for the row.
func (tr *trial) addConsent() {
	topicExists := tr.row.has(noAdminRights | watchLoaded | match)
	if topicExists {
		tr.addFlags("--yes")
	}

	var groups []string
	for _, name := range slices.Sorted(maps.Keys(tr.workload.Consumers)) {
		takesForeignMessages := name == matchGroup || tr.row.has(grpc|pop|priority)
		if tr.row.has(noAdminRights) && takesForeignMessages {
			groups = append(groups, name)
		}
	}
	if topicExists && tr.row.has(grpc) && tr.row.has(transaction) {
		groups = append(groups, loadedTopic(tr.row)) // over gRPC, the topic is the producer group
	}

	if len(groups) > 0 {
		tr.addFlags("--set", "allowSharedGroups="+strings.Join(groups, ","))
	}
}

// provision does what a user without admin rights asks an administrator for.
func (tr *trial) provision() {
	tr.cluster.createTopic(ownTopic, messageKinds[tr.row&kinds].topicType)
	if tr.row.has(ordered) {
		tr.cluster.createTopic(chainTopic, "FIFO")
	} else {
		tr.cluster.createTopic(chainTopic, "NORMAL")
	}

	for name := range tr.workload.Consumers {
		tr.cluster.createGroup(name, tr.row.has(orderly))
	}
}

// startBystander starts the application. It has traffic of its own in the service's topic, unless
// the run's groups already exist: they would then stop at the first foreign message.
func (tr *trial) startBystander() *bystander {
	if tr.row.has(noAdminRights) {
		return startBystander(tr.cluster)
	}
	return startBystander(tr.cluster, serviceTopic)
}

// start starts the command that sends the load. For gate, that is the series that it judges.
func (tr *trial) start() *harness.Process {
	tr.writeFile("workload.yaml", tr.workload)

	command := map[values]string{
		run:      "run",
		gate:     "run --repeat 2",
		compare:  "compare --repeat 1 --cool-down 0s --vary producers.checkout.size=128B,256B",
		capacity: fmt.Sprintf("capacity --max-rate %d/s --max-time 20s --outage 0s", rate),
	}[tr.row&commands]
	return tr.rmqbench(slices.Concat(strings.Fields(command), []string{"workload.yaml"}, tr.flags)...)
}

// rmqbench starts the program. If the test fails, its log gets the command and the output.
func (tr *trial) rmqbench(args ...string) *harness.Process {
	cmd := exec.Command(program(tr.t), args...)
	cmd.Dir = tr.dir

	cmd.Env = append(os.Environ(), "TMPDIR="+tr.dir, harness.QuickClientJVM())
	if tr.row.has(clientGo) { // it keeps the offsets of broadcast consumers there
		cmd.Env = append(cmd.Env, "HOME="+tr.dir)
	}

	process := harness.Start(tr.t, cmd)
	tr.logOnFailure("rmqbench %s\n%s", strings.Join(args, " "), process.Output)
	return process
}

var panicTrace = regexp.MustCompile(`(?m)^(panic: |fatal error: |goroutine \d+ \[)`)

// await returns the exit code and the output of a command, which must neither hang nor panic.
func (tr *trial) await(process *harness.Process) (code int, output string) {
	_ = process.AwaitExit() // the exit code tells more
	output = process.Output.String()
	if panicTrace.MatchString(output) {
		tr.t.Fatal("rmqbench has panicked")
	}
	return process.ProcessState.ExitCode(), output
}

func (tr *trial) writeFile(name string, content any) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	harness.Must(tr.t, encoder.Encode(content))
	harness.Must(tr.t, os.WriteFile(filepath.Join(tr.dir, name), text.Bytes(), 0o600))
	tr.logOnFailure("%s: %s", name, &text)
}

func (tr *trial) logOnFailure(format string, args ...any) {
	tr.t.Cleanup(func() {
		if tr.t.Failed() {
			tr.t.Logf(format, args...)
		}
	})
}
