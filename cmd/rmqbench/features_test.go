package main

import (
	"strings"
	"testing"
)

func TestFeaturesInput(t *testing.T) {
	t.Parallel()

	for want, args := range map[string][]string{
		"the experiments have no workload": {"--set", "scale=2"},
		"create topics and groups":         {"--namesrv", "127.0.0.1:1", "--set", "provision=false"},
		"go-singel":                        {"--profiles", "go-single,go-singel"},
	} {
		if _, stderr, code := execute(t, append([]string{"features"}, args...)...); code != exitUsage ||
			!strings.Contains(stderr, want) {
			t.Errorf("%q ends with %d: %s; want %q", args, code, stderr, want)
		}
	}
}
