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

// importRules are the walls of docs/design.md. A package that matches from may import, of this module, only the packages
// that match one of the space-separated patterns in to. The first matching rule applies, and a pattern that ends in /...
// also matches everything below it. To keep the rules short, ~ stands for workloads/internal, and ~~ for
// workloads/internal/load.
var importRules = []struct{ from, to string }{
	{"cmd/...", "..."},
	{"test/...", "..."},

	// Shared helpers know nothing of the project.
	{"internal/...", ""},

	{"workloads/closedloop", "workloads/driver results"},
	{"profiles/profilestest", "profiles/javadist"},
	{"report/reporttest", "results internal/setting/settingtest"},
	{"refbroker/statictopic", "refbroker/protocol"},
	{"results/stats", "results"},
	{"workloads/sysmon", "workloads/sysmon/interference profiles results"},
	{"report/tty", "report/locale"},

	// Reports know only the record of a run.
	{"results/...", "results/..."},
	{"report/...", "report/... results results/stats"},

	{"profiles/faults", ""},
	{"profiles/internal/rocketmq", profilePackages + clientPackages},
	{"profiles/...", profilePackages + "refbroker/admin"},

	// The plan knows nothing of the language from which it is compiled.
	{"workloads", "~/format profiles/faults results"},
	{"~/format", ""},
	{"workloads/language", "workloads ~/format workloads/library profiles/faults internal/strictyaml results"},

	// Drivers know the plan and their own protocol.
	{"workloads/driver", "workloads"},
	{"workloads/driver/wire", "workloads workloads/driver ~/drivers/rocketmq " + clientPackages},
	{"~/drivers/clientjava", "workloads workloads/driver/... ~/drivers/rocketmq ~/drivers/grpcapi " +
		"profiles/javadist profiles/target internal/dirlock internal/strictyaml refbroker " + clientPackages},
	{"~/drivers/*/...", "workloads workloads/driver ~/drivers/rocketmq ~/drivers/grpcapi ~/drivers/othersystem"},
	{"~/drivers", "workloads/driver/... ~/drivers/... ~/usage profiles profiles/target internal/filter"},

	// The analysis knows only the plan, the history and the record.
	{"~/analysis/judge", "workloads ~/arrival ~/history workloads/sysmon/interference profiles/faults results"},
	{"~/analysis/...", "workloads ~/analysis/... ~/history results results/stats"},

	// The engine knows no protocol: it reaches a cluster through a driver.
	{"~/history", "workloads workloads/sysmon/interference results"},
	{"~/ledger", enginePackages + "~/history"},
	{"~~/paths", "~/history workloads/driver results"},
	{"~~/recorder", enginePackages + "~/ledger ~~/layout"},
	{"~/flow", enginePackages},
	{"~/resources", "workloads workloads/driver"},
	{"~~/generator", enginePackages + observationPackages + "~~/clock ~~/failover ~/arrival ~/rpc workloads/sysmon"},
	{"~~/accounting", observationPackages + "~~/lag ~~/search workloads workloads/driver results"},
	{"~~/collect", stagePackages + "~/rpc internal/spool"},
	{"~~/drive", stagePackages + "~~/collect"},
	{"~~/setup", stagePackages + "~~/collect ~~/drive"},
	{"~~/observe", stagePackages + "~~/collect ~~/drive"},
	{"~~/verify", stagePackages + "~~/collect ~~/drive ~~/observe ~~/readback"},
	{"~~/lag", "~/history workloads/driver results"},
	{"~~/search", "~/history workloads results ~/analysis/backlog"},
	{"~~/provision", "~~/layout ~/resources workloads workloads/driver results"},
	{"~~/readback", enginePackages + "~~/layout ~/ledger profiles/faults"},
	{"~~/probe", enginePackages + "~~/clock ~~/layout ~/history"},
	{"~/load/...", enginePackages + "~/load/... ~/arrival ~/analysis/... ~/flow ~/history ~/ledger ~/resources ~/rpc " +
		"profiles profiles/faults internal/spool workloads/sysmon/..."},

	// What surrounds the engine. Only runner knows all of it, and none of it knows runner.
	{"workloads/runner", "workloads/... profiles/... results/... internal/kubectl internal/spool"},
	{"~/fleet", targetPackages + "~/build ~/analysis/judge ~/load ~~/collect ~/profiling ~/rpc ~/session internal/kubectl"},
	{"~/session", targetPackages + "~/compat ~/analysis/diagnosis ~/drivers/grpcapi ~/inforce ~/load ~/resources " +
		"~~/collect ~~/drive ~~/observe ~~/setup " +
		"~/sampling ~/warmup internal/dirlock"},
	{"~/compat", targetPackages + "~/flow ~/inforce"},
	{"~/overrides", "workloads workloads/language ~/inforce profiles profiles/target internal/filter internal/strictyaml"},
	{"~/inforce", "workloads ~/usage ~/payload profiles profiles/target results internal/properties"},
	{"~/access", "workloads/driver/... ~/usage profiles profiles/target"},
	{"~/profiling", "~~/collect ~/rpc profiles results"},
	{"~/sampling", "workloads/driver results " + clientPackages},
	{"~/warmup", "workloads/driver profiles"},
	{"~/gonode", "refbroker/cli"},
	{"~/usage", "profiles/target"},

	// The commands that are built on runner or on the engine.
	{"workloads/capacity", "workloads/... profiles results"},
	{"workloads/kubernetes", "workloads/runner internal/kubectl results"},
	{"workloads/derive", enginePackages + "workloads/language ~/drivers/rocketmq " + clientPackages},
	{"workloads/calibrate", "workloads/... results workloads/closedloop " + clientPackages},
	{"workloads/...", enginePackages},

	{"refbroker", "refbroker/internal/... " + clientPackages},
	{"refbroker/cli", "refbroker refbroker/internal/... internal/fastjson " + clientPackages},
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
	{"refbroker/internal/sim/workload", "refbroker/internal/sim/history workloads/driver/... " + clientPackages + basePackages},
	{simulator, "refbroker/internal/... internal/mutation " + clientPackages},
	{"refbroker/internal/ha", "refbroker/internal/auth refbroker/internal/store " + basePackages},
	{"refbroker/internal/...", basePackages},
	{"refbroker/...", "refbroker/protocol/... internal/fastjson"},
}

// Each group of patterns ends with a space, so that groups can be added.
const (
	// commonPackages may be imported by every package outside refbroker.
	commonPackages = "internal/i18n internal/option internal/secret internal/setting internal/bug internal/child "

	enginePackages      = "workloads workloads/driver ~/payload ~/random results "
	observationPackages = "~/flow ~/ledger ~~/layout ~~/observation ~/history ~~/paths ~~/recorder "
	stagePackages       = enginePackages + observationPackages + "~~/accounting ~~/clock ~~/failover ~~/generator ~~/lag " +
		"~~/search ~/analysis/... ~/resources profiles profiles/faults workloads/sysmon "
	targetPackages  = "workloads workloads/driver/... ~/access ~/drivers ~/usage profiles profiles/faults results "
	profilePackages = "profiles/... internal/dirlock internal/kubectl internal/properties internal/strictyaml "

	clientPackages = "refbroker/admin refbroker/protocol/... refbroker/remoting "
	basePackages   = "refbroker/protocol/... refbroker/internal/budget refbroker/internal/conf refbroker/internal/jsonfile " +
		"refbroker/internal/task refbroker/internal/vfs refbroker/internal/vnet internal/fastjson internal/properties "
	nodePackages   = basePackages + clientPackages + "refbroker/statictopic refbroker/internal/auth refbroker/internal/exporter "
	brokerPackages = nodePackages + "internal/filter refbroker/internal/ha refbroker/internal/store refbroker/internal/timer "
)

// simulator may be imported by no other package.
const simulator = "refbroker/internal/sim/..."

var expandTildes = strings.NewReplacer("~~", "workloads/internal/load", "~", "workloads/internal").Replace

type goPackage struct {
	ImportPath string
	Name       string
	GoFiles    []string
	Imports    []string
	Deps       []string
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

	cmd := exec.Command("go", "list", "-json=ImportPath,Name,GoFiles,Imports,Deps", "./...")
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
	pattern = expandTildes(pattern)
	if parent, ok := strings.CutSuffix(pattern, "*/..."); ok {
		return strings.HasPrefix(path, parent)
	}
	if below, ok := strings.CutSuffix(pattern, "..."); ok {
		return path == strings.TrimSuffix(below, "/") || strings.HasPrefix(path, below)
	}
	return path == pattern
}

// forbidden returns the imports that no rule allows the package, and whether there is a rule for it at all.
func forbidden(from string, imports []string) (bad []string, ruled bool) {
	i := slices.IndexFunc(importRules, func(rule struct{ from, to string }) bool { return matches(rule.from, from) })
	if i < 0 {
		return nil, false
	}

	patterns := strings.Fields(importRules[i].to)
	if !matches("refbroker/...", from) {
		patterns = append(patterns, strings.Fields(commonPackages)...)
	}

	for _, imported := range imports {
		path, isOurs := strings.CutPrefix(imported, "rmqbench/")
		isListed := slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, path) })
		entersSimulator := matches(simulator, path) && !matches(simulator, from)
		if isOurs && (!isListed || entersSimulator) {
			bad = append(bad, path)
		}
	}

	return bad, true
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

		isAnalysis := matches("~/analysis/...", from) || matches("~/history", from)
		if isAnalysis && slices.Contains(p.Deps, "rmqbench/workloads/driver") {
			t.Errorf("%s depends on workloads/driver, directly or through another package", from)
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
		{"workloads/internal/analysis/judge", "rmqbench/workloads/language", true},
		{"workloads/internal/analysis/judge", "rmqbench/workloads/internal/load", true},
		{"workloads/internal/analysis/judge", "rmqbench/workloads/driver", true},
		{"workloads/internal/history", "rmqbench/workloads/driver", true},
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
		{"workloads", "rmqbench/internal/strictyaml", true},
		{"workloads/internal/ledger", "rmqbench/workloads/language", true},
		{"workloads/internal/analysis/judge", "rmqbench/workloads/sysmon", true},
		{"workloads/internal/drivers/kafka", "rmqbench/workloads/language", true},
		{"workloads/internal/load", "rmqbench/workloads/internal/session", true},
		{"workloads/internal/session", "rmqbench/workloads/runner", true},
		{"internal/spool", "rmqbench/results", true},
		{"refbroker/protocol", "rmqbench/internal/i18n", true},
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
		"cmd", "refbroker", "workloads", "report", "profiles", "results", "test", "docs", "internal", "deploy", ".ci", ".github",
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
