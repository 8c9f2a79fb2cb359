package runner

import (
	"strings"
	"testing"

	"rmqbench/results"
)

// The record of a run tells apart what changed the workload, what changed the target, and what only locates it.
func TestRecordClassifiesSets(t *testing.T) {
	t.Parallel()

	j, err := Prepare(t.Context(), Options{
		Workload: "smoke", Profile: "external", Driver: "wire", Set: ParseSettings("namesrv=h:1", "cluster=c", "tls=true", "scale=2"),
	})
	if err != nil {
		t.Fatal(err)
	}

	run := j.Describe()
	ofTarget := results.NewBaseline([]*results.Record{{Run: *run}}).Target.Settings
	if strings.Join(run.WorkloadSets(), " ") != "scale=2" || strings.Join(ofTarget, " ") != "tls=true" {
		t.Errorf("the workload has %v, and the target %v", run.WorkloadSets(), ofTarget)
	}
}
