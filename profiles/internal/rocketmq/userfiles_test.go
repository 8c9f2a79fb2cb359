package rocketmq

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/profiles/target"
)

// A node that runs with the user's own file must not use the directories or addresses of the user's installation.
func TestUserFileLosesItsLocations(t *testing.T) {
	t.Parallel()

	locations := []string{
		"storePathRootDir", "storePathCommitLog", "storePathConsumeQueue", "storePathEpochFile", "storeCheckpoint", "abortFile",
		"readOnlyCommitLogStorePaths", "tieredStoreFilePath", "tieredStoreFilepath", "authConfigPath", "listenPort", "namesrvAddr",
		"objectStoreEndpoint", "objectStoreBucket",
	}
	file := filepath.Join(t.TempDir(), "broker.conf")
	if err := os.WriteFile(file, []byte(strings.Join(locations, "=/mine\n")+"=/mine\nflushDiskType=SYNC_FLUSH\n"),
		0o600); err != nil {
		t.Fatal(err)
	}

	a := &adapter{spec: &target.Spec{Nodes: []target.NodeSpec{{Name: "b", Role: target.RoleBroker, Conf: file}}}}
	if errs := a.ReadFiles(); len(errs) > 0 {
		t.Fatal(errs)
	}

	n := a.spec.Nodes[0]
	if !maps.Equal(n.Settings, map[string]string{"flushDiskType": "SYNC_FLUSH"}) || !slices.Equal(n.Replaced, locations) {
		t.Errorf("settings %v, replaced %v", n.Settings, n.Replaced)
	}
}

func TestVersion4KeepsBlanksAfterText(t *testing.T) {
	t.Setenv("ROCKETMQ_HOME", "") // its version would run instead

	file := filepath.Join(t.TempDir(), "broker.conf")
	const text = "flushDiskType=SYNC_FLUSH \nbrokerName=a\t\ntraceOn=false \nbrokerId=0 \n" +
		"brokerRole=SLAVE \nbrokerRole=SYNC_MASTER\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for version, want := range map[string][]string{"4.9.7": {"brokerName", "flushDiskType"}, "5.3.3": nil} {
		spec := &target.Spec{Nodes: []target.NodeSpec{{Name: "b", Role: target.RoleBroker, Kind: target.Java, Conf: file}}}
		spec.Java.Version = version
		checker := &settingsChecker{adapter: &adapter{spec: spec}}
		if errs := checker.ReadFiles(); len(errs) > 0 {
			t.Fatal(errs)
		}

		n := &spec.Nodes[0]
		isReadAsWritten := func(key string) bool { return !checker.keepsBlanks(n, key, n.Settings[key]) }
		if got := slices.DeleteFunc(slices.Sorted(maps.Keys(n.Settings)), isReadAsWritten); !slices.Equal(got, want) {
			t.Errorf("%s keeps the blanks of %v, want %v", version, got, want)
		}
	}
}
