package namesrv

import (
	"path/filepath"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/remoting"
)

// Config holds the settings of Java's NamesrvConfig, and those of NettyServerConfig that a
// name server needs. Intervals are in milliseconds unless their name says otherwise.
type Config struct {
	RocketmqHome    string `conf:"rocketmqHome"`
	KVConfigPath    string `conf:"kvConfigPath"`
	ConfigStorePath string `conf:"configStorePath"`
	ConfigBlackList string `conf:"configBlackList"` // keys that cannot be changed at run time, separated by ;

	BindAddress string `conf:"bindAddress"`
	ListenPort  int    `conf:"listenPort"` // 0: any free port
	MaxIdle     int    `conf:"serverChannelMaxIdleTimeSeconds"`

	ClusterTest           bool   `conf:"clusterTest"`
	ProductEnvName        string `conf:"productEnvName"`
	AddressServerDomain   string `conf:"rmqAddressServerDomain"`   // the address server that clusterTest asks for the other environment
	AddressServerSubGroup string `conf:"rmqAddressServerSubGroup"` //
	OrderMessageEnable    bool   `conf:"orderMessageEnable"`
	ReturnOrderConfig     bool   `conf:"returnOrderTopicConfigToBroker"`
	EnableAllTopicList    bool   `conf:"enableAllTopicList"`
	EnableTopicList       bool   `conf:"enableTopicList"`
	NeedWaitForService    bool   `conf:"needWaitForService"`
	WaitSecondsForService int    `conf:"waitSecondsForService"`
	DeleteTopicWithBroker bool   `conf:"deleteTopicWithBrokerRegistration"`

	SupportActingMaster      bool `conf:"supportActingMaster"`      // consumers find a slave that acts as master
	NotifyMinBrokerIDChanged bool `conf:"notifyMinBrokerIdChanged"` // brokers are told at once which one acts as master

	ScanInterval            int64 `conf:"scanNotActiveBrokerInterval"`
	UnregisterQueueCapacity int   `conf:"unRegisterBrokerQueueCapacity"`
	ClientThreads           int   `conf:"clientRequestThreadPoolNums"`
	ClientQueueCapacity     int   `conf:"clientRequestThreadPoolQueueCapacity"`
	DefaultThreads          int   `conf:"defaultThreadPoolNums"`
	DefaultQueueCapacity    int   `conf:"defaultThreadPoolQueueCapacity"`

	WithController bool `conf:"enableControllerInNamesrv"` // run a controller in the same process; the command does it, not this package

	remoting.TLSSettings
	Memory budget.Settings

	Hooks remoting.Hooks
	File  *conf.Properties // the file given with -c; its unknown keys are kept and shown
}

// DefaultConfig returns Java's defaults, with the files in the folder namesrv of the user's home.
func DefaultConfig() Config {
	home := filepath.Join(conf.Home(), "namesrv")
	return Config{
		RocketmqHome:    conf.RocketMQHome(),
		KVConfigPath:    filepath.Join(home, "kvConfig.json"),
		ConfigStorePath: filepath.Join(home, "namesrv.properties"),
		ConfigBlackList: "configBlackList;configStorePath;kvConfigPath",
		BindAddress:     "0.0.0.0", ListenPort: 9876, MaxIdle: 120,
		ProductEnvName: "center", AddressServerDomain: "jmenv.tbsite.net", AddressServerSubGroup: "nsaddr",
		ReturnOrderConfig: true, EnableAllTopicList: true, EnableTopicList: true, WaitSecondsForService: 45,
		ScanInterval: 5000, UnregisterQueueCapacity: 3000,
		Memory:        budget.DefaultSettings(),
		TLSSettings:   remoting.DefaultTLSSettings(),
		ClientThreads: 8, ClientQueueCapacity: 50_000, DefaultThreads: 16, DefaultQueueCapacity: 10_000,
	}
}
