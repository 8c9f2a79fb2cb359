package load

import (
	"slices"
	"strings"

	"rmqbench/workloads"
)

// filter is a TAG subscription expression; nil matches everything.
type filter []string

func parseFilter(expression string) filter {
	if e := workloads.TrimTag(expression); e == "" || e == "*" {
		return nil
	}
	f := filter{}
	for _, tag := range strings.Split(expression, "||") {
		if tag = workloads.TrimTag(tag); tag != "" {
			f = append(f, tag)
		}
	}
	return f
}

func (f filter) matches(tag string) bool {
	return f == nil || slices.Contains(f, tag)
}
