package target

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// System is a messaging system. The code calls all but RocketMQ "other systems".
type System string

// The systems.
const (
	RocketMQ System = ""
	Kafka    System = "kafka"
	RabbitMQ System = "rabbitmq"
	ActiveMQ System = "activemq" // Classic
	Artemis  System = "artemis"
)

// String returns the name of the system in profiles.
func (s System) String() string { return cmp.Or(string(s), "rocketmq") }

// HasNameServers reports whether clients and nodes find the brokers through name servers. Otherwise they are configured
// with the addresses of the brokers, and Spec.Endpoints are brokers rather than proxies.
func (s System) HasNameServers() bool { return s == RocketMQ }

// ReportsSettings reports whether running nodes can be asked for their effective settings.
func (s System) ReportsSettings() bool { return s == RocketMQ }

// Kind says which implementation a node runs, or that the cluster is not started by this program.
type Kind string

// The kinds of target.
const (
	Go       Kind = "go"       // refbroker
	Java     Kind = "java"     // Apache RocketMQ, or another system on a JVM
	Erlang   Kind = "erlang"   // RabbitMQ
	External Kind = "external" // a cluster that is already running, given by its addresses
)

// IsStarted reports whether the nodes of this kind are child processes of this program. It is the only comparison with
// External. Adapters never ask: package profiles calls the methods that fit the kind.
func (k Kind) IsStarted() bool { return k != External }

// Roles of nodes.
const (
	RoleNameServer = "namesrv"
	RoleBroker     = "broker"
	RoleController = "controller"
	RoleProxy      = "proxy" // in cluster mode; in local mode it is part of a broker, see NodeSpec.WithProxy
)

// Protocol is what a client speaks to a proxy, which has a port for each.
type Protocol string

// The protocols of clients.
const (
	Remoting Protocol = "remoting" // also that of name servers and brokers
	GRPC     Protocol = "gRPC"
)

// Spec is the content of a profile file.
type Spec struct {
	Name        string
	Description string
	File        string // the file it was read from; empty for a profile of the library
	System      System
	Kind        Kind
	Client      map[string]string // options of another system's driver
	Durability  Durability        // the promise that was requested; empty: it follows from the settings
	MaxProcs    int               // CPUs that each node uses (GOMAXPROCS, ActiveProcessorCount); 0: all
	Settings    map[string]string // of every broker, with Java's keys
	Java        JavaSettings
	ACL         string     // path of the user's own plain_acl.yml, the accounts of ACL 1.0; optional
	ACLText     []byte     // its content
	Nodes       []NodeSpec // the nodes to start; in an external cluster, those that can have faults
	NameServers []string   // external only: their addresses
	Endpoints   []string   // external only: addresses of proxies, through which the load goes, or of another system's brokers
	// AddressServer is the URL of a page that lists the name servers of an external cluster. It may contain secrets.
	// NameServers is then empty until the list has been fetched.
	AddressServer string

	Cluster   string // external only: its name, if the name servers know several
	MaxDisk   int    // external only: limit for the disk usage of masters, in percent; 0: the default
	Pods      Pods   // external only: the pods that faults may delete
	Access    Access // for every client
	Namespace string // clients put it before the names of topics and groups: "namespace%name"

	ProxySettings map[string]string // of every proxy, with the keys of Java's rmq-proxy.json

	// Provision says whether a run creates its own topics and groups; nil: if it can. See Profile.ClientOnly.
	Provision *bool
	// SharedGroups is the setting allowSharedGroups: the existing groups in which a client-only run may consume the
	// messages of others, without their namespace. "true" stands for all groups.
	SharedGroups []string

	// Protocol is what the load speaks to RocketMQ. It selects one port of a proxy that the profile starts, and one protocol of
	// an endpoint that serves both. If it is empty, the endpoint decides; a prepared run has the result here.
	Protocol Protocol

	// Only a driver file of the OpenMessaging Benchmark sets the following.

	AdminAccess Access // the user for admin requests, if it is not that of Access
	Producers   ProducerDefaults
	Ignored     []string // keys of the file that have no effect
}

// Pods selects pods in Kubernetes.
type Pods struct {
	Selector  string // a label selector; empty: no pods
	Namespace string // empty: that of the kubeconfig
}

// ProducerDefaults has the fields of language.ProducerDefaults.
type ProducerDefaults struct {
	MaxInFlight  int
	CompressFrom int
	Delay        time.Duration
	Linger       time.Duration
}

// Access has the credentials and TLS settings of clients. The zero value is for a cluster without
// access control, over plain connections.
type Access struct {
	AccessKey string // user name; empty: requests are not signed
	SecretKey string // the user's password, which signs the requests
	TLS       bool
	CA        string // PEM file with the certificate authorities; empty: certificates are not verified
	Cert, Key string // PEM files with the client's certificate chain and its private key; empty: none is presented
	// KeyPEM is the content of Key in a process that has received it from another one. The file is
	// then not read, because it may be on another machine.
	KeyPEM string
}

// ReadKey returns the client's private key as PEM, or "" if there is none. It fails if the file
// cannot be read.
func (a Access) ReadKey() (string, error) {
	if a.KeyPEM != "" || a.Key == "" {
		return a.KeyPEM, nil
	}
	key, err := os.ReadFile(a.Key)
	return string(key), err
}

// JavaSettings select the version of the system and the options of its JVMs.
type JavaSettings struct {
	Version string   // of the system, not of Java
	Heap    string   // -Xms and -Xmx of each node that has no heap of its own, "2g"
	Options []string // further JVM options
	Cold    bool     // no JVM is warmed up before a run, neither a node's nor a driver's

	VersionRequired bool // the user requested Version, so ROCKETMQ_HOME must not replace it
}

var (
	versionPattern = regexp.MustCompile(`^\d+\.\d+\.\d+$`)
	heapPattern    = regexp.MustCompile(`^[1-9]\d*[mMgG]$`)
)

// SetHeap sets Heap, or returns an error if s is not a size such as "2g" or "512m".
func (j *JavaSettings) SetHeap(s string) error {
	if !heapPattern.MatchString(s) {
		return i18n.Errorf("%q is not a heap size such as 2g or 512m", s)
	}
	j.Heap = s
	return nil
}

// SetVersion sets Version and VersionRequired, or returns an error if s is not like "5.3.3".
func (j *JavaSettings) SetVersion(s string) error {
	if !versionPattern.MatchString(s) {
		return i18n.Errorf("%q is not a version such as 5.3.3", s)
	}
	j.Version = s
	j.VersionRequired = true
	return nil
}

// NodeSpec is one node of a profile.
type NodeSpec struct {
	Name     string
	Role     string
	Kind     Kind              // empty: that of the profile
	Entry    string            // name of its entry in the file, if that has `replicas`; else empty
	Heap     string            // overrides JavaSettings.Heap
	Settings map[string]string // override those of the profile

	Conf      string          // path of the user's own configuration file; optional
	ConfLines map[string]int  // for the keys of Settings that come from that file, their line
	Trimmed   map[string]bool // for these keys, whether the file has blanks after the value, which Settings leaves out
	Replaced  []string        // its other keys, whose values rmqbench chooses: addresses, ports and directories
	WithProxy bool            // a broker has a proxy in its process (local mode)

	Address  string                   // external only: host:port
	Commands map[faults.Action]string // external only: shell commands for kill, stop, freeze, start and thaw
}

// Group returns the broker name, which replicas of the same messages share. It is empty if the node
// is not a broker.
func (n *NodeSpec) Group() string {
	if n.Role != RoleBroker {
		return ""
	}
	return cmp.Or(n.Settings["brokerName"], n.Entry, n.Name)
}

// IsProxy reports whether the node is a proxy, or has one in its process.
func (n NodeSpec) IsProxy() bool { return n.Role == RoleProxy || n.WithProxy }

// Program returns the role whose program the node runs. A broker in local mode is started by its proxy.
func (n NodeSpec) Program() string {
	if n.WithProxy {
		return RoleProxy
	}
	return n.Role
}

// Groups returns the number of replicas for each broker name.
func (s *Spec) Groups() map[string]int {
	replicas := map[string]int{}
	for _, i := range s.WithRole(RoleBroker) {
		replicas[s.Nodes[i].Group()]++
	}
	return replicas
}

// BrokerSettings returns the settings of a broker: the profile's, overridden by the node's own and by overrides.
func (s *Spec) BrokerSettings(node int, overrides map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, s.Settings)
	maps.Copy(all, s.Nodes[node].Settings)
	maps.Copy(all, overrides)
	return all
}

// Controllers returns the number of controllers.
func (s *Spec) Controllers() int { return len(s.WithRole(RoleController)) }

// UsesDLedger reports whether a node is a broker that replicates and elects with DLedger (Raft).
func (s *Spec) UsesDLedger(n *NodeSpec) bool {
	const key = "enableDLegerCommitLog"
	return n.Role == RoleBroker && strings.EqualFold(cmp.Or(n.Settings[key], s.Settings[key]), "true")
}

// Elects reports whether a node is a broker whose role is decided by elections.
func (s *Spec) Elects(n *NodeSpec) bool {
	return (n.Role == RoleBroker && s.Controllers() > 0) || s.UsesDLedger(n) || (s.System != RocketMQ && len(s.Nodes) > 1)
}

// WithRole returns the indexes of the nodes that have a role.
func (s *Spec) WithRole(role string) (indexes []int) {
	for i := range s.Nodes {
		if s.Nodes[i].Role == role {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// KindOf returns the kind of a node.
func (s *Spec) KindOf(n *NodeSpec) Kind { return cmp.Or(n.Kind, s.Kind) }

// Runs reports whether any node is of the kind.
func (s *Spec) Runs(kind Kind) bool {
	return slices.ContainsFunc(s.Nodes, func(n NodeSpec) bool { return s.KindOf(&n) == kind })
}

// Schema describes the settings of one implementation. Nodes cannot be queried for it,
// because they list every key of their configuration file, whether they use it or not.
type Schema interface {
	// Keys returns the keys that nodes of a role use.
	Keys(role string) []string
	// CheckValue returns an error if a node cannot parse the value of one of its keys.
	CheckValue(role, key, value string) error
	// Effective returns the values that a node uses if its configuration file has settings, or
	// the error with which it refuses to start.
	Effective(role string, settings map[string]string) (map[string]string, error)
}

// Overrides are settings for all brokers, which take precedence over those of a profile.
type Overrides struct {
	Source i18n.Message // where the user wrote them, for error messages
	Values map[string]string
}

// CheckOptions are the arguments of Adapter.CheckSettings.
type CheckOptions struct {
	Overrides []Overrides        // later ones take precedence
	Go        Schema             // of Go nodes
	Download  bool               // download the jars of a Java version that is not in the cache
	Notice    func(i18n.Message) // is told of a download; may be nil
	// Ignored is told of each unknown key in the user's own configuration files. Such a key is no error, because
	// nodes ignore it in the user's installation too. It may be nil.
	Ignored func(*SettingError)
	// Warn is told of each setting that a node accepts, but may not read as the user expects. It may be nil.
	Warn func(i18n.Message)
}

// SettingError says that a setting would not be in force.
type SettingError struct {
	Source  i18n.Message // where the user wrote it
	Key     string       // empty if the settings of a node are invalid as a whole
	Reason  i18n.Message
	Unknown bool   // the node has no such key
	Similar string // a similar key that it has, if any
}

func (e *SettingError) Error() string { return e.Translatable().Text }

// Translatable returns the text of Error.
func (e *SettingError) Translatable() i18n.Message {
	if e.Similar != "" {
		return i18n.Sprintf("%s: %s; did you mean %s?", e.Source, e.Reason, e.Similar)
	}
	return i18n.Sprintf("%s: %s", e.Source, e.Reason)
}
