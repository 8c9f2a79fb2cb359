package workloads

import (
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
	Processing   Dist // processing time per message, in microseconds
	Threads      int  // messages that one member processes at once
	PullBatch    int  // messages per pull request, or the prefetch of a client that does not pull; 0: the driver's default
	Fail         Fail
	MaxReconsume int           // retries before a message goes to the dead letter queue, default 16
	Invisible    time.Duration // pop: how long the broker waits for an acknowledgement before it delivers a message again
	Pause        Every         // all members stop consuming
	Slow         Slow
	Churn        Every // members leave in rotation, and rejoin after For
	Reply        Dist  // bytes of the reply to a request; Kind "" for none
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
