package provision

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"testing"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/layout"
)

type fakeReleaser struct {
	driver.Provisioner
	tagsByTopic map[string][]string
	err         error
}

func (f *fakeReleaser) ReleasePulls(_ context.Context, tagsByTopic map[string][]string, _ []string) error {
	f.tagsByTopic = tagsByTopic
	return f.err
}

func TestPullsAreReleasedOnlyInOwnTopics(t *testing.T) {
	plan := &workloads.Plan{Consumers: []workloads.Consumer{
		{Name: "tagged", Topic: "own", Tags: "a || b"},
		{Name: "all", Topic: "own", Tags: "*"},
		{Name: "sql", Topic: "own", SQL: "a > 1"},
		{Name: "guest", Topic: "orders", Tags: "*"},
		{Name: "pop", Topic: "orders", Tags: "*", Mode: workloads.Pop},
	}}
	admin := &fakeReleaser{}
	r := New(admin, nil, layout.New(layout.Config{Plan: plan}), slog.New(slog.DiscardHandler))
	r.topics = []string{"own"}
	r.groups = []string{"tagged", "all", "sql", "guest", "pop"}

	if got, want := r.releasePulls(), []string{"sql", "guest", "pop"}; !slices.Equal(got, want) {
		t.Errorf("unreleased groups: %q, want %q", got, want)
	}
	if want := map[string][]string{"own": {"a"}}; !reflect.DeepEqual(admin.tagsByTopic, want) {
		t.Errorf("messages: %q, want %q", admin.tagsByTopic, want)
	}

	admin.err = errors.New("the disk is full")
	if got := r.releasePulls(); !slices.Equal(got, r.groups) {
		t.Errorf("unreleased groups after a failure: %q, want all", got)
	}
}
