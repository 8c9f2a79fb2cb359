package broker

import (
	"maps"
	"strings"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// adminHandlers are the requests of Java's default processor, by code.
func (b *Broker) adminHandlers() map[protocol.RequestCode]remoting.Handler {
	all := map[protocol.RequestCode]remoting.Handler{
		protocol.CodeUpdateAndCreateStaticTopic:  b.updateStaticTopic,
		protocol.CodeUpdateBrokerConfig:          b.updateConfig,
		protocol.CodeGetBrokerConfig:             b.showConfig,
		protocol.CodeSearchOffsetByTimestamp:     b.queueFigure,
		protocol.CodeGetMaxOffset:                b.queueFigure,
		protocol.CodeGetMinOffset:                b.queueFigure,
		protocol.CodeGetEarliestMsgStoreTime:     b.queueFigure,
		protocol.CodeLockBatchMQ:                 b.lockQueues,
		protocol.CodeUnlockBatchMQ:               b.unlockQueues,
		protocol.CodeGetAllMessageRequestMode:    b.allRequestModes,
		protocol.CodeGetTimerCheckPoint:          b.timerCheckPoint,
		protocol.CodeGetTimerMetrics:             b.timerMetrics,
		protocol.CodeGetBrokerHAStatus:           b.haStatus,
		protocol.CodeExchangeBrokerHAInfo:        b.exchangeHAInfo,
		protocol.CodeNotifyBrokerRoleChanged:     b.roleChanged,
		protocol.CodeNotifyMinBrokerIDChange:     b.acting.leastChanged,
		protocol.CodeResetMasterFlushOffset:      b.upstream.resetMasterFlushed,
		protocol.CodeGetBrokerEpochCache:         b.epochCache,
		protocol.CodeResumeCheckHalfMessage:      b.resumeCheck,
		protocol.CodeUpdateColdDataFlowCtrConfig: b.cold.limitColdReads,
		protocol.CodeRemoveColdDataFlowCtrConfig: b.cold.unlimitColdReads,
		protocol.CodeGetColdDataFlowCtrInfo:      b.cold.showColdReads,
		protocol.CodeSetCommitLogReadMode:        setReadAhead,
		protocol.CodeCheckRocksDBCQWriteProgress: checkRocksDB,
		protocol.CodeExportRocksDBConfigToJSON:   exportRocksDB,
		protocol.CodePopRollback:                 exportPops,
	}
	maps.Copy(all, b.admin.handlers())
	maps.Copy(all, b.access.handlers())
	maps.Copy(all, (&reports{&b.core, &b.pools}).handlers())
	return all
}

// administration handles the requests with which administrators see and change topics, groups,
// offsets and files.
type administration struct {
	*core
	access  *accessControl
	popping *popping
}

// handlers are these requests, by code.
func (ad *administration) handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeUpdateAndCreateTopic:                 ad.updateTopic,
		protocol.CodeUpdateAndCreateTopicList:             ad.updateTopicList,
		protocol.CodeDeleteTopicInBroker:                  ad.deleteTopic,
		protocol.CodeGetAllTopicConfig:                    ad.allTopics,
		protocol.CodeGetTopicConfig:                       ad.topicConfig,
		protocol.CodeGetSystemTopicListFromBroker:         ad.systemTopicList,
		protocol.CodeUpdateAndCreateSubscriptionGroup:     ad.updateGroup,
		protocol.CodeUpdateAndCreateSubscriptionGroupList: ad.updateGroupList,
		protocol.CodeGetAllSubscriptionGroupConfig:        ad.allGroups,
		protocol.CodeGetSubscriptionGroupConfig:           ad.groupConfig,
		protocol.CodeDeleteSubscriptionGroup:              ad.deleteGroup,
		protocol.CodeUpdateAndGetGroupForbidden:           ad.forbidGroup,
		protocol.CodeGetAllConsumerOffset:                 ad.allOffsets,
		protocol.CodeGetAllDelayOffset:                    ad.allDelayOffsets,
		protocol.CodeGetConsumerRunningInfo:               ad.consumerRunningInfo,
		protocol.CodeConsumeMessageDirectly:               ad.consumeDirectly,
		protocol.CodeInvokeBrokerToGetConsumerStatus:      ad.consumerStatus,
		protocol.CodeInvokeBrokerToResetOffset:            ad.resetOffset,
		protocol.CodeCloneGroupOffset:                     ad.cloneOffset,
		protocol.CodeCleanUnusedTopic:                     ad.cleanUnusedTopics,
		protocol.CodeCleanExpiredConsumeQueue:             ad.cleanExpiredQueues,
		protocol.CodeDeleteExpiredCommitLog:               ad.deleteExpiredLog,
	}
}

// allOffsets handles GET_ALL_CONSUMER_OFFSET.
func (ad *administration) allOffsets(r *remoting.Request) {
	f := ad.offsets.file()
	replyJSON(r, &f)
}

// allDelayOffsets handles GET_ALL_DELAY_OFFSET.
func (ad *administration) allDelayOffsets(r *remoting.Request) {
	f := ad.schedule.file()
	replyJSON(r, &f)
}

// cleanUnusedTopics handles CLEAN_UNUSED_TOPIC, which deletes the queues of topics that no longer
// exist.
func (ad *administration) cleanUnusedTopics(r *remoting.Request) {
	for _, name := range ad.store.Topics() {
		if ad.topics.get(name) != nil || ad.topics.isSystem(name) || strings.HasPrefix(name, protocol.PrefixLMQ) {
			continue
		}
		if err := ad.store.DeleteTopic(name); err != nil {
			r.Error(protocol.RespSystemError, err.Error())
			return
		}
		ad.log.Info("queues of an unknown topic deleted", "topic", name)
	}
	r.Reply(r.Response())
}

// cleanExpiredQueues handles CLEAN_EXPIRED_CONSUMEQUEUE, which deletes queues whose records have
// all expired.
func (ad *administration) cleanExpiredQueues(r *remoting.Request) {
	if err := ad.store.DeleteExpiredQueues(ad.topics.isSystem, ad.restartQueue); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	r.Reply(r.Response())
}

// restartQueue is told of a queue that begins at offset 0 again.
func (ad *administration) restartQueue(topic string, queue int32) {
	var online []string
	if ad.config().UseServerSideResetOffset {
		online = ad.clients.consuming(topic)
	}
	ad.offsets.restart(topic, queue, online)
}

// deleteExpiredLog handles DELETE_EXPIRED_COMMITLOG: the cleaner runs soon, without waiting for
// the hours of deleteWhen.
func (ad *administration) deleteExpiredLog(r *remoting.Request) {
	ad.store.DeleteExpired()
	ad.log.Warn("expired commit log files are to be deleted", "by", r.Conn.Remote())
	r.Reply(r.Response())
}

// checkRocksDB handles CHECK_ROCKSDB_CQ_WRITE_PROGRESS, which compares consume
// queues in files with those in RocksDB. mqadmin shows only the text of an error.
func checkRocksDB(r *remoting.Request) {
	const failed = 3 // CHECK_ERROR
	replyJSON(r, &protocol.CheckRocksDBResult{CheckStatus: failed, CheckResult: "the consume queues are files, none are in RocksDB"})
}

// exportRocksDB handles EXPORT_ROCKSDB_CONFIG_TO_JSON: as in Java's broker with
// JSON files there is nothing to do.
func exportRocksDB(r *remoting.Request) {
	resp := r.Response()
	resp.Remark = "topics, groups and offsets are in JSON files already"
	r.Reply(resp)
}

// exportPops handles POP_ROLLBACK: as in Java's broker without
// popConsumerKVServiceEnable there is nothing to do.
func exportPops(r *remoting.Request) {
	resp := r.Response()
	resp.Remark = "the state of pops is in files already"
	r.Reply(resp)
}
