//go:build e2e

package main

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/results"
)

// It mostly waits, for a delay and for a retry.
func TestFeaturesOfExternalCluster(t *testing.T) {
	t.Parallel()
	data, out := t.TempDir(), t.TempDir()
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Dir: data})
	if err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := execute(t, "features", "--namesrv", cluster.NameServer(), "--out", out, "--json")
	if err := cluster.Stop(); err != nil {
		t.Error(err)
	}
	var table results.Features
	if err := json.Unmarshal([]byte(stdout), &table); err != nil || code != exitOK || table.Count(results.Works) < 9 {
		t.Fatalf("exit code %d, %v; want all to work that the version has and that need no kill:\n%s%s", code, err, stdout, stderr)
	}
	if !isFile(filepath.Join(out, results.FeaturesFile)) || !isFile(filepath.Join(out, results.ReportFile)) {
		t.Error("the record or the page is missing")
	}
	tables := 0
	err = filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "topics.json" && d.Name() != "subscriptionGroup.json" {
			return err
		}
		text, err := os.ReadFile(path)
		if tables++; strings.Contains(string(text), "rmqbench-") {
			t.Errorf("something is left in %s", text)
		}
		return err
	})
	if err != nil || tables != 2 {
		t.Errorf("read %d tables: %v", tables, err)
	}
}
