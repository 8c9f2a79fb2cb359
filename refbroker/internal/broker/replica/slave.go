package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// slaveSync finds a slave's master and copies its tables.
type slaveSync struct{ *node }

const (
	minConnectDelay = 20 * time.Millisecond // between attempts to find the master
	maxConnectDelay = time.Second
)

// stayConnected connects the slave to its master, and does so again whenever the
// connection is lost, until stop is closed.
func (s *slaveSync) stayConnected(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()

	pause, lastError := minConnectDelay, ""
	for {
		var err error
		connected := s.ha.Status().Client.Activated
		s.Role.Master().SetConnected(connected)

		if connected && s.Role.Master().VerifiedAddr() != "" {
			pause, lastError = maxConnectDelay, ""
		} else {
			err = s.connect(ctx)
			pause = min(2*pause, maxConnectDelay)
		}
		if err != nil && ctx.Err() == nil && err.Error() != lastError {
			lastError = err.Error()
			s.Log.Warn("not replicating", "err", err)
		}

		select {
		case <-stop:
			return
		case <-s.Role.Master().Changed():
			pause = minConnectDelay
		case <-time.After(pause):
		}
	}
}

// findMaster returns the master's address for requests, and its HA address. Either is "" if it is not known.
func (s *slaveSync) findMaster(ctx context.Context) (addr, haAddr string) {
	cfg := s.Config.Get()
	addr, haAddr = s.Role.Master().Addrs()
	if static := cfg.StaticHAMaster(); len(static) > 0 {
		haAddr = static[0]
		if addr == "" {
			addr = brokerAddrOf(haAddr)
		}
	} else if !cfg.EnableControllerMode {
		if now := s.Registrar.RegisteredMaster(ctx); now != "" && now != addr {
			s.Role.Master().Report(now, "", false)
			addr, haAddr = now, ""
		}
	}

	return addr, haAddr
}

// connect finds the master and its HA address, and starts replication from there.
func (s *slaveSync) connect(ctx context.Context) error {
	cfg := s.Config.Get()
	addr, haAddr := s.findMaster(ctx)
	if addr == "" {
		return errors.New("no name server knows a master of " + cfg.BrokerName + "; start it, or set haMasterAddress")
	}
	if err := s.verifyMaster(ctx, addr); err != nil {
		return err
	}

	if len(cfg.StaticHAMaster()) > 0 {
		if err := s.verifyHAAddress(ctx, addr, haAddr); err != nil {
			return err
		}
	} else if cfg.AskMasterForHaAddress {
		if now, err := s.fetchHAAddress(ctx, addr); err == nil && now != "" {
			haAddr = now
		}
	}

	if haAddr == "" {
		return fmt.Errorf("the master at %s has not reported its HA address yet", addr)
	}

	s.ha.SetMaster(haAddr)
	return nil
}

// verifyHAAddress checks that haMasterAddress does not belong to another group's master. An empty slave could not detect that
// error from its log. The address is right if the group's own master confirms it. Otherwise verifyHAAddress queries the broker at
// that host for its broker and cluster names, on the port where a master usually listens.
func (s *slaveSync) verifyHAAddress(ctx context.Context, leader, haAddr string) error {
	guess := brokerAddrOf(haAddr)
	if guess == "" || guess == leader {
		return nil
	}
	if own, err := s.fetchHAAddress(ctx, leader); err == nil && own == haAddr {
		return nil
	}

	resp, err := s.Client.Call(ctx, guess, &protocol.Command{Code: protocol.CodeGetBrokerConfig})
	if err != nil {
		return nil //nolint:nilerr // without a response, the setting is trusted
	}
	return s.checkSameGroup(guess, resp.Body)
}

// brokerAddrOf guesses the address for requests from the HA address. By default, the main port is one below the HA port.
func brokerAddrOf(haAddr string) string {
	host, port, err := net.SplitHostPort(haAddr)
	n, notNumber := strconv.Atoi(port)
	if err != nil || notNumber != nil {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(n-1))
}

// verifyMaster makes sure, before anything is copied, that a master belongs to the slave's own group.
func (s *slaveSync) verifyMaster(ctx context.Context, addr string) error {
	if s.Role.Master().VerifiedAddr() == addr {
		return nil
	}

	resp, err := s.Client.Call(ctx, addr, &protocol.Command{Code: protocol.CodeGetBrokerConfig})
	if err != nil && !protocol.IsResponseError(err) {
		return err
	}

	if err == nil { // a master that does not reveal its config is trusted
		if err := s.checkSameGroup(addr, resp.Body); err != nil {
			return err
		}
	}

	s.Role.Master().SetVerified(addr)
	return nil
}

// checkSameGroup compares the names in a master's settings with the broker's own.
func (s *slaveSync) checkSameGroup(addr string, settings []byte) error {
	p, err := conf.Parse(addr, settings)
	if err != nil {
		return fmt.Errorf("settings of %s: %w", addr, err)
	}

	cfg := s.Config.Get()
	name, _ := p.Get("brokerName")
	cluster, _ := p.Get("brokerClusterName")
	if protocol.Trim(name) == cfg.BrokerName && protocol.Trim(cluster) == cfg.BrokerClusterName {
		return nil
	}

	err = fmt.Errorf("the master at %s is %s of cluster %s, this slave is of %s of cluster %s: nothing is copied; "+
		"correct brokerName, brokerClusterName or haMasterAddress", addr, name, cluster, cfg.BrokerName, cfg.BrokerClusterName)
	if protocol.Trim(name) == cfg.BrokerName {
		err = fmt.Errorf("%w: %w", ErrTopology, err)
	}
	return err
}

// fetchHAAddress queries a master for its HA address.
func (s *slaveSync) fetchHAAddress(ctx context.Context, addr string) (string, error) {
	resp, err := s.Client.Call(ctx, addr, &protocol.Command{Code: protocol.CodeExchangeBrokerHAInfo})
	if err != nil {
		return "", err
	}
	var h protocol.ExchangeHAInfoResponseHeader
	_ = protocol.DecodeHeader(resp.Fields, &h) // only the address matters
	return h.MasterHAAddress, nil
}

// checkMasterCluster returns an error if the master with this broker's name belongs to another cluster, because the name servers
// would replace one of that master's slaves with this broker. A master that does not respond, or that has another name, is
// handled later, by the method connect.
func (s *slaveSync) checkMasterCluster(ctx context.Context) error {
	addr := s.Registrar.RegisteredMaster(ctx)
	if addr == "" {
		return nil
	}
	if err := s.verifyMaster(ctx, addr); errors.Is(err, ErrTopology) {
		return err
	}
	return nil
}

// checkDuplicateMaster returns an error if the group already has another master that responds. The name servers
// would alternate between the two, and each would get half of the messages.
func (s *slaveSync) checkDuplicateMaster(ctx context.Context) error {
	masters := make(chan string)
	servers := s.Registrar.Addresses()
	for _, ns := range servers {
		go func() { masters <- s.findOtherMaster(ctx, ns) }()
	}

	found := ""
	for range servers {
		found = cmp.Or(<-masters, found)
	}

	if found == "" {
		return nil
	}

	return fmt.Errorf("%w: %s has a master already, at %s; stop that one, give this one another brokerName, "+
		"or make it a slave with brokerRole=SLAVE and a brokerId greater than 0", ErrTopology, s.Config.Get().BrokerName, found)
}

// findOtherMaster returns the address of another live master that a name server knows.
func (s *slaveSync) findOtherMaster(ctx context.Context, nameServer string) string {
	g, err := s.Registrar.MemberGroup(ctx, nameServer)
	if err != nil || g.Cluster != s.Config.Get().BrokerClusterName {
		return ""
	}

	addr := g.BrokerAddrs[protocol.MasterID]
	if addr == "" || addr == s.Role.Addr() {
		return ""
	}
	if status, err := s.Client.Admin(addr).HAStatus(ctx); err != nil || !status.Master {
		return ""
	}

	return addr
}

var errNoMaster = errors.New("the master is not known yet")

// FetchCompacted pulls messages of a compacted topic from the master. A new slave needs these messages because they predate the
// log that it replicates. next is store.NoLimit when there are no more.
func (s *Service) FetchCompacted(topic string, queue int32, offset int64) (records []byte, next int64, err error) {
	if s.Role.IsMaster() {
		return nil, store.NoLimit, nil
	}

	addr := s.Role.Master().VerifiedAddr()
	if addr == "" {
		return nil, 0, errNoMaster
	}

	ctx, cancel := context.WithTimeout(context.Background(), peers.Timeout)
	defer cancel()

	resp, err := s.Client.Invoke(ctx, addr,
		&protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup:  protocol.ToolsGroup,
			Topic:          topic,
			QueueID:        queue,
			QueueOffset:    offset,
			MaxMsgNums:     32,
			SysFlag:        protocol.PullSubscription,
			Subscription:   "*",
			ExpressionType: protocol.ExpressionTag,
		}})
	if err != nil {
		return nil, 0, err
	}

	switch resp.Status {
	case protocol.RespSuccess, protocol.RespPullRetryImmediately, protocol.RespPullNotFound, protocol.RespPullOffsetMoved:
		return decodeCompacted(resp, offset)
	}

	return nil, 0, resp.Err()
}

// decodeCompacted returns the records in a pull response. An empty response does not mean the end of the queue, because the
// master may have later messages or a read error. The end is reached only at the queue's max offset.
func decodeCompacted(resp *protocol.Command, offset int64) (records []byte, next int64, err error) {
	var h protocol.PullMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		return nil, 0, err
	}
	if h.MaxOffset <= offset {
		return nil, store.NoLimit, nil
	}
	return resp.Body, h.NextBeginOffset, nil
}
