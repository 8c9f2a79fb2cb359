// Package refbroker is RocketMQ written in Go, for tests: a name server, brokers,
// controllers and a proxy. They speak the protocol of RocketMQ 5.3 and store
// messages in its file format.
//
// Start runs a cluster inside the calling process. The command cmd/refbroker runs
// each role as a process of its own, with the options and files of Java's scripts.
package refbroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/proxy"
)

// Config says what cluster to start. The zero value is one name server and one
// broker, on free ports of 127.0.0.1. Settings are Java's defaults, except that
// files are small, and time-outs so long that a busy test machine fails nothing.
type Config struct {
	// Brokers is the number of masters, named broker-a, broker-b and so on; 0 means 1.
	Brokers int
	// Slaves is the number of slaves of each master. Consumers can read from them
	// when the master is gone.
	Slaves int
	// Controllers is the number of controllers. If there are any, they elect a master
	// among the brokers of each name, and another one when the master dies.
	Controllers int
	// Proxy adds a proxy, for the gRPC clients of RocketMQ 5 and for remoting clients.
	Proxy bool
	// Dir is the folder for the data, with a subfolder for each node. Stop keeps
	// it: the next Start with the same Dir has its topics, offsets and messages.
	// If Dir is empty, the data is in a temporary folder, which Stop removes.
	Dir string
	// Broker has settings for all brokers, and NameServer for the name server, with the
	// keys of Java's configuration files: "flushDiskType": "SYNC_FLUSH". Start fails if
	// a key is unknown or a value invalid.
	Broker     map[string]string
	NameServer map[string]string
	// Log receives the log of all nodes. If it is nil, nothing is logged.
	Log *slog.Logger
}

// Cluster is a running cluster. Its methods may be called from any goroutine.
type Cluster struct {
	dir         string
	temp        bool
	names       *namesrv.NameServer
	controllers []*controller.Controller
	brokers     []*broker.Broker
	proxy       *proxy.Proxy // nil without Config.Proxy

	once sync.Once
	err  error
}

// Broker describes one broker of a cluster. A master and its slaves have the same name.
type Broker struct {
	Name   string // broker-a, broker-b and so on
	Addr   string // host:port for clients
	Master bool   // whether it is the master now, and accepts messages
}

// maxBrokers is the number of broker names: broker-a to broker-z.
const maxBrokers = 26

// Start starts a cluster, and returns when clients can use it: the name server then
// knows every broker and its first topics. ctx limits the start only. Call Stop at
// the end. A process may run many clusters, which are independent of each other.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.NewTextHandler(io.Discard, nil))
	}
	if cfg.Brokers == 0 {
		cfg.Brokers = 1
	}
	if cfg.Brokers < 0 || cfg.Brokers > maxBrokers {
		return nil, fmt.Errorf("start cluster: %d brokers, want 1 to %d", cfg.Brokers, maxBrokers)
	}
	if cfg.Slaves < 0 || cfg.Slaves > maxReplicas || cfg.Controllers < 0 || cfg.Controllers > maxReplicas {
		return nil, fmt.Errorf("start cluster: %d slaves and %d controllers, want 0 to %d", cfg.Slaves, cfg.Controllers, maxReplicas)
	}
	c := &Cluster{dir: cfg.Dir}
	if err := c.start(ctx, &cfg); err != nil {
		return nil, fmt.Errorf("start cluster: %w", errors.Join(err, c.Stop()))
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, cfg *Config) error {
	if c.dir == "" {
		dir, err := os.MkdirTemp("", "refbroker-")
		if err != nil {
			return err
		}
		c.dir, c.temp = dir, true
	}
	if err := c.startNames(cfg); err != nil {
		return err
	}
	if err := c.startControllers(cfg); err != nil {
		return err
	}
	for i := range cfg.Brokers {
		for replica := range 1 + cfg.Slaves {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := c.startBroker(cfg, brokerName(i), replica); err != nil {
				return err
			}
		}
	}
	for i := range cfg.Brokers {
		if _, err := c.Master(ctx, brokerName(i)); err != nil {
			return err
		}
	}
	if err := c.awaitSlaves(ctx, cfg.Slaves); err != nil || !cfg.Proxy {
		return err
	}
	return c.startProxy(cfg)
}

func (c *Cluster) startProxy(cfg *Config) (err error) {
	own := proxy.DefaultConfig()
	own.NamesrvAddr, own.BindAddress, own.GrpcServerPort, own.RemotingListenPort = c.NameServer(), loopback, 0, 0
	own.ClusterName = cmp.Or(cfg.Broker["brokerClusterName"], own.ClusterName)
	own.TLSMode = cmp.Or(cfg.Broker["tls.server.mode"], own.TLSMode)
	own.RequestTimeout = patience * time.Millisecond
	for key, value := range cfg.Broker { // the others are the brokers' alone
		conf.Apply(&conf.Properties{Entries: []conf.Entry{{Key: key, Value: value}}}, &own.Access)
	}
	if c.proxy, err = proxy.New(own, "", cfg.Log); err != nil {
		return err
	}
	return c.proxy.Start()
}

func brokerName(i int) string { return "broker-" + string(rune('a'+i)) }

func (c *Cluster) startNames(cfg *Config) error {
	own := namesrv.DefaultConfig()
	own.BindAddress, own.ListenPort = loopback, 0
	dir := filepath.Join(c.dir, "namesrv")
	own.KVConfigPath, own.ConfigStorePath = filepath.Join(dir, "kvConfig.json"), filepath.Join(dir, "namesrv.properties")
	if err := apply("NameServer", cfg.NameServer, &own); err != nil {
		return err
	}
	names := namesrv.New(own, cfg.Log)
	c.names = names
	return names.Start()
}

const loopback = "127.0.0.1"

// patience is longer than any client's, ms: the client decides.
const patience = 120_000

func (c *Cluster) startBroker(cfg *Config, name string, replica int) error {
	own := broker.DefaultConfig()
	own.BrokerName, own.NamesrvAddr = name, c.NameServer()
	own.BrokerIP1, own.BrokerIP2, own.BindAddress, own.ListenPort = loopback, loopback, loopback, 0
	own.StorePathRootDir = filepath.Join(c.dir, folderOf(name, replica))
	own.MappedFileSizeCommitLog = 16 << 20
	own.MappedFileSizeConsumeQueue = 20 * 10_000
	own.MaxHashSlotNum, own.MaxIndexNum = 5_000, 20_000
	own.WaitTimeMillsInSendQueue, own.OSPageCacheBusyTimeOutMills = patience, patience
	own.SyncFlushTimeout, own.SlaveTimeout = patience, patience
	c.assign(&own, replica)
	if err := apply("Broker", cfg.Broker, &own); err != nil {
		return err
	}
	b, err := broker.New(own, cfg.Log)
	if err != nil {
		return err
	}
	c.brokers = append(c.brokers, b)
	return b.Start()
}

// apply sets the fields of target that settings name.
func apply(what string, settings map[string]string, target any) error {
	p := &conf.Properties{Name: "Config." + what}
	for key, value := range settings {
		p.Set(key, value)
	}
	problems := conf.Apply(p, target)
	if len(problems) == 0 {
		return nil
	}
	texts := make([]string, len(problems))
	for i, problem := range problems {
		texts[i] = problem.Error()
	}
	slices.Sort(texts)
	return errors.New(strings.Join(texts, "; "))
}

// NameServer returns the address of the name server, host:port.
func (c *Cluster) NameServer() string { return dialable(c.names.Addr()) }

// Proxy returns the proxy's gRPC address, host:port, or "" if the cluster has none.
// Clients may connect with or without TLS; the certificate is self-signed.
func (c *Cluster) Proxy() string {
	if c.proxy == nil {
		return ""
	}
	return c.proxy.Addr()
}

// RemotingProxy returns the address of the proxy's port for remoting clients, host:port, or ""
// if the cluster has no proxy. Clients use it in place of the name server's address.
func (c *Cluster) RemotingProxy() string {
	if c.proxy == nil {
		return ""
	}
	return c.proxy.RemotingAddr()
}

// dialable turns the address of a listener into one to connect to.
func dialable(a netip.AddrPort) string {
	if a.Addr().IsUnspecified() {
		a = netip.AddrPortFrom(netip.MustParseAddr(loopback), a.Port())
	}
	return a.String()
}

// Brokers returns all brokers in the order of their names, including killed ones.
func (c *Cluster) Brokers() []Broker {
	all := make([]Broker, len(c.brokers))
	for i, b := range c.brokers {
		all[i] = Broker{Name: b.Name(), Addr: b.Addr(), Master: b.Leads()}
	}
	return all
}

// Dir returns the folder with the data.
func (c *Cluster) Dir() string { return c.dir }

// Stop stops all nodes cleanly, and removes the data if Config.Dir was empty. Later
// calls do nothing and return the error of the first.
func (c *Cluster) Stop() error {
	c.once.Do(func() {
		if c.proxy != nil {
			c.err = c.proxy.Close()
		}
		errs := make([]error, len(c.brokers))
		var wg sync.WaitGroup
		for i, b := range c.brokers {
			wg.Go(func() { errs[i] = b.Close() })
		}
		wg.Wait()
		c.err = errors.Join(append(errs, c.err)...)
		for _, ctl := range c.controllers {
			c.err = errors.Join(c.err, ctl.Close())
		}
		if c.names != nil {
			c.err = errors.Join(c.err, c.names.Close())
		}
		if c.temp {
			c.err = errors.Join(c.err, os.RemoveAll(c.dir))
		}
	})
	return c.err
}
