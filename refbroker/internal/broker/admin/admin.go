package admin

import (
	"log/slog"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/acl"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/delay"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/internal/broker/pull"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Processor uses.
type Deps struct {
	Config    *conf.Live[config.Config]
	Log       *slog.Logger
	FS        vfs.FS
	Store     *store.Store
	Timer     *timer.Timer // nil with timerWheelEnable=false
	Topics    *meta.Topics
	Groups    *meta.Groups
	Offsets   *meta.Offsets
	Filters   *meta.Filters
	Modes     *meta.RequestModes
	Stats     *stats.Stats
	Metrics   *stats.Metrics // nil without an exporter
	Role      *role.State
	ACL       *acl.Manager
	Registrar *peers.Registrar
	Clients   *clients.Registry
	Locks     *clients.QueueLocks
	Delay     *delay.Service
	Txn       *txn.Service
	Pop       *pop.Processor
	Pull      *pull.Processor
	Pools     *config.Pools
	Addr      string // the broker's advertised address
	Started   time.Time
}

// Processor serves administrative requests and the Prometheus scrape.
type Processor struct {
	Deps
	configVersion atomic.Int64 // number of config updates since the start
}

// New returns a Processor.
func New(d Deps) *Processor { return &Processor{Deps: d} }

// allRequestModes handles GET_ALL_MESSAGE_REQUEST_MODE.
func (p *Processor) allRequestModes(r *remoting.Request) {
	resp := r.Response()
	resp.Body = p.Modes.JSON()
	r.Reply(resp)
}

// Handlers returns the request handlers by code.
func (p *Processor) Handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeUpdateAndCreateTopic:                 p.updateTopic,
		protocol.CodeUpdateAndCreateTopicList:             p.updateTopicList,
		protocol.CodeDeleteTopicInBroker:                  p.deleteTopic,
		protocol.CodeGetAllTopicConfig:                    p.allTopics,
		protocol.CodeGetTopicConfig:                       p.topicConfig,
		protocol.CodeGetSystemTopicListFromBroker:         p.systemTopicList,
		protocol.CodeUpdateAndCreateSubscriptionGroup:     p.updateGroup,
		protocol.CodeUpdateAndCreateSubscriptionGroupList: p.updateGroupList,
		protocol.CodeGetAllSubscriptionGroupConfig:        p.allGroups,
		protocol.CodeGetSubscriptionGroupConfig:           p.groupConfig,
		protocol.CodeDeleteSubscriptionGroup:              p.deleteGroup,
		protocol.CodeUpdateAndGetGroupForbidden:           p.forbidGroup,
		protocol.CodeGetAllConsumerOffset:                 p.allOffsets,
		protocol.CodeGetAllDelayOffset:                    p.allDelayOffsets,
		protocol.CodeGetConsumerRunningInfo:               p.consumerRunningInfo,
		protocol.CodeConsumeMessageDirectly:               p.consumeDirectly,
		protocol.CodeInvokeBrokerToGetConsumerStatus:      p.consumerStatus,
		protocol.CodeInvokeBrokerToResetOffset:            p.resetOffset,
		protocol.CodeCloneGroupOffset:                     p.cloneOffset,
		protocol.CodeCleanUnusedTopic:                     p.cleanUnusedTopics,
		protocol.CodeCleanExpiredConsumeQueue:             p.cleanExpiredQueues,
		protocol.CodeDeleteExpiredCommitLog:               p.deleteExpiredLog,
		protocol.CodeGetBrokerRuntimeInfo:                 p.runtimeInfo,
		protocol.CodeViewBrokerStatsData:                  p.brokerStats,
		protocol.CodeGetTopicStatsInfo:                    p.topicStats,
		protocol.CodeGetConsumeStats:                      p.consumeStats,
		protocol.CodeGetBrokerConsumeStats:                p.brokerConsumeStats,
		protocol.CodeQueryConsumeTimeSpan:                 p.consumeTimeSpan,
		protocol.CodeQueryTopicConsumeByWho:               p.groupsOfTopic,
		protocol.CodeQueryTopicsByConsumer:                p.topicsOfGroup,
		protocol.CodeQuerySubscriptionByConsumer:          p.subscriptionOfGroup,
		protocol.CodeQueryCorrectionOffset:                p.correctionOffsets,
		protocol.CodeQueryConsumeQueue:                    p.consumeQueue,
		protocol.CodeGetConsumerConnectionList:            p.consumerConnections,
		protocol.CodeGetProducerConnectionList:            p.producerConnections,
		protocol.CodeGetAllProducerInfo:                   p.allProducers,
		protocol.CodeUpdateAndCreateStaticTopic:           p.updateStaticTopic,
		protocol.CodeUpdateBrokerConfig:                   p.updateConfig,
		protocol.CodeGetBrokerConfig:                      p.getConfig,
		protocol.CodeGetAllMessageRequestMode:             p.allRequestModes,
		protocol.CodeQueryMessage:                         p.queryMessage,
		protocol.CodeViewMessageByID:                      p.viewMessage,
		protocol.CodeCheckRocksDBCQWriteProgress:          checkRocksDB,
		protocol.CodeExportRocksDBConfigToJSON:            exportRocksDB,
		protocol.CodePopRollback:                          exportPops,
	}
}

// allOffsets handles GET_ALL_CONSUMER_OFFSET.
func (p *Processor) allOffsets(r *remoting.Request) {
	f := p.Offsets.Snapshot()
	r.ReplyJSON(&f)
}

// allDelayOffsets handles GET_ALL_DELAY_OFFSET.
func (p *Processor) allDelayOffsets(r *remoting.Request) {
	f := p.Delay.Snapshot()
	r.ReplyJSON(&f)
}

// cleanUnusedTopics handles CLEAN_UNUSED_TOPIC, which deletes the queues of topics that no longer
// exist.
func (p *Processor) cleanUnusedTopics(r *remoting.Request) {
	for _, name := range p.Store.Topics() {
		if !p.Topics.IsOrphan(name) {
			continue
		}
		if r.FailOn(p.Store.DeleteTopic(name)) {
			return
		}
		p.Log.Info("queues of an unknown topic deleted", "topic", name)
	}
	r.Reply(r.Response())
}

// cleanExpiredQueues handles CLEAN_EXPIRED_CONSUMEQUEUE, which deletes queues whose records have
// all expired.
func (p *Processor) cleanExpiredQueues(r *remoting.Request) {
	if r.FailOn(p.Store.DeleteExpiredQueues(p.Topics.IsSystem, p.restartQueue)) {
		return
	}
	r.Reply(r.Response())
}

// restartQueue resets the groups' offsets in a queue that starts at offset 0 again.
func (p *Processor) restartQueue(topic string, queue int32) {
	var online []string
	if p.Config.Get().UseServerSideResetOffset {
		online = p.Clients.GroupsOf(topic)
	}
	p.Offsets.RestartQueue(topic, queue, online)
}

// deleteExpiredLog handles DELETE_EXPIRED_COMMITLOG: the cleaner runs soon, without waiting for
// the hours of deleteWhen.
func (p *Processor) deleteExpiredLog(r *remoting.Request) {
	p.Store.DeleteExpired()
	p.Log.Warn("expired commit log files are to be deleted", "by", r.Conn.Remote())
	r.Reply(r.Response())
}

// checkRocksDB handles CHECK_ROCKSDB_CQ_WRITE_PROGRESS. It reports that there is nothing to compare as an
// error, because mqadmin prints no other text.
func checkRocksDB(r *remoting.Request) {
	const failed = 3 // CHECK_ERROR
	r.ReplyJSON(&protocol.CheckRocksDBResult{CheckStatus: failed, CheckResult: "the consume queues are files, none are in RocksDB"})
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
