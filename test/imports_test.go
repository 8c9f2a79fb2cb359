// Package test checks the repository itself: its layout, its import rules, and the links of its documentation.
package test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// importRules are the walls of docs/design.md. A package that matches from may import, of this
// module, only the packages that match one of the space-separated patterns in to. The first
// matching rule applies, and a pattern that ends in /... also matches everything below it. All of the load generator
// may import internal/i18n, internal/secret and internal/setting.
var importRules = []struct{ from, to string }{
	{"cmd/...", "..."},
	{"test/...", "..."},
	{"internal/i18n", ""},
	{"internal/secret", ""},
	{"internal/setting/...", ""},
	{"internal/eventually", ""},
	{"internal/reporttest", "results internal/setting/settingtest"},
	{"results/...", "results/..."},
	{"report/...", "report/... results"},

	{"profiles/faults", ""},
	{"internal/strictyaml", ""},
	{"profiles/internal/rocketmq", "profiles/... " + clientPackages},
	{"profiles/...", "profiles/... refbroker/admin"},

	// The engine knows no protocol: it reaches a cluster through a driver.
	{"workloads", "workloads/internal/format profiles/faults results"},
	{"workloads/internal/format", ""},
	{"workloads/language", "workloads workloads/internal/format workloads/library profiles/faults internal/strictyaml results"},
	{"workloads/driver/wire", "workloads workloads/driver workloads/internal/drivers/rocketmq " + clientPackages},
	{"workloads/driver/...", "workloads workloads/driver workloads/internal/drivers/rocketmq " +
		"workloads/internal/drivers/grpcapi workloads/internal/drivers/othersystem"},
	{"workloads/internal/judge", "workloads workloads/internal/arrival workloads/driver internal/sysmon results"},
	{"workloads/internal/load/internal/generator",
		"workloads/internal/load/internal/clock workloads/internal/load/internal/failover internal/sysmon " +
			"workloads/internal/arrival " + observationPackages + enginePackages},
	{"workloads/internal/load/internal/accounting",
		observationPackages + "workloads/internal/judge workloads workloads/driver results"},
	{"workloads/internal/load/internal/provision", "workloads/internal/load/internal/layout workloads workloads/driver results"},
	{"workloads/internal/load/internal/readback", "workloads/internal/load/internal/layout workloads/internal/ledger " +
		"workloads/internal/payload workloads workloads/driver profiles/faults results"},
	{"workloads/internal/load/internal/probe", "workloads/internal/load/internal/clock workloads/internal/load/internal/layout " +
		"workloads/internal/judge workloads/internal/payload workloads/driver results"},
	{"workloads/internal/load/...", "workloads/internal/load/... workloads/internal/arrival workloads/internal/judge " +
		"workloads/internal/ledger internal/spool profiles " +
		"profiles/faults workloads/internal/diagnosis " + enginePackages},
	{"workloads/runner", "workloads/... profiles/... results/... internal/kubectl internal/spool"},
	{"workloads/internal/fleet", targetPackages + "workloads/internal/build workloads/internal/judge workloads/internal/load " +
		"workloads/internal/profiling workloads/internal/rpc workloads/internal/session internal/kubectl"},
	{"workloads/internal/session", targetPackages + "workloads/internal/compat workloads/internal/diagnosis " +
		"workloads/internal/drivers/grpcapi workloads/internal/inforce workloads/internal/load workloads/internal/sampling " +
		"workloads/internal/warmup internal/dirlock"},
	{"workloads/internal/compat", targetPackages + "workloads/internal/inforce"},
	{"workloads/internal/access", "workloads/driver/... workloads/internal/usage profiles profiles/target"},
	{"workloads/internal/drivers", "workloads/driver/... workloads/internal/drivers/... workloads/internal/usage profiles " +
		"profiles/target internal/filter"},
	{"workloads/internal/profiling", "workloads/internal/load workloads/internal/rpc profiles results"},
	{"workloads/internal/warmup", "workloads/driver profiles"},
	{"workloads/internal/cooldown", "workloads/driver"},
	{"workloads/internal/gonode", "refbroker/cli"},
	{"workloads/internal/build", "results"},
	{"workloads/internal/usage", "profiles/target"},
	{"workloads/internal/overrides", "workloads workloads/language workloads/internal/inforce profiles profiles/target " +
		"internal/filter internal/strictyaml"},
	{"workloads/internal/inforce",
		"workloads workloads/internal/usage workloads/internal/payload profiles profiles/target results internal/properties"},
	{"workloads/capacity", "workloads/... profiles results"},
	{"workloads/kubernetes", "workloads/runner internal/kubectl results"},
	{"workloads/internal/sampling", "workloads/driver results " + clientPackages},
	{"workloads/derive",
		"workloads workloads/language workloads/driver workloads/internal/drivers/rocketmq workloads/internal/payload " +
			clientPackages},
	{"workloads/calibrate", "workloads/... results " + clientPackages},
	{"workloads/...", enginePackages},

	{"refbroker", "refbroker/internal/... " + clientPackages},
	{"refbroker/cli", "refbroker refbroker/internal/... " + clientPackages},
	{"refbroker/remoting", basePackages},
	{"refbroker/internal/broker", "refbroker/internal/broker/... " + brokerPackages},
	{"refbroker/internal/broker/brokertest", "refbroker/internal/... internal/eventually " + clientPackages},
	{"refbroker/internal/broker/...", "refbroker/internal/broker/*/... " + brokerPackages},
	{"refbroker/internal/controller", nodePackages},
	{"refbroker/internal/namesrv", nodePackages},
	{"refbroker/internal/proxy/proxytest", "internal/eventually " + nodePackages},
	{"refbroker/internal/proxy/...", nodePackages},
	{"refbroker/internal/store/...", "refbroker/internal/store/... refbroker/internal/compact " + basePackages},
	{"refbroker/internal/timer", "refbroker/internal/store " + basePackages},
	{"refbroker/internal/sim/history", ""},
	{"refbroker/internal/sim/check", "refbroker/internal/sim/history"},
	{"refbroker/internal/sim/workload",
		"refbroker/internal/sim/history workloads/driver/... " + clientPackages + " " + basePackages},
	{simulator, "refbroker/internal/... " + clientPackages},
	{"refbroker/internal/ha", "refbroker/internal/auth refbroker/internal/store " + basePackages},
	{"refbroker/internal/...", basePackages},
	{"refbroker/...", "refbroker/protocol/..."},
}

const (
	simulator = "refbroker/internal/sim/..." // which no other package may import

	observationPackages = "workloads/internal/load/internal/outage workloads/internal/ledger " +
		"workloads/internal/load/internal/layout workloads/internal/load/internal/observation " +
		"workloads/internal/load/internal/recorder "

	targetPackages = "workloads workloads/driver/... workloads/internal/access workloads/internal/drivers " +
		"workloads/internal/usage profiles profiles/faults results "

	clientPackages = "refbroker/admin refbroker/protocol/... refbroker/remoting"
	enginePackages = "workloads workloads/driver workloads/internal/payload workloads/internal/... results"
	basePackages   = "refbroker/protocol/... refbroker/internal/budget refbroker/internal/conf refbroker/internal/jsonfile " +
		"refbroker/internal/task refbroker/internal/vfs refbroker/internal/vnet"
	nodePackages = basePackages + " " + clientPackages +
		" internal/statictopic refbroker/internal/auth refbroker/internal/exporter"
	brokerPackages = nodePackages + " internal/filter refbroker/internal/ha refbroker/internal/store refbroker/internal/timer"
)

type goPackage struct {
	ImportPath string
	Imports    []string
}

// root is the top of the repository.
func root(t testing.TB) string {
	t.Helper()
	dir, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func packages(t *testing.T) []goPackage {
	t.Helper()

	cmd := exec.Command("go", "list", "-json=ImportPath,Imports", "./...")
	cmd.Dir = root(t)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}

	var all []goPackage
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p goPackage
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}

	return all
}

// matches reports whether pattern matches a package path that is relative to the module. A
// pattern that ends in /*/... matches only the packages below a directory.
func matches(pattern, path string) bool {
	if parent, ok := strings.CutSuffix(pattern, "*/..."); ok {
		return strings.HasPrefix(path, parent)
	}
	if below, ok := strings.CutSuffix(pattern, "..."); ok {
		return path == strings.TrimSuffix(below, "/") || strings.HasPrefix(path, below)
	}
	return path == pattern
}

// forbidden returns the imports that no rule allows the package, and whether
// there is a rule for it at all.
func forbidden(from string, imports []string) (bad []string, ruled bool) {
	for _, rule := range importRules {
		if !matches(rule.from, from) {
			continue
		}

		for _, imported := range imports {
			path, ours := strings.CutPrefix(imported, "rmqbench/")
			allowed := func(pattern string) bool {
				return matches(pattern, path) && (matches(simulator, from) || !matches(simulator, path))
			}
			if ours && !((path == "internal/i18n" || path == "internal/secret" || path == "internal/setting") &&
				!matches("refbroker/...", from)) &&
				!slices.ContainsFunc(strings.Fields(rule.to), allowed) {
				bad = append(bad, path)
			}
		}

		return bad, true
	}

	return nil, false
}

func TestImportsGoOneWay(t *testing.T) {
	t.Parallel()

	all := packages(t)
	if len(all) < 5 {
		t.Fatalf("go list found only %d packages", len(all))
	}

	for _, p := range all {
		from := strings.TrimPrefix(p.ImportPath, "rmqbench/")
		bad, ruled := forbidden(from, p.Imports)
		if !ruled {
			t.Errorf("package %s has no import rule: give it one here and in docs/design.md", from)
		}
		for _, b := range bad {
			t.Errorf("%s imports %s, which docs/design.md forbids", from, b)
		}
	}
}

// TestImportRules checks that the rules reject what they are meant to.
func TestImportRules(t *testing.T) {
	t.Parallel()

	tests := []struct {
		from, imported string
		bad            bool
	}{
		{"profiles", "rmqbench/refbroker", true},
		{"profiles", "rmqbench/results", true},
		{"profiles", "os", false},
		{"workloads", "rmqbench/profiles", true},
		{"workloads", "rmqbench/profiles/faults", false},
		{"workloads", "rmqbench/internal/strictyaml", true},
		{"workloads/driver/wire", "rmqbench/workloads/language", true},
		{"workloads/internal/judge", "rmqbench/workloads/language", true},
		{"workloads/internal/judge", "rmqbench/workloads/internal/load", true},
		{"workloads/internal/load", "rmqbench/profiles", false},
		{"workloads/internal/load", "rmqbench/refbroker/remoting", true},
		{"workloads/internal/load", "rmqbench/workloads/driver/wire", true},
		{"workloads/internal/ledger", "rmqbench/refbroker/protocol", true},
		{"workloads/runner", "rmqbench/refbroker/protocol", true},
		{"workloads/runner", "rmqbench/report", true},
		{"workloads/calibrate", "rmqbench/workloads/internal/load", false},
		{"workloads/calibrate", "rmqbench/profiles", true},
		{"workloads/driver/wire", "rmqbench/refbroker/remoting", false},
		{"workloads/driver/wire", "rmqbench/refbroker/internal/store", true},
		{"report", "rmqbench/workloads", true},
		{"refbroker/internal/store", "rmqbench/refbroker/internal/vfs", false},
		{"refbroker/internal/store", "rmqbench/refbroker/remoting", true},
		{"refbroker/internal/broker", "rmqbench/refbroker/internal/store", false},
		{"refbroker/internal/broker/pop", "rmqbench/refbroker/internal/broker", true},
		{"refbroker/internal/broker/pop", "rmqbench/refbroker/internal/broker/meta", false},
		{"refbroker/internal/namesrv", "rmqbench/refbroker/internal/broker", true},
		{"refbroker/protocol", "rmqbench/refbroker/remoting", true},
		{"refbroker", "rmqbench/workloads", true},
		{"refbroker", "rmqbench/refbroker/internal/sim/machine", true},
		{"refbroker", "rmqbench/refbroker/cli", true},
		{"cmd/rmqbench", "rmqbench/report", false},
	}

	for _, tt := range tests {
		bad, ruled := forbidden(tt.from, []string{tt.imported})
		if !ruled || (len(bad) > 0) != tt.bad {
			t.Errorf("%s → %s: forbidden %v, ruled %v", tt.from, tt.imported, bad, ruled)
		}
	}
}

// tracked lists the files of the repository as git has them.
func tracked(t *testing.T) []string {
	t.Helper()
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root(t)
	out, err := cmd.Output()
	if err != nil {
		t.Skipf("this is no git checkout, so there is no list of its files: %v", err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
}

func TestTopLevel(t *testing.T) {
	t.Parallel()

	allowed := []string{
		"cmd", "refbroker", "workloads", "report", "profiles", "results", "test", "docs", "deploy", ".ci", ".github",
		"go.mod", "go.sum", "README.md", "README.zh-CN.md", "CHANGELOG.md", "LICENSE", "Makefile", ".gitignore", ".golangci.yml",
	}
	for _, file := range tracked(t) {
		top, _, _ := strings.Cut(file, "/")
		if !slices.Contains(allowed, top) {
			t.Errorf("%s is not in the layout of docs/design.md", file)
		}
	}
}

// A file that names a directory of the machine it was written on works nowhere else.
func TestNoMachinePaths(t *testing.T) {
	t.Parallel()

	paths := machinePaths(t)
	for _, file := range tracked(t) {
		text, err := os.ReadFile(filepath.Join(root(t), file))
		if err != nil || slices.Contains(text[:min(len(text), 8000)], 0) {
			continue // deleted and not yet committed, or not text
		}

		for _, path := range paths {
			if i := strings.Index(string(text), path); i >= 0 {
				t.Errorf("%s:%d names the machine path %s", file, 1+strings.Count(string(text[:i]), "\n"), path)
			}
		}
	}
}

// machinePaths returns directories of the current user that other users do not have.
func machinePaths(t *testing.T) []string {
	paths := slices.DeleteFunc([]string{root(t) + "/", filepath.Dir(root(t)) + "/"}, func(p string) bool {
		return strings.Count(p, "/") < 3 || p == os.TempDir()+"/" // so short that it may mean something else
	})
	if home, err := os.UserHomeDir(); err == nil && filepath.Clean(home) != "/" {
		paths = append(paths, filepath.Clean(home)+"/")
	}
	return paths
}
