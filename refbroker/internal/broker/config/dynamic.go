package config

import (
	"errors"
	"strings"

	"rmqbench/refbroker/internal/conf"
)

// DynamicKeys are the settings that a running broker applies; see conf.Live. Access control is not among them, because permission
// to update the config must not include permission to grant access to other users.
var DynamicKeys = strings.Fields(strings.Join([]string{
	// Addresses and roles. Package admin applies these, and limits the changes of role.
	`brokerIP1 listenPort advertisedPort brokerPermission brokerRole brokerId namesrvAddr fetchNameSrvAddrByDnsLookup
	fetchNamesrvAddrByAddressServer rmqAddressServerDomain rmqAddressServerSubGroup rocketmq.namesrv.domain
	rocketmq.namesrv.domain.subgroup enableSingleTopicRegister compressedRegister`,
	// Topics, groups and clients.
	`autoCreateTopicEnable autoCreateSubscriptionGroup validateSystemTopicWhenUpdateTopic enableMixedMessageType
	clearRetryTopicWhenDeleteTopic autoDeleteUnusedStats channelExpiredTimeout notifyConsumerIdsChangedEnable
	realTimeNotifyConsumerChange rejectPullConsumerEnable serverLoadBalancerEnable defaultMessageRequestMode
	defaultPopShareQueueNum loadBalancePollNameServerInterval estimateAccumulation maxConsumeQueueScan sampleCountThreshold`,
	// Flow control.
	`brokerFastFailureEnable waitTimeMillsInSendQueue waitTimeMillsInPullQueue waitTimeMillsInLitePullQueue
	waitTimeMillsInHeartbeatQueue waitTimeMillsInAdminBrokerQueue waitTimeMillsInTransactionQueue osPageCacheBusyTimeOutMills
	coldDataFlowControlEnable cgColdReadThreshold globalColdReadThreshold coldCtrStrategyEnable usePIDColdCtrStrategy
	coldDataScanEnable timerColdDataCheckIntervalMs sampleSteps disableConsumeIfConsumerReadSlowly consumerFallbehindThreshold`,
	// Sends, transactions and timers.
	`maxMessageSize traceOn regionId startAcceptSendRequestTimeStamp storeReplyMessageEnable recallMessageEnable
	allowRecallWhenBrokerNotWriteable rejectTransactionMessage transactionTimeOut transactionCheckMax transactionCheckInterval
	transactionOpMsgMaxSize transactionOpBatchInterval timerWheelEnable timerMaxDelaySec timerFlushIntervalMs
	timerCongestNumEachSlot timerStopEnqueue timerStopDequeue timerSkipUnknownError timerEnableRetryUntilSuccess`,
	// Pulls and queries.
	`litePullMessageEnable longPollingEnable shortPollingTimeMills slaveReadEnable offsetCheckInSlave useServerSideResetOffset
	enablePropertyFilter filterSupportRetry maxFilterMessageSize maxMsgsNumBatch defaultQueryMaxNum
	maxTransferBytesOnMessageInMemory maxTransferCountOnMessageInMemory
	maxTransferBytesOnMessageInDisk maxTransferCountOnMessageInDisk`,
	// POP.
	`popPollingSize popPollingMapSize maxPopPollingSize popLongPollingForceNotifyInterval popFromRetryProbability
	popFromRetryProbabilityForPriority priorityOrderAsc enableRetryTopicV2 retrieveMessageFromPopRetryTopicV1
	initPopOffsetByCheckMsgInMem popResponseReturnActualRetryTopic enablePopMessageThreshold popInflightMessageThreshold
	enableNotifyAfterPopOrderLockRelease reviveInterval skipWhenCKRePutReachMaxTimes`,
	// Flushing and retention.
	`syncFlushTimeout flushIntervalCommitLog flushCommitLogLeastPages flushCommitLogThoroughInterval flushCommitLogTimed
	wakeFlushWhenPutMessage commitIntervalCommitLog commitCommitLogLeastPages commitCommitLogThoroughInterval
	flushIntervalConsumeQueue flushConsumeQueueLeastPages flushConsumeQueueThoroughInterval fileReservedTime deleteWhen
	deleteFileBatchMax diskMaxUsedSpaceRatio diskSpaceWarningLevelRatio diskSpaceCleanForciblyRatio cleanFileForciblyEnable
	cleanResourceInterval deleteCommitLogFilesInterval deleteConsumeQueueFilesInterval destroyMapedFileIntervalForcibly
	redeleteHangedFileInterval replicasPerDiskPartition logicalDiskSpaceCleanForciblyThreshold`,
	// Replication.
	`haSendHeartbeatInterval haHousekeepingInterval haReportAtOnce
	haTransferBatchSize haMaxGapNotInSync haMaxTimeSlaveNotCatchup checkSyncStateSetPeriod slaveTimeout inSyncReplicas
	minInSyncReplicas allAckInSyncStateSet enableAutoInSyncReplicas haFlowControlEnable maxHaTransferByteInSecond
	controllerAddr fetchControllerAddrByDnsLookup controllerHeartBeatTimeoutMills syncBrokerMetadataPeriod brokerElectionPriority
	enableRemoteEscape brokerNotActiveTimeoutMillis syncBrokerMemberGroupPeriod compatibleWithOldNameSrv lockInStrictMode
	totalReplicas slaveSyncInterval askMasterForHaAddress handOverOnShutdown`,
}, " "))

// UpdateCheck returns the validation for config updates at run time. It rejects the changes of DynamicKeys that would have no
// effect in this broker. When UpdateCheck itself is called, current must still return the settings with which the broker started.
func UpdateCheck(current func() *Config) func(*Config) error {
	first := current()
	return func(next *Config) error {
		switch now := current(); {
		case next.AutoCreateTopicEnable && !first.AutoCreateTopicEnable: // the broker has no TBW102
			return conf.StaticError("autoCreateTopicEnable was false at the start, and then")
		case next.TimerWheelEnable && !first.TimerWheelEnable:
			return conf.StaticError("timerWheelEnable was false at the start, and then")
		case first.EnableControllerMode && next.AddressDiffers(now):
			return conf.StaticError("the address of a broker under controllers")
		case next.ListenPort != now.ListenPort && next.AdvertisedPort != 0:
			return errors.New("listenPort would not change the route, because advertisedPort is set: change advertisedPort instead")
		}

		return next.validateRunning()
	}
}

// AddressDiffers reports whether a setting of the advertised address differs.
func (c *Config) AddressDiffers(other *Config) bool {
	return c.BrokerIP1 != other.BrokerIP1 || c.ListenPort != other.ListenPort || c.AdvertisedPort != other.AdvertisedPort
}
