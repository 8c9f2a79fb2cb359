package driver

import (
	"context"
	"time"

	"rmqbench/internal/i18n"
)

// Admin is administrative access to a target. Beyond Close it implements any subset of the small
// interfaces in this file; each says what a run does without it. A plain workload needs none of them,
// and runs with a nil Admin. All methods must be safe for concurrent use.
type Admin interface{ Close() error }

// Pinger checks that a target is up. Without it, a run begins at once.
type Pinger interface {
	// Ping returns nil if all masters respond. The error is ErrNoBroker if none has registered yet, and
	// ErrUnauthenticated if access control rejects this client.
	Ping(ctx context.Context) error
}

// Provisioner creates and deletes topics and consumer groups. Without it, they must exist already.
type Provisioner interface {
	// CreateTopics creates topics on every master and returns when the routes have them. Existing topics are left
	// unchanged. accepts is the type of their messages, or "" for the target's default. After an error, created has
	// the topics that some brokers may have created.
	CreateTopics(ctx context.Context, topics []string, queues int, accepts MessageType) (created []string, err error)
	DeleteTopic(ctx context.Context, topic string) error
	CreateGroup(ctx context.Context, g GroupConfig) (exists bool, err error)
	DeleteGroup(ctx context.Context, group string) error
}

// PullReleaser ends the long polls that brokers still hold for consumers that have stopped. Such a pull would create
// its group again after the deletion. Without a PullReleaser, groups are deleted at once.
type PullReleaser interface {
	// ReleasePulls ends the pulls on the given topics, and on the retry topics of groups. A pull that filters ends only
	// if it accepts one of its topic's tags. ReleasePulls sends messages, so the caller must be about to delete all
	// these topics and groups.
	ReleasePulls(ctx context.Context, tagsByTopic map[string][]string, groups []string) error
}

// Inventory finds what runs that were killed have left on a target. A run holds a lease there for as long as its
// process lives, so that other machines can tell it from a dead one. Without an Inventory, leftovers go unnoticed.
type Inventory interface {
	Provisioner
	// Names returns the sorted names of all topics and consumer groups.
	Names(ctx context.Context) (topics, groups []string, err error)
	// HoldLease takes a lease, and renews it every LeaseInterval until release is called or the process ends. In the
	// latter case, a consumer group with its name stays behind.
	HoldLease(ctx context.Context, name string) (release func(context.Context) error)
	// IsLeased reports whether any process holds a lease. It returns an error if that is not certain.
	IsLeased(ctx context.Context, name string) (bool, error)
}

// LeaseInterval is how often a lease is renewed, and so how long a broker that has restarted may not know it.
const LeaseInterval = time.Second

// BrokerLister reports where topics are. Without it, a threshold on an unknown broker fails only after the run.
type BrokerLister interface {
	// Brokers returns the names of the brokers that have queues of topic.
	Brokers(ctx context.Context, topic string) ([]string, error)
}

// RouteReader reads routes as any client may. Without it, changes of master and of route are not recorded.
type RouteReader interface {
	// Masters returns, by broker name, the address of each master that has writable queues of topic.
	Masters(ctx context.Context, topic string) (map[string]string, error)
}

// LagReader reports consumer lag. Without it, a run cannot prove that a group has moved past a message.
type LagReader interface {
	// Lag returns how many messages of one or more topics the group has not yet committed, or -1 if the target cannot tell.
	Lag(ctx context.Context, group string, topics ...string) (int64, error)
}

// QueueLagReader is a LagReader that also reports the lag of each queue, at no further cost.
type QueueLagReader interface {
	QueueLags(ctx context.Context, group, topic string) (map[Queue]int64, error)
}

// PositionReader reports offsets. Without it, offsets that retention has deleted count as skipped.
type PositionReader interface {
	// Positions returns the position of the group in each queue of topic. For the group "", only Min and Max are valid.
	Positions(ctx context.Context, group, topic string) (map[Queue]Position, error)
}

// Rewinder resets the offsets of consumer groups. A plan with rewind events needs it.
type Rewinder interface {
	PositionReader
	// Rewind resets the group's offsets and returns the new offset of each queue; after an error, of the queues that
	// were reset before it. online says that the group has running members, which the broker then notifies.
	Rewind(ctx context.Context, group, topic string, to Place, online bool) (map[Queue]int64, error)
	// Stored returns the store time of the message at an offset, in whole milliseconds of the broker's
	// clock. found is false if there is no such message.
	Stored(ctx context.Context, topic string, q Queue, offset int64) (at time.Time, found bool, err error)
}

// TopicReader reads whole topics. Without it or a GroupClient, a run cannot read its messages back.
type TopicReader interface {
	PositionReader
	// Messages calls f for every message of topic that the masters had stored at the time of the call. It waits for the
	// messages that are not readable yet, or returns an error, because a message that it leaves out counts as lost.
	Messages(ctx context.Context, topic string, f func(*Received)) error
}

// TailReader is a TopicReader that can leave out what a topic held before the run. Without it, a run that tests an
// application reads the application's topics from their beginning.
type TailReader interface {
	// MessagesFrom is Messages for the offsets from those in from. It reads all of a queue that from lacks.
	MessagesFrom(ctx context.Context, topic string, from map[Queue]int64, f func(*Received)) error
}

// HeldReader reads the messages that the brokers are still to deliver. Without it, a delayed message, a transaction, a
// retry or a message for a POP group that is missing may always be merely late.
type HeldReader interface {
	// HeldMessages calls f for every message that the brokers' own progress has not passed. group is the consumer group
	// for which the message waits, or "" if it is on its way to its topic. f may get further messages, and some twice.
	// A message that is left out, and is not in its destination afterwards, counts as lost. If a broker does not show
	// its progress, HeldMessages must therefore return an error.
	HeldMessages(ctx context.Context, query HeldQuery, f func(group string, m *Received)) error
}

// HeldQuery says which messages a HeldReader must not leave out.
type HeldQuery struct {
	Since  time.Time // they were sent after this time of this machine's clock
	Topics []string  // to which they were sent
	Groups []HeldGroup
}

// HeldGroup is a consumer group whose members have left.
type HeldGroup struct {
	Name   string
	Topics []string
	Pops   bool
}

// QueueProber writes to single queues, and reads from them. Without it, the probe after the load tests only whether each
// broker accepts sends.
type QueueProber interface {
	// WritableQueues returns the queues of topic to which producers may send.
	WritableQueues(ctx context.Context, topic string) ([]Queue, error)
	// SendToQueue sends a plain message to a queue, without retries. If it is acknowledged, readBack tries once to read it from
	// there. readBack waits only while the broker reports that it has not made all stored messages readable.
	SendToQueue(ctx context.Context, topic string, q Queue, key, body string) (readBack func(context.Context) error, err error)
}

// DeadLetterReader reads dead letter queues. Without it, the dead letters of a run count as not
// consumed.
type DeadLetterReader interface {
	// DeadLetters calls f for every message in the group's dead letter queue.
	DeadLetters(ctx context.Context, group string, f func(*Received)) error
}

// ClockReader measures clock skew. Without it, the target's clocks are assumed to match ours.
type ClockReader interface {
	// Clocks compares the clock of each master with this machine's, in the order of the masters' names.
	// After an error it still returns the clocks that it could compare. The error wraps errors.ErrUnsupported
	// if a master responds, but does not show its clock.
	Clocks(ctx context.Context) ([]Clock, error)
}

// ReplicationReader reports replication lag. Without it, that is not measured.
type ReplicationReader interface {
	// Slaves returns, by broker name, the slave that is furthest behind. Brokers without a slave are omitted.
	Slaves(ctx context.Context) (map[string]Slave, error)
}

// Prober observes from outside how a cluster recovers. Without it, only the gaps of the load's clients are
// measured. Each method sends one request, without retries or caching.
type Prober interface {
	// Master returns the address of a broker's master in the route of topic, or "" if it has none.
	Master(ctx context.Context, topic, broker string) (string, error)
	// Leader returns the address of the leading controller as one controller knows it, or "".
	Leader(ctx context.Context, controller string) (string, error)
	// Replicas queries the leading controller for a broker's replicas. The error is ErrNotLeader if this
	// controller is not the leader.
	Replicas(ctx context.Context, controller, broker string) (Replicas, error)
	// Deliver sends one small message to the broker at addr over a new connection. It returns nil if
	// the outcome is Acked.
	Deliver(ctx context.Context, addr, topic, broker string) error
	// Newest returns how many messages a consumer can read from the first queue of a topic at addr.
	// Brokers that wait for their replicas make a message readable later than they acknowledge it.
	Newest(ctx context.Context, addr, topic, broker string) (int64, error)
	// StandIn returns the replica to which the route of topic leads consumers while a broker has no writable master, and
	// otherwise "". isActingMaster says that the route lists it as the master, so that it also gets locks and pops.
	StandIn(ctx context.Context, topic, broker string) (addr string, isActingMaster bool, err error)
	// Pull pulls from the first queue of a topic at addr. It returns nil if that replica serves consumers.
	Pull(ctx context.Context, addr, topic, broker string) error
	// HasTopic reports whether the broker at addr, master or slave, knows a topic.
	HasTopic(ctx context.Context, addr, topic string) (bool, error)
}

// Errors of an Admin. An error that wraps one of access control has the broker's own message.
var (
	// ErrNoBroker means that the name server responds but knows no master yet. A broker registers within
	// seconds of its start, and then every thirty seconds.
	ErrNoBroker = i18n.Errorf("the name server knows no master")
	// ErrNotLeader means that a controller cannot respond because it is not the leader.
	ErrNotLeader = i18n.Errorf("the controller is not the leader")
	// ErrUnauthenticated means that the access key is missing or unknown, or the secret key is wrong.
	ErrUnauthenticated = i18n.Errorf("authentication failed")
	// ErrForbidden means that the user is authenticated but lacks a permission.
	ErrForbidden = i18n.Errorf("permission denied by access control")
)

// Queue names one queue of a topic.
type Queue struct {
	Broker string
	ID     int32
}

// Position is the position of a group in a queue.
type Position struct {
	Min, Max  int64 // the offsets of the messages in the queue: Min ≤ offset < Max
	Committed int64 // -1: nothing yet
}

// Lag returns how many of the queue's messages the group has not committed.
func (p Position) Lag() int64 { return max(0, p.Max-max(p.Min, p.Committed)) }

// Place is the target of a rewind: a time, or an offset in each queue (-1 for the end).
type Place struct {
	At     time.Time // the first message stored at this time or later
	Offset int64     // when At is zero
}

// GroupConfig has the settings of a new consumer group.
type GroupConfig struct {
	Name      string
	RetryMax  int  // retries before a message goes to the dead letter queue
	Broadcast bool // may be consumed by broadcasting
	Orderly   bool
	// The group's subscription, as in ConsumerConfig. A system with a queue for each group keeps messages only from
	// the time when that queue is bound to the topics.
	Topics    []string
	Tags, SQL string
}

// Slave says how far a slave has copied its master's log, in bytes.
type Slave struct {
	Confirmed int64 // the slave has confirmed everything up to this offset
	Behind    int64 // bytes from there to the end of the master's log
}

// Clock says how far a clock is ahead of this machine's, and how wrong that may be.
type Clock struct{ Ahead, Uncertain time.Duration }

// Replicas is what a controller knows about the replicas of a broker.
type Replicas struct {
	Master string // its address; "" if there is none
	All    []Replica
}

// Replica is one replica of a broker.
type Replica struct {
	Address string
	Alive   bool // the controller receives its heartbeats
	InSync  bool // it has all acknowledged messages, and may become master
}

// Alive reports whether the controller regards the replica at addr as alive.
func (r *Replicas) Alive(addr string) bool {
	for _, one := range r.All {
		if one.Address == addr {
			return one.Alive
		}
	}
	return false
}
