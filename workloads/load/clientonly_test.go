package load

import (
	"context"

	"rmqbench/workloads/driver"
)

// scriptedGroups is a driver.GroupClient with fixed answers.
type scriptedGroups struct {
	driver.GroupClient
	members     []string
	uncommitted *driver.Received
}

func (s *scriptedGroups) Members(context.Context, string, string) ([]string, error) {
	return s.members, nil
}

func (s *scriptedGroups) RetryTopic(string) string { return "retry" }

func (s *scriptedGroups) Uncommitted(_ context.Context, _, _ string, _ map[driver.Queue]int64, f func(*driver.Received)) error {
	f(s.uncommitted)
	return nil
}

func (s *scriptedGroups) Commit(context.Context, string, string, map[driver.Queue]int64) error {
	return nil
}
