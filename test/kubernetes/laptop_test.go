//go:build kubernetes && linux

package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// The service accounts whose tokens rmqbench is given.
const (
	tester      = "tester"       // has deploy/role.yaml
	faultTester = "fault-tester" // also has deploy/role-pod-faults.yaml
	nobody      = "nobody"
)

// Exit codes of rmqbench.
const (
	exitFailed  = 1
	exitUsage   = 2
	exitInvalid = 98
)

const (
	ownPods       = "app.kubernetes.io/name=rmqbench"
	generatorPods = "app.kubernetes.io/component=generator"
	secondPod     = generatorPods + ",batch.kubernetes.io/job-completion-index=1"
	coordinator   = "app.kubernetes.io/component=coordinator"
)

// laptop is a user with a kubeconfig, who runs one rmqbench command.
type laptop struct {
	t   *testing.T
	dir string
	api *relay // the user's own connection to the API server
	cmd *exec.Cmd
	end chan struct{} // closed when cmd has exited

	leavesTopics bool // the run's topics are expected to stay
}

// newLaptop waits until refbroker is whole. When the test ends, it checks that nothing was left in the cluster.
func newLaptop(t *testing.T, account string) *laptop {
	t.Helper()
	name := strings.ReplaceAll(t.Name(), "/", "-")
	l := &laptop{t: t, dir: shared.file(name), end: make(chan struct{})}
	harness.Must(t, os.Mkdir(l.dir, 0o755))
	var err error
	l.api, err = shared.openRelay(filepath.Join(name, "kubeconfig"), strings.TrimSpace(kubectl(t, "create", "token", account)))
	harness.Must(t, err)
	t.Cleanup(l.api.close)
	kubectl(t, strings.Fields(awaitRefbroker)...)
	harness.Must(t, poll(checkReplicas))

	before, err := l.inventory()
	harness.Must(t, err)
	t.Cleanup(func() {
		err := poll(func() error {
			now, err := l.inventory()
			if left := without(now, before); len(left) > 0 {
				return fmt.Errorf("left in the cluster: %v", left)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
	return l
}

// inventory returns the names of the namespace's objects and of the brokers' topics.
func (l *laptop) inventory() ([]string, error) {
	objects, err := output(shared.kubectl("get", "jobs,pods,secrets,configmaps,services", "--output", "name"))
	topics, topicsErr := mqadmin("topicList")
	names := strings.Fields(objects)
	for topic := range strings.FieldsSeq(topics) {
		if strings.Contains(topic, "orders") && !l.leavesTopics {
			names = append(names, "topic/"+topic)
		}
	}

	return names, errors.Join(err, topicsErr)
}

// checkReplicas returns an error unless all replicas of the broker are registered.
func checkReplicas() error {
	list, err := mqadmin("clusterList")
	if err == nil && strings.Count(list, "broker-a") != 3 {
		return fmt.Errorf("broker-a does not have three replicas:\n%s", list)
	}
	return err
}

func mqadmin(command string) (string, error) {
	return output(shared.kubectl("exec", "namesrv-0", "--", "mqadmin", command))
}

// start runs a command of rmqbench on Kubernetes. Flags in args override the defaults.
func (l *laptop) start(command, workload string, args ...string) {
	l.t.Helper()
	workload, err := filepath.Abs(filepath.Join("testdata", workload))
	harness.Must(l.t, err)
	l.cmd = exec.Command(shared.file("image/usr/local/bin/rmqbench"), command, workload,
		"--on", "kubernetes", "--generators", "2", "--image", imageName,
		"--profile", shared.file("deploy/refbroker/profile.yaml"), "--out", "out")
	if !slices.Contains(args, "--driver") { // a second --driver would add a driver to the first
		l.cmd.Args = append(l.cmd.Args, "--driver", "wire")
	}
	l.cmd.Args = append(l.cmd.Args, args...)
	l.cmd.Dir = l.dir
	l.cmd.Env = []string{"HOME=" + l.dir, "KUBECONFIG=" + l.file("kubeconfig"), "PATH=" + shared.programs.path()}
	l.cmd.Stdout, l.cmd.Stderr = l.create("stdout"), l.create("stderr")
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	harness.Must(l.t, l.cmd.Start())

	go func() {
		_ = l.cmd.Wait() // see wait
		close(l.end)
	}()

	l.t.Cleanup(func() {
		_ = l.cmd.Process.Kill()
		<-l.end
		l.t.Logf("rmqbench %s: %s\n%s", command, l.cmd.ProcessState, l.read("stderr"))
	})
}

// pressCtrlC signals the whole process group, as a terminal does.
func (l *laptop) pressCtrlC() { harness.Must(l.t, syscall.Kill(-l.cmd.Process.Pid, syscall.SIGINT)) }

func (l *laptop) exited() bool {
	select {
	case <-l.end:
		return true
	default:
		return false
	}
}

// await polls until condition holds, and fails the test if rmqbench exits before.
func (l *laptop) await(what string, condition func() bool) {
	l.t.Helper()
	var held bool
	_ = poll(func() error {
		if exited := l.exited(); condition() {
			held = true
		} else if !exited {
			return errors.New("not yet")
		}
		return nil
	})

	if !held {
		l.t.Fatalf("waited in vain for %s", what)
	}
}

// awaitLoad returns once the local run directory shows acknowledged messages.
func (l *laptop) awaitLoad() {
	l.t.Helper()
	l.await("the load", func() bool {
		record, err := results.Open(l.file("out"))
		return err == nil && acknowledged(&record.Run) > 0
	})
}

// wait returns the exit code.
func (l *laptop) wait() int {
	l.t.Helper()
	l.await("rmqbench to exit", l.exited)
	return l.cmd.ProcessState.ExitCode()
}

// expectError checks the exit code, and that the last that rmqbench says is one error that matches pattern.
func (l *laptop) expectError(code int, pattern string) {
	l.t.Helper()
	if got := l.wait(); got != code {
		l.t.Errorf("exit code %d, want %d", got, code)
	}
	parts := strings.Split("\n"+l.read("stderr"), "\nrmqbench: ")
	if len(parts) != 2 || !regexp.MustCompile("(?s)"+pattern).MatchString(parts[1]) {
		l.t.Errorf("want one error that matches %q", pattern)
	}
}

// run returns the summary in the local run directory.
func (l *laptop) run() *results.Run {
	l.t.Helper()
	record, err := results.Open(l.file("out"))
	harness.Must(l.t, err)
	return &record.Run
}

func acknowledged(run *results.Run) (n int64) {
	for _, op := range run.Operations {
		if op.Name == results.OpSend && op.Group == "" {
			n += op.Count
		}
	}
	return n
}

func (l *laptop) file(name string) string { return filepath.Join(l.dir, name) }

func (l *laptop) create(name string) *os.File {
	f, err := os.Create(l.file(name))
	harness.Must(l.t, err)
	l.t.Cleanup(func() { f.Close() })
	return f
}

func (l *laptop) read(name string) string {
	text, err := os.ReadFile(l.file(name))
	harness.Must(l.t, err)
	return string(text)
}

// kubectl runs a command as the cluster's administrator.
func kubectl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := output(shared.kubectl(args...))
	harness.Must(t, err)
	return out
}

// podField returns a field, given as JSONPath, of the pods that match selector.
func podField(t *testing.T, selector, field string) string {
	t.Helper()
	return kubectl(t, "get", "pods", "--selector", selector, "--output", "jsonpath={.items[*]"+field+"}")
}
