package layout

import (
	"testing"

	"rmqbench/workloads"
)

func TestMemberOfAStepIsNotNamedLikeItsProducer(t *testing.T) {
	t.Parallel()

	l := &Layout{Config: Config{Plan: &workloads.Plan{Producers: []workloads.Producer{{Name: "payment", IsStep: true}}}}}
	for group, want := range map[string]string{"payment": "payment.member-0", "tracking": "tracking-0"} {
		if got := l.MemberName(&workloads.Consumer{Name: group}, 0); got != want+l.RunMark() {
			t.Errorf("the first member of %s is %s, want %s", group, got, want)
		}
	}
}
