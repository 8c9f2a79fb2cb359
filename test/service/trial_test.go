//go:build java

package service

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

const usageExitCode = 2

// workloadFormat allows much lateness, because many trials share the machine.
const workloadFormat = `topics: {%[1]s: }
producers:
  checkout:
    keys: "order-{{uuid}}"
    tags: [%[3]s]
    content: {kind: template, template: '{"id":"{{key}}","createdAt":{{unixMillis}},"price":9.99}'}
watch: {%[2]s: {topic: %[1]s}}
phases:
  sale: {duration: %[4]s, arrivals: %[5]s}
  drain: {duration: %[6]s}
thresholds: [sale.%[2]s.lag bounded]
limits: {lateness: 10s}
`

// trial is one run of rmqbench beside a service.
type trial struct {
	scenario
	t                 *testing.T
	cluster           *cluster
	topic, group, dir string

	instances []*harness.Process
	sent      int // by the test itself
	killed    time.Time
}

func (tr *trial) run() (*truth, *results.Record) {
	harness.Must(tr.t, os.RemoveAll(tr.dir))
	harness.Must(tr.t, os.MkdirAll(tr.dir, 0o755))

	tr.provision()
	for range tr.size.Members {
		tr.startInstance()
	}
	tr.awaitService()
	if tr.before != nil {
		tr.before(tr)
	}

	program := tr.startProgram()
	if tr.during != nil {
		tr.await("the first order", func() bool {
			return program.Exited() || slices.ContainsFunc(tr.readLogs(), func(c call) bool { return isOrder(c.key) })
		})
		tr.during(tr)
	}

	_ = program.Wait() // the verdict is in the record
	exited := time.Now()

	// A healthy service may still be working on its last orders.
	time.Sleep(longWait)
	for _, instance := range tr.instances {
		instance.Kill()
	}
	tr.writeFile("rmqbench.txt", []byte(program.Output.String()))

	isRefused := program.ProcessState.ExitCode() == usageExitCode
	if tr.kind == "broadcast" && isRefused && strings.Contains(program.Output.String(), "it broadcasts") {
		tr.t.Skip("the run refuses a group whose offsets it cannot read, so there is nothing to compare")
	}

	record, err := results.Open(filepath.Join(tr.dir, "run"))
	if err != nil || len(record.Run.Phases) == 0 {
		tr.t.Fatalf("the run has no results (%v):\n%s", err, program.Output)
	}

	want := tr.deriveTruth(timesOf(&record.Run, exited))
	text, err := json.Marshal(want)
	harness.Must(tr.t, err)
	tr.writeFile(filepath.Join("run", truthFile), text)
	return want, record
}

func (tr *trial) writeFile(name string, content []byte) {
	harness.Must(tr.t, os.WriteFile(filepath.Join(tr.dir, name), content, 0o644))
}

// await polls a condition. It does so rarely, because other trials are measuring meanwhile.
func (tr *trial) await(what string, isDone func() bool) {
	deadline := time.Now().Add(harness.Timeout)
	for !isDone() {
		if time.Now().After(deadline) {
			tr.t.Fatalf("timed out waiting for %s; the service has printed:\n%s", what, tr.instances[0].Output)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func (tr *trial) serviceOptions() []string {
	options := append([]string{
		"-Dkind=" + tr.kind, "-Dtopic=" + tr.topic, "-Dgroup=" + tr.group,
		fmt.Sprint("-Dthreads=", tr.size.Threads), fmt.Sprint("-Dmillis=", tr.millis),
	}, tr.options...)

	// With its default pause of 1 s, a failing orderly consumer would be overloaded too.
	if !tr.hasDefaultRetries {
		options = append(options, "-DmaxRetries=1", "-DsuspendMillis=50")
	}
	if tr.hasFilter {
		options = append(options, "-Dtags="+subscribedTag)
	}
	if tr.connections > 0 {
		options = append(options, fmt.Sprint("-Dconnections=", tr.connections))
	}
	return options
}

func (tr *trial) startInstance() {
	defer harness.AcquireJVMSlot()()

	service := harness.RemotingService
	address := tr.cluster.NameServers()[0]
	if tr.usesGRPC() {
		service = harness.GRPCService
		address = tr.cluster.Endpoints(profiles.GRPC)[0]
	}

	log, err := os.Create(tr.logPath(len(tr.instances)))
	harness.Must(tr.t, err)
	defer log.Close()

	cmd := service.Command(tr.t, address, tr.serviceOptions()...)
	cmd.Stdout = log
	instance := harness.Start(tr.t, cmd)
	instance.Await(harness.TrialServiceStarted)
	tr.instances = append(tr.instances, instance)
}

// awaitService sends pings until every queue is consumed and every instance takes part. It does not
// wait for the commit, because a real service has uncommitted messages too when a run begins.
func (tr *trial) awaitService() {
	tr.await("all instances to consume", func() bool {
		pending := tr.sendToEachQueue("ping")
		active := map[int]bool{}

		tr.await("the pings", func() bool {
			for _, c := range tr.readLogs() {
				active[c.instance] = true
				pending = slices.DeleteFunc(pending, func(key string) bool { return key == c.key })
			}
			return len(pending) == 0
		})
		return len(active) >= min(tr.size.Members, tr.size.Queues)
	})
}

func (tr *trial) startProgram() *harness.Process {
	tags := subscribedTag
	if tr.hasFilter {
		tags += ", " + filteredTag
	}
	tr.writeFile("service.yaml",
		fmt.Appendf(nil, workloadFormat, tr.topic, tr.group, tags, loadDuration, tr.arrivals, tr.drain))

	cmd := exec.Command(harness.Program(tr.t, "rmqbench"),
		"run", "service.yaml", "--namesrv", tr.cluster.NameServers()[0], "--yes", "--out", "run")
	cmd.Args[0] = "rmqbench" // a recorded run must have no path of this machine
	cmd.Dir = tr.dir
	return harness.Start(tr.t, cmd)
}

// killInstance kills the instance that has handled the latest message. With POP, the other one may be idle.
func (tr *trial) killInstance() {
	time.Sleep(killAfter)

	calls := tr.readLogs()
	tr.killed = time.Now()
	tr.instances[calls[len(calls)-1].instance].Kill()
}

func (tr *trial) sendPoison() { tr.sendToEachQueue("poison") }

func (tr *trial) leaveDeadLetters() {
	tr.sendPoison()
	tr.await("the dead letters", func() bool { return len(tr.readDeadLetters()) == tr.size.Queues })
}
