package drive

import (
	"testing"

	"rmqbench/internal/i18n"
)

func TestDescribeReset(t *testing.T) {
	t.Parallel()
	for queues, want := range map[int]string{
		0: "reset to the end in 0 queues", 1: "reset to the end in 1 queue", 8: "reset to the end in 8 queues",
	} {
		if got := describeReset(i18n.Message{Text: "the end"}, queues); got.Text != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
