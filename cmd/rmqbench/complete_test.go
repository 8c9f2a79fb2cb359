package main

import (
	"slices"
	"strings"
	"testing"
)

func TestCompleteSet(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ command, typed, want, lacks string }{
		{"run flashsale.yaml", "", "phases. seed= broker. tls= replicas=", "extends= java.heap= cluster= tls=true phases.rush."},
		{"run flashsale.yaml", "phases.r", "phases.rush.", "phases.calm."},
		{"validate flashsale", "phases.rush.", "phases.rush.duration= phases.rush.arrivals= phases.rush.arrivals.",
			"phases.rush.duration."},
		{"run flashsale.yaml", "phases.rush.arrivals.process=", "phases.rush.arrivals.process=poisson",
			"phases.rush.arrivals.process="},
		{"run flashsale.yaml", "consumers.orders-analytics.mode=p", "consumers.orders-analytics.mode=pop",
			"consumers.orders-analytics.mode=orderly"},
		{"run flashsale.yaml", "thresholds.", "thresholds.0=", "thresholds.99="},
		{"compare failover.yaml", "fre", "freeze=", ""},
		{"run missing.yaml", "se", "seed=", ""},
		{"run", "phases.", "phases.load.", "phases.rush."},
		{"run smoke.yaml", "broker.", "broker.flushDiskType=", "broker.storePathRootDir= broker."},
		{"capacity smoke.yaml", "broker.flushDiskType=", "broker.flushDiskType=SYNC_FLUSH broker.flushDiskType=ASYNC_FLUSH", ""},
		{"run smoke.yaml --profile java-single", "java.warmUp=", "java.warmUp=true java.warmUp=false", ""},
		{"run smoke.yaml --namesrv 127.0.0.1:1", "", "cluster= maxDisk=", "replicas="},
		{"cluster up go-proxy", "", "broker. proxy.", "phases."},
	} {
		stdout, _, _ := execute(t, append(strings.Fields("__complete "+tt.command), "--set", tt.typed)...)
		got := strings.Fields(stdout)
		offered := func(word string) bool { return slices.Contains(got, word) }
		if len(slices.DeleteFunc(strings.Fields(tt.want), offered)) > 0 || slices.ContainsFunc(strings.Fields(tt.lacks), offered) {
			t.Errorf("%s --set %s: got %v, want %s without %s", tt.command, tt.typed, got, tt.want, tt.lacks)
		}
	}
}
