package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// updateTopic handles UPDATE_AND_CREATE_TOPIC. It answers when the name servers know the
// topic, unless they cannot be reached.
func (ad *administration) updateTopic(r *remoting.Request) {
	c, ok := ad.topicInRequest(r)
	if !ok {
		return
	}
	if err := ad.topics.admit(nil, c); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.topics.update(c)
	ad.log.Info("topic updated", "topic", describeTopic(&c), "by", r.Conn.Remote())
	ad.names.await(adminRouteWait)
	r.Reply(r.Response())
}

// topicInRequest returns the topic in the fields of a request. If it cannot be created or
// changed like that, topicInRequest answers with an error, and ok is false.
func (ad *administration) topicInRequest(r *remoting.Request) (c protocol.TopicConfig, ok bool) {
	f := protocol.FieldReader{Fields: r.Fields}
	c = protocol.NewTopicConfig(f.String("topic"))
	c.ReadQueueNums, c.WriteQueueNums = f.Int32("readQueueNums"), f.Int32("writeQueueNums")
	c.Perm, c.TopicSysFlag = f.Int32("perm"), f.Int32Or("topicSysFlag", 0)
	c.TopicFilterType = f.StringOr("topicFilterType", protocol.SingleTag)
	c.Order = f.BoolOr("order", false)
	c.Attributes = attributeChanges(f.StringOr("attributes", ""))
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return c, false
	}
	if c.TopicFilterType != protocol.SingleTag && c.TopicFilterType != protocol.MultiTag { // Java's name servers cannot read other types
		r.Error(protocol.RespSystemError, "topicFilterType = ["+c.TopicFilterType+"] value invalid")
		return c, false
	}
	if code, remark := ad.checkTopic(&c); code != protocol.RespSuccess {
		r.Error(code, remark)
		return c, false
	}
	if err := ad.alterAttributes(&c); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return c, false
	}
	return c, true
}

// adminRouteWait is how long the answer to an administrator waits for the name servers.
const adminRouteWait = 3 * time.Second

// checkTopic returns the code and the reason if a topic cannot be created or changed as
// requested. Its attributes are still in the form of changes.
func (ad *administration) checkTopic(c *protocol.TopicConfig) (protocol.ResponseCode, string) {
	if remark := badTopicName(c.TopicName); remark != "" {
		return protocol.RespInvalidParameter, remark
	}
	if ad.config().ValidateSystemTopic && ad.topics.isSystem(c.TopicName) {
		return protocol.RespInvalidParameter, "The topic[" + c.TopicName + "] is conflict with system topic."
	}
	if lightTopic(c.TopicName, ad.config()) != nil {
		return protocol.RespInvalidParameter, "the topic[" + c.TopicName + "] is a light message queue, which has no settings"
	}
	if c.ReadQueueNums < 0 || c.WriteQueueNums < 0 || c.Perm < 0 {
		return protocol.RespInvalidParameter, fmt.Sprintf("the topic[%s] has a negative setting: %s", c.TopicName, describeTopic(c))
	}
	if n := max(c.ReadQueueNums, c.WriteQueueNums); n > mostQueues {
		return protocol.RespInvalidParameter, fmt.Sprintf("the topic[%s] would have %d queues, want %d at most", c.TopicName, n, mostQueues)
	}
	if c.Attributes["+message.type"] == "MIXED" && !ad.config().EnableMixedMessageType {
		return protocol.RespInvalidParameter, "MIXED message type is not supported."
	}
	return protocol.RespSuccess, ""
}

// mostQueues is how many queues a topic may have on a broker. There is a limit because some
// answers have an entry for each queue.
const mostQueues = 1 << 16

// topicAttributes are the attributes that topics may have, with their allowed values (nil:
// any), and whether they may be changed later.
var topicAttributes = map[string]struct {
	changeable bool
	values     []string
}{
	"queue.type":     {false, []string{"BatchCQ", "SimpleCQ"}},
	"cleanup.policy": {false, []string{"DELETE", policyCompaction}},
	"message.type":   {true, []string{"UNSPECIFIED", "NORMAL", "FIFO", "DELAY", "TRANSACTION", "MIXED"}},
	"reserve.time":   {true, nil},
}

// policyCompaction is the cleanup.policy of topics that keep the last message of each key, and in time only that.
const policyCompaction = "COMPACTION"

// attributeChanges reads changes that are written "+key=value,-key".
func attributeChanges(text string) map[string]string {
	changes := map[string]string{}
	for item := range strings.SplitSeq(text, ",") {
		if item = protocol.Trim(item); item != "" {
			key, value, _ := strings.Cut(item, "=")
			changes[key] = strings.Clone(value)
		}
	}
	return changes
}

// alterAttributes applies the changes in the attributes of c ("+key" with a value, or
// "-key") to the topic's present attributes, and puts the result into c.
func (ad *administration) alterAttributes(c *protocol.TopicConfig) error {
	now := map[string]string{}
	old := ad.topics.get(c.TopicName)
	if old != nil {
		maps.Copy(now, old.Attributes)
	}
	for change, value := range c.Attributes {
		key := strings.TrimLeft(change, "+-")
		kind, known := topicAttributes[key]
		_, adds := c.Attributes["+"+key]
		_, removes := c.Attributes["-"+key]
		_, has := now[key]
		switch {
		case !known:
			return fmt.Errorf("unsupported key: %s", key)
		case adds && removes:
			return fmt.Errorf("alter duplication key. key: %s", key)
		case removes && !has:
			return fmt.Errorf("attempt to delete a nonexistent key: %s", key)
		case old != nil && !kind.changeable:
			return fmt.Errorf("attempt to update an unchangeable attribute. key: %s", key)
		case change == "-"+key:
			delete(now, key)
		case change != "+"+key:
			return fmt.Errorf("add/alter/delete attribute should start with + or -: %s", change)
		case value == "":
			return fmt.Errorf("add/alter attribute format is wrong: %s", change)
		case kind.values != nil && !slices.Contains(kind.values, value):
			return fmt.Errorf("value is not in set: %v", kind.values)
		default:
			now[key] = value
		}
	}
	c.Attributes = now
	return nil
}

// updateTopicList handles UPDATE_AND_CREATE_TOPIC_LIST. Java's broker does nothing if one of the topics
// is already as requested.
func (ad *administration) updateTopicList(r *remoting.Request) {
	var body protocol.TopicConfigList
	if err := protocol.UnmarshalRequest(r.Body, &body); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	for i := range body.TopicConfigList {
		if code, remark := ad.checkTopic(&body.TopicConfigList[i]); code != protocol.RespSuccess {
			r.Error(code, remark)
			return
		}
	}
	for i := range body.TopicConfigList {
		if err := ad.alterAttributes(&body.TopicConfigList[i]); err != nil {
			r.Error(protocol.RespSystemError, err.Error())
			return
		}
	}
	if err := ad.topics.admit(nil, body.TopicConfigList...); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.topics.update(body.TopicConfigList...)
	ad.names.await(adminRouteWait)
	r.Reply(r.Response())
}

// deleteTopic handles DELETE_TOPIC_IN_BROKER. It succeeds if there is no such topic, because Java's
// mqadmin sends it to all masters of a cluster and stops at the first error. So does deleteGroup.
func (ad *administration) deleteTopic(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	name := f.StringOr("topic", "")
	switch {
	case protocol.IsBlank(name):
		r.Error(protocol.RespInvalidParameter, "The specified topic is blank.")
		return
	case ad.config().ValidateSystemTopic && ad.topics.isSystem(name):
		r.Error(protocol.RespInvalidParameter, "The topic["+name+"] is conflict with system topic.")
		return
	}
	names := []string{name}
	if ad.config().ClearPopRetryTopics {
		for _, group := range ad.offsets.groupsOf(name) { // the retry topics for pops
			names = append(names, protocol.PopTopic(protocol.PopRetryV2, name, group))
			retry := protocol.PopTopic(protocol.PopRetryV1, name, group)
			if !ad.sharesRetryTopic(offsetKey{name, group}) {
				names = append(names, retry)
			} else if ad.topics.get(retry) != nil { // it stays for the others, and this group skips what it has there
				ad.offsets.commit(offsetKey{retry, group}, 0, ad.store.MaxOffset(retry, 0))
			}
		}
	}
	var failed error
	for _, n := range names {
		failed = errors.Join(failed, ad.dropTopic(n))
	}
	if failed != nil {
		r.Error(protocol.RespSystemError, "the topic is deleted, but its queues are not: "+failed.Error())
		return
	}
	ad.log.Info("topic deleted", "topic", name, "by", r.Conn.Remote())
	r.Reply(r.Response())
}

// dropTopic deletes a topic with its queues and offsets.
func (ad *administration) dropTopic(name string) error {
	if !ad.topics.remove(name) {
		return nil
	}
	ad.popping.pops.drop(func(k offsetKey) bool { return k.topic == name })
	var online []string
	if ad.config().UseServerSideResetOffset {
		online = ad.clients.consuming(name)
	}
	ad.offsets.dropTopic(name, online)
	ad.popping.orders.drop(func(k offsetKey) bool { return k.topic == name })
	if ad.config().AutoDeleteUnusedStats {
		ad.stats.drop(func(k offsetKey) bool { return k.topic == name })
	}
	return ad.store.DeleteTopic(name)
}

// allTopics handles GET_ALL_TOPIC_CONFIG.
func (ad *administration) allTopics(r *remoting.Request) {
	mappings, mappingVersion := ad.topics.details() // first: a slave looks at this version only once, and has to know the topics by then
	all, version := ad.topics.snapshot()
	page, fields := cut(topicPages, r.Fields, version, all)
	maps.DeleteFunc(mappings, func(name string, _ protocol.TopicQueueMappingDetail) bool { _, has := page[name]; return !has })
	replyPage(r, fields, &protocol.TopicConfigTable{
		DataVersion: version, TopicConfigTable: page, MappingDataVersion: &mappingVersion, TopicQueueMappingDetailMap: mappings,
	})
}

// topicConfig handles GET_TOPIC_CONFIG.
func (ad *administration) topicConfig(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	name := f.String("topic")
	t := ad.topics.get(name)
	if t == nil {
		r.Error(protocol.RespTopicNotExist, "No topic in this broker. topic: "+name)
		return
	}
	answer := protocol.TopicConfigAndMapping{TopicConfig: t.TopicConfig}
	if t.mapping != nil && f.BoolOr("lo", false) {
		answer.MappingDetail = &t.mapping.Mapping
	}
	replyJSON(r, &answer)
}

// systemTopicList handles GET_SYSTEM_TOPIC_LIST_FROM_BROKER.
func (ad *administration) systemTopicList(r *remoting.Request) {
	replyJSON(r, &protocol.TopicList{TopicList: ad.topics.systemTopics()})
}
