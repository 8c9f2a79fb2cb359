package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// containerConfig has the keys of Java's BrokerContainerConfig, and of its server.
type containerConfig struct {
	NamesrvAddr       string `conf:"namesrvAddr"`       // for all its brokers, whatever their files say
	BrokerConfigPaths string `conf:"brokerConfigPaths"` // files of brokers, separated by :
	ConfigBlackList   string `conf:"configBlackList"`
	BindAddress       string `conf:"bindAddress"`
	ListenPort        int    `conf:"listenPort"`
	MaxIdle           int    `conf:"serverChannelMaxIdleTimeSeconds"`
	remoting.TLSSettings
	Memory budget.Settings   // of the container's own port; each broker has its own
	Nodes  auth.NodeSettings // of the container's own port too
}

func defaultContainerConfig() containerConfig {
	return containerConfig{
		NamesrvAddr:     conf.NameServers(),
		ConfigBlackList: "configBlackList;brokerConfigPaths",
		BindAddress:     "0.0.0.0",
		ListenPort:      10811,
		MaxIdle:         120,
		TLSSettings:     remoting.DefaultTLSSettings(),
		Memory:          budget.DefaultSettings(),
	}
}

type containerFlags struct {
	nodeFlags
	printImportant bool
	brokerFiles    string
}

func containerCommand() *cobra.Command {
	var f containerFlags
	cmd := &cobra.Command{
		Use:   "container [-c FILE] [-b FILE:FILE…]",
		Short: "Run several brokers in one process, as mqbrokercontainer does",
		Long: `container runs a broker for each file that brokerConfigPaths or -b names. It has a port of its
own, on which mqadmin addBroker and removeBroker start and stop others.`,
		Example: `  refbroker container -n 127.0.0.1:9876 -b broker-a.conf:broker-b-s.conf
  refbroker container -c conf/container/2container-2m-2s/broker-container1.conf`,
		Args: nodeArgs,
		RunE: f.withLog(f.withPprof(f.runContainer)),
	}

	f.register(cmd, namesrvHelp)
	cmd.Flags().BoolVarP(&f.printImportant, "printImportantConfig", "m", false,
		"print the important settings with their values, and exit")
	cmd.Flags().StringVarP(&f.brokerFiles, "brokerConfigFiles", "b", "", "configuration `FILE`s of the brokers, separated by \":\"")
	return cmd
}

func (f *containerFlags) runContainer(cmd *cobra.Command, log *slog.Logger) error {
	cfg := defaultContainerConfig()
	file, err := f.load(log, &cfg)
	if err != nil {
		return err
	}

	cfg.NamesrvAddr = cmp.Or(f.namesrvAddr, cfg.NamesrvAddr)
	cfg.BrokerConfigPaths = cmp.Or(f.brokerFiles, cfg.BrokerConfigPaths)

	out := cmd.OutOrStdout()
	switch {
	case f.printAll:
		_, err = io.WriteString(out, conf.Format(nil, &cfg))
		return err
	case f.printImportant:
		_, err = io.WriteString(out, conf.FormatOnly([]string{"namesrvAddr", "listenPort"}, &cfg))
		return err
	}

	c, err := startContainer(cmd.Context(), cfg, file, f.configFile, log)
	if err != nil {
		return err
	}

	ready := bootLine("The broker container", cfg.NamesrvAddr)
	f.announce(cmd, ready, log) //nolint:errcheck // see Run

	for _, path := range strings.FieldsFunc(cfg.BrokerConfigPaths, func(r rune) bool { return r == ':' }) {
		id, err := c.add(path)
		if errors.Is(err, store.ErrStopped) {
			break
		}
		if err != nil {
			return errors.Join(err, c.Close())
		}

		//nolint:errcheck // see Run
		fmt.Fprintf(out, "Broker [%s-%d] boot success. serializeType=%s\n", id.name, id.id, serializeType())
	}

	<-cmd.Context().Done()
	return c.Close()
}

// container runs several brokers in one process (Java: BrokerContainer).
type container struct {
	ctx     context.Context // ends when the process is told to stop
	live    *conf.Live[containerConfig]
	path    string // of its configuration file
	log     *slog.Logger
	server  *remoting.Server
	started time.Time

	mu      sync.Mutex // serializes adding and removing brokers
	closed  bool
	brokers map[brokerIdentity]*broker.Broker
	all     atomic.Pointer[[]*broker.Broker] // a copy of brokers for masters, which must not wait for mu
}

// brokerIdentity names a broker in REMOVE_BROKER.
type brokerIdentity struct {
	cluster, name string
	id            int64
}

func (i brokerIdentity) String() string { return fmt.Sprintf("%s:%s:%d", i.cluster, i.name, i.id) }

// startContainer starts a container without brokers. When ctx ends, store recovery is interrupted.
func startContainer(
	ctx context.Context, cfg containerConfig, file *conf.Properties, path string, log *slog.Logger,
) (*container, error) {
	options := remoting.ServerOptions{Log: log, Idle: remoting.IdleSeconds(cfg.MaxIdle), Budget: cfg.Memory.New()}
	gate, err := auth.NewNodeGate(cfg.Nodes, log)
	if err := errors.Join(err, cfg.TLSSettings.ApplyTo(&options), cfg.Memory.Check()); err != nil {
		return nil, usagef("%w", err)
	}

	c := &container{
		ctx:     ctx,
		live:    conf.NewLive(&cfg, file),
		path:    path,
		log:     log,
		started: time.Now(),
		brokers: map[brokerIdentity]*broker.Broker{},
	}

	c.live.Dynamic = []string{"namesrvAddr"} // for the brokers that are added later
	c.server = remoting.NewServer(options)
	c.server.Guard(func(r *remoting.Request) error {
		if r.Code == protocol.CodeGetBrokerConfig {
			return nil
		}
		return gate.Check(&r.Command, r.Conn.Remote().Addr())
	})

	c.server.Handle(protocol.CodeAddBroker, remoting.WithHeader(c.addBroker).Handle)
	c.server.Handle(protocol.CodeRemoveBroker, remoting.WithHeader(c.removeBroker).Handle)
	c.server.Handle(protocol.CodeGetBrokerConfig, c.showConfig)
	c.server.Handle(protocol.CodeUpdateBrokerConfig, c.updateConfig)
	addr, err := c.server.Listen(net.JoinHostPort(cfg.BindAddress, strconv.Itoa(cfg.ListenPort)))
	if err != nil {
		return nil, errors.Join(startError(err, "listenPort"), c.server.Close())
	}

	log.Info("container started", "address", addr)
	return c, nil
}

// add starts the broker of a configuration file.
func (c *container) add(path string) (id brokerIdentity, err error) {
	f := brokerFlags{nodeFlags: nodeFlags{configFile: path, namesrvAddr: c.live.Get().NamesrvAddr}}
	cfg, err := f.config(c.log)
	if err != nil {
		return id, err
	}

	cfg.ContainerMasters = c.masters
	cfg.HAListenPort = 0 // listenPort + 1: many files have the default port, which only one broker can use
	id = brokerIdentity{cfg.BrokerClusterName, cfg.BrokerName, cfg.BrokerID}
	if cfg.BrokerRole != broker.RoleSlave {
		id.id = 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return id, errors.New("the container is stopping")
	}
	if c.brokers[id] != nil {
		return id, usagef("%s has already been added to current broker container", id)
	}

	b, err := startBroker(c.ctx, cfg, path, c.log.With("broker", cfg.BrokerName))
	if err != nil {
		return id, err
	}

	c.brokers[id] = b
	c.publishBrokers()
	return id, nil
}

// publishBrokers updates c.all. The caller holds mu.
func (c *container) publishBrokers() {
	all := slices.Collect(maps.Values(c.brokers))
	c.all.Store(&all)
}

// masters returns the addresses of the masters in the container. A slave that is acting master stores messages
// there.
func (c *container) masters() (addrs []string) {
	all := c.all.Load()
	if all == nil {
		return nil
	}

	for _, b := range *all {
		if b.Leads() {
			addrs = append(addrs, b.Addr())
		}
	}

	return addrs
}

// Close stops all brokers, and the container.
func (c *container) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	errs := make([]error, len(c.brokers))
	var wg sync.WaitGroup
	for i, b := range slices.Collect(maps.Values(c.brokers)) { // concurrently, because each may wait for others
		wg.Go(func() { errs[i] = b.Close() })
	}

	wg.Wait()
	clear(c.brokers)
	return errors.Join(append(errs, c.server.Close())...)
}

func (c *container) addBroker(r *remoting.Request, h *protocol.AddBrokerRequestHeader) *protocol.Command {
	if h.ConfigPath == "" {
		return &protocol.Command{Status: protocol.RespSystemError, Remark: "addBroker config path is empty"}
	}

	id, err := c.add(h.ConfigPath)
	if err != nil {
		return &protocol.Command{Status: protocol.RespSystemError, Remark: err.Error()}
	}

	c.log.Info("broker added", "broker", id, "by", r.Conn.Remote())
	return &protocol.Command{}
}

func (c *container) removeBroker(r *remoting.Request, h *protocol.RemoveBrokerRequestHeader) *protocol.Command {
	id := brokerIdentity{h.BrokerClusterName, h.BrokerName, h.BrokerID}

	c.mu.Lock()
	defer c.mu.Unlock()

	b := c.brokers[id]
	if b == nil {
		return &protocol.Command{Status: protocol.RespBrokerNotExist, Remark: "Broker not exist"}
	}

	delete(c.brokers, id)
	c.publishBrokers()
	if err := b.Close(); err != nil {
		return &protocol.Command{Status: protocol.RespSystemError, Remark: err.Error()}
	}

	c.log.Info("broker removed", "broker", id, "by", r.Conn.Remote())
	return &protocol.Command{}
}

func (c *container) showConfig(r *remoting.Request) {
	version := protocol.Marshal(&protocol.DataVersion{Timestamp: c.started.UnixMilli()})
	r.Reply(&protocol.Command{
		Header: &protocol.GetBrokerConfigResponseHeader{Version: string(version)},
		Body:   []byte(c.live.Lines()),
	})
}

func (c *container) updateConfig(r *remoting.Request) {
	blacklist := conf.BlackList(c.live.Get().ConfigBlackList, "rocketmqHome", "configBlackList", "brokerConfigPaths")
	blacklist = append(blacklist, auth.NodeKeys()...)
	r.Reply(c.live.ServeUpdate(c.log, r.Conn.Remote(), r.Body, c.path, blacklist))
}
