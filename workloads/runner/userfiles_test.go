package runner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/results"
)

// prepareWithFiles prepares a run on a profile with the given keys besides name and kind, next to other files.
func prepareWithFiles(t *testing.T, profile string, files map[string]string, set ...string) (*Job, error) {
	t.Helper()

	dir := t.TempDir()
	files["mine.yaml"] = "name: mine\n" + profile

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	return Prepare(t.Context(),
		Options{Workload: "smoke.yaml", Profile: filepath.Join(dir, "mine.yaml"), Console: asCommand, Set: settingtest.Flags(set...)})
}

func TestOwnConfigurationFiles(t *testing.T) {
	t.Parallel()

	j, err := prepareWithFiles(t, `kind: go
settings: {flushDiskType: SYNC_FLUSH, brokerRole: SYNC_MASTER}
nodes: [{name: n, role: namesrv}, {name: m, role: broker, conf: m.conf, settings: {deleteWhen: "05"}},
  {name: s, role: broker, conf: s.conf}]`,
		map[string]string{
			"m.conf": "\ufeff# 主节点\r\nbrokerName = east \r\nlistenPort=10911\r\nstorePathCommitLog=/data/log\r\n" +
				"abortFile=/data/abort\r\n" +
				"flushDiskType=ASYNC_FLUSH\r\ndeleteWhen=04\r\nfileReservedTime : 120\r\nmapedFileSizeCommitLog=1073741824\r\n",
			"s.conf": "brokerName=east\nbrokerId=1\nbrokerRole=SLAVE\nhaMasterAddress=10.0.0.1:10912\n" +
				"namesrvAddr=10.0.0.1:9876;\\\n  10.0.0.2:9876\n",
		})
	if err != nil {
		t.Fatal(err)
	}

	master := j.Profile.Nodes[1]
	slave := j.Profile.Nodes[2]
	if m := master.Settings; master.Group() != "east" || m["deleteWhen"] != "05" || m["fileReservedTime"] != "120" ||
		m["flushDiskType"]+m["listenPort"]+m["storePathCommitLog"]+m["abortFile"] != "" {
		t.Errorf("master: %v", m)
	}
	if len(slave.Settings) != 3 || slave.Settings["brokerRole"] != "SLAVE" {
		t.Errorf("slave: %v", slave.Settings)
	}

	for _, want := range []string{
		"m.conf are not used: listenPort, storePathCommitLog, abortFile", "s.conf are not used: haMasterAddress, namesrvAddr",
		"m.conf:9: refbroker has no broker setting mapedFileSizeCommitLog; did you mean mappedFileSizeCommitLog?",
	} {
		if !slices.ContainsFunc(results.Texts(j.Warnings), func(w string) bool { return strings.HasSuffix(w, want) }) {
			t.Errorf("no warning %q in %q", want, results.Texts(j.Warnings))
		}
	}
}

func TestErrorsInOwnFiles(t *testing.T) {
	t.Parallel()

	const (
		nodes  = "nodes: [{name: n, role: namesrv}, {name: b, role: broker, conf: b.conf}]\n"
		inGo   = "kind: go\n" + nodes
		inJava = "kind: java\njava: {version: 5.3.3, heap: 1g}\n" + nodes
	)

	for _, tt := range []struct{ profile, conf, acl, want string }{
		{strings.Replace(inGo, "b.conf", "c.conf", 1), "", "", "c.conf: no such file or directory; a path is relative to the profile"},
		{strings.Replace(inGo, "b.conf", ".", 1), "", "", "is not a configuration file"},
		{inGo, "\nfileReservedTime=48 # hours", "", "b.conf:2: fileReservedTime: "},
		{inGo, `a=\u12`, "", "b.conf:1: malformed"},
		{inGo, "brokerId=1\nbrokerRole=SLAVE", "", "which has no master"},
		{strings.Replace(inGo, "]", ", {name: c, role: broker}]", 1), "brokerClusterName=east", "",
			"several clusters, [DefaultCluster east]"},
		{inGo, "enableControllerMode = true", "", "b.conf:1: enableControllerMode needs controllers"},
		{inGo, "enableDLegerCommitLog=true", "", "needs kind java"},
		{inJava, "enableDLegerCommitLog=true\ndLegerPeers=n0-a:1;n1-b:1;n2-c:1;", "",
			"b.conf:2: dLegerPeers lists 3 members, but the profile has 1"},
		{inJava + "acl: acl.yml", "", "", "add aclEnable: true"},
		{inJava + "acl: acl.yml", "aclEnable=true", "accounts:\n- accessKey: RocketMQ\n  secretKey: 12345678\n  admn: true",
			`acl.yml:4:3: unknown key "admn"`},
		{inJava + "acl: acl.yml", "aclEnable=true", "accounts:\n- {accessKey: bob, secretKey: 12345678}",
			"accessKey, of at least 7 characters"},
	} {
		_, err := prepareWithFiles(t, tt.profile, map[string]string{"b.conf": tt.conf, "acl.yml": tt.acl})
		if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q: got %v, want %q", tt.conf, err, tt.want)
		}
	}
}
