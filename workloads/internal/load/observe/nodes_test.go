package observe

import (
	"testing"

	"rmqbench/results"
)

// The record has both what a node used and what it reported, and keeps the nodes that were not monitored.
func TestMergeNodes(t *testing.T) {
	t.Parallel()

	described := []results.Node{{Name: "namesrv"}, {Name: "broker-a", Settings: map[string]string{"flushDiskType": "SYNC_FLUSH"}}}
	all := mergeNodes([]results.Node{{Name: "broker-a", CPUSeconds: 3}}, described)
	if len(all) != len(described) || all[0].CPUSeconds != 3 || all[0].Settings["flushDiskType"] != "SYNC_FLUSH" {
		t.Errorf("what was used and what was said do not meet: %+v", all)
	}
}
