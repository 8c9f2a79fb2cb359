package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/capacity"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/judge"
)

// witness sees what is not in the record of a run: how much the brokers stored, how
// many brokers there are, and how long processes waited for a disk.
type witness struct {
	phase   string
	cluster string // of those that the name servers know; "" for the only one
	access  wire.Access

	masters, replicas int
	stored            []int64 // end of all commit logs together, at each look; -1: not known

	last    results.Snapshot
	stalled time.Duration // until the last snapshot
	at      time.Time
	waited  time.Duration // in the phase
	span    time.Duration // of the phase, as far as it was seen
}

func newWitness(phase string, j *job) *witness {
	return &witness{phase: phase, cluster: j.profile.Cluster, access: j.access}
}

func (w *witness) observer() *observer { return &observer{target: w.look, shown: w.see} }

// look asks the masters where their logs end.
func (w *witness) look(ctx context.Context, cluster profiles.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client := w.access.Client()
	defer client.Close()
	info := clusterInfo(ctx, client, cluster.NameServers())
	brokers, _ := wire.BrokersOf(&info, w.cluster) // the load says what is wrong
	w.masters, w.replicas = max(w.masters, len(brokers)), max(w.replicas, 1)
	total := int64(0)
	for _, b := range brokers {
		w.replicas = max(w.replicas, len(b.BrokerAddrs))
		end, err := logEnd(ctx, client, b.BrokerAddrs[0])
		if err != nil {
			total = -1
			break
		}
		total += end
	}
	if len(brokers) == 0 {
		total = -1
	}
	w.stored = append(w.stored, total)
}

// clusterInfo asks the name servers for all brokers, empty when none answers.
func clusterInfo(ctx context.Context, client *remoting.Client, nameServers []string) (info protocol.ClusterInfo) {
	for _, ns := range nameServers {
		answer, err := client.Invoke(ctx, ns, &protocol.Command{Code: protocol.CodeGetBrokerClusterInfo})
		if err == nil && answer.Status == protocol.RespSuccess && protocol.Unmarshal(answer.Body, &info) == nil {
			return info
		}
	}
	return protocol.ClusterInfo{}
}

func logEnd(ctx context.Context, client *remoting.Client, address string) (int64, error) {
	answer, err := client.Invoke(ctx, address, &protocol.Command{Code: protocol.CodeGetBrokerRuntimeInfo})
	if err != nil {
		return 0, err
	}
	var info protocol.KVTable
	if err := answer.Err(); err != nil {
		return 0, err
	}
	if err := protocol.Unmarshal(answer.Body, &info); err != nil {
		return 0, err
	}
	return strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
}

// see adds up the waits for a disk in the phase.
func (w *witness) see(s results.Snapshot) {
	now, stalled := time.Now(), ioStalled()
	if w.last.Phase == w.phase && s.Phase == w.phase && stalled >= 0 {
		w.waited += stalled - w.stalled
		w.span += now.Sub(w.at)
	}
	w.last, w.at, w.stalled = s, now, stalled
}

// ioStalled returns how long some process was waiting for a disk since this machine
// started, -1 if the kernel does not say.
func ioStalled() time.Duration {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return -1
	}
	stats, err := fs.PSIStatsForResource("io")
	if err != nil || stats.Some == nil {
		return -1
	}
	return time.Duration(stats.Some.Total) * time.Microsecond
}

// measure judges a run as a step of the search.
func (h *hunt) measure(step capacity.Step, rec *results.Record, seen *witness) *results.CapacityStep {
	run := &rec.Run
	made := &results.CapacityStep{Folder: folderOf(rec), Rate: step.Rate, Length: step.Length, Hold: step.Hold}
	made.Use = h.use(rec, seen)
	for _, p := range run.Phases {
		for _, o := range p.Operations {
			if p.Name == h.record.Phase && o.Name == results.OpSend && o.Group == "" {
				made.Achieved, made.Latency = o.Rate, o.Latency
			}
		}
	}
	made.Latencies = map[string]results.Latency{}
	for _, o := range h.slos {
		if t, ok := h.latencyOf(o); ok {
			sum := judge.Of(h.job.plan, rec).Sum(t)
			made.Latencies[o.Text] = results.LatencyOfDue(sum.Times, sum.Failed)
		}
	}
	outcome, reason := h.judge(rec, made)
	made.Outcome, made.Reason = string(outcome), reason
	return made
}

// judge says what a run means to the search, with a reason for all but a pass.
func (h *hunt) judge(rec *results.Record, made *results.CapacityStep) (capacity.Outcome, string) {
	run := &rec.Run
	missed, short := "", ""
	miss := func(t results.Threshold, consumers bool) {
		made.OnlyConsumers = consumers && (missed == "" || made.OnlyConsumers)
		missed = cmp.Or(missed, t.Miss())
	}
	for _, o := range h.slos {
		t, samples := h.objective(rec, o)
		made.Objectives = append(made.Objectives, t)
		switch {
		case t.Passed:
		case samples != "":
			short = samples
			made.Need = max(made.Need, h.longer(rec, o, made.Length))
		default:
			miss(t, o.dependsOnConsumers() || t.Open)
		}
	}
	var implied []results.Threshold
	for _, group := range h.unexcused() {
		implied = append(implied, h.served(rec, group))
	}
	for _, t := range append(implied, judgeSendQueue(rec, h.record.Phase)) {
		made.Objectives = append(made.Objectives, t)
		if !t.Passed {
			miss(t, false)
		}
	}
	switch {
	case run.Verdict.Status == results.Incomplete && slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return f.Action == results.Died }):
		return capacity.Missed, "the run broke off: " + firstReason(run)
	case run.Verdict.Status == results.Incomplete: // a disk is full, and would be at any rate after some time
		return capacity.Invalid, "the run broke off: " + firstReason(run)
	case run.Verdict.Status == results.Invalid && h.overloaded(run):
		return capacity.Missed, "the target left so many messages unanswered that others found no place: " + firstReason(run)
	case run.Verdict.Status == results.Invalid:
		return capacity.Invalid, firstReason(run)
	case missed != "":
		return capacity.Missed, missed
	case short != "":
		return capacity.Short, short
	}
	return capacity.Met, ""
}

// unexcused returns the producer groups of the phase for which no objective limits
// failed sends; "" stands for all groups together.
func (h *hunt) unexcused() (groups []string) {
	excused := false
	for _, a := range phaseOf(h.job.plan, h.record.Phase).Arrivals {
		switch {
		case h.mayFail(a.Producer):
			excused = true
		case !slices.Contains(groups, a.Producer):
			groups = append(groups, a.Producer)
		}
	}
	if !excused {
		return []string{""}
	}
	return groups
}

// mayFail reports whether an objective says how many sends of a group may fail. A
// request without a reply is one of them.
func (h *hunt) mayFail(group string) bool {
	requests := slices.ContainsFunc(h.job.plan.Producers, func(p workloads.Producer) bool { return p.Name == group && p.Request })
	return slices.ContainsFunc(h.slos, func(o slo) bool {
		return o.Metric == "errorRate" && (o.Op == results.OpSend || o.Op == results.OpReply && requests) &&
			(o.Group == "" || o.Group == group) && (o.Phase == "" || o.Phase == h.record.Phase)
	})
}

// served checks an objective that always holds: the target must not refuse the sends of
// a group. The others may know nothing of refused sends: p99 leaves room for one in a
// hundred, and none is received late, lost or in a backlog.
func (h *hunt) served(rec *results.Record, group string) results.Threshold {
	t := workloads.Threshold{Phase: h.record.Phase, Group: group, Op: results.OpSend, Metric: "errorRate", Cmp: "<=", Value: capacity.RefusedShare, Unit: "ratio"}
	of := t.Phase
	if group != "" {
		of += "." + group
	}
	t.Text = fmt.Sprintf("%s.send.errorRate <= %s", of, t.Shown(t.Value))
	return judge.Of(h.job.plan, rec).Threshold(t)
}

// overloaded reports whether all that is wrong with a measurement is that messages
// were dropped, by a generator that kept its schedule on a machine with room: then
// the target had not answered for so long that the objectives are out of reach.
func (h *hunt) overloaded(run *results.Run) bool {
	g := &run.Generator
	for _, e := range run.Events {
		if e.Failed {
			return false
		}
	}
	return g.Dropped > 0 && g.Lateness.P99 != nil && !h.late(g) && g.MachineCPU < 0.9 && g.StealShare < 0.05
}

// late reports whether the generator could not keep its schedule, or stood still for too long.
func (h *hunt) late(g *results.Generator) bool {
	limit := h.job.plan.Limits.LatenessP99
	return g.Lateness.P99 != nil && time.Duration(*g.Lateness.P99)*time.Microsecond > limit ||
		time.Duration(g.GCMaxPauseMillis*float64(time.Millisecond)) > limit
}

// objective holds a run against one objective. short says, instead of a miss, that
// there were too few samples.
func (h *hunt) objective(rec *results.Record, o slo) (t results.Threshold, short string) {
	if o.lag {
		return h.lag(rec, o)
	}
	t = results.Threshold{Expression: o.Text, Actual: "no samples"}
	for _, judged := range rec.Run.Thresholds {
		if judged.Expression == o.Text {
			t = judged
		}
	}
	q, isPercentile := results.Percentile(o.Metric)
	if t.Passed || !isPercentile {
		return t, ""
	}
	n := h.samples(rec, o)
	if need := results.MinSamples(q); n > 0 && n < need && rec.Run.Ledger.Acked > 0 {
		return t, fmt.Sprintf("%s needs %d samples and had %d", o.Text, need, n)
	}
	return t, ""
}

func (h *hunt) samples(rec *results.Record, o slo) int64 {
	return judge.Of(h.job.plan, rec).Sum(o.Threshold).Samples()
}

// lag holds the backlog of a phase against its trend.
func (h *hunt) lag(rec *results.Record, o slo) (results.Threshold, string) {
	t := results.Threshold{Expression: o.Text, Actual: "not known"}
	trend := backlogTrend(rec, h.phaseOf(o))
	if !trend.Enough {
		return t, fmt.Sprintf("%s needs %d intervals of the phase", o.Text, capacity.TrendSamples)
	}
	t.Passed = !trend.Grows
	t.Actual = fmt.Sprintf("%+.0f messages a second (%+.2f%% of what arrived)", trend.Slope, 100*trend.Share)
	return t, ""
}

// backlogTrend is that of the messages that were acknowledged and not yet received.
func backlogTrend(rec *results.Record, phase string) capacity.Trend {
	var samples []capacity.Sample
	var acked, span int64
	for _, p := range rec.Points {
		if p.Phase == phase {
			samples = append(samples, capacity.Sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(p.Backlog)})
			acked, span = acked+p.Ops[results.OpSend].Count, span+p.SpanMillis
		}
	}
	if span == 0 {
		return capacity.Trend{}
	}
	return capacity.TrendOf(samples, results.PerSecond(acked, time.Duration(span)*time.Millisecond))
}

// longer is the length with which a step would have had the samples it lacked.
func (h *hunt) longer(rec *results.Record, o slo, length float64) float64 {
	if o.lag {
		return 2 * length
	}
	q, _ := results.Percentile(o.Metric)
	return length * 2 * float64(results.MinSamples(q)) / float64(max(1, h.samples(rec, o)))
}
