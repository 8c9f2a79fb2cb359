package export

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/results"
)

func TestSamplesAndFindings(t *testing.T) {
	t.Parallel()

	line, err := json.Marshal(results.Point{EndMillis: 1000, SpanMillis: 1000, Samples: results.Samples{
		Nodes: []results.NodeSample{{Name: "frozen", Unanswered: 2}, {Name: "a", RoundTrips: []int64{900, 100, 200},
			Stats: map[string]float64{results.StatSendQueueWait: 500}, PutTimes: map[string]int64{"10~50ms": 7}}},
		QueueLag:       map[string]map[string][]int64{"g": {"a": {-1, 5}}},
		ReplicationLag: map[string]int64{"a": 64},
		Connections:    map[string]results.Connections{"h:1": {Sent: 9, Retransmitted: 3}},
	}})

	r := openSmoke(t)
	r.Dir = t.TempDir()
	r.Run.ID = "r"
	r.Run.Diagnosis.Findings = []results.Finding{{Cause: results.CauseDisk, Where: "a", Phase: "rush"}}
	recs := []*results.Record{r}
	var all, timeline strings.Builder
	if err := errors.Join(err, os.WriteFile(filepath.Join(r.Dir, results.TimelineFile), append(line, '\n'), 0o600),
		CSV(&all, recs), TimelineCSV(&all, recs), OpenMetrics(&all, recs), TimelineOpenMetrics(&timeline, recs)); err != nil {
		t.Fatal(err)
	}

	parse(t, timeline.String())

	for text, want := range map[string]bool{
		",a,probe.p50,200,us": true, ",frozen,probe.unanswered,2,": true, ",a,sendQueueWait,500000,us": true,
		",a/10~50ms,puts,7,": true,
		",g/a/1,queueLag,5,": true, ",a,replicationLag,64,bytes": true, ",h:1,tcp.retransmitted,3,": true,
		",rush,a,finding,disk,1,rank,finding.1,": true, `rmqbench_finding_info{run="r",rank="1",cause="disk",where="a"`: true,
		`rmqbench_sample_send_queue_wait_seconds{run="r",node="a"} 0.5 `:      true,
		`rmqbench_sample_queue_lag{run="r",group="g",broker="a",queue="1"} 5`: true,
		"frozen,probe.p50": false, "g/a/0": false, "unflushed": false,
	} {
		if strings.Contains(all.String()+timeline.String(), text) != want {
			t.Errorf("%q: want present=%v", text, want)
		}
	}
}
