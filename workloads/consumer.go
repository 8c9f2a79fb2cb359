package workloads

import (
	"slices"
	"strings"
	"time"
)

// Consumer is a group of members that share the messages of one topic. With Broadcast
// each member gets all of them.
type Consumer struct {
	Name         string // consumer group
	Topic        string
	Members      int    // at the start; phases and events can change it
	Tags         string // subscription expression, "*" or "A || B"; "" with SQL
	SQL          string // SQL92 expression over properties, or ""
	Mode         Mode
	Broadcast    bool
	FromLast     bool // a new group starts at the end of the queues instead of the beginning
	Processing   Dist // time of one call of the handler, in microseconds; phases and events can change it
	Threads      int  // calls of the handler that one member makes at once
	Batch        int  `json:",omitempty"` // the most messages in one call (Java: consumeMessageBatchMaxSize); 0: one
	PullBatch    int  // messages per pull request, or the prefetch of a client that does not pull; 0: the driver's default
	Fail         Fail
	MaxReconsume int           // retries before a message goes to the dead letter queue, default 16
	Invisible    time.Duration // pop: how long the broker waits for an acknowledgement before it delivers a message again
	Pause        Every         // all members stop consuming
	Slow         Slow
	Churn        Every // members leave in rotation, and rejoin after For
	Reply        Dist  // bytes of the reply to a request; Kind "" for none

	Publish *Publish `json:",omitempty"` // nil unless the group is a step of a chain
	Match   *Match   `json:",omitempty"` // nil unless the group reads the results of an application's service
}

// Mode is how the members of a consumer group get their messages.
type Mode string

// The modes of consuming.
const (
	Push    Mode = "push"    // the client pulls, and handles several messages of a queue at once
	Orderly Mode = "orderly" // queues are locked, and one message of a queue is handled at a time
	Pull    Mode = "pull"    // the application pulls batches, and commits after each
	Pop     Mode = "pop"     // the broker assigns messages, which are acknowledged individually
)

// Fail says on which messages a consumer fails. That depends only on the message, so it fails on each delivery
// until it has failed Attempts times.
type Fail struct {
	Share    float64 // share of the messages that fail
	Attempts int     // how many deliveries of such a message fail; -1: all, so that it becomes a dead letter
}

// Every is something that happens every Period and lasts for For. The first time is one
// Period after the warm-up, or earlier to keep several groups out of step. Period 0 means never.
type Every struct {
	Period, For time.Duration
}

// Slow makes the first Members of a group, and their replacements, take Factor times as long for each message.
type Slow struct {
	Members int
	Factor  float64
}

// Readers returns how many members of the group read each queue.
func (c *Consumer) Readers() int {
	if c.Broadcast {
		return max(1, c.Members)
	}
	return 1
}

// MaxPopBatch is the most messages that one pop returns, whatever the settings of the brokers are.
const MaxPopBatch = 32

// Pops reports whether the group consumes from RocketMQ with POP, as all gRPC consumers do.
func (c *Consumer) Pops(overGRPC bool) bool { return overGRPC || c.Mode == Pop }

// PullSizeForBatch returns how many messages one pull or pop must return for the largest batch that the group can get from
// RocketMQ. It is at most 1 if the size of a pull does not matter.
func (c *Consumer) PullSizeForBatch(overGRPC bool) int {
	switch {
	case c.Pops(overGRPC):
		return min(c.Batch, MaxPopBatch)
	case c.Mode == Orderly: // the client fills a batch from several pulls
		return 1
	}
	return c.Batch
}

// MaxMembers returns the most members that a group has at the start or after an event.
func (p *Plan) MaxMembers(c *Consumer) int {
	members := c.Members
	for _, phase := range p.Phases {
		for _, event := range phase.Events {
			members = max(members, event.Members[c.Name])
		}
	}
	return members
}

// MayCrash reports whether an event crashes members of a group.
func (p *Plan) MayCrash(c *Consumer) bool {
	return slices.ContainsFunc(p.Phases, func(phase Phase) bool {
		return slices.ContainsFunc(phase.Events, func(e Event) bool { return e.Crash != nil && e.Crash.Group == c.Name })
	})
}

// ProcessingTimes returns the processing times that a group has at the start and after events.
func (p *Plan) ProcessingTimes(c *Consumer) []Dist {
	return collectChanges(p, c.Processing, c.Name, func(e *Event) map[string]Dist { return e.Processing })
}

// Failures returns the failure shares that a group has at the start and after events.
func (p *Plan) Failures(c *Consumer) []Fail {
	return collectChanges(p, c.Fail, c.Name, func(e *Event) map[string]Fail { return e.Fail })
}

// collectChanges returns the initial value of a group's setting, followed by the values that events give it.
func collectChanges[T any](p *Plan, initial T, group string, changesOf func(*Event) map[string]T) []T {
	all := []T{initial}
	for _, phase := range p.Phases {
		for i := range phase.Events {
			if value, isChanged := changesOf(&phase.Events[i])[group]; isChanged {
				all = append(all, value)
			}
		}
	}
	return all
}

// Processes reports whether the handlers of a group have a processing time in any part of the run.
func (p *Plan) Processes(c *Consumer) bool {
	return slices.ContainsFunc(p.ProcessingTimes(c), func(d Dist) bool { return d.Mean() > 0 })
}

// MayFail reports whether the handlers of a group fail on some messages in any part of the run.
func (p *Plan) MayFail(c *Consumer) bool {
	return slices.ContainsFunc(p.Failures(c), func(f Fail) bool { return f.Share > 0 })
}

// TrimTag removes what brokers ignore around a tag in an expression: the characters up to U+0020, as
// Java's String.trim does. Other Unicode spaces are part of the tag.
func TrimTag(tag string) string { return strings.TrimFunc(tag, func(r rune) bool { return r <= ' ' }) }

// SelectedTags returns the tags that an expression such as "a || b" selects, or nil if it selects every message.
func SelectedTags(expression string) []string {
	if e := TrimTag(expression); e == "" || e == "*" {
		return nil
	}

	tags := []string{}
	for tag := range strings.SplitSeq(expression, "||") {
		tag = TrimTag(tag)
		if tag != "" {
			tags = append(tags, tag)
		}
	}

	return tags
}
