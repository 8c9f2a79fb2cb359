//go:build e2e || java || soak

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
)

// fakeCluster is the Kubernetes behind a fake kubectl, which is the test binary under that name. Pods are processes.
// The state is in the files of Dir: the objects, the process ids, and a log of the calls.
type fakeCluster struct {
	Dir, Program, Port string

	Fail    map[string]string // standard error of the subcommands that fail
	Denied  []string          // resources to which the user has no rights
	Pods    map[string]string // the pods of a component as JSON, in place of running ones
	Patched string            // the output of patch --local
	Refusal string            // the message of an event FailedCreate
}

const fakeClusterEnv = "FAKE_KUBERNETES"

// command returns rmqbench with --on kubernetes and two generators, in this cluster.
func (k *fakeCluster) command(t *testing.T, args ...string) *command {
	t.Helper()

	self, err := os.Executable()
	port, portErr := profiles.ReservePort(profiles.RoleNameServer) // a role with one port
	if err = errors.Join(err, portErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { profiles.ReleasePort(profiles.RoleNameServer, port) })
	k.Dir = t.TempDir()
	k.Program = harness.Program(t, "rmqbench")
	k.Port = strconv.Itoa(port)
	if err := errors.Join(os.Symlink(self, k.path("kubectl")), k.save()); err != nil {
		t.Fatal(err)
	}

	c := rmqbench(t, append(args, "--on", "kubernetes", "--generators", "2", "--image", "example.com/rmqbench:1")...)
	c.Env = append(c.Env, "PATH="+k.Dir, fakeClusterEnv+"="+k.Dir)
	return c
}

func (k *fakeCluster) path(name string) string { return filepath.Join(k.Dir, name) }

// save publishes the fields of k to the fake kubectl.
func (k *fakeCluster) save() error {
	text, err := json.Marshal(k)
	return errors.Join(err, os.WriteFile(k.path("next"), text, 0o600), os.Rename(k.path("next"), k.path("cluster")))
}

// read returns a file of the cluster, or "" if it does not exist.
func (k *fakeCluster) read(name string) string {
	text, _ := os.ReadFile(k.path(name))
	return string(text)
}

// kill kills the process of a pod, such as generator-1.
func (k *fakeCluster) kill(pod string) error {
	pid, err := strconv.Atoi(k.read(pod + ".pid"))
	if err != nil {
		return err
	}
	return errors.Join(os.Remove(k.path(pod+".pid")), syscall.Kill(pid, syscall.SIGKILL))
}

// fakeKubectl is the main function of the fake kubectl.
func fakeKubectl() {
	k := &fakeCluster{Dir: os.Getenv(fakeClusterEnv)}
	log, err := os.OpenFile(k.path("calls"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err = errors.Join(err, json.Unmarshal([]byte(k.read("cluster")), k)); err == nil {
		fmt.Fprintln(log, strings.Join(os.Args[1:], " "))
		err = k.serve(os.Args[1+slices.IndexFunc(os.Args[1:], func(arg string) bool { return arg[0] != '-' }):])
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "E0101 00:00:00.000000 1 memcache.go:1] a log line\nerror: %v\n", err)
		os.Exit(1)
	}

	os.Exit(0)
}

func (k *fakeCluster) serve(args []string) error {
	if message, fails := k.Fail[args[0]]; fails {
		return errors.New(message)
	}

	switch line := strings.Join(args, " "); {
	case args[0] == "config":
		fmt.Print(`{"contexts": [{"name": "prod", "context": {"namespace": "bench"}}]}`)
	case args[0] == "create" && strings.Contains(line, "--validate=false"):
		return k.reviewAccess()
	case args[0] == "create":
		return k.create()
	case args[0] == "attach": // kubectl becomes the coordinator, so that they share their standard input and output
		return k.startPod("coordinator", 0, func(cmd *exec.Cmd) (int, error) {
			err := os.WriteFile(k.path("coordinator-0.pid"), []byte(strconv.Itoa(os.Getpid())), 0o600)
			return 0, errors.Join(err, syscall.Exec(cmd.Path, cmd.Args, cmd.Env))
		})
	case strings.HasPrefix(line, "get events") && k.Refusal != "":
		fmt.Printf(`{"items": [{"message": %q}]}`, k.Refusal)
	case strings.HasPrefix(line, "get events"):
		fmt.Print(`{"items": []}`)
	case strings.HasPrefix(line, "get pods"):
		component := regexp.MustCompile(`component=(\w+)`).FindStringSubmatch(line)[1]
		pods, given := k.Pods[component]
		if !given {
			pods = podJSON(`"podIP": "127.0.0.1", "containerStatuses": [{"name": "rmqbench", "state": {"running": {}}}]`)
		}
		fmt.Printf(`{"items": [%s]}`, pods)
	case strings.HasPrefix(line, "patch --local"):
		fmt.Print(k.Patched)
	case strings.HasPrefix(line, "delete job"):
		_, _ = k.kill("generator-0"), k.kill("generator-1") // they may not exist
	case !strings.HasPrefix(line, "patch job"):
		return fmt.Errorf("the fake does not know %q", line)
	}

	return nil
}

// podJSON returns a pod with the fields of a status.
func podJSON(status string) string { return `{"metadata": {"name": "p"}, "status": {` + status + `}}` }

func (k *fakeCluster) reviewAccess() error {
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var review struct {
			Spec struct {
				ResourceAttributes struct{ Verb, Resource string }
			}
		}
		if err := in.Decode(&review); err != nil {
			return err
		}
		if a := review.Spec.ResourceAttributes; slices.Contains(k.Denied, a.Resource) {
			fmt.Printf("%s %s, ", a.Verb, a.Resource)
		}
	}

	return nil
}

// create saves an object as "secret", "coordinator" or "generator", and starts the pods of the last.
func (k *fakeCluster) create() error {
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}

	name, job := "secret", new(kubeJob)
	if strings.Contains(string(text), `"kind":"Secret"`) {
		err = decodeStrictly(string(text), new(kubeSecret))
	} else {
		err = decodeStrictly(string(text), job)
		name = job.Metadata.Labels["app.kubernetes.io/component"]
	}
	if err != nil {
		return fmt.Errorf("(BadRequest) %w", err)
	}

	err = os.WriteFile(k.path(name), text, 0o600)
	if _, given := k.Pods[name]; err == nil && name == "generator" && !given {
		for i := range job.Spec.Parallelism {
			err = errors.Join(err, k.startPod(name, i, func(cmd *exec.Cmd) (int, error) {
				if err := cmd.Start(); err != nil {
					return 0, err
				}
				return cmd.Process.Pid, nil
			}))
		}
	}

	fmt.Print("uid-of-" + name)
	return err
}

// startPod runs the command of a Job with only the environment that its manifest gives it.
func (k *fakeCluster) startPod(component string, index int, start func(*exec.Cmd) (pid int, err error)) error {
	var job kubeJob
	var secret kubeSecret
	if err := errors.Join(decodeStrictly(k.read(component), &job), decodeStrictly(k.read("secret"), &secret)); err != nil {
		return err
	}

	container := job.Spec.Template.Spec.Containers[0]
	cmd := exec.Command(k.Program,
		strings.Fields(strings.ReplaceAll(strings.Join(container.Command[1:], " "), ":7070", ":"+k.Port))...)
	cmd.Env = []string{"TMPDIR=" + k.Dir, "JOB_COMPLETION_INDEX=" + strconv.Itoa(index)}
	for _, variable := range container.Env {
		if ref := variable.ValueFrom.SecretKeyRef; ref.Name == secret.Metadata.Name {
			cmd.Env = append(cmd.Env, variable.Name+"="+secret.StringData[ref.Key])
		}
	}
	if len(container.EnvFrom) > 0 && container.EnvFrom[0].SecretRef.Name == secret.Metadata.Name {
		for key, value := range secret.StringData {
			cmd.Env = append(cmd.Env, key+"="+value)
		}
	}

	pid, err := start(cmd)
	if err != nil {
		return err
	}
	return os.WriteFile(k.path(fmt.Sprintf("%s-%d.pid", component, index)), []byte(strconv.Itoa(pid)), 0o600)
}
