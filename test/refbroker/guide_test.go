//go:build e2e || java || soak

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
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
	var out strings.Builder
	script, err := filepath.Abs("testdata/guide.sh")
	if err != nil {
		t.Fatal(err)
	}
	walk := isolated("sh", script)
	walk.Dir, walk.Env, walk.Stdout, walk.Stderr = dir, []string{"PATH=" + os.Getenv("PATH")}, &out, &out
	if err := startChild(walk); err != nil {
		t.Fatal(err)
	}
	if err := walk.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	t.Log(&out)
}
