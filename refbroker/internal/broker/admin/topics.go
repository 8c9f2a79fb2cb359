package admin

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// updateTopic handles UPDATE_AND_CREATE_TOPIC. It responds when the name servers know the
// topic, unless they cannot be reached.
func (p *Processor) updateTopic(r *remoting.Request, h *protocol.CreateTopicRequestHeader) {
	c, ok := p.topicConfigOf(r, h)
	if !ok || r.FailOn(p.Topics.Admit(nil, c)) {
		return
	}
	p.Topics.Update(c)
	p.Log.Info("topic updated", "topic", meta.DescribeTopic(&c), "by", r.Conn.Remote())
	p.Registrar.Await(RouteWait)
	r.Reply(r.Response())
}

// topicConfigOf returns the topic that h describes. If the topic is not valid, topicConfigOf responds with an error and returns
// false.
func (p *Processor) topicConfigOf(r *remoting.Request, h *protocol.CreateTopicRequestHeader) (protocol.TopicConfig, bool) {
	c := protocol.NewTopicConfig(h.Topic)
	c.ReadQueueNums = h.ReadQueueNums
	c.WriteQueueNums = h.WriteQueueNums
	c.Perm = h.Perm
	c.TopicSysFlag = h.TopicSysFlag
	c.TopicFilterType = h.TopicFilterType
	c.Order = h.Order
	c.Attributes = attributeChanges(h.Attributes.Or(""))

	// Java's name servers cannot read other types.
	if c.TopicFilterType != protocol.SingleTag && c.TopicFilterType != protocol.MultiTag {
		r.Error(protocol.RespSystemError, "topicFilterType = ["+c.TopicFilterType+"] value invalid")
		return c, false
	}
	if code, remark := p.checkTopic(&c); code != protocol.RespSuccess {
		r.Error(code, remark)
		return c, false
	}

	ok := !r.FailOn(p.alterTopicAttributes(&c))
	return c, ok
}

// RouteWait limits how long an admin request waits for the name servers to learn of its change.
const RouteWait = 3 * time.Second

// checkTopic returns the code and the reason if a topic cannot be created or changed as requested. c.Attributes still holds the
// requested changes ("+key" or "-key").
func (p *Processor) checkTopic(c *protocol.TopicConfig) (protocol.ResponseCode, string) {
	if remark := meta.TopicNameRemark(c.TopicName); remark != "" {
		return protocol.RespInvalidParameter, remark
	}
	if p.Config.Get().ValidateSystemTopic && p.Topics.IsSystem(c.TopicName) {
		return protocol.RespInvalidParameter, "The topic[" + c.TopicName + "] is conflict with system topic."
	}
	if meta.LMQTopic(c.TopicName, p.Config.Get()) != nil {
		return protocol.RespInvalidParameter, "the topic[" + c.TopicName + "] is a light message queue, which has no settings"
	}
	if c.ReadQueueNums < 0 || c.WriteQueueNums < 0 || c.Perm < 0 {
		return protocol.RespInvalidParameter, fmt.Sprintf("the topic[%s] has a negative setting: %s", c.TopicName,
			meta.DescribeTopic(c))
	}
	if n := max(c.ReadQueueNums, c.WriteQueueNums); n > MaxQueues {
		return protocol.RespInvalidParameter, fmt.Sprintf("the topic[%s] would have %d queues, want %d at most",
			c.TopicName, n, MaxQueues)
	}
	if c.Attributes["+message.type"] == "MIXED" && !p.Config.Get().EnableMixedMessageType {
		return protocol.RespInvalidParameter, "MIXED message type is not supported."
	}

	return protocol.RespSuccess, ""
}

// MaxQueues limits the queues of a topic on one broker, because some responses have an entry for each.
const MaxQueues = 1 << 16

// alterTopicAttributes applies the changes in c.Attributes to the topic's current attributes, and stores the result in
// c.Attributes.
func (p *Processor) alterTopicAttributes(c *protocol.TopicConfig) (err error) {
	if old := p.Topics.Get(c.TopicName); old != nil {
		c.Attributes, err = alterAttributes(topicAttributes, old.Attributes, c.Attributes, true)
	} else {
		c.Attributes, err = alterAttributes(topicAttributes, nil, c.Attributes, false)
	}
	return err
}

// updateTopicList handles UPDATE_AND_CREATE_TOPIC_LIST. Unlike Java's handler, it does not drop the whole list if one topic is
// unchanged.
func (p *Processor) updateTopicList(r *remoting.Request, body *protocol.TopicConfigList) {
	for i := range body.TopicConfigList {
		if code, remark := p.checkTopic(&body.TopicConfigList[i]); code != protocol.RespSuccess {
			r.Error(code, remark)
			return
		}
	}

	for i := range body.TopicConfigList {
		if r.FailOn(p.alterTopicAttributes(&body.TopicConfigList[i])) {
			return
		}
	}

	if r.FailOn(p.Topics.Admit(nil, body.TopicConfigList...)) {
		return
	}

	p.Topics.Update(body.TopicConfigList...)
	p.Registrar.Await(RouteWait)
	r.Reply(r.Response())
}

// deleteTopic handles DELETE_TOPIC_IN_BROKER. It succeeds if there is no such topic, because Java's mqadmin sends the request to
// all masters of a cluster and stops at the first error. deleteGroup tolerates a missing group for the same reason.
func (p *Processor) deleteTopic(r *remoting.Request, h *protocol.TopicRequestHeader) {
	name := h.Topic
	switch {
	case protocol.IsBlank(name):
		r.Error(protocol.RespInvalidParameter, "The specified topic is blank.")
		return
	case p.Config.Get().ValidateSystemTopic && p.Topics.IsSystem(name):
		r.Error(protocol.RespInvalidParameter, "The topic["+name+"] is conflict with system topic.")
		return
	}

	names := []string{name}
	if p.Config.Get().ClearPopRetryTopics {
		for _, group := range p.Offsets.GroupsOf(name) { // the retry topics for pops
			names = append(names, protocol.PopTopic(protocol.PopRetryV2, name, group))
			retry := protocol.PopTopic(protocol.PopRetryV1, name, group)
			if !p.sharesRetryTopic(protocol.TopicGroup{Topic: name, Group: group}) {
				names = append(names, retry)
			} else if p.Topics.Get(retry) != nil { // other groups still use the topic; this group skips its messages
				p.Offsets.Commit(protocol.TopicGroup{Topic: retry, Group: group}, 0, p.Store.MaxOffset(retry, 0))
			}
		}
	}

	for batch := p.deletions.add(deletion{r, names}); len(batch) > 0; batch = p.deletions.next() {
		p.deleteBatch(batch)
	}
}

// deletion is a request to delete a topic, which comes first in names, and its retry topics.
type deletion struct {
	r     *remoting.Request
	names []string
}

// deletionQueue collects the deletions that arrive while a worker is processing earlier deletions. Batching matters because
// saving the topic table once for each of 10,000 topics would take minutes. Queued deletions do not occupy a thread, so a batch
// can be larger than the pool.
type deletionQueue struct {
	mu      sync.Mutex
	waiting []deletion
	busy    bool
}

// add enqueues d if a worker is active. Otherwise the caller becomes the worker: add returns d as the first batch, and the caller
// must then call next until next returns an empty batch.
func (q *deletionQueue) add(d deletion) []deletion {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy {
		q.waiting = append(q.waiting, d)
		return nil
	}
	q.busy = true
	return []deletion{d}
}

func (q *deletionQueue) next() (batch []deletion) {
	q.mu.Lock()
	defer q.mu.Unlock()

	batch = q.waiting
	q.waiting = nil
	q.busy = len(batch) > 0
	return batch
}

// deleteBatch deletes topics with their queues and offsets, and responds to the requests.
func (p *Processor) deleteBatch(batch []deletion) {
	var names []string
	for _, d := range batch {
		names = append(names, d.names...)
	}

	removed := p.Topics.Remove(names...)
	p.Registrar.DeleteRoutes(names)

	for _, d := range batch {
		var failed error
		for _, name := range d.names {
			if removed[name] {
				delete(removed, name)
				failed = errors.Join(failed, p.dropTopicData(name))
			}
		}

		if failed != nil {
			d.r.Error(protocol.RespSystemError, "the topic is deleted, but its queues are not: "+failed.Error())
			continue
		}

		p.Log.Info("topic deleted", "topic", d.names[0], "by", d.r.Conn.Remote())
		d.r.Reply(d.r.Response())
	}
}

// dropTopicData deletes the queues and offsets of a topic.
func (p *Processor) dropTopicData(name string) error {
	ofTopic := func(k protocol.TopicGroup) bool { return k.Topic == name }
	p.Pop.DropQueues(ofTopic)
	p.Offsets.DropTopic(name, p.resettableGroups(name))
	p.Pop.DropOrderInfo(ofTopic)
	if p.Config.Get().AutoDeleteUnusedStats {
		p.Stats.Drop(ofTopic)
	}
	return p.Store.DeleteTopic(name)
}

// allTopics handles GET_ALL_TOPIC_CONFIG.
func (p *Processor) allTopics(r *remoting.Request, h *protocol.GetAllTopicConfigRequestHeader) {
	if p.Topics.IsLost() && (p.Config.Get().EnableControllerMode || p.Store.MaxPhysical() > 0) {
		// Other replicas would delete the topics that are not listed, or would treat this table as complete.
		r.Error(protocol.RespSystemError, "this broker has lost topics.json, and has not copied it from another replica yet")
		return
	}

	// Read the mappings before the topics. A slave applies each version of the mappings only once, and must already have their
	// topics at that time.
	mappings, mappingVersion := p.Topics.Mappings()
	all, version := p.Topics.Snapshot()
	page := meta.Page(*h, version, all)
	maps.DeleteFunc(mappings, func(name string, _ protocol.TopicQueueMappingDetail) bool {
		_, has := page[name]
		return !has
	})

	resp := r.Response()
	if h.Seq.Set {
		resp.Header = &protocol.GetAllTopicConfigResponseHeader{TotalNum: int32(len(all))}
	}

	r.Reply(resp.WithJSON(&protocol.TopicConfigTable{
		DataVersion:                version,
		TopicConfigTable:           page,
		MappingDataVersion:         &mappingVersion,
		TopicQueueMappingDetailMap: mappings,
	}))
}

// topicConfig handles GET_TOPIC_CONFIG.
func (p *Processor) topicConfig(r *remoting.Request, h *protocol.GetTopicConfigRequestHeader) {
	t := p.Topics.Get(h.Topic)
	if t == nil {
		r.Error(protocol.RespTopicNotExist, "No topic in this broker. topic: "+h.Topic)
		return
	}

	resp := protocol.TopicConfigAndMapping{TopicConfig: t.TopicConfig}
	if t.Mapping != nil && h.Logical {
		resp.MappingDetail = &t.Mapping.Mapping
	}

	r.ReplyJSON(&resp)
}

// systemTopicList handles GET_SYSTEM_TOPIC_LIST_FROM_BROKER.
func (p *Processor) systemTopicList(r *remoting.Request) {
	r.ReplyJSON(&protocol.TopicList{TopicList: p.Topics.SystemTopics()})
}

// updateStaticTopic handles UPDATE_AND_CREATE_STATIC_TOPIC. It responds after all messages sent under the old mapping are
// dispatched, so a consumer that reaches the end of a part has seen all messages of that part.
func (p *Processor) updateStaticTopic(r *remoting.Request, h *protocol.CreateTopicRequestHeader) {
	c, ok := p.topicConfigOf(r, h)
	if !ok {
		return
	}

	var next statictopic.Mapping
	err := protocol.UnmarshalRequest(r.Body, &next)
	if err == nil && (next.Topic != c.TopicName || next.BrokerName != p.Config.Get().BrokerName) {
		err = fmt.Errorf("the mapping is of topic %s on broker %s, want %s on %s",
			next.Topic, next.BrokerName, c.TopicName, p.Config.Get().BrokerName)
	}
	if err == nil {
		err = p.Topics.Admit(&next, c)
	}

	var old *meta.Mapping
	if err == nil {
		old, err = p.Topics.SetMapping(c, &next, h.Force.Value)
	}
	if r.FailOn(err) {
		return
	}

	p.Log.Info("static topic updated", "topic", meta.DescribeTopic(&c), "epoch", next.Epoch, "by", r.Conn.Remote())
	p.Registrar.Await(RouteWait)
	if old != nil && !p.AwaitDispatch(old) {
		p.Log.Warn("messages of a static topic are not in their queues yet: "+
			"consumers may miss them if their queue has moved", "topic", c.TopicName)
	}

	p.Pull.WakeTopic(c.TopicName) // held pulls must find the new leaders
	r.Reply(r.Response())
}

// dispatchTimeout limits AwaitDispatch.
const dispatchTimeout = 3 * time.Second

// AwaitDispatch waits until all messages sent under an old mapping are in their consume queues. It returns
// false on timeout.
func (p *Processor) AwaitDispatch(old *meta.Mapping) bool {
	deadline := time.Now().Add(dispatchTimeout)
	for end := int64(-1); ; time.Sleep(time.Millisecond) {
		if end < 0 && old.PendingSends() == 0 {
			end = p.Store.MaxPhysical()
		}
		if end >= 0 && p.Store.Stats().Dispatched >= end {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
	}
}

// sharesRetryTopic reports whether the POP retry topic of a group and topic has the same name as
// the retry topic of another group that exists.
func (p *Processor) sharesRetryTopic(k protocol.TopicGroup) bool {
	name := k.Group + "_" + k.Topic
	for i := range len(name) {
		if name[i] == '_' && i != len(k.Group) && p.Groups.Get(name[:i]) != nil && p.Topics.Get(name[i+1:]) != nil {
			return true
		}
	}

	// A send-back retry topic of that name counts only if its group has an offset there, because any send to the topic creates
	// the group.
	return p.Offsets.Query(protocol.TopicGroup{Topic: meta.RetryTopic(name), Group: name}, 0) >= 0
}
