package ledger

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// subscriber is a party that should receive each message exactly once: a consumer group, or one member of a broadcast
// group.
//
// Invariants:
//   - queues and queueTable have the same queues, and a queue is never removed.
//   - During an import, workers change only queues, queueTable, heldBack and waits, and do so under a lock. A run
//     without producers also changes consumption, but has a single worker.
type subscriber struct {
	sync.Mutex // held while a queue is added

	groupName string
	topic     string
	member    int64 // index in a broadcast group; otherwise -1

	// filterUnknown means that only the broker can evaluate the filter, so nothing is known to be missing.
	filterUnknown bool
	// contiguous means that every offset of the queues should be received.
	contiguous bool
	// hasNoPosition means that progress in a queue says nothing about earlier messages. A POP group gets a message that
	// was popped and not acked again later, however far it has advanced. A group with members outside the run does not
	// see what those have received.
	hasNoPosition bool
	// consumedAll means that no lag was left when the run ended. The brokers do not know the lag of a broadcast member, so
	// there it means only that no message had been delivered for a while.
	consumedAll bool
	// away means that the plan kept the subscriber from consuming when the run ended.
	away bool
	// maxReconsume is as in Group.
	maxReconsume int

	queues      []*queueState
	consumption consumption // only in a run without producers

	// The fields above are saved in the file. The fields below exist only during a run.

	index         int    // of state.subscribers
	group         int    // index of Config.Groups
	name          string // as displayName returns it
	filter        tagFilter
	match         func(tag string, properties []driver.Property) bool // see Group
	invisibleTime time.Duration                                       // see Group
	queueTable    queueTable[queueState]

	timesProcessing bool // see Group
	isOrderly       bool // see Group

	heldBack heldBack
	waits    waitState

	event          int64 // number of the last event, such as a rebalance or a rewind; the first one is 1
	rebalanceUntil int64 // Unix nanoseconds until which queues may still be reassigned
	reviveUntil    int64 // Unix nanoseconds until which messages popped before the last event may be revived
	crashedUntil   int64 // the same for the messages that crashed members had popped
	pendingRewind  int64 // event of a rewind whose target is not known yet, or 0
	hasSkipped     bool  // some rewind went forward
}

// newSubscribers returns the subscribers of all groups, and the indices of each group's subscribers among them.
func newSubscribers(groups []Group) (subscribers []*subscriber, byGroup [][]int) {
	byGroup = make([][]int, len(groups))
	for i := range groups {
		for member := range max(1, groups[i].Members) {
			subscriber := newSubscriber(&groups[i], member)
			subscriber.index = len(subscribers)
			subscriber.group = i

			subscribers = append(subscribers, subscriber)
			byGroup[i] = append(byGroup[i], subscriber.index)
		}
	}

	return subscribers, byGroup
}

func newSubscriber(group *Group, member int) *subscriber {
	s := &subscriber{
		groupName:     group.Name,
		topic:         group.Topic,
		member:        -1,
		filterUnknown: group.SQL != "" && group.Match == nil,
		match:         group.Match,
		invisibleTime: group.InvisibleTime,
		heldBack:      heldBack{byStep: map[int64]int64{}},
		waits:         waitState{notDue: map[int64][]followedMessage{}},

		timesProcessing: group.TimesProcessing,
		maxReconsume:    group.MaxReconsume,
		isOrderly:       group.Orderly,
	}

	if group.Members > 0 {
		s.member = int64(member)
	} else {
		s.hasNoPosition = s.isPOP()
	}
	s.name = s.displayName()

	if group.SQL == "" {
		s.filter = workloads.SelectedTags(group.Tags)
	}

	selectsAll := group.SQL == "" && s.filter == nil
	s.contiguous = selectsAll && !s.isPOP() && !group.MaySkip
	return s
}

// displayName returns the group's name, with the member for a broadcast group: "fanout/2".
func (s *subscriber) displayName() string {
	if s.member < 0 {
		return s.groupName
	}
	return fmt.Sprintf("%s/%d", s.groupName, s.member)
}

func (s *subscriber) isPOP() bool { return s.invisibleTime > 0 }

func (s *subscriber) isBroadcast() bool { return s.member >= 0 }

// hasFilter reports whether the subscriber has a filter that the ledger can evaluate.
func (s *subscriber) hasFilter() bool { return s.filter != nil || s.match != nil }

// selectsAll reports whether the subscriber should receive every message of its topic.
func (s *subscriber) selectsAll() bool { return !s.hasFilter() && !s.filterUnknown }

// selectsMessage reports whether the subscriber's filter selects a message or, if that is a batch, its item i.
func (s *subscriber) selectsMessage(message *driver.Message, i int) bool {
	tag, properties := message.Tag, message.Properties
	if len(message.Batch) > 0 {
		tag = message.Batch[i].Tag
		properties = message.Batch[i].Properties
	}

	if s.match != nil {
		return s.match(tag, properties)
	}
	return s.filter.matches(tag)
}

// messagesPerKey returns how many messages of a key the subscriber receives, or 0 if unknown.
func (s *subscriber) messagesPerKey(producer *Producer) int {
	switch {
	case producer.MessagesPerKey == 1:
		return 1
	case s.filterUnknown || s.match != nil:
		return 0
	case s.filter == nil:
		return producer.MessagesPerKey
	}

	selected := 0
	for _, tag := range producer.Steps {
		if s.filter.matches(tag) {
			selected++
		}
	}

	return selected
}

// tagFilter is a TAG subscription expression; nil matches everything.
type tagFilter []string

func (f tagFilter) matches(tag string) bool {
	return f == nil || slices.Contains(f, tag)
}
