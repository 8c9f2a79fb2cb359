package main

import (
	"strings"
	"testing"
	"time"

	"rmqbench/workloads/runner"
)

var shardNow = time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)

func TestParseShardFlags(t *testing.T) {
	t.Parallel()
	const at = "2030-01-02T03:04:05Z"
	start := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	tests := []struct {
		name  string
		flags shardFlags
		env   map[string]string
		want  runner.Shard
		err   string
	}{
		{"nothing", shardFlags{}, nil, runner.Shard{Of: 1}, ""},
		{"flag", shardFlags{shard: "1/4", start: at}, nil, runner.Shard{Index: 1, Of: 4, Start: start}, ""},
		{"job", shardFlags{shards: 3, start: at}, map[string]string{envIndex: "2"}, runner.Shard{Index: 2, Of: 3, Start: start}, ""},
		{"job alone", shardFlags{}, map[string]string{envIndex: "0", envCount: "2", envStart: at}, runner.Shard{Of: 2, Start: start}, ""},
		{"flag wins", shardFlags{shard: "0/2", start: at}, map[string]string{envIndex: "7", envCount: "9", envStart: "x"}, runner.Shard{Of: 2, Start: start}, ""},
		{"one of one", shardFlags{shard: "0/1"}, map[string]string{envIndex: "7"}, runner.Shard{Of: 1}, ""},
		{"a start alone", shardFlags{start: "+90s"}, nil, runner.Shard{Of: 1, Start: shardNow.Add(90 * time.Second)}, ""},
		{"named", shardFlags{shard: "0/2", start: at, runID: "sale-1"}, nil, runner.Shard{Of: 2, Start: start, RunID: "sale-1"}, ""},
		{"index too high", shardFlags{shard: "4/4", start: at}, nil, runner.Shard{}, "from 0 to 3"},
		{"index below", shardFlags{shard: "-1/4", start: at}, nil, runner.Shard{}, "from 0 to 3"},
		{"no count", shardFlags{shard: "1", start: at}, nil, runner.Shard{}, "INDEX/COUNT"},
		{"none at all", shardFlags{shard: "0/0", start: at}, nil, runner.Shard{}, "from 1 to"},
		{"huge", shardFlags{shard: "0/99999999999999999999", start: at}, nil, runner.Shard{}, "from 1 to"},
		{"two counts", shardFlags{shard: "0/2", shards: 3, start: at}, nil, runner.Shard{}, "--shards says 3"},
		{"shards alone", shardFlags{shards: 3, start: at}, nil, runner.Shard{}, "add --shard INDEX/3"},
		{"job without count", shardFlags{start: at}, map[string]string{envIndex: "1"}, runner.Shard{}, "add --shards N"},
		{"job with nonsense", shardFlags{start: at}, map[string]string{envIndex: "x", envCount: "2"}, runner.Shard{}, "JOB_COMPLETION_INDEX=x"},
		{"a variable that is not set", shardFlags{given: func(flag string) bool { return flag == "shard" }}, nil, runner.Shard{}, "INDEX/COUNT"},
		{"no shards", shardFlags{given: func(flag string) bool { return flag == "shards" }}, nil, runner.Shard{}, "1 or more"},
		{"negative shards", shardFlags{shards: -1}, nil, runner.Shard{}, "1 or more"},
		{"no start", shardFlags{shard: "1/4"}, nil, runner.Shard{}, "the same --start TIME, for example 2030-01-02T03:02:00Z"},
		{"relative start of shards", shardFlags{shard: "1/4", start: "+1m"}, nil, runner.Shard{}, "a different moment for each shard"},
		{"past", shardFlags{shard: "1/4", start: "2030-01-02T02:59:30Z"}, nil, runner.Shard{}, "has passed, it is 2030-01-02T03:00:00Z"},
		{"far", shardFlags{start: "2031-01-02T02:59:30Z"}, nil, runner.Shard{}, "24 hours"},
		{"no time", shardFlags{start: "soon"}, nil, runner.Shard{}, "--start soon: want a time"},
		{"no time in the environment", shardFlags{}, map[string]string{envStart: "soon"}, runner.Shard{}, "RMQBENCH_START=soon: want a time"},
		{"no duration", shardFlags{start: "+-3s"}, nil, runner.Shard{}, "+DURATION"},
	}
	for _, tt := range tests {
		got, err := tt.flags.parse(func(k string) string { return tt.env[k] }, shardNow)
		switch {
		case tt.err != "":
			if err == nil || !strings.Contains(err.Error(), tt.err) {
				t.Errorf("%s: %v, want %q", tt.name, err, tt.err)
			}
			continue
		case err != nil:
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		if got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
