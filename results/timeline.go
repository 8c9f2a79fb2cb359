package results

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"time"
)

// maxPoints bounds Record.Points, which limits the memory for a run that lasts days. In a longer timeline, adjacent
// points of a phase are joined and lose their percentiles, which the logs still have. EachPoint yields the original
// points.
const maxPoints = 20_000

// tooMany reports whether points have to be joined. Eight brokers take about as much memory as the rest of a point.
func tooMany(points []Point) bool {
	return len(points) > 0 && len(points)*(1+len(points[len(points)-1].Brokers)/8) >= maxPoints
}

// EachPoint calls f for every interval of the timeline, in order and as it was written, and
// stops at the first error of f. What cannot be read is left out, and added to Problems.
func (r *Record) EachPoint(f func(Point) error) error {
	file, err := r.Files().Open(TimelineFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		r.AddProblem("timeline.missing", "The timeline is missing.")
		return nil
	case err != nil:
		r.AddProblem("timeline.unreadable", "The timeline is missing: %v.", err)
		return nil
	}
	defer file.Close()

	scanner := bufio.NewScanner(file)
	scanner.Buffer(make([]byte, 0, 64<<10), maxLogLine)
	scanner.Split(wholeLines)

	n := 1
	for ; scanner.Scan(); n++ {
		var p Point
		if err := json.Unmarshal(scanner.Bytes(), &p); err != nil {
			r.AddProblem("timeline.badLine", "Line %d of the timeline is unreadable and is ignored: %v.", n, err)
			continue
		}
		if err := f(p); err != nil {
			return err
		}
	}

	if err := scanner.Err(); err != nil {
		r.AddProblem("timeline.truncated", "The timeline ends early at line %d: %v.", n, err)
	}
	return nil
}

func (r *Record) readTimeline() {
	perPoint := 1 // intervals in a point
	var next []Point
	_ = r.EachPoint(func(p Point) error { // the callback never fails
		if len(next) > 0 && (len(next) == perPoint || next[0].Phase != p.Phase) {
			r.Points = append(r.Points, JoinPoints(next))
			next = next[:0]
		}

		p.Samples = Samples{}
		next = append(next, p)
		if tooMany(r.Points) {
			r.Points = halvePoints(r.Points)
			perPoint *= 2
		}

		return nil
	})

	if len(next) > 0 {
		r.Points = append(r.Points, JoinPoints(next))
	}
}

// AddPoint appends an interval to the timeline of a run in progress. It joins earlier points to stay within maxPoints.
func (r *Record) AddPoint(p Point) {
	p.Samples = Samples{}
	r.Points = append(r.Points, p)
	if tooMany(r.Points) {
		r.Points = halvePoints(r.Points)
	}
}

// halvePoints joins pairs of adjacent points of the same phase.
func halvePoints(points []Point) []Point {
	out := points[:0]
	for i := 0; i < len(points); i++ {
		pair := points[i : i+1]
		if i+1 < len(points) && points[i+1].Phase == points[i].Phase {
			pair = points[i : i+2]
			i++
		}
		out = append(out, JoinPoints(pair))
	}

	clear(points[len(out):])
	return out
}

// JoinPoints combines one or more consecutive points: it adds counts, takes the maximum of gauges, and averages
// shares. Percentiles are lost. A single point is returned as it is.
func JoinPoints(part []Point) Point {
	if len(part) == 1 {
		return part[0]
	}

	last := part[len(part)-1]
	sum := Point{
		EndMillis:  last.EndMillis,
		SpanMillis: last.EndMillis - part[0].EndMillis + part[0].SpanMillis,
		Phase:      last.Phase,
		Ops:        map[string]OpPoint{},
		Lag:        map[string]int64{},
		Nodes:      map[string]NodePoint{},
	}

	for i := range part {
		p := &part[i]
		share := float64(p.SpanMillis) / float64(max(1, sum.SpanMillis))
		sum.Add(p)

		for name, n := range p.Nodes {
			s := sum.Nodes[name]
			sum.Nodes[name] = NodePoint{
				CPU:        s.CPU + n.CPU*share,
				RSSBytes:   max(s.RSSBytes, n.RSSBytes),
				AnonBytes:  max(s.AnonBytes, n.AnonBytes),
				ReadBytes:  s.ReadBytes + n.ReadBytes,
				WriteBytes: s.WriteBytes + n.WriteBytes,
			}
		}

		sum.Backlog = max(sum.Backlog, p.Backlog)
		sum.Steal += p.Steal * share
		sum.Events = append(sum.Events, p.Events...)
		sum.Watched = p.Watched
		sum.Ledger = p.Ledger
		sum.Errors = p.Errors
		if p.Cluster != nil {
			sum.Cluster = p.Cluster
		}
	}

	return sum
}

// Add adds the operations of another interval, including the per-broker operations, and its rejections. Lags and
// lateness become the maximum of both intervals. Percentiles and means are lost.
func (p *Point) Add(other *Point) {
	p.Lag = MaxByKey(p.Lag, other.Lag)
	p.Behind = MaxByKey(p.Behind, other.Behind)
	p.LateMicros = max(p.LateMicros, other.LateMicros)

	for group, n := range other.Received {
		p.Received = nonNilMap(p.Received)
		p.Received[group] += n
	}

	for key, n := range other.Rejections {
		p.Rejections = nonNilMap(p.Rejections)
		p.Rejections[key] += n
	}

	other.EachOp(func(broker, name string, op OpPoint) {
		s := p.OpsAt(broker)[name]
		p.SetOp(broker, name, OpPoint{
			Planned: s.Planned + op.Planned,
			Count:   s.Count + op.Count,
			Errors:  s.Errors + op.Errors,
			Bytes:   s.Bytes + op.Bytes,
			Max:     max(s.Max, op.Max),
			OneWay:  s.OneWay + op.OneWay,
		})
	})
}

// MaxByKey merges b into a, keeping the greater value of each key, and returns a, which may be nil.
func MaxByKey(a, b map[string]int64) map[string]int64 {
	for key, n := range b {
		if have, ok := a[key]; !ok || n > have { // an unknown lag is -1
			a = nonNilMap(a)
			a[key] = n
		}
	}
	return a
}

// Snapshot is the state of a run in progress, for a live view.
type Snapshot struct {
	Phase         string
	PhaseIndex    int
	Phases        int
	PhaseElapsed  time.Duration
	PhaseDuration time.Duration
	Elapsed       time.Duration
	Duration      time.Duration // planned, the drain phase included
	Draining      bool
	Ordered       bool // the ledger checks the order of messages

	Point  Point  // of the last interval, rates over Point.SpanMillis
	Ledger Ledger // so far, without violations; Lost counts what is acked and not yet received
	Total  struct {
		Planned, Acked, Errors int64
	}
	Outcomes map[string]int64 // errors so far, by name
	Steps    []SearchStep     // that the run's search has finished so far; must not be modified

	Latencies Histograms // of the last interval, by log name; must not be modified
}

// HasConsumers reports whether the run has a consumer group. Without a group, nothing is known about deliveries, and
// messages that were not received are not outstanding.
func (s *Snapshot) HasConsumers() bool {
	_, ok := s.Point.Ops[OpReceive]
	return ok
}

// Anomalies returns the counts of wrong deliveries so far, named as for Ledger.Value, without the counts that the run
// does not check.
func (s *Snapshot) Anomalies() map[string]int64 {
	all := map[string]int64{}
	if l := &s.Ledger; s.HasConsumers() {
		all["duplicated"] = l.Duplicated
		all["corrupt"] = l.Corrupt
		all["foreign"] = l.Foreign
		all[KindMisrouted] = l.Misrouted
		if s.Ordered {
			all["outOfOrder"] = l.OutOfOrder
		}
	}

	return all
}

// HasLateness reports whether LateMicros is a measurement: some send was due in the interval.
func (p *Point) HasLateness() bool { return p.LateMicros > 0 || p.Ops[OpSend].Planned > 0 }

// PerSecond returns a count of the interval as a rate.
func (p *Point) PerSecond(n int64) float64 { return PerSecond(n, fromMillis(p.SpanMillis)) }

// MaxLag returns the lag of the consumer group that is furthest behind, or -1 if no lag is known.
func (p *Point) MaxLag() int64 {
	top := int64(-1)
	for _, n := range p.Lag {
		top = max(top, n)
	}
	return top
}

// OwnGroups returns how many of the groups in Lag are the run's own.
func (p *Point) OwnGroups() int { return len(p.Lag) - len(p.Watched) }

// Significant returns p with 0 for percentiles that have too few samples (see MinSamples).
func (p OpPoint) Significant() OpPoint {
	for _, c := range []struct {
		q  float64
		us *int64
	}{{50, &p.P50}, {95, &p.P95}, {99, &p.P99}, {99.9, &p.P999}} {
		if p.Count < MinSamples(c.q) {
			*c.us = 0
		}
	}

	return p
}

// WithSummary returns p with the statistics of l. Percentiles with too few samples are 0.
func (p OpPoint) WithSummary(l Latency) OpPoint {
	value := func(us *int64) int64 { return *cmp.Or(us, new(int64)) }
	p.P50 = value(l.P50)
	p.P95 = value(l.P95)
	p.P99 = value(l.P99)
	p.P999 = value(l.P999)
	p.Max = l.Max
	p.Mean = int64(math.Round(l.Mean))
	return p
}

// HasBytes reports whether Bytes is a measurement. Only sends and receives count bytes.
func (p OpPoint) HasBytes() bool { return p.Bytes > 0 || p.Count == 0 }

// MarshalJSON writes null for the latencies that were not measured. A null is read back as 0.
func (p OpPoint) MarshalJSON() ([]byte, error) {
	p = p.Significant()
	b := fmt.Appendf(nil, `{"planned":%d,"count":%d,"errors":%d`, p.Planned, p.Count, p.Errors)
	names := []string{"p50", "p95", "p99", "p999", "max", "mean"}
	for i, us := range []int64{p.P50, p.P95, p.P99, p.P999, p.Max, p.Mean} {
		b = appendField(b, names[i], us, us > 0)
	}

	if p.OneWay > 0 {
		b = appendField(b, "oneWay", p.OneWay, true)
	}
	return append(appendField(b, "bytes", p.Bytes, p.HasBytes()), '}'), nil
}

func appendField(b []byte, name string, n int64, measured bool) []byte {
	if !measured {
		return fmt.Appendf(b, ",%q:null", name)
	}
	return fmt.Appendf(b, ",%q:%d", name, n)
}

// IsGenerator reports whether a name in Point.Nodes belongs to a generator, including "generator 2" in a merged run.
func IsGenerator(node string) bool {
	return node == GeneratorNode || strings.HasPrefix(node, GeneratorNode+" ")
}

// GeneratorNode is the name of the generator in Point.Nodes.
const GeneratorNode = "generator"

// Point is one line of timeline.jsonl: what happened in one interval.
type Point struct {
	EndMillis  int64                `json:"end"` // since Run.Started
	SpanMillis int64                `json:"span"`
	Phase      string               `json:"phase"`
	Ops        map[string]OpPoint   `json:"ops"`   // OpSend, OpReceive, …: of all groups together
	Lag        map[string]int64     `json:"lag"`   // consumer group → messages behind, -1 unknown
	Nodes      map[string]NodePoint `json:"nodes"` // by node name; includes "generator"
	LateMicros int64                `json:"late"`  // greatest lateness of the generator in the interval

	Rejections map[string]int64 `json:"rejections,omitempty"` // Rejection.Key → rejected sends
	Steal      float64          `json:"steal,omitempty"`      // share of the interval that the hypervisor gave to others
	Backlog    int64            `json:"backlog,omitempty"`    // acknowledged, due and not yet received
	Behind     map[string]int64 `json:"behind,omitempty"`     // broker → maximum of the bytes that a slave had not confirmed

	Received map[string]int64      `json:"received,omitempty"` // consumer group → first deliveries
	Watched  map[string]WatchPoint `json:"watched,omitempty"`  // by the name of an application's group

	Events  []LiveEvent      `json:"events,omitempty"`  // noticed in the interval, in the order of time
	Cluster []NodeState      `json:"cluster,omitempty"` // all nodes; set only in an interval in which a node's state changed
	Ledger  map[string]int64 `json:"ledger,omitempty"`  // since the start; see Snapshot.LedgerCounts
	Errors  map[string]int64 `json:"errors,omitempty"`  // of sends since the start, by name

	// Thresholds has the workload's own thresholds with their values so far, but only every few seconds. A threshold that
	// has no value yet is Open. Only Run.Thresholds has the final results.
	Thresholds []Threshold `json:"thresholds,omitempty"`

	// Generators has an element for each generator of a distributed run, which is nil if that generator was not
	// measured. Nodes has the sum over all generators.
	Generators []*NodePoint `json:"generators,omitempty"`

	// Brokers has Ops for each broker, from the first interval in which the broker had the operation; see
	// Phase.Brokers.
	Brokers map[string]map[string]OpPoint `json:"brokers,omitempty"`

	// Samples is set only in the points of Record.EachPoint, because samples would take too much memory in
	// Record.Points.
	Samples Samples `json:"samples,omitzero"`
}

// OpPoint is one operation within one interval. Messages count in the interval in which they completed, but Planned
// counts messages by their intended time.
type OpPoint struct {
	Planned int64 `json:"planned"`
	Count   int64 `json:"count"`
	Errors  int64 `json:"errors"`
	P50     int64 `json:"p50"` // microseconds, from the intended time; 0 when the sample is too small (see MinSamples)
	P95     int64 `json:"p95"`
	P99     int64 `json:"p99"`
	P999    int64 `json:"p999"`
	Max     int64 `json:"max"`
	Mean    int64 `json:"mean"`
	Bytes   int64 `json:"bytes"` // of the bodies of Count; see HasBytes

	OneWay int64 `json:"oneWay,omitempty"` // messages that were sent one-way, which are not in Count
}

// NodePoint is the use of resources by one process within one interval.
type NodePoint struct {
	CPU        float64 `json:"cpu"` // cores used, 1.0 = one core busy
	RSSBytes   int64   `json:"rss"`
	AnonBytes  int64   `json:"anon"`
	ReadBytes  int64   `json:"read"` // from and to the block device, within the interval
	WriteBytes int64   `json:"write"`
}
