//go:build e2e || java || soak

package refbroker_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"rmqbench/test/internal/harness"
)

// TestInstallationGuide builds the distribution and walks testdata/guide.sh. The guide has fixed addresses and ports,
// so it runs in namespaces of its own, whose processes all end with it.
func TestInstallationGuide(t *testing.T) {
	t.Parallel()

	isolated := func(args ...string) *exec.Cmd {
		flags := []string{"--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"}
		return exec.CommandContext(t.Context(), "unshare", append(flags, args...)...)
	}

	probe := "command -v make && command -v ps && ip link add lan type bridge && ip link add type veth && " +
		"mount -t tmpfs tmpfs /run && ip netns add host"
	if out, err := isolated("sh", "-c", probe).CombinedOutput(); err != nil {
		t.Skipf("this needs make, ps, ip, and unshare with user namespaces: %v\n%s", err, out)
	}

	dir := t.TempDir()
	if out, err := exec.Command("make", "-C", "../..", "dist", "DIST="+filepath.Join(dir, "dist")).CombinedOutput(); err != nil {
		t.Fatalf("make dist: %v\n%s", err, out)
	}

	script, err := filepath.Abs("testdata/guide.sh")
	if err != nil {
		t.Fatal(err)
	}

	walk := isolated("sh", script)
	walk.Dir = dir
	walk.Env = []string{"PATH=" + os.Getenv("PATH")}
	p := harness.Start(t, walk)
	if err := p.Wait(); err != nil {
		t.Error(err)
	}

	t.Log(p.Output)
}
