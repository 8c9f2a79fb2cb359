package config

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"rmqbench/internal/filter"
	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Values of Config.BrokerRole.
const (
	RoleAsyncMaster = "ASYNC_MASTER"
	RoleSyncMaster  = "SYNC_MASTER"
	RoleSlave       = "SLAVE"
)

// Roles lists the valid values of Config.BrokerRole.
var Roles = []string{RoleAsyncMaster, RoleSyncMaster, RoleSlave}

// Storage is the part of the settings that package store reads.
type Storage = store.Config

// Config holds the settings of Java's BrokerConfig, NettyServerConfig and MessageStoreConfig that
// this broker supports, with their Java names. Intervals and timeouts are in milliseconds.
type Config struct {
	Storage
	timer.Settings
	remoting.TLSSettings
	Memory budget.Settings
	Replication
	RoleSettings
	RocksDBSettings
	LocateSettings
	LagSettings
	Metrics exporter.Settings
	Access  auth.Settings
	OldACL  bool   `conf:"aclEnable"`          // rejected if set
	PlugIn  string `conf:"messageStorePlugIn"` // store plug-in classes; rejected if set

	BrokerClusterName string `conf:"brokerClusterName" important:"true"`
	BrokerName        string `conf:"brokerName" important:"true"`
	BrokerID          int64  `conf:"brokerId" important:"true"`
	BrokerRole        string `conf:"brokerRole" important:"true" choices:"ASYNC_MASTER|SYNC_MASTER|SLAVE"`
	BrokerIP1         string `conf:"brokerIP1" important:"true"` // advertised to clients
	BrokerIP2         string `conf:"brokerIP2" important:"true"` // advertised to slaves
	BindAddress       string `conf:"bindAddress"`
	ListenPort        int    `conf:"listenPort" important:"true"` // 0: any free port
	// AdvertisedPort is the port in routes, behind a port mapping; 0 means listenPort. Java does not have this key.
	AdvertisedPort int    `conf:"advertisedPort"`
	HAListenPort   int    `conf:"haListenPort" important:"true"` // 0: listenPort + 1
	NamesrvAddr    string `conf:"namesrvAddr" important:"true"`  // host:port, separated by ;

	BrokerConfigPath string `conf:"brokerConfigPath"` // the file given with -c
	ConfigBlackList  string `conf:"configBlackList"`  // keys that cannot be changed at run time, separated by ;

	BrokerPermission       int32  `conf:"brokerPermission"`
	DefaultTopicQueueNums  int32  `conf:"defaultTopicQueueNums"`
	AutoCreateTopicEnable  bool   `conf:"autoCreateTopicEnable" important:"true"`
	AutoCreateSubscription bool   `conf:"autoCreateSubscriptionGroup" important:"true"`
	ClusterTopicEnable     bool   `conf:"clusterTopicEnable"`
	BrokerTopicEnable      bool   `conf:"brokerTopicEnable"`
	TraceTopicEnable       bool   `conf:"traceTopicEnable" important:"true"`
	MsgTraceTopicName      string `conf:"msgTraceTopicName" important:"true"`
	TraceOn                bool   `conf:"traceOn"`
	RegionID               string `conf:"regionId"`
	ReviveQueueNum         int32  `conf:"reviveQueueNum"`
	RecallMessageEnable    bool   `conf:"recallMessageEnable"`

	AllowRecallWhenBrokerNotWriteable bool `conf:"allowRecallWhenBrokerNotWriteable"`

	RejectTransactionMessage  bool   `conf:"rejectTransactionMessage" important:"true"`
	StartAcceptSendRequest    int64  `conf:"startAcceptSendRequestTimeStamp"` // ms since 1970
	StoreReplyMessageEnable   bool   `conf:"storeReplyMessageEnable"`
	RejectPullConsumerEnable  bool   `conf:"rejectPullConsumerEnable"`
	LitePullMessageEnable     bool   `conf:"litePullMessageEnable"`
	EnableSingleTopicRegister bool   `conf:"enableSingleTopicRegister"`
	LongPollingEnable         bool   `conf:"longPollingEnable"`
	ShortPollingTimeMills     int64  `conf:"shortPollingTimeMills"`
	SlaveReadEnable           bool   `conf:"slaveReadEnable"`
	OffsetCheckInSlave        bool   `conf:"offsetCheckInSlave"`
	UseServerSideResetOffset  bool   `conf:"useServerSideResetOffset"`
	EnablePropertyFilter      bool   `conf:"enablePropertyFilter"`
	FilterSupportRetry        bool   `conf:"filterSupportRetry"`
	NotifyConsumerIDsChanged  bool   `conf:"notifyConsumerIdsChangedEnable"`
	RealTimeNotifyChange      bool   `conf:"realTimeNotifyConsumerChange"`
	ValidateSystemTopic       bool   `conf:"validateSystemTopicWhenUpdateTopic"`
	EnableMixedMessageType    bool   `conf:"enableMixedMessageType"`
	ClearPopRetryTopics       bool   `conf:"clearRetryTopicWhenDeleteTopic"`
	ServerLoadBalancerEnable  bool   `conf:"serverLoadBalancerEnable"`
	DefaultMessageRequestMode string `conf:"defaultMessageRequestMode" oneof:"PULL|POP"`
	AutoDeleteUnusedStats     bool   `conf:"autoDeleteUnusedStats"`
	DefaultPopShareQueueNum   int32  `conf:"defaultPopShareQueueNum"`
	LoadBalancePollInterval   int64  `conf:"loadBalancePollNameServerInterval"`
	PopSettings
	ColdReadSettings

	DisableSlowGroups           bool  `conf:"disableConsumeIfConsumerReadSlowly"`
	ConsumerFallBehindThreshold int64 `conf:"consumerFallbehindThreshold"` // bytes of the log

	MaxErrorRateOfBloomFilter  int   `conf:"maxErrorRateOfBloomFilter"` // percent; see Config.Bloom
	ExpectConsumerNumUseFilter int   `conf:"expectConsumerNumUseFilter"`
	FilterDataCleanTimeSpan    int64 `conf:"filterDataCleanTimeSpan"`

	ChannelExpiredTimeout         int64 `conf:"channelExpiredTimeout"`
	FlushConsumerOffsetInterval   int64 `conf:"flushConsumerOffsetInterval"`
	TransactionTimeOut            int64 `conf:"transactionTimeOut" important:"true"`
	TransactionCheckMax           int   `conf:"transactionCheckMax" important:"true"`
	TransactionCheckInterval      int64 `conf:"transactionCheckInterval" important:"true"`
	TransactionOpMsgMaxSize       int   `conf:"transactionOpMsgMaxSize"` // bytes
	TransactionOpBatchInterval    int64 `conf:"transactionOpBatchInterval"`
	TransactionMetricInterval     int64 `conf:"transactionMetricFlushInterval"`
	WaitTimeMillsInTransaction    int64 `conf:"waitTimeMillsInTransactionQueue"`
	EndTransactionThreads         int   `conf:"endTransactionThreadPoolNums"`
	EndTransactionQueueCapacity   int   `conf:"endTransactionPoolQueueCapacity"`
	FlushDelayOffsetInterval      int64 `conf:"flushDelayOffsetInterval"`
	ConsumerOffsetVersionStep     int64 `conf:"consumerOffsetUpdateVersionStep"`
	DelayOffsetVersionStep        int64 `conf:"delayOffsetUpdateVersionStep"`
	RegisterNameServerPeriod      int64 `conf:"registerNameServerPeriod"` // clamped to 10…60 s
	RegisterBrokerTimeoutMills    int64 `conf:"registerBrokerTimeoutMills"`
	CompressedRegister            bool  `conf:"compressedRegister"`
	ServerChannelMaxIdleSeconds   int   `conf:"serverChannelMaxIdleTimeSeconds"`
	BrokerFastFailureEnable       bool  `conf:"brokerFastFailureEnable"`
	WaitTimeMillsInSendQueue      int64 `conf:"waitTimeMillsInSendQueue"`
	WaitTimeMillsInPullQueue      int64 `conf:"waitTimeMillsInPullQueue"`
	WaitTimeMillsInLitePullQueue  int64 `conf:"waitTimeMillsInLitePullQueue"`
	WaitTimeMillsInHeartbeatQueue int64 `conf:"waitTimeMillsInHeartbeatQueue"`
	WaitTimeMillsInAdminQueue     int64 `conf:"waitTimeMillsInAdminBrokerQueue"`

	PullThreads              int `conf:"pullMessageThreadPoolNums"`
	LitePullThreads          int `conf:"litePullMessageThreadPoolNums"`
	QueryThreads             int `conf:"queryMessageThreadPoolNums"`
	HeartbeatThreads         int `conf:"heartbeatThreadPoolNums"`
	ClientManageThreads      int `conf:"clientManageThreadPoolNums"`
	ConsumerManageThreads    int `conf:"consumerManageThreadPoolNums"`
	AdminThreads             int `conf:"adminBrokerThreadPoolNums"`
	SendMessageThreads       int `conf:"sendMessageThreadPoolNums"`
	SendQueueCapacity        int `conf:"sendThreadPoolQueueCapacity"`
	PullQueueCapacity        int `conf:"pullThreadPoolQueueCapacity"`
	LitePullQueueCapacity    int `conf:"litePullThreadPoolQueueCapacity"`
	QueryQueueCapacity       int `conf:"queryThreadPoolQueueCapacity"`
	HeartbeatQueueCapacity   int `conf:"heartbeatThreadPoolQueueCapacity"`
	ClientQueueCapacity      int `conf:"clientManagerThreadPoolQueueCapacity"`
	ConsumerQueueCapacity    int `conf:"consumerManagerThreadPoolQueueCapacity"`
	AdminQueueCapacity       int `conf:"adminBrokerThreadPoolQueueCapacity"`
	ReplyThreads             int `conf:"processReplyMessageThreadPoolNums"`
	ReplyQueueCapacity       int `conf:"replyThreadPoolQueueCapacity"`
	LoadBalanceThreads       int `conf:"loadBalanceProcessorThreadPoolNums"`
	LoadBalanceQueueCapacity int `conf:"loadBalanceThreadPoolQueueCapacity"`

	Zone             string           // from $ROCKETMQ_ZONE: clients with $ROCKETMQ_ZONE_MODE find the brokers of their zone
	File             *conf.Properties // the file given with -c; its unknown keys are kept and shown
	Hooks            remoting.Hooks   // the network, and interceptors for tests
	FS               vfs.FS           // nil: the operating system's
	ContainerMasters func() []string  // the addresses of the masters in the same container; nil outside of one
}

// ContainerPeers returns the addresses of the masters in the same broker container, if there is one.
func (c *Config) ContainerPeers() []string {
	if c.ContainerMasters == nil {
		return nil
	}
	return c.ContainerMasters()
}

// LagSettings say how the metrics count the messages that a group with a filter has not consumed.
type LagSettings struct {
	EstimateAccumulation bool  `conf:"estimateAccumulation"` // false: count messages that the filter drops, too
	MaxConsumeQueueScan  int64 `conf:"maxConsumeQueueScan"`  // max messages of a queue to sample
	SampleCountThreshold int64 `conf:"sampleCountThreshold"` // sampling stops after this many matches
}

// Default returns Java's defaults: the host's name and address, and a store in ~/store.
//
//nolint:funlen // one line for each setting
func Default() Config {
	cpus := runtime.NumCPU()
	ip := localAddress()
	storage := store.DefaultConfig()
	storage.EnabledAppendPropCRC = true // unlike in Java

	c := Config{
		Storage:         storage,
		Settings:        timer.DefaultSettings(),
		Memory:          budget.DefaultSettings(),
		TLSSettings:     remoting.DefaultTLSSettings(),
		Replication:     ha.DefaultConfig(),
		RoleSettings:    defaultRoleSettings(),
		RocksDBSettings: defaultRocksDBSettings(),
		LocateSettings:  defaultLocateSettings(),
		Metrics:         exporter.DefaultSettings(),
		LagSettings: LagSettings{
			EstimateAccumulation: true,
			MaxConsumeQueueScan:  20_000,
			SampleCountThreshold: 5000,
		},
		BrokerClusterName:                 "DefaultCluster",
		BrokerName:                        hostName(),
		BrokerRole:                        RoleAsyncMaster,
		BrokerIP1:                         ip,
		BrokerIP2:                         ip,
		BindAddress:                       "0.0.0.0",
		ListenPort:                        10911,
		NamesrvAddr:                       conf.NameServers(),
		Zone:                              protocol.Trim(os.Getenv("ROCKETMQ_ZONE")),
		RegionID:                          "DefaultRegion",
		ConfigBlackList:                   "configBlackList;brokerConfigPath",
		AllowRecallWhenBrokerNotWriteable: true,
		BrokerPermission:                  protocol.PermRead | protocol.PermWrite,
		DefaultTopicQueueNums:             8,
		AutoCreateTopicEnable:             true,
		AutoCreateSubscription:            true,
		ClusterTopicEnable:                true,
		BrokerTopicEnable:                 true,
		MsgTraceTopicName:                 protocol.TopicTrace,
		TraceOn:                           true,
		ReviveQueueNum:                    8,
		StoreReplyMessageEnable:           true,
		LitePullMessageEnable:             true,
		LongPollingEnable:                 true,
		ShortPollingTimeMills:             1000,
		UseServerSideResetOffset:          true,
		NotifyConsumerIDsChanged:          true,
		RealTimeNotifyChange:              true,
		ValidateSystemTopic:               true,
		ClearPopRetryTopics:               true,
		ServerLoadBalancerEnable:          true,
		AutoDeleteUnusedStats:             true,
		DefaultMessageRequestMode:         "PULL",
		DefaultPopShareQueueNum:           -1,
		MaxErrorRateOfBloomFilter:         20,
		ExpectConsumerNumUseFilter:        32,
		FilterDataCleanTimeSpan:           24 * 3600 * 1000,
		PopSettings:                       defaultPopSettings(),
		ColdReadSettings:                  defaultColdReadSettings(),
		ConsumerFallBehindThreshold:       16 << 30,
		LoadBalancePollInterval:           30_000,
		ChannelExpiredTimeout:             120_000,
		FlushConsumerOffsetInterval:       5000,
		FlushDelayOffsetInterval:          10_000,
		ConsumerOffsetVersionStep:         500,
		DelayOffsetVersionStep:            200,
		RegisterNameServerPeriod:          30_000,
		RegisterBrokerTimeoutMills:        24_000,
		TransactionTimeOut:                6000,
		TransactionCheckMax:               15,
		TransactionCheckInterval:          30_000,
		TransactionOpMsgMaxSize:           4096,
		TransactionOpBatchInterval:        3000,
		TransactionMetricInterval:         3000,
		WaitTimeMillsInTransaction:        3000,
		EndTransactionThreads:             max(8+2*cpus, 4*min(cpus, 4)),
		EndTransactionQueueCapacity:       100_000,
		ServerChannelMaxIdleSeconds:       120,
		BrokerFastFailureEnable:           true,
		WaitTimeMillsInSendQueue:          200,
		WaitTimeMillsInPullQueue:          5000,
		WaitTimeMillsInLitePullQueue:      5000,
		WaitTimeMillsInHeartbeatQueue:     31_000,
		WaitTimeMillsInAdminQueue:         5000,
		PullThreads:                       16 + 2*cpus,
		LitePullThreads:                   16 + 2*cpus,
		QueryThreads:                      8 + cpus,
		HeartbeatThreads:                  min(32, cpus),
		ClientManageThreads:               32,
		ConsumerManageThreads:             32,
		AdminThreads:                      16,
		SendMessageThreads:                min(cpus, 4),
		SendQueueCapacity:                 10_000,
		PullQueueCapacity:                 100_000,
		LitePullQueueCapacity:             100_000,
		QueryQueueCapacity:                20_000,
		HeartbeatQueueCapacity:            50_000,
		ClientQueueCapacity:               1_000_000,
		ConsumerQueueCapacity:             1_000_000,
		AdminQueueCapacity:                10_000,
		LoadBalanceThreads:                32,
		LoadBalanceQueueCapacity:          100_000,
		ReplyThreads:                      16 + 2*cpus,
		ReplyQueueCapacity:                10_000,
	}

	c.StorePathRootDir = filepath.Join(conf.Home(), "store")
	return c
}

// Validate returns an error for the first setting with which the broker cannot start. It also normalizes some settings, such as
// the role and id in controller mode.
func (c *Config) Validate() error {
	if err := c.setInitialRole(); err != nil {
		return err
	}
	return c.validateRunning()
}

// validateRunning is Validate for a broker that already has a role.
func (c *Config) validateRunning() error {
	switch {
	case !slices.Contains(Roles, c.BrokerRole):
		return fmt.Errorf("brokerRole is %q, want %s, %s or %s", c.BrokerRole, RoleAsyncMaster, RoleSyncMaster, RoleSlave)
	case !isValidNodeName(c.BrokerName):
		return fmt.Errorf("brokerName is %q, want 1 to %d bytes without blanks and slashes", c.BrokerName, protocol.MaxTopicName)
	case !isValidNodeName(c.BrokerClusterName):
		return fmt.Errorf("brokerClusterName is %q, want 1 to %d bytes without blanks and slashes",
			c.BrokerClusterName, protocol.MaxTopicName)
	case c.ListenPort != 0 && (c.ListenPort < 3 || c.ListenPort > 65534):
		return fmt.Errorf("listenPort is %d, want 0 or 3 to 65534: listenPort-2 and listenPort+1 are used too", c.ListenPort)
	case c.AdvertisedPort < 0 || c.AdvertisedPort > 65535:
		return fmt.Errorf("advertisedPort is %d, want 1 to 65535, or 0 for listenPort", c.AdvertisedPort)
	case c.DefaultTopicQueueNums < 1:
		return fmt.Errorf("defaultTopicQueueNums is %d, want at least 1", c.DefaultTopicQueueNums)
	case c.OldACL:
		return fmt.Errorf("aclEnable is true, which is access control as it was before RocketMQ 5.3, " +
			"and this broker would accept all clients: " +
			"set authenticationEnabled and authorizationEnabled, and migrateAuthFromV1Enabled to migrate the users")
	case !protocol.IsBlank(c.PlugIn):
		return fmt.Errorf("messageStorePlugIn is %s, which only a JVM can load, "+
			"and consumers would miss the messages that only tiered storage has: "+
			"run the broker with Java, or leave the setting out", c.PlugIn)
	case c.BrokerIP1 == "":
		return fmt.Errorf("brokerIP1 is empty, want the address or name that clients reach this broker at")
	}

	for _, a := range protocol.SplitList(c.NamesrvAddr, ";") {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return fmt.Errorf("namesrvAddr has %q, want host:port: %w", a, err)
		}
	}

	stored := c.Storage // a copy, because Check changes it
	if err := errors.Join(c.validateRole(), c.validateRocksDB(), stored.Check(), c.Settings.Check(),
		c.Metrics.Check(), c.Access.Check(), c.Memory.Check()); err != nil {
		return err
	}

	bloom, err := c.Bloom()
	if err != nil {
		return err
	}

	c.BitMapLengthConsumeQueueExt = bloom.Bits
	c.RegisterNameServerPeriod = min(max(c.RegisterNameServerPeriod, 10_000), 60_000)
	return nil
}

// ConfigDir returns the directory of the JSON files.
func (c *Config) ConfigDir() string { return filepath.Join(c.StorePathRootDir, "config") }

func hostName() string {
	name, err := os.Hostname()
	if err != nil || !isValidNodeName(name) {
		return "DEFAULT_BROKER"
	}
	return name
}

// PopSettings holds the settings of Java's BrokerConfig about POP.
type PopSettings struct {
	PopPollingSize       int   `conf:"popPollingSize"`    // held requests per group and topic or queue
	PopPollingMapSize    int   `conf:"popPollingMapSize"` // group and topic or queue pairs with held requests
	MaxPopPollingSize    int64 `conf:"maxPopPollingSize"` // held requests in total
	PopPollingForce      int64 `conf:"popLongPollingForceNotifyInterval"`
	PopFromRetry         int   `conf:"popFromRetryProbability"`            // percent
	PopFromRetryPriority int   `conf:"popFromRetryProbabilityForPriority"` // percent of the pops that go by priority
	PriorityOrderAsc     bool  `conf:"priorityOrderAsc"`                   // a higher number is delivered first
	RetryTopicV2         bool  `conf:"enableRetryTopicV2"`
	RetrieveV1           bool  `conf:"retrieveMessageFromPopRetryTopicV1"`
	PopInitInMemory      bool  `conf:"initPopOffsetByCheckMsgInMem"`
	PopActualRetryTopic  bool  `conf:"popResponseReturnActualRetryTopic"`
	PopThresholdEnable   bool  `conf:"enablePopMessageThreshold"`
	PopThreshold         int64 `conf:"popInflightMessageThreshold"`
	NotifyAfterPopOrder  bool  `conf:"enableNotifyAfterPopOrderLockRelease"`
	ReviveInterval       int64 `conf:"reviveInterval"`               // ms
	SkipCheckpointAtLast bool  `conf:"skipWhenCKRePutReachMaxTimes"` // give up a revival after the last retry
}

func defaultPopSettings() PopSettings {
	return PopSettings{
		PopPollingSize:      1024,
		PopPollingMapSize:   100_000,
		MaxPopPollingSize:   100_000,
		PopPollingForce:     800,
		PopFromRetry:        20,
		RetrieveV1:          true,
		PopInitInMemory:     true,
		PopThreshold:        10_000,
		NotifyAfterPopOrder: true,
		ReviveInterval:      1000,
		PriorityOrderAsc:    true,
	}
}

// RetryTopicVersions returns the versions of retry topics to pop from. After a change of enableRetryTopicV2, messages are still
// in the topic with the other name.
func (s *PopSettings) RetryTopicVersions() []int32 {
	if s.RetryTopicV2 && !s.RetrieveV1 {
		return []int32{protocol.PopRetryV2}
	}
	return []int32{protocol.PopRetryV1, protocol.PopRetryV2}
}

// ColdReadSettings holds Java's settings for throttling groups that read cold data, which is not in the page
// cache. Thresholds are bytes per 5 seconds.
type ColdReadSettings struct {
	ColdDataFlowControlEnable bool  `conf:"coldDataFlowControlEnable"`
	CgColdReadThreshold       int64 `conf:"cgColdReadThreshold"`     // of a group without a limit of its own
	GlobalColdReadThreshold   int64 `conf:"globalColdReadThreshold"` // of all groups together
	ColdCtrStrategyEnable     bool  `conf:"coldCtrStrategyEnable"`   // limits adapt to what all groups read
	UsePIDColdCtrStrategy     bool  `conf:"usePIDColdCtrStrategy"`   // adapt with a PID controller
}

func defaultColdReadSettings() ColdReadSettings {
	return ColdReadSettings{CgColdReadThreshold: 3 << 20, GlobalColdReadThreshold: 100 << 20, UsePIDColdCtrStrategy: true}
}

// RocksDBSettings make Java keep parts of a broker's state in RocksDB. This broker rejects these settings, because it cannot read
// RocksDB, and would start without the topics, offsets or popped messages that the store has.
type RocksDBSettings struct {
	StoreType            string `conf:"storeType"`                  // defaultRocksDB is rejected
	ConfigManagerVersion string `conf:"configManagerVersion"`       // v2 is rejected
	PopConsumerKVService bool   `conf:"popConsumerKVServiceEnable"` // rejected
}

func defaultRocksDBSettings() RocksDBSettings {
	return RocksDBSettings{StoreType: "default", ConfigManagerVersion: "v1"}
}

// validateRocksDB returns an error for a setting that selects RocksDB.
func (c *Config) validateRocksDB() error {
	const instead = "in RocksDB, which this broker does not read: run it with Java, or leave the setting out, " +
		"with another storePathRootDir if Java has written to this one"
	switch {
	case strings.EqualFold(c.StoreType, "defaultRocksDB"):
		return errors.New("storeType is defaultRocksDB: topics, groups, offsets and consume queues are " + instead)
	case strings.EqualFold(c.ConfigManagerVersion, "v2"):
		return errors.New("configManagerVersion is v2: topics, groups and offsets are " + instead)
	case c.PopConsumerKVService:
		return errors.New("popConsumerKVServiceEnable is true: popped messages that nobody has acknowledged are " + instead)
	}

	return nil
}

// Bloom returns the layout of the filter bitmaps.
func (c *Config) Bloom() (filter.Bloom, error) {
	b, err := filter.NewBloom(c.MaxErrorRateOfBloomFilter, c.ExpectConsumerNumUseFilter)
	if err != nil {
		return b, fmt.Errorf("maxErrorRateOfBloomFilter=%d, expectConsumerNumUseFilter=%d: %w",
			c.MaxErrorRateOfBloomFilter, c.ExpectConsumerNumUseFilter, err)
	}
	return b, nil
}

// isValidNodeName reports whether a name is valid for a broker or a cluster. The name is also used as a topic, and so must be a
// valid directory name. It must not contain spaces, which separate the parts of message handles.
func isValidNodeName(name string) bool {
	return store.IsValidDirName(name) && len(name) <= protocol.MaxTopicName && !strings.Contains(name, " ")
}
