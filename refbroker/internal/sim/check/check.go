// Package check decides whether a history keeps the promises of docs/reference/guarantees.md. It is written from those
// promises, and knows nothing of the code of brokers or clients.
//
// With the recommended settings, the checker knows only the promise in the first paragraph of that page, and every anomaly is
// a violation. With weaker settings, a check that has found an anomaly looks for an excuse: one fault that the promise does not
// cover, and that hit the right nodes at the right time. No fault excuses a whole run, and excused anomalies are counted.
package check

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"rmqbench/refbroker/internal/sim/history"
)

// RecoveryTime is how long after the last fault a cluster may take to serve again and to deliver everything.
const RecoveryTime = 3 * time.Minute

// Kind names an anomaly.
type Kind string

// The anomalies.
const (
	Lost           Kind = "lost"            // no replica has an acknowledged message
	Conflict       Kind = "conflict"        // the master does not hold a message where it was acknowledged or read
	Divergent      Kind = "divergent"       // a slave and its master have different messages at one offset
	Duplicate      Kind = "duplicate"       // a message is stored more often than it was sent
	Reordered      Kind = "reordered"       // in a queue, or for an orderly group
	TwoMasters     Kind = "two-masters"     // a broker acknowledged after its successor had
	AbortedRead    Kind = "aborted-read"    // a message was read that was rejected or never sent
	Uncommitted    Kind = "uncommitted"     // a transactional message was read without a commit
	Early          Kind = "early"           // a timer or delayed message was read before it was due
	Corrupt        Kind = "corrupt"         // a message is not as it was sent
	Skipped        Kind = "skipped"         // a pull or a replica has a gap in its offsets
	Redelivered    Kind = "redelivered"     // POP delivered a message that was invisible or acknowledged
	StaleOffset    Kind = "stale-offset"    // a consumer offset went back
	InventedOffset Kind = "invented-offset" // a consumer offset is beyond all commits
	Unavailable    Kind = "unavailable"     // service did not return
	Undelivered    Kind = "undelivered"     // a message did not reach its queue or a group
	Lagging        Kind = "lagging"         // a slave did not catch up
)

// Rule names an excuse. The empty rule excuses nothing.
type Rule string

// The rules. Each is a sentence of docs/reference/guarantees.md.
const (
	copiesLost     Rule = "copies lost"      // the hazards of the configuration threaten the record
	masterBehind   Rule = "master behind"    // the final master may lack the record
	logDamaged     Rule = "log damaged"      // a record that only the damaged replica had leaves a gap
	readBeforeLoss Rule = "read before loss" // the group had passed another message at that offset
	// secondCopyLost means that a timer, transaction or retry was stored again, in a part of the log that was given up.
	secondCopyLost  Rule = "second copy lost"
	slaveIncomplete Rule = "slave incomplete"
	deposedMaster   Rule = "deposed master"
	recentFault     Rule = "recent fault"
	periodicCopy    Rule = "periodic copy"
	clockJump       Rule = "clock jump"
)

// when returns the rule if it applies.
func (r Rule) when(applies bool) Rule {
	if !applies {
		return ""
	}
	return r
}

// Excuse is a kind of anomaly and the rule that allows it.
type Excuse string

// Violation is one broken promise.
type Violation struct {
	Kind Kind
	Text string
}

func (v Violation) String() string { return string(v.Kind) + ": " + v.Text }

// Report is the verdict on a history.
type Report struct {
	Violations   []Violation    // at most maxPerKind of each kind
	Excused      map[Excuse]int // anomalies that the promise allows
	Recommended  bool           // the brokers had the recommended settings
	Acknowledged int            // messages
	Protected    int            // those of them whose loss no fault of this run would have excused
}

// maxPerKind limits a report, because one defect usually affects many messages.
const maxPerKind = 3

// Run checks a history, which it does not change.
func Run(h *history.History) Report {
	c := newChecker(h)
	c.checkDurability()
	c.checkReads()
	c.checkReplicas()
	c.checkMasters()
	c.checkOrder()
	if !h.Config.IsRecommended() { // the promise says nothing of duplicates
		c.checkPops()
		c.checkOffsets()
	}

	c.checkAvailability()
	c.checkDelivery()
	return c.report
}

// checker has the indexes of one history. Maps are only looked up, so that reports are deterministic.
type checker struct {
	*history.History
	hazards  []hazard
	ops      []*history.Op // by Start
	groups   []*group
	brokers  map[string]*broker // by address
	messages []*message         // by their first send
	byID     map[int64]*message
	report   Report
	reported map[Kind]int
}

// group is the brokers of one broker name.
type group struct {
	name    string
	brokers []*broker
	master  *broker         // at the end; nil unless there was exactly one, and it could be read
	faults  []history.Fault // by Start: those that can disturb its replication or its roles
	states  []history.SyncState
}

// broker is a broker, with what it held at the end.
type broker struct {
	history.Node
	group  *group
	faults []history.Fault  // by Start: those of its process and its machine
	final  *history.Replica // nil if it could not be read
	log    map[position]int64
	copies map[int64][]position // by message id
}

type position struct {
	queue  history.Queue
	offset int64
}

func positionOf(m history.Message) position { return position{m.Queue, m.Offset} }

func (p position) String() string { return fmt.Sprintf("%v@%d", p.queue, p.offset) }

// message is all that the clients did with one message.
type message struct {
	history.Message              // as in ack, or else as first sent
	sent            history.Time // the start of the first send
	attempts        int          // sends that may have stored it
	ack             *history.Op  // the first send that was acknowledged
	commit          *history.Op  // the first commit, whatever its outcome: a check repeats it
	rolledBack      bool
	reads           []read // by Start
}

// read is a message in the response to a pull or a pop.
type read struct {
	history.Message
	op *history.Op
}

// isDirect reports whether the send itself puts the message into its queue.
func (m *message) isDirect() bool { return m.Due == 0 && !m.Transactional }

func newChecker(h *history.History) *checker {
	c := &checker{
		History:  h,
		hazards:  hazardsOf(&h.Config),
		brokers:  map[string]*broker{},
		byID:     map[int64]*message{},
		report:   Report{Excused: map[Excuse]int{}, Recommended: h.Config.IsRecommended()},
		reported: map[Kind]int{},
	}

	c.indexBrokers()
	c.indexFaults()
	c.indexOps()
	return c
}

func (c *checker) indexBrokers() {
	for _, n := range c.Config.Nodes {
		if n.Broker == "" {
			continue
		}

		i := slices.IndexFunc(c.groups, func(g *group) bool { return g.name == n.Broker })
		if i < 0 {
			i = len(c.groups)
			c.groups = append(c.groups, &group{name: n.Broker})
		}

		b := &broker{Node: n, group: c.groups[i], log: map[position]int64{}, copies: map[int64][]position{}}
		c.brokers[n.Addr], b.group.brokers = b, append(b.group.brokers, b)
	}

	for i, r := range c.Replicas {
		b := c.brokers[r.Addr]
		if r.Error == "" {
			b.final = &c.Replicas[i]
		}
		for _, m := range r.Messages {
			b.log[positionOf(m)] = m.ID
			b.copies[m.ID] = append(b.copies[m.ID], positionOf(m))
		}
	}

	for _, g := range c.groups {
		masters := filter(g.brokers, func(b *broker) bool { return b.final != nil && b.final.Master })
		if len(masters) == 1 {
			g.master = masters[0]
		}
		g.states = filter(c.SyncStates, func(s history.SyncState) bool { return s.Broker == g.name })
	}
}

func (c *checker) indexFaults() {
	faults := slices.Clone(c.Faults)
	slices.SortStableFunc(faults, func(a, b history.Fault) int { return cmp.Compare(a.Start, b.Start) })

	for _, g := range c.groups {
		g.faults = filter(faults, func(f history.Fault) bool {
			hit := filter(c.Config.Nodes, func(n history.Node) bool {
				return (n.Broker == g.name || n.Broker == "") && slices.Contains(f.Nodes, n.Name)
			})
			return len(hit) > 1 || (len(hit) == 1 && !isNetworkFault(f))
		})

		for _, b := range g.brokers {
			b.faults = filter(faults, func(f history.Fault) bool { return slices.Contains(f.Nodes, b.Name) && !isNetworkFault(f) })
		}
	}
}

func (c *checker) indexOps() {
	for i := range c.Ops {
		c.ops = append(c.ops, &c.Ops[i])
	}

	slices.SortStableFunc(c.ops, func(a, b *history.Op) int { return cmp.Compare(a.Start, b.Start) })

	for op, sent := range c.each(history.Send) {
		m := c.byID[sent.ID]
		if m == nil {
			m = &message{Message: sent, sent: op.Start}
			c.byID[m.ID] = m
			c.messages = append(c.messages, m)
		}

		if op.Outcome != history.Fail || c.mayOutliveFailure(op) {
			m.attempts++
		}
		if op.Outcome == history.OK && m.ack == nil {
			m.Message = sent
			m.ack = op
		}
	}

	for op, seen := range c.each(history.Commit, history.Rollback, history.Pull, history.Pop) {
		switch m := c.byID[seen.ID]; {
		case m == nil || seen.Corrupt: // checkReads reports it
		case op.Kind == history.Commit:
			m.commit = cmp.Or(m.commit, op)
		case op.Kind == history.Rollback:
			m.rolledBack = true
		default:
			m.reads = append(m.reads, read{seen, op})
		}
	}
}

// each yields the messages of the operations of some kinds, in the order of their start.
func (c *checker) each(kinds ...history.OpKind) iter.Seq2[*history.Op, history.Message] {
	return func(yield func(*history.Op, history.Message) bool) {
		for _, op := range c.ops {
			if !slices.Contains(kinds, op.Kind) {
				continue
			}
			for _, m := range op.Messages {
				if !yield(op, m) {
					return
				}
			}
		}
	}
}

// anomaly counts an anomaly if it is excused, and otherwise reports it.
func (c *checker) anomaly(kind Kind, excuse Rule, format string, args ...any) {
	if excuse != "" && !c.Config.IsRecommended() {
		c.report.Excused[Excuse(fmt.Sprintf("%s by %q", kind, excuse))]++
	} else {
		c.reported[kind]++
		if c.reported[kind] <= maxPerKind {
			c.report.Violations = append(c.report.Violations, Violation{kind, fmt.Sprintf(format, args...)})
		}
	}
}

// describe names an operation so that it can be found in the timeline.
func (c *checker) describe(op *history.Op) string {
	text := fmt.Sprintf("%s of %s at %.3f", op.Kind, op.Client, op.Start.Seconds())
	if b := c.brokers[op.Addr]; b != nil {
		text += " on " + b.Name
	}
	return text
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}
