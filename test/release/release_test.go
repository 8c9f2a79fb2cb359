//go:build release

// Package release tests the archives that `make release` has written, as a user without Go unpacks and runs them.
package release

import (
	"debug/buildinfo"
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

const (
	repository = "../.."
	archives   = repository + "/bin/release"
)

var (
	platforms = []string{"linux_amd64", "linux_arm64", "darwin_amd64", "darwin_arm64"}
	programs  = []string{"rmqbench", "refbroker", "mqadmin"}
)

func TestMain(m *testing.M) { harness.Main(m, 1) }

func TestChecksums(t *testing.T) {
	verified := output(t, archives, "sha256sum", "--check", "checksums.txt")
	for _, platform := range platforms {
		if !strings.Contains(verified, platform+".tar.gz: OK") {
			t.Errorf("%s has no checksum:\n%s", platform, verified)
		}
	}
}

// TestLinks checks that the documentation links to no file that only the repository has.
func TestLinks(t *testing.T) {
	dir := unpack(t, platforms[0])
	relativeLink := regexp.MustCompile(`\]\(([^):#]+)[)#]`)

	for page := range strings.FieldsSeq(output(t, dir, "find", ".", "-name", "*.md", "-not", "-path", "./licenses/*")) {
		text, err := os.ReadFile(filepath.Join(dir, page))
		if err != nil {
			t.Fatal(err)
		}

		for _, link := range relativeLink.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(dir, filepath.Dir(page), link[1])); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
}

func TestContents(t *testing.T) {
	for _, platform := range platforms {
		t.Run(platform, func(t *testing.T) {
			dir := unpack(t, platform)
			for _, name := range []string{
				"LICENSE", "README.md", "CHANGELOG.md", "licenses/go/LICENSE", "deploy/role.yaml",
				"docs/start/tutorial.md", "docs/examples/service/src/main/java/example/OrderService.java",
				"completions/rmqbench.bash", "completions/rmqbench.zsh", "completions/refbroker.fish",
			} {
				wantContent(t, filepath.Join(dir, name))
			}

			for _, program := range programs {
				checkBuild(t, dir, program, platform)
				if strings.HasPrefix(platform, "linux") {
					checkStaticAndStripped(t, filepath.Join(dir, program))
				}
			}
		})
	}
}

// checkBuild checks a program's platform and version, and that the archive has a licence for each module that is linked in.
func checkBuild(t *testing.T, dir, program, platform string) {
	build, err := buildinfo.ReadFile(filepath.Join(dir, program))
	harness.Must(t, err)

	system, architecture, _ := strings.Cut(platform, "_")
	for _, want := range []debug.BuildSetting{
		{Key: "GOOS", Value: system},
		{Key: "GOARCH", Value: architecture},
		{Key: "vcs.revision", Value: output(t, repository, "git", "rev-parse", "HEAD")},
	} {
		if !slices.Contains(build.Settings, want) {
			t.Errorf("%s lacks %v: %v", program, want, build.Settings)
		}
	}

	version := build.Main.Version
	tags := strings.Fields(output(t, repository, "git", "tag", "--points-at", "HEAD", "v*"))
	if !strings.HasPrefix(version, "v") || (len(tags) > 0 && !slices.Contains(tags, version)) {
		t.Errorf("%s has the version %q, and the commit has the tags %v", program, version, tags)
	}

	for _, module := range build.Deps {
		entries, err := os.ReadDir(filepath.Join(dir, "licenses", module.Path))
		if !slices.ContainsFunc(entries, func(entry os.DirEntry) bool { return !entry.IsDir() }) {
			t.Errorf("%s links %s without its licence (%v)", program, module.Path, err)
		}
	}
}

func checkStaticAndStripped(t *testing.T, path string) {
	file, err := elf.Open(path)
	harness.Must(t, err)
	defer file.Close()

	for _, section := range []string{".interp", ".dynamic", ".symtab", ".debug_info"} {
		if file.Section(section) != nil {
			t.Errorf("%s has the section %s", path, section)
		}
	}
}

// TestFlashSale prints how long the first report takes. It sets no limit, because that time depends on the machine.
func TestFlashSale(t *testing.T) {
	dir := unpack(t, "linux_amd64")

	began := time.Now()
	checkRun(t, asUser(t, dir, "./rmqbench", "run", "flashsale.yaml"))
	t.Logf("from the unpacked archive to the report: %.1f s", time.Since(began).Seconds())
}

// TestSmokeOnARM starts the cluster itself, because an emulated program can start another only if the kernel is set up for that.
func TestSmokeOnARM(t *testing.T) {
	const emulator = "qemu-aarch64"
	dir := unpack(t, "linux_arm64")

	cluster := harness.Start(t, asUser(t, dir, emulator, "./refbroker", "dev", "--free-ports"))
	nameServer := cluster.Await(`(?s)name server +(\S+).*boot success`)[1]

	admin := harness.Start(t, asUser(t, dir, emulator, "./mqadmin", "clusterList", "-n", nameServer))
	admin.Await("broker-a")

	checkRun(t, asUser(t, dir, emulator, "./rmqbench", "run", "smoke.yaml", "--namesrv", nameServer, "--yes"))
}

// TestReproducible builds the archives again: later, in another directory, and with another umask and time zone.
func TestReproducible(t *testing.T) {
	if changes := output(t, repository, "git", "status", "--porcelain"); changes != "" {
		t.Fatalf("only a commit can be reproduced, so commit these changes first:\n%s", changes)
	}

	clone := t.TempDir()
	output(t, repository, "sh", "-c", `umask 077 && git clone -q . "$0" && TZ=Asia/Shanghai make -C "$0" release`, clone)
	output(t, archives, "diff", "checksums.txt", filepath.Join(clone, "bin/release/checksums.txt"))
}

// checkRun checks that a run delivers all its messages and writes its report. A slow machine may miss thresholds on latency.
func checkRun(t *testing.T, cmd *exec.Cmd) {
	process := harness.Start(t, cmd)
	err := process.AwaitExit()
	t.Logf("%s", process.Output)
	if !slices.Contains([]int{0, 98, 99}, cmd.ProcessState.ExitCode()) {
		t.Fatal(err)
	}

	report := onlyMatch(t, filepath.Join(cmd.Dir, "results/runs/2*/report.html"))
	wantContent(t, report)

	record, err := results.Open(filepath.Dir(report))
	harness.Must(t, err)
	if ledger := record.Run.Ledger; ledger.Acked == 0 || ledger.Received < ledger.Acked || ledger.Lost+ledger.Corrupt > 0 {
		t.Errorf("the ledger has %+v", ledger)
	}
}

// asUser returns a command whose home directory is empty, and whose PATH has only the programs of the archive in dir.
func asUser(t *testing.T, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + dir, "HOME=" + t.TempDir(), "TMPDIR=" + t.TempDir()}
	return cmd
}

// unpack returns the directory that a platform's archive has created.
func unpack(t *testing.T, platform string) string {
	archive := onlyMatch(t, filepath.Join(archives, "*_"+platform+".tar.gz"))
	parent := t.TempDir()
	output(t, ".", "tar", "-xzf", archive, "-C", parent)
	return filepath.Join(parent, strings.TrimSuffix(filepath.Base(archive), ".tar.gz"))
}

func onlyMatch(t *testing.T, pattern string) string {
	t.Helper()

	paths, err := filepath.Glob(pattern)
	harness.Must(t, err)
	if len(paths) != 1 {
		t.Fatalf("want one file %s, and found %v", pattern, paths)
	}
	return paths[0]
}

func wantContent(t *testing.T, path string) {
	t.Helper()
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		t.Errorf("%s is missing or empty (%v)", path, err)
	}
}

// output runs a command in a directory, and returns what it has printed. It ends the test if the command fails.
func output(t *testing.T, dir, name string, args ...string) string {
	t.Helper()

	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}
