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
