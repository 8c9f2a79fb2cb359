package main

import (
	"strings"
	"testing"
)

func TestReportsOnlyUntestedConditions(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := run("./testdata/leapyear", &out)

	const want = "leapyear.go:5:38: no test fails if this is false: year%400 == 0\n5 conditions, 1 without a test\n"
	if err == nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("got the error %v and:\n%s\nwant an error and:\n%s", err, &out, want)
	}
}
