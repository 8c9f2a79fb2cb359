package auth

import (
	"strings"

	"rmqbench/refbroker/protocol"
)

// Need is a permission that a request needs: for at least one of the actions on a resource.
type Need struct {
	kind    kind
	name    string
	actions action
}

// Publish returns the permission for sending to a topic.
func Publish(topic string) Need { return about(topicKind, topic, actPub) }

// Subscribe returns the permission for consuming from a topic.
func Subscribe(topic string) Need { return about(topicKind, topic, actSub) }

// Join returns the permission for consuming in a group.
func Join(group string) Need { return about(groupKind, group, actSub) }

// Find returns the permission for asking for the route of a topic.
func Find(topic string) Need { return about(topicKind, topic, actPub|actSub) }

// Found returns the permission for reading a message that was looked up in the log: the
// right to read its real topic. group is the group for which the user asks, if any.
func Found(m *protocol.Message, group string) Need {
	owner, owned := protocol.Property(m.Properties, protocol.PropOriginGroup) // groups may share a POP retry topic
	if _, popped := protocol.Property(m.Properties, protocol.PropFirstPopTime); popped && (!owned || owner == group) {
		return aboutPopped(realTopic(m), actSub|actGet, group)
	}
	return about(topicKind, realTopic(m), actSub|actGet)
}

// EndTransaction returns the permission for committing or rolling back a half message.
func EndTransaction(half *protocol.Message) Need { return Publish(realTopic(half)) }

// ResumeCheck returns the permission for checking a discarded half message again.
func ResumeCheck(half *protocol.Message) Need { return about(topicKind, realTopic(half), actUpdate) }

// realTopic returns the topic of a message or, if it waits in an internal topic, the one that it was
// sent to. In other topics the property REAL_TOPIC is whatever the producer wrote.
func realTopic(m *protocol.Message) string {
	if isInternalTopic(m.Topic) {
		if topic, ok := protocol.Property(m.Properties, protocol.PropRealTopic); ok {
			return topic
		}
	}
	return m.Topic
}

// isInternalTopic reports whether brokers keep the messages or the state of all tenants in a topic.
func isInternalTopic(topic string) bool {
	switch topic {
	case protocol.TopicSchedule, protocol.TopicHalf, protocol.TopicOpHalf, protocol.TopicMaxChecks:
		return true
	}
	return ofBroker(topic)
}

// ofBroker reports whether a topic is only for brokers, which trust its messages.
func ofBroker(topic string) bool {
	return strings.HasPrefix(topic, protocol.PrefixSystemTopic) && !strings.HasPrefix(topic, protocol.PrefixTraces)
}

// reserved reports whether only superusers may do it: no permission is enough.
func (n *Need) reserved() bool { return n.kind == topicKind && n.actions == actPub && ofBroker(n.name) }

// needsLiteral reports whether only an entry with the whole name allows it. That holds for consuming
// and changing internal topics and groups: a wildcard would bypass every Deny on a real topic.
func (n *Need) needsLiteral() bool {
	if n.actions&(actGet|actPub) != 0 {
		return false
	}
	return n.kind == topicKind && isInternalTopic(n.name) || n.kind == groupKind && strings.HasPrefix(n.name, protocol.PrefixSystemGroup)
}

func (n *Need) resource() string { return kinds[n.kind] + ":" + n.name }

// about returns the need of a request about a topic or a group. A retry topic, %RETRY%group or
// %RETRY%group+topic, counts as its group.
func about(k kind, name string, a action) Need {
	group, isRetry := strings.CutPrefix(name, protocol.PrefixRetry)
	if !isRetry || k != topicKind {
		return Need{k, name, a}
	}
	group, _, _ = strings.Cut(group, "+")
	if a&actPub != 0 {
		a = a&^actPub | actSub
	}
	return Need{groupKind, group, a}
}

// aboutPopped is about for the topic that holds a message which group has popped. The group's POP
// retry topic counts as the topic that it is for. Other requests must not use this rule:
// %RETRY%a_b is also the retry topic of the group a_b.
func aboutPopped(name string, a action, group string) Need {
	rest, isRetry := strings.CutPrefix(name, protocol.PrefixRetry)
	if topic, own := strings.CutPrefix(rest, group); isRetry && own && group != "" && len(topic) > 1 && (topic[0] == '_' || topic[0] == '+') {
		return Need{topicKind, topic[1:], a}
	}
	return about(topicKind, name, a)
}

// AppendLightQueues appends the permissions for the light message queues to which the value of the
// property INNER_MULTI_DISPATCH also sends a message.
func AppendLightQueues(all []Need, queues string) []Need {
	for name := range strings.SplitSeq(queues, ",") {
		if strings.HasPrefix(name, protocol.PrefixLMQ) {
			all = append(all, Publish(name))
		}
	}
	return all
}

// isReplyTopic reports whether a topic is the one for the replies of a cluster.
func isReplyTopic(topic, cluster string) bool {
	name, ok := strings.CutSuffix(topic, protocol.SuffixReplyTopic)
	return ok && name == cluster
}

// field is a field of a request that names a resource.
type field struct {
	key  string
	kind kind
	form form
}

// form says how a field names resources.
type form uint8

const (
	required   form = iota
	answered        // it names the topic of a reply; the cluster's reply topic needs no permission
	routed          // it names the topic of a route; the reply topic and the template of new topics need no permission
	popped          // it names the topic that holds a popped message
	dispatched      // it holds the properties of a message, which may name light message queues
	optional        // it may be missing
	ofHalf          // like optional, and it may be the half topic, which a producer copies from a Java broker's check
	commas          // it may be missing, and names several with commas between them
	semicolons
)

// asked describes the permissions that a request needs. Without fields, the resource
// is the cluster.
type asked struct {
	actions action
	fields  []field
}

var (
	inGroup = field{"consumerGroup", groupKind, required}
	ofGroup = field{"group", groupKind, required}
	ofTopic = field{"topic", topicKind, required}
	anyOf   = field{"topic", topicKind, optional}
	ofPop   = field{"topic", topicKind, popped}
	lightV1 = field{"properties", topicKind, dispatched}
	lightV2 = field{"i", topicKind, dispatched}
)

// requests lists which permissions requests need. It has all requests to brokers and
// proxies that have an annotation in Java, or a rule in its
// DefaultAuthorizationContextBuilder. If the body names the resources, the request is in
// bodyNeeds. All other requests are allowed to every known user. The last ones in the table
// have no rule in Java.
var requests = map[protocol.RequestCode]asked{
	protocol.CodeSendMessage:                     {actPub, []field{ofTopic, lightV1}},
	protocol.CodeSendMessageV2:                   {actPub, []field{{"b", topicKind, required}, lightV2}},
	protocol.CodeSendBatchMessage:                {actPub, []field{{"b", topicKind, required}, lightV2}},
	protocol.CodeSendReplyMessage:                {actPub, []field{{"topic", topicKind, answered}, lightV1}}, // Java forgets both
	protocol.CodeSendReplyMessageV2:              {actPub, []field{{"b", topicKind, answered}, lightV2}},
	protocol.CodeRecallMessage:                   {actPub, []field{ofTopic}},
	protocol.CodeEndTransaction:                  {actPub, []field{{"topic", topicKind, ofHalf}}},
	protocol.CodeGetRouteInfoByTopic:             {actPub | actSub | actGet, []field{{"topic", topicKind, routed}}},
	protocol.CodePullMessage:                     {actSub, []field{inGroup, ofTopic}},
	protocol.CodeLitePullMessage:                 {actSub, []field{inGroup, ofTopic}}, // Java forgets it
	protocol.CodePopMessage:                      {actSub, []field{inGroup, ofTopic}},
	protocol.CodePeekMessage:                     {actSub, []field{inGroup, ofTopic}},
	protocol.CodeNotification:                    {actSub, []field{inGroup, ofTopic}},
	protocol.CodeAckMessage:                      {actSub, []field{inGroup, ofPop}},
	protocol.CodeChangeMessageInvisibleTime:      {actSub, []field{inGroup, ofPop}},
	protocol.CodePollingInfo:                     {actGet, []field{inGroup, ofTopic}},
	protocol.CodeConsumerSendMsgBack:             {actSub, []field{ofGroup}},
	protocol.CodeUnregisterClient:                {actSub, []field{{"consumerGroup", groupKind, optional}}},
	protocol.CodeGetConsumerListByGroup:          {actSub | actGet, []field{inGroup}},
	protocol.CodeQueryConsumerOffset:             {actSub | actGet, []field{inGroup, ofTopic}},
	protocol.CodeUpdateConsumerOffset:            {actSub | actUpdate, []field{inGroup, ofTopic}},
	protocol.CodeQueryMessage:                    {actSub | actGet, []field{ofTopic}},
	protocol.CodeViewMessageByID:                 {actGet, []field{anyOf}},
	protocol.CodeConsumeMessageDirectly:          {actSub, []field{inGroup, anyOf}},
	protocol.CodeSearchOffsetByTimestamp:         {actGet, []field{ofTopic}},
	protocol.CodeGetMaxOffset:                    {actGet, []field{ofTopic}},
	protocol.CodeGetMinOffset:                    {actGet, []field{ofTopic}},
	protocol.CodeGetEarliestMsgStoreTime:         {actGet, []field{ofTopic}},
	protocol.CodeUpdateAndCreateTopic:            {actCreate, []field{ofTopic}},
	protocol.CodeDeleteTopicInBroker:             {actDelete, []field{ofTopic}},
	protocol.CodeGetTopicConfig:                  {actGet, []field{ofTopic}},
	protocol.CodeGetTopicStatsInfo:               {actGet, []field{ofTopic}},
	protocol.CodeQueryTopicConsumeByWho:          {actGet, []field{ofTopic}},
	protocol.CodeCheckRocksDBCQWriteProgress:     {actGet, []field{ofTopic}},
	protocol.CodeResumeCheckHalfMessage:          {actUpdate, []field{anyOf}},
	protocol.CodeDeleteSubscriptionGroup:         {actDelete, []field{{"groupName", groupKind, required}}},
	protocol.CodeGetSubscriptionGroupConfig:      {actGet, []field{ofGroup}},
	protocol.CodeQueryTopicsByConsumer:           {actGet, []field{ofGroup}},
	protocol.CodeGetConsumerConnectionList:       {actGet, []field{inGroup}},
	protocol.CodeGetConsumerRunningInfo:          {actGet, []field{inGroup}},
	protocol.CodeGetConsumeStats:                 {actGet, []field{inGroup, anyOf, {"topicList", topicKind, semicolons}}},
	protocol.CodeQueryConsumeTimeSpan:            {actGet, []field{ofTopic, ofGroup}},
	protocol.CodeQuerySubscriptionByConsumer:     {actGet, []field{ofGroup, anyOf}},
	protocol.CodeQueryConsumeQueue:               {actGet, []field{anyOf, {"consumerGroup", groupKind, optional}}},
	protocol.CodeQueryCorrectionOffset:           {actGet, []field{{"filterGroups", groupKind, commas}, {"compareGroup", groupKind, required}, ofTopic}},
	protocol.CodeInvokeBrokerToGetConsumerStatus: {actGet, []field{ofTopic, ofGroup}},
	protocol.CodeInvokeBrokerToResetOffset:       {actUpdate, []field{ofGroup, ofTopic}},
	protocol.CodeUpdateAndGetGroupForbidden:      {actUpdate, []field{ofGroup, ofTopic}},
	protocol.CodeCloneGroupOffset:                {actUpdate, []field{{"destGroup", groupKind, required}, anyOf}},

	protocol.CodeGetProducerConnectionList: {actions: actGet},
	protocol.CodeGetAllProducerInfo:        {actions: actGet},
	protocol.CodeViewBrokerStatsData:       {actions: actGet},
	protocol.CodeGetBrokerConsumeStats:     {actions: actGet},
	protocol.CodeExportRocksDBConfigToJSON: {actions: actGet},
	protocol.CodeExchangeBrokerHAInfo:      {actions: actUpdate},
	protocol.CodeResetMasterFlushOffset:    {actions: actUpdate},
	protocol.CodeAuthCreateUser:            {actions: actUpdate},
	protocol.CodeAuthUpdateUser:            {actions: actUpdate},
	protocol.CodeAuthDeleteUser:            {actions: actUpdate},
	protocol.CodeAuthGetUser:               {actions: actGet},
	protocol.CodeAuthListUser:              {actions: actGet},
	protocol.CodeAuthCreateACL:             {actions: actUpdate},
	protocol.CodeAuthUpdateACL:             {actions: actUpdate},
	protocol.CodeAuthDeleteACL:             {actions: actUpdate},
	protocol.CodeAuthGetACL:                {actions: actGet},
	protocol.CodeAuthListACL:               {actions: actGet},

	// These have no rule in Java, although they change what belongs to others.
	protocol.CodeUpdateBrokerConfig:          {actions: actUpdate},
	protocol.CodeSetMessageRequestMode:       {actions: actUpdate},
	protocol.CodeCleanExpiredConsumeQueue:    {actions: actUpdate},
	protocol.CodeCleanUnusedTopic:            {actions: actUpdate},
	protocol.CodeUpdateAndCreateStaticTopic:  {actCreate, []field{ofTopic}},
	protocol.CodeDeleteExpiredCommitLog:      {actions: actUpdate},
	protocol.CodeUpdateColdDataFlowCtrConfig: {actions: actUpdate},
	protocol.CodeRemoveColdDataFlowCtrConfig: {actions: actUpdate},
	protocol.CodeSetCommitLogReadMode:        {actions: actUpdate},

	// These have no rule in Java, although they show the progress and the traffic of others.
	protocol.CodeGetAllConsumerOffset:     {actions: actGet},
	protocol.CodeGetAllMessageRequestMode: {actions: actGet},
	protocol.CodeGetTimerMetrics:          {actions: actGet},
	protocol.CodeGetColdDataFlowCtrInfo:   {actions: actGet},
}

// appendNeeds appends the permissions that a request to a node of the cluster needs.
func appendNeeds(all []Need, cmd *protocol.Command, cluster string) ([]Need, error) {
	is, ok := requests[cmd.Code]
	if !ok {
		more, err := bodyNeeds(cmd)
		return append(all, more...), err
	}
	if is.fields == nil {
		return append(all, Need{clusterKind, cluster, is.actions}), nil
	}
	group := ""
	for _, f := range is.fields {
		value, there := cmd.Fields.Get(f.key)
		if f.kind == groupKind {
			group = value
		}
		switch {
		case (f.form == answered || f.form == routed) && isReplyTopic(value, cluster):
		case f.form == routed && value == protocol.TopicAutoCreate:
		case f.form == popped:
			all = append(all, aboutPopped(value, is.actions, group))
		case f.form == dispatched:
			toGroup := len(all) > 0 && all[0].kind == groupKind // a retry is not dispatched again
			if !toGroup && strings.Contains(value, protocol.PropInnerMultiDispatch) {
				queues, _ := protocol.Property(value, protocol.PropInnerMultiDispatch)
				all = AppendLightQueues(all, queues)
			}
		case !there && f.form >= optional || protocol.IsBlank(value) && f.form == optional:
		case f.form == ofHalf && (protocol.IsBlank(value) || value == protocol.TopicHalf):
		case f.form == commas:
			all = appendList(all, f.kind, value, is.actions, ",")
		case f.form == semicolons:
			all = appendList(all, f.kind, value, is.actions, ";")
		default:
			all = append(all, about(f.kind, value, is.actions))
		}
	}
	return all, nil
}

func appendList(all []Need, k kind, list string, a action, separator string) []Need {
	for name := range strings.SplitSeq(list, separator) {
		if name != "" {
			all = append(all, about(k, name, a))
		}
	}
	return all
}

// bodyNeeds returns the permissions for requests whose bodies name the resources. Java has
// rules only for the first three codes.
func bodyNeeds(cmd *protocol.Command) (all []Need, err error) {
	switch cmd.Code {
	case protocol.CodeHeartBeat:
		var beat protocol.HeartbeatData
		err = protocol.UnmarshalRequest(cmd.Body, &beat)
		for _, c := range beat.ConsumerDataSet {
			all = append(all, Join(c.GroupName))
			for _, s := range c.SubscriptionDataSet {
				all = append(all, Subscribe(s.Topic))
			}
		}
	case protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ:
		var lock protocol.LockBatchBody
		err = protocol.UnmarshalRequest(cmd.Body, &lock)
		all = append(all, Join(lock.ConsumerGroup))
		for _, q := range lock.MQSet {
			all = append(all, Subscribe(q.Topic))
		}
	case protocol.CodeBatchAckMessage:
		var body protocol.BatchAckBody
		err = protocol.UnmarshalRequest(cmd.Body, &body)
		for _, a := range body.Acks {
			all = append(all, Join(a.ConsumerGroup), aboutPopped(a.Topic, actSub, a.ConsumerGroup))
		}
	case protocol.CodeQueryAssignment:
		var query protocol.QueryAssignmentBody
		err = protocol.UnmarshalRequest(cmd.Body, &query)
		all = append(all, Join(query.ConsumerGroup), Subscribe(query.Topic))
	case protocol.CodeUpdateAndCreateTopicList:
		var list protocol.TopicConfigList
		err = protocol.UnmarshalRequest(cmd.Body, &list)
		for i := range list.TopicConfigList {
			all = append(all, about(topicKind, list.TopicConfigList[i].TopicName, actCreate))
		}
	case protocol.CodeUpdateAndCreateSubscriptionGroup:
		var group protocol.SubscriptionGroupConfig
		err = protocol.UnmarshalRequest(cmd.Body, &group)
		all = append(all, about(groupKind, group.GroupName, actCreate))
	case protocol.CodeUpdateAndCreateSubscriptionGroupList:
		var list protocol.SubscriptionGroupList
		err = protocol.UnmarshalRequest(cmd.Body, &list)
		for i := range list.GroupConfigList {
			all = append(all, about(groupKind, list.GroupConfigList[i].GroupName, actCreate))
		}
	}
	return all, err
}
