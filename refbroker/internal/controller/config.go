package controller

import (
	"path/filepath"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/remoting"
)

// Config holds the settings of Java's ControllerConfig and JraftConfig, and those of
// NettyServerConfig that a controller needs. Intervals are in milliseconds unless their name
// says otherwise.
type Config struct {
	RocketmqHome    string `conf:"rocketmqHome"`
	ConfigStorePath string `conf:"configStorePath"` // file for changes at run time
	ConfigBlackList string `conf:"configBlackList"` // keys that cannot be changed at run time, separated by ;

	BindAddress string `conf:"bindAddress"`
	MaxIdle     int    `conf:"serverChannelMaxIdleTimeSeconds"`

	Type      string `conf:"controllerType" oneof:"DLedger|jRaft"`
	StorePath string `conf:"controllerStorePath"` // empty: ~/<type>Controller; each controller has a folder of its own in it

	// The controllers of the group, if the type is DLedger.
	Group  string `conf:"controllerDLegerGroup"`
	Peers  string `conf:"controllerDLegerPeers"`  // "n0-host:port;n1-host:port"; brokers and controllers use the same port
	SelfID string `conf:"controllerDLegerSelfId"` // "n0"

	// The controllers of the group, if the type is jRaft.
	JRaftGroup           string `conf:"jRaftGroupId"`
	JRaftSelf            string `conf:"jRaftServerId"`          // "host:port", one of jRaftInitConf
	JRaftPeers           string `conf:"jRaftInitConf"`          // "host:port,host:port", the ports for controllers
	JRaftAddrs           string `conf:"jRaftControllerRPCAddr"` // the ports for brokers, in the same order
	JRaftElectionTimeout int    `conf:"jRaftElectionTimeoutMs"`
	JRaftSnapshotSeconds int    `conf:"jRaftSnapshotIntervalSecs"`

	ScanInterval       int64 `conf:"scanNotActiveBrokerInterval"` // an upper limit: the controller looks at least twice a second
	ScanMasterInterval int64 `conf:"scanInactiveMasterInterval"`
	ElectRetries       int   `conf:"electMasterMaxRetryCount"`
	Unclean            bool  `conf:"enableElectUncleanMaster"`
	VerifiedReads      bool  `conf:"processReadEvent"` // before each answer a majority has to confirm the leader
	Notify             bool  `conf:"notifyBrokerRoleChanged"`

	Threads       int `conf:"controllerThreadPoolNums"`
	QueueCapacity int `conf:"controllerRequestThreadPoolQueueCapacity"`

	remoting.TLSSettings
	Memory  budget.Settings
	Metrics exporter.Settings

	Hooks remoting.Hooks
	File  *conf.Properties // the file given with -c; its unknown keys are kept and shown
}

// DefaultConfig returns Java's defaults.
func DefaultConfig() Config {
	return Config{
		RocketmqHome:    conf.RocketMQHome(),
		ConfigStorePath: filepath.Join(conf.Home(), "controller", "controller.properties"),
		ConfigBlackList: "configBlackList;configStorePath",
		BindAddress:     "0.0.0.0", MaxIdle: 120,
		Type:       typeDLedger,
		JRaftGroup: "jRaft-Controller", JRaftSelf: "localhost:9880", JRaftPeers: "localhost:9880,localhost:9881,localhost:9882",
		JRaftAddrs: "localhost:9770,localhost:9771,localhost:9772", JRaftElectionTimeout: 1000, JRaftSnapshotSeconds: 3600,
		ScanInterval: 5000, ScanMasterInterval: 5000, ElectRetries: 3, Notify: true,
		Threads: 16, QueueCapacity: 50_000,
		TLSSettings: remoting.DefaultTLSSettings(), Metrics: exporter.DefaultSettings(), Memory: budget.DefaultSettings(),
	}
}

// Validate returns an error if a controller cannot start with c. It opens no files.
func (c *Config) Validate() error {
	if _, err := c.group(); err != nil {
		return err
	}
	return c.Metrics.Check()
}

// The values of controllerType.
const (
	typeDLedger = "DLedger"
	typeJRaft   = "jRaft"
)

// storePath returns the folder that the controllers of this machine share.
func (c *Config) storePath() string {
	if c.StorePath != "" {
		return c.StorePath
	}
	return filepath.Join(conf.Home(), c.Type+"Controller")
}
