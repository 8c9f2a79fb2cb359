package auth

import (
	"strings"

	"rmqbench/refbroker/protocol"
)

// Permission is required by a request. It is granted if at least one of its actions is allowed on its resource.
type Permission struct {
	kind    kind
	name    string
	actions action
}

// Publish returns the permission for sending to a topic.
func Publish(topic string) Permission { return permissionOn(topicKind, topic, actPub) }

// Subscribe returns the permission for consuming from a topic.
func Subscribe(topic string) Permission { return permissionOn(topicKind, topic, actSub) }

// JoinGroup returns the permission for consuming in a group.
func JoinGroup(group string) Permission { return permissionOn(groupKind, group, actSub) }

// QueryRoute returns the permission for querying the route of a topic.
func QueryRoute(topic string) Permission { return permissionOn(topicKind, topic, actPub|actSub) }

// ReadMessage returns the permission for reading a message that was looked up in the commit log: the right to
// read its real topic. group is the group in the request, if any.
func ReadMessage(m *protocol.Message, group string) Permission {
	owner, owned := protocol.Property(m.Properties, protocol.PropOriginGroup) // groups may share a POP retry topic
	if _, popped := protocol.Property(m.Properties, protocol.PropFirstPopTime); popped && (!owned || owner == group) {
		return permissionOnPopped(realTopic(m), actSub|actGet, group)
	}
	return permissionOn(topicKind, realTopic(m), actSub|actGet)
}

// EndTransaction returns the permission for committing or rolling back a half message.
func EndTransaction(half *protocol.Message) Permission { return Publish(realTopic(half)) }

// ResumeCheck returns the permission for checking a discarded half message again.
func ResumeCheck(half *protocol.Message) Permission {
	return permissionOn(topicKind, realTopic(half), actUpdate)
}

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
	return isBrokerOnlyTopic(topic)
}

// isBrokerOnlyTopic reports whether a topic is only for brokers, which trust its messages.
func isBrokerOnlyTopic(topic string) bool {
	return strings.HasPrefix(topic, protocol.PrefixSystemTopic) && !strings.HasPrefix(topic, protocol.PrefixTraces)
}

// isSuperOnly reports whether no ACL entry can grant the permission.
func (n *Permission) isSuperOnly() bool {
	return n.kind == topicKind && n.actions == actPub && isBrokerOnlyTopic(n.name)
}

// needsLiteral reports whether only an entry with the whole name grants the permission. That holds for
// consuming and changing internal topics and groups: a wildcard would bypass every Deny on a real topic.
func (n *Permission) needsLiteral() bool {
	if n.actions&(actGet|actPub) != 0 {
		return false
	}

	switch n.kind {
	case topicKind:
		return isInternalTopic(n.name)
	case groupKind:
		return strings.HasPrefix(n.name, protocol.PrefixSystemGroup)
	default:
		return false
	}
}

func (n *Permission) resource() string { return kinds[n.kind] + ":" + n.name }

// permissionOn returns the permission for actions on a topic or group. A retry topic, %RETRY%group or
// %RETRY%group+topic, counts as its group.
func permissionOn(k kind, name string, a action) Permission {
	group, isRetry := strings.CutPrefix(name, protocol.PrefixRetry)
	if !isRetry || k != topicKind {
		return Permission{k, name, a}
	}

	group, _, _ = strings.Cut(group, "+")
	if a&actPub != 0 {
		a = a&^actPub | actSub
	}
	return Permission{groupKind, group, a}
}

// permissionOnPopped is permissionOn for the topic that holds a message which group has popped. The group's POP
// retry topic counts as its original topic. Other requests must not use this rule: %RETRY%a_b is also the retry
// topic of the group a_b.
func permissionOnPopped(name string, a action, group string) Permission {
	rest, isRetry := strings.CutPrefix(name, protocol.PrefixRetry)
	suffix, isOwn := strings.CutPrefix(rest, group)
	namesTopic := len(suffix) > 1 && (suffix[0] == '_' || suffix[0] == '+')
	if isRetry && isOwn && group != "" && namesTopic {
		return Permission{topicKind, suffix[1:], a}
	}

	return permissionOn(topicKind, name, a)
}

// AppendLightQueues appends the permissions for the light message queues to which the value of the
// property INNER_MULTI_DISPATCH also sends a message.
func AppendLightQueues(all []Permission, queues string) []Permission {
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

// resourceField is a field of a request that names a resource.
type resourceField struct {
	key   string
	kind  kind
	usage fieldUsage
}

// fieldUsage says how a field names resources.
type fieldUsage uint8

const (
	required      fieldUsage = iota
	replyTopic               // the topic of a reply; the cluster's reply topic needs no permission
	routeTopic               // the topic of a route; the reply topic and the template of new topics need no permission
	poppedTopic              // the topic that holds a popped message
	lmqProperties            // the properties of a message, which may name light message queues
	optional                 // may be missing, like all that follow
	halfTopic                // may be the half topic, which a producer copies from a Java broker's check
	commaList                // several names
	semicolonList
)

// requestRule describes the permissions that a request requires. Without fields, the resource is the cluster.
type requestRule struct {
	actions action
	fields  []resourceField
}

var (
	consumerGroupField = resourceField{"consumerGroup", groupKind, required}
	groupField         = resourceField{"group", groupKind, required}
	topicField         = resourceField{"topic", topicKind, required}
	optionalTopicField = resourceField{"topic", topicKind, optional}
	poppedTopicField   = resourceField{"topic", topicKind, poppedTopic}
	lmqFieldV1         = resourceField{"properties", topicKind, lmqProperties}
	lmqFieldV2         = resourceField{"i", topicKind, lmqProperties}
)

func requires(a action, fields ...resourceField) requestRule { return requestRule{a, fields} }

// requestRules covers all requests to brokers and proxies that have an annotation in Java, or a rule in its
// DefaultAuthorizationContextBuilder, and some that do not. Requests whose body names the resources are in
// bodyPermissions. All other requests are allowed to every authenticated user.
var requestRules = map[protocol.RequestCode]requestRule{
	protocol.CodeSendMessage:      requires(actPub, topicField, lmqFieldV1),
	protocol.CodeSendMessageV2:    requires(actPub, resourceField{"b", topicKind, required}, lmqFieldV2),
	protocol.CodeSendBatchMessage: requires(actPub, resourceField{"b", topicKind, required}, lmqFieldV2),
	// Java checks neither reply code.
	protocol.CodeSendReplyMessage:            requires(actPub, resourceField{"topic", topicKind, replyTopic}, lmqFieldV1),
	protocol.CodeSendReplyMessageV2:          requires(actPub, resourceField{"b", topicKind, replyTopic}, lmqFieldV2),
	protocol.CodeRecallMessage:               requires(actPub, topicField),
	protocol.CodeEndTransaction:              requires(actPub, resourceField{"topic", topicKind, halfTopic}),
	protocol.CodeGetRouteInfoByTopic:         requires(actPub|actSub|actGet, resourceField{"topic", topicKind, routeTopic}),
	protocol.CodePullMessage:                 requires(actSub, consumerGroupField, topicField),
	protocol.CodeLitePullMessage:             requires(actSub, consumerGroupField, topicField), // Java does not check it
	protocol.CodePopMessage:                  requires(actSub, consumerGroupField, topicField),
	protocol.CodePeekMessage:                 requires(actSub, consumerGroupField, topicField),
	protocol.CodeCancelPop:                   requires(actSub, consumerGroupField, topicField),
	protocol.CodeNotification:                requires(actSub, consumerGroupField, topicField),
	protocol.CodeAckMessage:                  requires(actSub, consumerGroupField, poppedTopicField),
	protocol.CodeChangeMessageInvisibleTime:  requires(actSub, consumerGroupField, poppedTopicField),
	protocol.CodePollingInfo:                 requires(actGet, consumerGroupField, topicField),
	protocol.CodeConsumerSendMsgBack:         requires(actSub, groupField),
	protocol.CodeUnregisterClient:            requires(actSub, resourceField{"consumerGroup", groupKind, optional}),
	protocol.CodeGetConsumerListByGroup:      requires(actSub|actGet, consumerGroupField),
	protocol.CodeQueryConsumerOffset:         requires(actSub|actGet, consumerGroupField, topicField),
	protocol.CodeUpdateConsumerOffset:        requires(actSub|actUpdate, consumerGroupField, topicField),
	protocol.CodeQueryMessage:                requires(actSub|actGet, topicField),
	protocol.CodeViewMessageByID:             requires(actGet, optionalTopicField),
	protocol.CodeConsumeMessageDirectly:      requires(actSub, consumerGroupField, optionalTopicField),
	protocol.CodeSearchOffsetByTimestamp:     requires(actGet, topicField),
	protocol.CodeGetMaxOffset:                requires(actGet, topicField),
	protocol.CodeGetMinOffset:                requires(actGet, topicField),
	protocol.CodeGetEarliestMsgStoreTime:     requires(actGet, topicField),
	protocol.CodeUpdateAndCreateTopic:        requires(actCreate, topicField),
	protocol.CodeDeleteTopicInBroker:         requires(actDelete, topicField),
	protocol.CodeGetTopicConfig:              requires(actGet, topicField),
	protocol.CodeGetTopicStatsInfo:           requires(actGet, topicField),
	protocol.CodeQueryTopicConsumeByWho:      requires(actGet, topicField),
	protocol.CodeCheckRocksDBCQWriteProgress: requires(actGet, topicField),
	protocol.CodeResumeCheckHalfMessage:      requires(actUpdate, optionalTopicField),
	protocol.CodeDeleteSubscriptionGroup:     requires(actDelete, resourceField{"groupName", groupKind, required}),
	protocol.CodeGetSubscriptionGroupConfig:  requires(actGet, groupField),
	protocol.CodeQueryTopicsByConsumer:       requires(actGet, groupField),
	protocol.CodeGetConsumerConnectionList:   requires(actGet, consumerGroupField),
	protocol.CodeGetConsumerRunningInfo:      requires(actGet, consumerGroupField),
	protocol.CodeGetConsumeStats: requires(actGet, consumerGroupField, optionalTopicField,
		resourceField{"topicList", topicKind, semicolonList}),
	protocol.CodeQueryConsumeTimeSpan:        requires(actGet, topicField, groupField),
	protocol.CodeQuerySubscriptionByConsumer: requires(actGet, groupField, optionalTopicField),
	protocol.CodeQueryConsumeQueue: requires(actGet, optionalTopicField,
		resourceField{"consumerGroup", groupKind, optional}),
	protocol.CodeQueryCorrectionOffset: requires(actGet, resourceField{"filterGroups", groupKind, commaList},
		resourceField{"compareGroup", groupKind, required}, topicField),
	protocol.CodeInvokeBrokerToGetConsumerStatus: requires(actGet, topicField, groupField),
	protocol.CodeInvokeBrokerToResetOffset:       requires(actUpdate, groupField, topicField),
	protocol.CodeUpdateAndGetGroupForbidden:      requires(actUpdate, groupField, topicField),
	protocol.CodeCloneGroupOffset: requires(actUpdate, resourceField{"destGroup", groupKind, required},
		optionalTopicField),

	protocol.CodeGetProducerConnectionList: requires(actGet),
	protocol.CodeGetAllProducerInfo:        requires(actGet),
	protocol.CodeViewBrokerStatsData:       requires(actGet),
	protocol.CodeGetBrokerConsumeStats:     requires(actGet),
	protocol.CodeExportRocksDBConfigToJSON: requires(actGet),
	protocol.CodeFetchCommitLog:            requires(actUpdate), // it reads all topics
	protocol.CodeExchangeBrokerHAInfo:      requires(actUpdate),
	protocol.CodeResetMasterFlushOffset:    requires(actUpdate),
	protocol.CodeAuthCreateUser:            requires(actUpdate),
	protocol.CodeAuthUpdateUser:            requires(actUpdate),
	protocol.CodeAuthDeleteUser:            requires(actUpdate),
	protocol.CodeAuthGetUser:               requires(actGet),
	protocol.CodeAuthListUser:              requires(actGet),
	protocol.CodeAuthCreateACL:             requires(actUpdate),
	protocol.CodeAuthUpdateACL:             requires(actUpdate),
	protocol.CodeAuthDeleteACL:             requires(actUpdate),
	protocol.CodeAuthGetACL:                requires(actGet),
	protocol.CodeAuthListACL:               requires(actGet),

	// These have no rule in Java, although they change what belongs to others.
	protocol.CodeUpdateBrokerConfig:          requires(actUpdate),
	protocol.CodeSetMessageRequestMode:       requires(actUpdate),
	protocol.CodeCleanExpiredConsumeQueue:    requires(actUpdate),
	protocol.CodeCleanUnusedTopic:            requires(actUpdate),
	protocol.CodeUpdateAndCreateStaticTopic:  requires(actCreate, topicField),
	protocol.CodeDeleteExpiredCommitLog:      requires(actUpdate),
	protocol.CodeUpdateColdDataFlowCtrConfig: requires(actUpdate),
	protocol.CodeRemoveColdDataFlowCtrConfig: requires(actUpdate),
	protocol.CodeSetCommitLogReadMode:        requires(actUpdate),

	// These have no rule in Java, although they show the progress and the traffic of others.
	protocol.CodeGetAllConsumerOffset:     requires(actGet),
	protocol.CodeGetAllMessageRequestMode: requires(actGet),
	protocol.CodeGetTimerMetrics:          requires(actGet),
	protocol.CodeGetColdDataFlowCtrInfo:   requires(actGet),
}

// appendPermissions appends the permissions that a request to a node of the cluster needs.
func appendPermissions(all []Permission, cmd *protocol.Command, cluster string) ([]Permission, error) {
	is, ok := requestRules[cmd.Code]
	if !ok {
		more, err := bodyPermissions(cmd)
		return append(all, more...), err
	}
	if is.fields == nil {
		return append(all, Permission{clusterKind, cluster, is.actions}), nil
	}

	group := ""
	for _, f := range is.fields {
		value, there := cmd.Fields.Get(f.key)
		if f.kind == groupKind {
			group = value
		}

		switch {
		case (f.usage == replyTopic || f.usage == routeTopic) && isReplyTopic(value, cluster):
		case f.usage == routeTopic && value == protocol.TopicAutoCreate:
		case f.usage == poppedTopic:
			all = append(all, permissionOnPopped(value, is.actions, group))
		case f.usage == lmqProperties:
			toGroup := len(all) > 0 && all[0].kind == groupKind // a retry is not dispatched again
			if !toGroup && strings.Contains(value, protocol.PropInnerMultiDispatch) {
				queues, _ := protocol.Property(value, protocol.PropInnerMultiDispatch)
				all = AppendLightQueues(all, queues)
			}
		case !there && f.usage >= optional:
		case f.usage == optional && protocol.IsBlank(value):
		case f.usage == halfTopic && (protocol.IsBlank(value) || value == protocol.TopicHalf):
		case f.usage == commaList:
			all = appendList(all, f.kind, value, is.actions, ",")
		case f.usage == semicolonList:
			all = appendList(all, f.kind, value, is.actions, ";")
		default:
			all = append(all, permissionOn(f.kind, value, is.actions))
		}
	}

	return all, nil
}

func appendList(all []Permission, k kind, list string, a action, separator string) []Permission {
	for name := range strings.SplitSeq(list, separator) {
		if name != "" {
			all = append(all, permissionOn(k, name, a))
		}
	}
	return all
}

// bodyPermissions returns the permissions for requests whose bodies name the resources. Java has
// rules only for the first three codes.
func bodyPermissions(cmd *protocol.Command) (all []Permission, err error) {
	switch cmd.Code {
	case protocol.CodeHeartBeat:
		var beat protocol.HeartbeatData
		err = protocol.UnmarshalRequest(cmd.Body, &beat)
		for _, c := range beat.ConsumerDataSet {
			all = append(all, JoinGroup(c.GroupName))
			for _, s := range c.SubscriptionDataSet {
				all = append(all, Subscribe(s.Topic))
			}
		}
	case protocol.CodeLockBatchMQ, protocol.CodeUnlockBatchMQ:
		var lock protocol.LockBatchBody
		err = protocol.UnmarshalRequest(cmd.Body, &lock)
		all = append(all, JoinGroup(lock.ConsumerGroup))
		for _, q := range lock.MQSet {
			all = append(all, Subscribe(q.Topic))
		}
	case protocol.CodeBatchAckMessage:
		var body protocol.BatchAckBody
		err = protocol.UnmarshalRequest(cmd.Body, &body)
		for _, a := range body.Acks {
			all = append(all, JoinGroup(a.ConsumerGroup), permissionOnPopped(a.Topic, actSub, a.ConsumerGroup))
		}
	case protocol.CodeQueryAssignment:
		var query protocol.QueryAssignmentBody
		err = protocol.UnmarshalRequest(cmd.Body, &query)
		all = append(all, JoinGroup(query.ConsumerGroup), Subscribe(query.Topic))
	case protocol.CodeUpdateAndCreateTopicList:
		var list protocol.TopicConfigList
		err = protocol.UnmarshalRequest(cmd.Body, &list)
		for i := range list.TopicConfigList {
			all = append(all, permissionOn(topicKind, list.TopicConfigList[i].TopicName, actCreate))
		}
	case protocol.CodeUpdateAndCreateSubscriptionGroup:
		var group protocol.SubscriptionGroupConfig
		err = protocol.UnmarshalRequest(cmd.Body, &group)
		all = append(all, permissionOn(groupKind, group.GroupName, actCreate))
	case protocol.CodeUpdateAndCreateSubscriptionGroupList:
		var list protocol.SubscriptionGroupList
		err = protocol.UnmarshalRequest(cmd.Body, &list)
		for i := range list.GroupConfigList {
			all = append(all, permissionOn(groupKind, list.GroupConfigList[i].GroupName, actCreate))
		}
	}

	return all, err
}
