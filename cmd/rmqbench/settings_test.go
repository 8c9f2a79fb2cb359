package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker"
)

func writeYAML(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "mine.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A setting that would have no effect is rejected by every command, wherever it was written.
func TestSettingsAreChecked(t *testing.T) {
	t.Parallel()

	const typo, meant = "broker.flushDiskTyp=SYNC_FLUSH", "did you mean flushDiskType?"
	workload := func(settings string) string { return writeYAML(t, "extends: smoke.yaml\nbroker: {"+settings+"}") }

	profile := func(all, namesrv, controller string) string {
		return writeYAML(t, "{name: mine, kind: go, settings: {"+all+"}, nodes: [{name: n, role: namesrv, settings: {"+namesrv+
			"}}, {name: c, role: controller, settings: {"+controller+"}}, {name: b, role: broker}]}")
	}

	dryRun := func(args ...string) []string { return append([]string{"run", "smoke.yaml", "--dry-run"}, args...) }
	rollingRestart := func(settings string) string {
		return writeYAML(t, "phases: {load: {arrivals: 1/s, sequence: [{rollingRestart: {broker: {"+settings+"}}}]}}")
	}

	for _, tt := range []struct {
		want string
		args []string
	}{
		{meant, dryRun("--set", typo)},
		{meant, []string{"validate", "smoke.yaml", "--set", typo}},
		{"did you mean `flushDiskType`?", []string{"validate", workload("flushDiskTyp: SYNC_FLUSH")}},
		{meant, []string{"validate", "smoke.yaml", "--profile", profile("flushDiskTyp: SYNC_FLUSH", "", "")}},
		{meant, []string{"capacity", "smoke.yaml", "--dry-run", "--set", typo}},
		{meant, []string{"compare", "smoke.yaml", "--dry-run", "--vary", typo + ",ASYNC_FLUSH"}},
		{meant, []string{"cluster", "up", "go-single", "--dir", filepath.Join(os.DevNull, "unused"), "--set", typo}},
		{"did you mean `seed`?", []string{"compare", "smoke.yaml", "--dry-run", "--vary", "sead=1,2"}},
		{"neither true nor false", []string{"compare", "smoke.yaml", "--dry-run", "--vary", "traceOn=true,off"}},
		{"node n: refbroker has no namesrv setting flushDiskType", dryRun("--profile", profile("", "flushDiskType: SYNC_FLUSH", ""))},
		{"did you mean enableElectUncleanMaster?", dryRun("--profile", profile("", "", "enableElectUncleanMastr: true"))},
		{"refbroker has no broker setting transferMsgByHeap", dryRun("--set", "broker.transferMsgByHeap=false")},
		{"refbroker has no broker setting forceRegister", dryRun("--set", "broker.forceRegister=false")},
		{`"4m" is not a whole number`, dryRun("--set", "broker.maxMessageSize=4m")},
		{`would use "200" instead of "300"`, dryRun("--set", "broker.timerPrecisionMs=300")},
		{"would not start as broker: aclEnable", dryRun("--set", "broker.aclEnable=true")},
		{"after a rolling restart: refbroker would not start", []string{"run", "--dry-run", rollingRestart("flushDiskType: SYNC")}},
		{"maxMessageSize of rollingRestart is 10", []string{"run", "--dry-run", rollingRestart("maxMessageSize: 10")}},
		{"a node has `conf: broker.conf`", dryRun("--profile", "broker.conf")},
		{"set by rmqbench itself", dryRun("--set", "broker.storePathRootDir=/elsewhere")},
		{"add --set accessKey=NAME", dryRun("--set", "broker.authenticationEnabled=true")},
		{"no effect on an external cluster",
			dryRun("--profile", writeYAML(t, "{name: e, kind: external, namesrv: ['h:1'], settings: {flushDiskType: SYNC_FLUSH}}"))},
	} {
		if _, stderr, code := execute(t, tt.args...); code != exitUsage || !strings.Contains(stderr, tt.want) {
			t.Errorf("%q: exit code %d, %q; want %d, %q", tt.args, code, stderr, exitUsage, tt.want)
		}
	}
}

// A key that only Java has can be varied by its plain name, with or without jars to check it against.
func TestVaryJavaSetting(t *testing.T) {
	t.Parallel()
	stdout, stderr, code := execute(t, "compare", "smoke.yaml", "--dry-run", "--profile", "java-single", "--vary",
		"transferMsgByHeap=true,false")
	if code != exitOK || !strings.Contains(stdout, "broker.transferMsgByHeap=false") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
}

// The settings of a workload must be those that an external cluster has.
func TestSettingsOfExternalCluster(t *testing.T) {
	t.Parallel()

	target, err := refbroker.Start(t.Context(),
		refbroker.Config{Dir: t.TempDir(), Broker: map[string]string{"flushDiskType": "SYNC_FLUSH"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = target.Stop() })

	_, stderr, code := execute(t, "run",
		writeYAML(t, "extends: smoke.yaml\nbroker: {flushDiskType: SYNC_FLUSH, traceOn: false, flushDiskTyp: 1}"),
		"--profile", "external", "--set", "namesrv="+target.NameServer(), "--set", "maxDisk=99%", "--out", t.TempDir())
	if code != exitUsage || strings.Count(stderr, "is not in force") != 2 ||
		!strings.Contains(stderr, `uses traceOn="true" instead of "false"`) ||
		!strings.Contains(stderr, "reports no setting flushDiskTyp") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
