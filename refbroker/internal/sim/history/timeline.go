package history

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Hash returns a digest of the whole history. Two runs of one seed must have the same.
func (h *History) Hash() string {
	digest := sha256.New()
	_ = json.NewEncoder(digest).Encode(h) // plain data always encodes, and a hash accepts every write
	return fmt.Sprintf("%x", digest.Sum(nil)[:8])
}

// Timeline returns the faults, events and operations in the order of their start, one to a line.
func (h *History) Timeline() string {
	names := map[string]string{}
	for _, n := range h.Config.Nodes {
		names[n.Addr] = n.Name
	}

	lines := slices.Clone(h.Events)
	for _, f := range h.Faults {
		lines = append(lines, Event{f.Start, "FAULT", f.String()})
	}

	for _, s := range h.SyncStates {
		text := fmt.Sprintf("%s has master %s in epoch %d; in sync:", s.Broker, cmp.Or(names[s.Master], "none"), s.MasterEpoch)
		for _, addr := range s.InSync {
			text += " " + names[addr]
		}
		lines = append(lines, Event{s.At, "CONTROLLERS", text})
	}

	for i := range h.Ops {
		op := &h.Ops[i]
		lines = append(lines, Event{op.Start, op.Client, op.describe(cmp.Or(names[op.Addr], op.Addr))})
	}

	lines = append(lines, Event{h.Healed, "HEALED", ""})
	for _, r := range h.Replicas {
		text := fmt.Sprintf("holds %d messages, master=%t %s", len(r.Messages), r.Master, r.Error)
		lines = append(lines, Event{h.End, names[r.Addr], text})
	}

	slices.SortStableFunc(lines, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&b, "%8.3f  %-14s %s\n", l.At.Seconds(), l.Node, strings.TrimSpace(l.Text))
	}

	return b.String()
}

func (f Fault) String() string {
	text := fmt.Sprintf("%s %s from %.3f to %.3f", f.Kind, strings.Join(f.Nodes, ","), f.Start.Seconds(), f.End.Seconds())
	if f.Jump != 0 {
		text += fmt.Sprintf(" by %v", f.Jump)
	}
	return strings.TrimSpace(text + " " + f.Detail)
}

func (q Queue) String() string { return fmt.Sprintf("%s/%s/%d", q.Topic, q.Broker, q.ID) }

func (op *Op) describe(node string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s at %s", op.Kind, cmp.Or(node, "no broker"))
	if op.Queue.Topic != "" {
		fmt.Fprintf(&b, " %v", op.Queue)
	}
	if op.Kind == Pull || op.Kind == CommitOffset || op.Kind == QueryOffset {
		fmt.Fprintf(&b, " offset %d", op.Offset)
	}

	for _, m := range op.Messages {
		fmt.Fprintf(&b, " #%d", m.ID)
		if m.Offset != NoOffset {
			fmt.Fprintf(&b, "@%d", m.Offset)
		}
		if m.Due != 0 {
			fmt.Fprintf(&b, " (due %.3f)", m.Due.Seconds())
		}
		if m.Retry {
			b.WriteString(" (retry)")
		}
	}

	fmt.Fprintf(&b, ": %s at %.3f %s", op.Outcome, op.End.Seconds(), op.Error)
	return b.String()
}
