//go:build kubernetes && linux

// Package kubernetes tests deploy/ and `--on kubernetes` with real pods; `make test-kubernetes` runs it, as root.
// The tests share one cluster, in which deploy/refbroker runs, and run one after the other.
//
// The cluster has one node, no registry and no cgroups. So the tests show neither the spreading of pods, nor a
// successful pull, nor a pod that runs out of memory.
package kubernetes

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	repository = "../.."
	namespace  = "load-test"
	imageName  = "localhost/rmqbench:test"
)

var (
	shared *cluster
	built  image // what deploy/Dockerfile describes
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if os.Getenv(nodeVariable) != "" {
		err = runNode()
	} else {
		err = runTests(m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) error {
	if os.Geteuid() != 0 {
		return errors.New(`these tests start a kubelet and containerd, which needs root: sudo env "PATH=$PATH" make test-kubernetes`)
	}

	programs, err := installPrograms()
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "kubernetes")
	if err != nil {
		return err
	}
	if built, err = buildImage(dir, "build", defaultTarget); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}

	before, err := hostState()
	if err != nil {
		return err
	}
	if shared, err = startCluster(dir, programs); err == nil {
		err = deploy(shared)
	}
	if err == nil && m.Run() != 0 {
		err = errors.New("a test failed")
	}

	// The host is checked while the cluster runs, because a leaked mount or route could go away with it.
	err = errors.Join(err, checkHost(before))
	if shared != nil {
		err = errors.Join(err, shared.stop(), checkHost(before))
	}
	if err != nil {
		return fmt.Errorf("%w\nthe cluster's logs and the runs are kept in %s", err, dir)
	}

	return os.RemoveAll(dir)
}

// deploy follows the instructions in deploy/, in a namespace that enforces the "restricted" Pod Security Standard.
func deploy(c *cluster) error {
	if err := errors.Join(c.loadImage(imageName, built), c.addVolumes(6)); err != nil {
		return err
	}
	if err := os.CopyFS(c.file("deploy"), os.DirFS(filepath.Join(repository, "deploy"))); err != nil {
		return err
	}

	name, tag, _ := strings.Cut(imageName, ":")
	overlay := fmt.Appendf(nil, "{resources: [refbroker], images: [{name: rmqbench, newName: %s, newTag: %s}]}", name, tag)
	if err := os.WriteFile(c.file("deploy/kustomization.yaml"), overlay, 0o644); err != nil {
		return err
	}

	for _, line := range []string{
		"create namespace " + namespace,
		"label namespace " + namespace + " pod-security.kubernetes.io/enforce=restricted",
		"apply --filename deploy/role.yaml --filename deploy/role-pod-faults.yaml",
		"create serviceaccount " + tester,
		"create serviceaccount " + faultTester,
		"create serviceaccount " + nobody,
		fmt.Sprintf("create rolebinding load --role rmqbench --serviceaccount %[1]s:%[2]s --serviceaccount %[1]s:%[3]s",
			namespace, tester, faultTester),
		fmt.Sprintf("create rolebinding faults --role rmqbench-pod-faults --serviceaccount %s:%s", namespace, faultTester),
		"apply --kustomize deploy",
		awaitRefbroker,
	} {
		if _, err := output(c.kubectl(strings.Fields(line)...)); err != nil {
			return err
		}
	}

	return nil
}

const awaitRefbroker = "rollout status statefulsets,deployments --timeout 4m"

// hostState returns what a kubelet, kube-proxy or containerd would change on the host: kernel settings, links,
// routes, mounts and cgroups. Each line begins with its source.
func hostState() ([]string, error) {
	settings := []string{
		"net/ipv4/ip_forward", "net/ipv4/conf/all/route_localnet", "net/ipv6/conf/all/forwarding", "kernel/hostname",
	}
	for name := range kubeletSysctls {
		settings = append(settings, name)
	}

	cmd := exec.Command("sh", "-c", `
		cd /proc/sys && grep -s -H '' "$@" /proc/self/mounts
		ip -brief link | sed 's/^/link: /'
		ip route show table all | sed -E 's/ expires [0-9]+sec//; s/^/route: /'
		find /sys/fs/cgroup -maxdepth 2 -name 'kube*' -o -name k8s.io`, "sh")

	cmd.Args = append(cmd.Args, settings...)
	state, err := output(cmd)
	return strings.Split(state, "\n"), err
}

func checkHost(before []string) error {
	after, err := hostState()
	if added, removed := without(after, before), without(before, after); len(added)+len(removed) > 0 {
		return errors.Join(err, fmt.Errorf("the host has changed: it had %q, and has %q", removed, added))
	}
	return err
}

// without returns the elements of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}
