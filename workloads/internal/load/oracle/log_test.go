package oracle

import (
	"cmp"
	"fmt"
	"time"
)

// history is the model's log of what really happened. Its times count from epoch; what has not happened is at never.
type history struct {
	messages      []*message  // in the order of their calls
	deliveries    []*delivery // likewise
	stored        []storage   // only the messages of otherSenders
	answers       []*answer   // that the service has decided to send
	members       []*membership
	rewinds       []*rewind
	faults        []*fault
	routes        []route // as they were polled
	slaveLags     []slaveLag
	fates         map[claim]string          // "destroyed" or "dead"; otherwise the target is still willing to deliver it
	skips         map[claim][]span          // from a rewind that passed over a message to one that returned to it
	passedOver    map[string]map[place]bool // by group: the offsets that are skipped in the end
	reportedLags  map[string][]int          // by subscriber
	finalLag      map[string]int            // by subscriber
	lengths       map[place]int             // of the queues in the end, by the place of offset 0
	stall         span                      // of the pacers
	unplanned     []failure
	misbehaved    bool // the target has done something that a correct one never does
	changedTopics bool // the run has asked to create or delete a topic of the service, or has sent probes to one

	measuring   time.Duration   // when the warm-up ended
	stopped     time.Duration   // when the load ended
	returned    time.Duration   // when the run did
	interrupted time.Duration   // by the user
	died        time.Duration   // a generator
	heard       []time.Duration // when that generator wrote to the coordinator
}

// epoch is when the virtual time of package synctest begins.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

type place struct {
	topic, broker string
	queue, offset int
}

// storage says where and when a message was stored.
type storage struct {
	*message
	place
	at time.Duration
}

type message struct {
	group                         *producerGroup
	origin                        *message // with which its chain began; nil unless a step has sent it
	generator, producer, sequence int
	tag, region, key              string
	bytes, priority               int
	leadsBatch                    bool // it is alone, or the first of its batch
	rollsBack, undecided          bool
	anonymous                     bool // it has no identity
	altered, destroyed            bool // by the target; destroyed applies to at least one copy

	intended, called, resent, done time.Duration
	arrived                        time.Duration // when its broker last dealt with the send
	waited                         time.Duration // from its intended time until its batch was due
	due                            time.Duration // 0 unless it is delayed
	outcome                        string        // "acked", or the name of the error
	code                           int
	broker                         string // that was tried
	triedQueue                     int
	ackedAt                        *place // if the acknowledgement named an offset
	copies                         int    // in the queues
}

// first returns the message with which the flow of m began.
func (m *message) first() *message { return cmp.Or(m.origin, m) }

// answer is a message of an application.
type answer struct {
	request *message // nil if it is no result
	value   string   // in the place of the match, or ""
	isOld   bool     // it was stored before the run
}

// messageID returns the ID that the producer of m gets with its result.
func (m *message) messageID() string { return fmt.Sprintf("ID-%d-%d", m.producer, m.sequence) }

// scheduled returns when the send of m was due.
func (m *message) scheduled() time.Duration { return m.intended + m.waited }

// claim is a message for a subscriber, which is a consumer group or a member of a broadcast group.
type claim struct {
	subscriber string
	*message
}

// delivery is a message in a call of a handler. The message is nil if the run has not sent it.
type delivery struct {
	claim
	place
	consumers         *consumerGroup
	answer            *answer // nil unless an application has sent it
	call              int     // the index in deliveries of the first message of its batch
	membership        *membership
	member            string // its name
	receiver          int    // the generator
	cause             string // why the target sent it, if it is not the first: the name of a count in the ledger
	attempt           int
	gap               int // offsets that the member reported to have passed over
	backward, corrupt bool
	failed, declined  bool
	handed, returned  time.Duration
}

func (d *delivery) succeeded() bool { return !d.failed && !d.declined }

// membership lasts from when a member is started until it is told to leave.
type membership struct {
	group string
	span
	joined, left time.Duration
}

type rewind struct {
	group   string
	at      time.Duration
	offsets map[place]int // by the place of offset 0
	exact   int
}

type fault struct {
	span
	failed bool // the run ended first
}

type route struct {
	at      time.Duration
	masters map[string]string
}

type slaveLag struct {
	at                time.Duration
	confirmed, behind int64
}

func (h *history) isSkipped(c claim) bool {
	return some(h.skips[c], func(s span) bool { return s.to == never })
}

// misplacement is added to the queue number of an acknowledgement that names the wrong place.
const misplacement = 10

// isLocated reports whether a client knows where m is stored. Otherwise it cannot tell whether a rewind has skipped m.
func (m *message) isLocated() bool { return m.ackedAt != nil && m.ackedAt.queue < misplacement }

// selects reports whether the group subscribes to m.
func (c *consumerGroup) selects(m *message) bool {
	return c.topic == m.group.topic && c.passesFilter(m)
}

func (c *consumerGroup) passesFilter(m *message) bool {
	return c.filter == "" || (c.filter == "tags" && m.tag == "red") || (c.filter != "tags" && m.region == "cn")
}

func (c *consumerGroup) subscribers() []string {
	if !c.broadcast {
		return []string{c.name}
	}
	return []string{c.name + "/0", c.name + "/1", c.name + "/2"}[:c.members]
}

func (p place) at(offset int) place {
	p.offset = offset
	return p
}
