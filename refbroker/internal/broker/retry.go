package broker

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// sendBack handles CONSUMER_SEND_MSG_BACK, for a message that a consumer could not process.
// The message is stored once more for its group and delivered later. After enough attempts
// it goes to the group's dead letter queue.
func (b *Broker) sendBack(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	call := backCall{
		b: b, r: r, group: f.String("group"), offset: f.Int64("offset"), level: int(f.Int32("delayLevel")),
		unit: f.BoolOr("unitMode", false),
	}
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if _, ok := f.Fields.Get("maxReconsumeTimes"); ok && r.Version >= versionMaxReconsume {
		call.limit, call.limited = f.Int32("maxReconsumeTimes"), true
	}
	if remark := b.fence(); remark != "" {
		r.Error(protocol.RespServiceNotAvailable, remark)
		return
	}
	if remark := b.flowControl(r); remark != "" {
		r.Error(protocol.RespSystemBusy, remark)
		return
	}
	res, code, remark := call.run()
	switch {
	case code != protocol.RespSuccess:
		r.Error(code, remark)
	case res == nil:
		r.Reply(r.Response())
	default:
		b.whenKept(res, &call)
		if !call.answered.Load() {
			time.AfterFunc(backWait, func() { call.Stored(store.FlushSlaveTimeout) })
		}
	}
}

// backWait is how long the answer waits for the replicas. Some clients give up after three
// seconds, and then the message is stored twice.
const backWait = time.Second

// Stored answers when the replicas have the message, or are too late. Even then it is in
// the log, and after an error the consumer would store it a second time. So there is an
// error only if another broker may become master without having the message.
func (c *backCall) Stored(s store.Status) {
	if c.answered.Swap(true) {
		return
	}
	if !c.b.kept(s) {
		c.r.Error(protocol.RespSystemError, store.FlushSlaveTimeout.String())
		return
	}
	c.r.Reply(c.r.Response())
}

// backCall is a message that a consumer sends back.
type backCall struct {
	b      *Broker
	r      *remoting.Request
	group  string
	offset int64
	level  int // delay level; 0: depends on the number of attempts; negative: dead letter
	unit   bool
	origin string // topic that the message was first sent to
	dead   bool   // it goes to the dead letter queue

	limit   int32 // how many attempts are allowed
	limited bool  // the client has set limit

	answered atomic.Bool
}

// run stores the message. The answer has to wait for res, unless that is nil.
func (c *backCall) run() (res *store.PutResult, code protocol.ResponseCode, remark string) {
	b, cfg := c.b, c.b.config()
	g := b.groups.find(c.group)
	if g == nil {
		return nil, protocol.RespSubscriptionGroupNotExist, b.groups.whyMissing(c.group, "subscription group not exist, "+c.group+" "+seeFAQ)
	}
	if cfg.BrokerPermission&protocol.PermWrite == 0 {
		return nil, protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] sending message is forbidden"
	}
	if g.RetryQueueNums <= 0 {
		return nil, protocol.RespSuccess, ""
	}
	if !c.limited {
		c.limit = g.RetryMaxTimes
	}
	name := retryTopic(g.GroupName)
	if !store.IsValidDirName(name) { // otherwise the message would be lost when its delay is over
		return nil, protocol.RespSystemError, fmt.Sprintf("the name of the group[%s] can be part of no topic", g.GroupName)
	}
	t, _ := b.topics.retry(g, c.keepOrder(name), unitFlag(false, c.unit))
	if t.Perm&protocol.PermWrite == 0 {
		return nil, protocol.RespNoPermission, fmt.Sprintf("the topic[%s] sending message is forbidden", name)
	}
	_, m, err := b.access.resolve(b.store, c.r, c.offset, readBy(c.group))
	if no := auth.Refusal(""); errors.As(err, &no) {
		return nil, protocol.RespNoPermission, string(no)
	}
	if errors.Is(err, store.ErrNotFound) {
		return nil, protocol.RespSystemError, fmt.Sprintf("look message by offset failed, %d", c.offset)
	}
	if err != nil {
		return nil, protocol.RespSystemError, fmt.Sprintf("look message by offset failed, %d: %v", c.offset, err)
	}
	c.rewrite(m, t, g)
	put := b.store.Append(m)
	if put.Status != store.PutOK {
		return nil, protocol.RespSystemError, put.Status.String()
	}
	b.countStored(m.Topic, &put)
	origin := offsetKey{c.origin, g.GroupName}
	b.stats.sentBack(origin)
	if c.dead {
		b.metrics.deadLetter(origin)
	}
	return &put, protocol.RespSuccess, ""
}

// keepOrder returns whether an existing retry topic is ordered.
func (c *backCall) keepOrder(name string) bool {
	t := c.b.topics.get(name)
	return t != nil && t.Order
}

// rewrite changes the original message into the one to be stored.
func (c *backCall) rewrite(m *protocol.Message, t *topic, g *protocol.SubscriptionGroupConfig) {
	props := protocol.RemoveProperty(m.Properties, protocol.PropOriginGroup) // see retryFilter
	c.origin, _ = protocol.Property(props, protocol.PropRetryTopic)
	c.origin = strings.Clone(cmp.Or(c.origin, m.Topic))
	if _, ok := protocol.Property(props, protocol.PropRetryTopic); !ok {
		props = protocol.SetProperty(props, protocol.PropRetryTopic, m.Topic)
	}
	if id, ok := protocol.Property(props, protocol.PropOriginMessageID); !ok || protocol.IsBlank(id) {
		props = protocol.SetProperty(props, protocol.PropOriginMessageID, protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset))
	}
	c.dead = m.ReconsumeTimes >= c.limit || c.level < 0
	level := c.level
	if level == 0 {
		level = 3 + int(m.ReconsumeTimes)
	}
	level = min(level, c.b.schedule.maxLevel())
	if c.dead {
		level = 0
	}
	props = protocol.RemoveProperty(props, protocol.PropWait)
	if level > 0 {
		for _, name := range replacedByDelay {
			props = protocol.RemoveProperty(props, name)
		}
	}
	text := []byte(protocol.SetProperty(props, protocol.PropDelay, strconv.Itoa(level)))
	text = protocol.AppendProperty(text, protocol.PropWait, "false")
	m.Topic, m.QueueID = t.TopicName, randomQueue(g.RetryQueueNums)
	if c.dead {
		d, _ := c.b.topics.ensure(dlqTopic(g.GroupName), 1, protocol.PermRead|protocol.PermWrite, false, 0)
		m.Topic, m.QueueID = d.TopicName, 0
	} else if level > 0 {
		text = c.b.schedule.divert(m, text, level)
	}
	m.Properties = alias(text)
	m.ReconsumeTimes = protocol.Increment(m.ReconsumeTimes)
	m.PreparedTransactionOffset = 0
	m.StoreHost = c.b.storeHost
}

// replacedByDelay are the properties that a message loses when it gets a delay level.
var replacedByDelay = []string{
	protocol.PropRealTopic, protocol.PropRealQueueID,
	protocol.PropTimerDelaySec, protocol.PropTimerDelayMs, protocol.PropTimerDeliverMs,
}
