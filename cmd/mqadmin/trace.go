package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// The body of a trace message is a sequence of events, each ending with 0x02. 0x01 separates the fields of an
// event. The first field is its kind (Java: TraceDataEncoder).
const (
	traceFieldSeparator = "\x01"
	traceEnd            = "\x02"
)

// traceKind has the field positions for one kind of event.
type traceKind struct{ id, time, group, cost, success int }

var traceKinds = map[string]traceKind{
	"Pub":      {id: 5, time: 1, group: 3, cost: 10, success: 13},
	"SubAfter": {id: 2, time: 7, group: 8, cost: 3, success: 4},
}

// traceEvent is one send or consumption of a message.
type traceEvent struct {
	kind, group, host string
	time, cost        int64 // ms since 1970, ms
	success           bool
}

// parseTraceEvents returns the events in the trace message m that concern the message id.
func parseTraceEvents(m *message, id string) []traceEvent {
	var all []traceEvent
	for line := range strings.SplitSeq(string(m.Body), traceEnd) {
		parts := strings.Split(line, traceFieldSeparator)
		at, ok := traceKinds[parts[0]]
		if !ok {
			continue
		}
		if len(parts) == at.success { // old clients leave out the offset message id
			at.success--
		}
		part := func(i int) string {
			if i < len(parts) {
				return parts[i]
			}
			return ""
		}
		if part(at.id) != id {
			continue
		}
		when, _ := strconv.ParseInt(part(at.time), 10, 64) // some clients leave it out
		cost, _ := strconv.ParseInt(part(at.cost), 10, 64)
		all = append(all, traceEvent{parts[0], part(at.group), m.BornHost.Addr().String(), when, cost, part(at.success) == "true"})
	}
	return all
}

func queryMsgTrace(c *invocation) error {
	id := c.options["i"]
	found, err := c.queryByKey(&keyQuery{
		topic: c.valueOr("t", protocol.TopicTrace), key: id, limit: c.int32("c", 64), begin: c.int64("b", 0),
		end: c.int64("e", math.MaxInt64),
	})
	groups := map[string][]traceEvent{}
	for i := range found {
		for _, e := range parseTraceEvents(&found[i], id) {
			if e.kind == "Pub" {
				c.printEvents("Pub", "Producer", "Send", []traceEvent{e})
			} else {
				groups[e.group] = append(groups[e.group], e)
			}
		}
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		c.printEvents("Sub", "Consumer", "Consumer", groups[group])
	}
	return err
}

func (c *invocation) printEvents(kind, who, what string, all []traceEvent) {
	const row = "%-10s %-20s %-20s %-20s %-10s %-10s\n"
	c.printf(row, "#Type", "#"+who+"Group", "#ClientHost", "#"+what+"Time", "#CostTimes", "#Status")
	for _, e := range all {
		status := "failed"
		if e.success {
			status = "success"
		}
		c.printf(row, kind, e.group, e.host, time.UnixMilli(e.time).Format(time.DateTime), fmt.Sprintf("%dms", e.cost), status)
	}
	c.printf("\n")
}

// sendTrace sends the trace event for a message that was sent at begin, unless its broker has traceOn=false.
func (c *invocation) sendTrace(s *sendResult, begin time.Time) error {
	if !s.TraceOn {
		return nil
	}
	const normal = "0" // Java's MessageType.Normal_Msg
	line := strings.Join([]string{
		"Pub", strconv.FormatInt(begin.UnixMilli(), 10), s.Region, producerGroup, s.to.Topic, s.id, c.options["c"],
		c.options["k"], s.to.addr,
		strconv.Itoa(len(c.options["p"])), strconv.FormatInt(time.Since(begin).Milliseconds(), 10), normal, s.MsgID, "true",
	}, traceFieldSeparator) + traceEnd
	queues, err := c.writableQueues(queueFilter{topic: protocol.TopicTrace})
	if err == nil {
		keys := protocol.AppendProperty(nil, protocol.PropKeys, protocol.Trim(s.id+" "+c.options["k"]))
		_, err = c.send(queues[0], producerGroup, newMessage(keys, []byte(line)))
	}
	if err != nil {
		return fmt.Errorf("the message is stored, its trace is not: %w", err)
	}
	return nil
}
