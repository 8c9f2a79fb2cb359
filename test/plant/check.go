package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/wire"
)

// tolerance is the relative error allowed in a reported latency.
const tolerance = 0.02

// rejectionSlack is the error allowed in the reported times of rejections.
const rejectionSlack = 500 * time.Millisecond

// expected returns the ledger that the ground truth implies, without violations.
func (s *scenario) expected(b *groundTruth) results.Ledger {
	n := func(d anomaly) int64 {
		if s.fault.anomaly == d {
			return int64(len(b.Planted))
		}
		return 0
	}

	sends := int64(b.Sends)
	l := results.Ledger{
		Sent:       sends,
		Failed:     n(reject),
		Unknown:    n(loseAck),
		Lost:       n(lose) + n(overwrite),
		Duplicated: n(duplicate),
		Corrupt:    n(corrupt),
	}

	l.Acked = sends - l.Failed - l.Unknown
	if s.op != results.OpSend { // else nobody consumes
		l.Received = sends - l.Failed - l.Lost
	}
	if s.fault.anomaly == swap {
		l.OutOfOrder = int64(len(b.Reordered))
	}

	l.UnknownReceived = l.Unknown
	l.Resent = int64(b.Resends)
	if s.fault.anomaly == loseAck { // every attempt is stored
		l.Copies = l.Resent
	}
	if s.fault.anomaly == shift && s.fault.shift < 0 {
		l.Early = n(shift)
	}

	return l
}

// violators lists the messages that the report has to name.
func (s *scenario) violators(b *groundTruth) []message {
	switch {
	case s.kind == "":
		return nil
	case s.fault.anomaly == swap:
		return b.Reordered
	}
	return b.Planted
}

// diff lists the differences between a report and the ground truth.
func (s *scenario) diff(r *report) []string {
	out := s.diffCounts(r)
	if s.op != "" {
		out = append(out, s.diffLatencies(r, 0)...)
	}
	return out
}

// diffCounts lists the differences in the ledger.
func (s *scenario) diffCounts(r *report) (out []string) {
	got := &r.run.Ledger
	want := s.expected(&r.truth)
	for _, c := range []struct {
		name      string
		got, want int64
	}{
		{"sent", got.Sent, want.Sent}, {"acked", got.Acked, want.Acked}, {"failed", got.Failed, want.Failed},
		{"unknown", got.Unknown, want.Unknown}, {"received", got.Received, want.Received}, {"lost", got.Lost, want.Lost},
		{"duplicated", got.Duplicated, want.Duplicated}, {"out of order", got.OutOfOrder, want.OutOfOrder},
		{"corrupt", got.Corrupt, want.Corrupt}, {"foreign", got.Foreign, want.Foreign}, {"early", got.Early, want.Early},
		{"unknown and received", got.UnknownReceived, want.UnknownReceived}, {"failed and received", got.FailedReceived, 0},
		{"resent", got.Resent, want.Resent}, {"copies", got.Copies, want.Copies},
		{"retried", got.Retried, 0}, {"redelivered", got.Redelivered, 0}, {"replayed", got.Replayed, 0},
	} {
		if c.got != c.want {
			out = append(out, fmt.Sprintf("%s: reported %d, planted %d", c.name, c.got, c.want))
		}
	}

	out = append(out, s.diffViolations(r)...)
	out = append(out, s.diffConsistency(r)...)
	return append(out, s.diffRejections(r)...)
}

// diffRejections checks the number and times of the reported rejections. The report's times count from the start
// of the schedule, and the target's from the first send.
func (s *scenario) diffRejections(r *report) []string {
	planted := int64(0)
	code := int32(rejectionCode)
	if s.fault.anomaly == reject {
		planted = int64(r.truth.Attempts)
	}
	if r.overGRPC() {
		code = int32(v2.Code_TOO_MANY_REQUESTS)
	}

	byProxy := s.fault.anomaly == loseAck && len(r.run.Rejections) == 1 && r.run.Rejections[0].Code == int32(v2.Code_PROXY_TIMEOUT)
	if (planted == 0 && len(r.run.Rejections) == 0) || byProxy { // a proxy may notice the timeout before the client does
		return nil
	}

	if len(r.run.Rejections) != 1 {
		return []string{
			fmt.Sprintf("%d kinds of rejections, %d rejections planted: %+v", len(r.run.Rejections), planted, r.run.Rejections),
		}
	}

	got := r.run.Rejections[0]
	first := time.Duration(got.FirstMillis) * time.Millisecond
	last := time.Duration(got.LastMillis) * time.Millisecond
	if got.Code != code || got.Kind != rejectionKind || got.Remark != rejectionRemark || got.Count != planted {
		return []string{fmt.Sprintf("rejections: reported %+v, planted %d of code %d, %s", got, planted, code, rejectionRemark)}
	}

	if (first-r.truth.First).Abs() > rejectionSlack || (last-r.truth.Last).Abs() > rejectionSlack {
		return []string{
			fmt.Sprintf("rejections: reported from %s to %s, planted from %s to %s", first, last, r.truth.First, r.truth.Last),
		}
	}

	return nil
}

// diffViolations checks that the violations name exactly the planted messages.
func (s *scenario) diffViolations(r *report) (out []string) {
	var named []message
	for _, v := range r.run.Ledger.Violations {
		if slices.Contains(results.ConsistencyChecks, v.Kind) {
			continue // checked by diffConsistency
		}
		if v.Kind != s.kind {
			out = append(out, fmt.Sprintf("a violation of kind %s was not planted: %+v", v.Kind, v))
			continue
		}
		named = append(named, message{v.Producer, v.Sequence})
	}

	want := sorted(s.violators(&r.truth))
	if len(want) > results.MaxViolations {
		want = slices.DeleteFunc(want, func(m message) bool { return !slices.Contains(named, m) })
		if len(want) != results.MaxViolations {
			out = append(out, fmt.Sprintf("%s: only %d of those planted are named", s.kind, len(want)))
		}
	}

	if !slices.Equal(sorted(named), want) {
		out = append(out, fmt.Sprintf("%s: named %v, planted %v", s.kind, sorted(named), want))
	}
	return out
}

// diffLatencies checks the reported percentiles against the calculated ones. They may be higher by the median,
// which stands for the latency without a fault, and by noise, but never lower.
func (s *scenario) diffLatencies(r *report, noise time.Duration) (out []string) {
	intended, _, err := r.latencies(s.op)
	if err != nil {
		return []string{err.Error()}
	}
	if intended.P50 == nil {
		return []string{"there is no median"}
	}

	base := time.Duration(*intended.P50) * time.Microsecond
	for _, f := range s.percentiles {
		got := intended.At(f.name)
		if got == nil {
			out = append(out, f.name+": too few samples")
		} else if d := time.Duration(*got) * time.Microsecond; !near(d, f.want, base+noise) {
			out = append(out, fmt.Sprintf("%s: reported %s, calculated %s (median %s, noise %s)", f.name, d, f.want, base, noise))
		}
	}

	return out
}

// near reports whether got lies between want and want+base, within the tolerance. If want is 0, the margin is a
// tenth of the planted delay.
func near(got, want, base time.Duration) bool {
	if want == 0 {
		return got < base+lateBy/10
	}
	slack := time.Duration(tolerance * float64(want))
	return got >= want-slack && got <= want+base+slack
}

// history is everything that a queue acknowledged, and everything that it served to the consumer group, in order. The
// ledger cannot afford to keep that; the target can, and so finds the anomalies by their definitions.
type history struct{ acked, served []entry }

// entry is a message at an offset.
type entry struct {
	id     message
	offset int64
}

func entryOf(body []byte, offset int64) entry {
	id, _ := messageOf(body) // it is valid even if the content is corrupt
	return entry{id, offset}
}

// position is an offset of a queue.
type position struct {
	Queue  int
	Offset int64
}

func (p position) compare(o position) int {
	return cmp.Or(cmp.Compare(p.Queue, o.Queue), cmp.Compare(p.Offset, o.Offset))
}

// findAnomalies adds the anomalies in the history of q to found, by consistency check.
func (q *queue) findAnomalies(found map[string][]position) {
	add := func(check string, offset int64) {
		if p := (position{int(q.number), offset}); !slices.Contains(found[check], p) {
			found[check] = append(found[check], p)
			slices.SortFunc(found[check], position.compare)
		}
	}

	holder := map[int64]message{}
	for _, e := range slices.Concat(q.history.acked, q.history.served) {
		if other, ok := holder[e.offset]; ok && other != e.id {
			add(results.KindOffsetConflict, e.offset)
		}
		holder[e.offset] = e.id
	}

	servedAt := map[message][]int64{}
	previous, next := int64(-1), int64(0)
	for _, e := range q.history.served {
		servedAt[e.id] = append(servedAt[e.id], e.offset)
		if e.offset <= previous {
			add(results.KindBackwardStep, e.offset)
		}

		for ; next < e.offset; next++ {
			add(results.KindSkippedOffset, next)
		}

		if q.slots[e.offset].lost {
			add(results.KindDisappeared, e.offset)
		}

		previous = e.offset
		next = max(next, e.offset+1)
	}

	for _, e := range q.history.acked {
		if at := servedAt[e.id]; len(at) > 0 && !slices.Contains(at, e.offset) {
			add(results.KindOffsetMismatch, at[0])
		}
	}
}

// canCheck reports whether the run must have made a consistency check.
func (s *scenario) canCheck(check string, r *report) bool {
	plan := s.plan()
	consumed := len(plan.Consumers) > 0
	delayed := plan.Producers[0].Delay.Share > 0
	if r.overGRPC() && check != results.KindDisappeared { // acknowledgements name no queue, and consumers pop
		return consumed && check == results.KindOffsetConflict
	}

	switch check {
	case results.KindOffsetConflict:
		return consumed || !delayed
	case results.KindOffsetMismatch:
		return consumed && !delayed
	case results.KindBackwardStep:
		return consumed && r.driver == wire.Name
	case results.KindDisappeared:
		hasThreshold := slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool { return t.Metric == check })
		hasConflicts := !r.overGRPC() && len(r.truth.Anomalies[results.KindOffsetConflict]) > 0
		return consumed && (hasThreshold || hasConflicts || s.fault.anomaly == lose) // each causes a read-back
	}

	return consumed
}

// diffConsistency checks the reported anomalies against the history.
func (s *scenario) diffConsistency(r *report) (out []string) {
	for _, check := range results.ConsistencyChecks {
		got := r.run.Ledger.Count(check)
		want := r.truth.Anomalies[check]
		if check == results.KindSkippedOffset && r.driver != wire.Name { // client-go sees only permanent skips
			want = slices.DeleteFunc(slices.Clone(want), func(p position) bool {
				return slices.Contains(r.truth.Anomalies[results.KindBackwardStep], p)
			})
		}

		if check == results.KindOffsetConflict && r.overGRPC() { // each planted conflict involves an acknowledgement
			want = nil
		}

		switch named := r.named(check); {
		case (got != nil) != s.canCheck(check, r):
			out = append(out, fmt.Sprintf("%s: checked is %t, want the opposite", check, got != nil))
		case got == nil:
		case *got != int64(len(want)):
			out = append(out, fmt.Sprintf("%s: reported %d, planted %d", check, *got, len(want)))
		case len(want) <= results.MaxViolations && !slices.Equal(named, want):
			out = append(out, fmt.Sprintf("%s: named %v, planted %v", check, named, want))
		}
	}

	return out
}

// named returns the sorted positions of the violations of a kind.
func (r *report) named(kind string) (out []position) {
	for _, v := range r.run.Ledger.Violations {
		if v.Kind == kind {
			out = append(out, position{v.Queue, v.Offset})
		}
	}
	slices.SortFunc(out, position.compare)
	return out
}

// consistencyCells returns the cells "planted", "reported" and "named" of the table.
func (s *scenario) consistencyCells(r *report) []string {
	want := r.truth.Anomalies[s.check]
	cells := []string{fmt.Sprint(len(want)), "not checked", none}
	if got := r.run.Ledger.Count(s.check); got != nil && (!r.overGRPC() || s.check == results.KindDisappeared) {
		cells[1] = fmt.Sprint(*got)
		cells[2] = "wrong"
		if slices.Equal(r.named(s.check), want) {
			cells[2] = "exact"
		}
	}

	return cells
}
