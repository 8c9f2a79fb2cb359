package recorder

import (
	"slices"
	"testing"
	"time"

	"rmqbench/workloads/driver"
)

func TestMergeClientErrors(t *testing.T) {
	t.Parallel()

	kind := func(op driver.Op, since, last int64) ErrorCount {
		return ErrorCount{ErrorKey: ErrorKey{Op: op}, Count: 1, Since: time.Unix(since, 0), Last: time.Unix(last, 0)}
	}

	c := new(Errors)
	for _, k := range []ErrorCount{kind("a", 10, 20), kind("b", 50, 60), kind("a", 21, 30), kind("b", 1, 2)} {
		c.Merge(k)
	}

	want := []ErrorCount{kind("a", 10, 30), kind("b", 50, 60)}
	want[0].Count = 2
	want[1].Count = 2
	if !slices.Equal(c.Totals(), want) {
		t.Errorf("%+v", c.Totals())
	}
}
