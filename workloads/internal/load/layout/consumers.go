package layout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

var modes = map[workloads.Mode]driver.Mode{
	workloads.Push: driver.Push, workloads.Orderly: driver.Orderly, workloads.Pull: driver.Pull, workloads.Pop: driver.Pop,
}

// ConsumerConfig returns the part of the configuration that all members of a group share. A guarded group subscribes to
// all tags and never skips to the end; load/guard.go says why.
func (l *Layout) ConsumerConfig(c *workloads.Consumer, guarded bool) driver.ConsumerConfig {
	topics := l.Topics[c.Topic]
	cfg := driver.ConsumerConfig{
		Group:        l.GroupName(c.Name),
		Topic:        topics.Name,
		TopicCount:   topics.Count,
		Tags:         c.Tags,
		SQL:          c.SQL,
		Mode:         modes[c.Mode],
		Broadcast:    c.Broadcast,
		FromLast:     c.FromLast,
		Threads:      max(1, c.Threads),
		Batch:        c.Batch,
		PullBatch:    c.PullBatch,
		MaxReconsume: c.MaxReconsume,
		Invisible:    c.Invisible,
	}
	if guarded {
		cfg.Tags = "*"
		cfg.FromLast = false
	}

	return cfg
}

// MemberName returns the name of the n-th member that a group starts. It differs from the names of all producers, also if a
// producer group has the same name, as that of a step does. The official clients would otherwise make one client of both, and
// the member would keep its queues after it has been closed.
func (l *Layout) MemberName(c *workloads.Consumer, n int) string {
	if slices.ContainsFunc(l.Plan.Producers, func(p workloads.Producer) bool { return p.Name == c.Name }) {
		return fmt.Sprintf("%s.member-%d%s", c.Name, n, l.RunMark())
	}
	return fmt.Sprintf("%s-%d%s", c.Name, n, l.RunMark())
}

// MembersAtStart returns the initial size of a group, which an event at time 0 overrides.
func (l *Layout) MembersAtStart(c *workloads.Consumer) int {
	if len(l.Plan.Phases) > 0 {
		for _, ev := range l.Plan.Phases[0].Events {
			if n, ok := ev.Members[c.Name]; ok && ev.At == 0 {
				return n
			}
		}
	}
	return c.Members
}

// InvisibleTime returns how long the broker waits for a group's acknowledgement, or 0 if the group does not pop.
func (l *Layout) InvisibleTime(c *workloads.Consumer) time.Duration {
	if l.AlwaysPops {
		return cmp.Or(c.Invisible, driver.DefaultInvisible)
	}
	return c.Invisible
}

// Pops reports whether a group consumes with POP.
func (l *Layout) Pops(c *workloads.Consumer) bool {
	return c.Mode == workloads.Pop || l.InvisibleTime(c) > 0
}

// Classify reports whether this run sent a message (own), and whether neither this run nor any of earlierRuns sent it
// (foreign).
func (l *Layout) Classify(r *driver.Received, earlierRuns []uint64) (own, foreign bool) {
	id, own := payload.SentBy(l.Run, r)
	return own, !own && !slices.Contains(earlierRuns, id.Run)
}
