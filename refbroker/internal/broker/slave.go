package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// upstream finds a slave's master, and copies the master's tables. The node core.ha copies the log.
type upstream struct {
	*core
	leader    leader
	acts      func() bool   // reports whether this slave acts as master, because the name servers know none
	rivalWait time.Duration // how long the start looks for another master of this name
}

func newUpstream(c *core) *upstream {
	return &upstream{core: c, leader: leader{wakeup: make(chan struct{}, 1)}, rivalWait: 500 * time.Millisecond}
}

// run keeps the slave connected to its master and copies tables, until stop is closed.
func (u *upstream) run(stop <-chan struct{}) {
	var both sync.WaitGroup
	both.Go(func() { u.findLeader(stop) })
	both.Go(func() { u.copyTables(stop) })
	both.Wait()
}

// leader is what a slave knows about its master.
type leader struct {
	mu       sync.Mutex
	addr     string // for requests; empty: unknown
	reported string // HA address that a name server sent with it
	checked  string // the address that was found to be of the same group
	wakeup   chan struct{}

	lives   atomic.Bool  // the slave is copying its log
	flushed atomic.Int64 // its flushed offset, from mqadmin or the master itself
}

// forget replaces everything by the address of the master in a new term.
func (l *leader) forget(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addr, l.reported, l.checked = addr, "", ""
}

// moved is called with the address that the controllers name for the master of this term. It is
// another one if the master has restarted elsewhere before they could elect a new one.
func (l *leader) moved(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if addr == "" || addr == l.addr {
		return
	}
	l.addr, l.reported, l.checked = addr, "", ""
	task.Notify(l.wakeup)
}

// address returns the master's address for requests. It is "" while the address is unknown,
// or was not checked to be of this group.
func (l *leader) address() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checked
}

func (l *leader) get() (addr, reported string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addr, l.reported
}

// report stores the addresses that a name server has sent. With controllers, which know the
// master better, it only accepts the HA address of their master.
func (l *leader) report(addr, haAddr string, elected bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if addr == "" || elected && addr != l.addr || addr == l.addr && haAddr == l.reported {
		return
	}
	l.addr, l.reported = addr, haAddr
	task.Notify(l.wakeup)
}

// resetMasterFlushed handles RESET_MASTER_FLUSH_OFFSET of mqadmin.
func (u *upstream) resetMasterFlushed(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	at := f.Int64("masterFlushOffset")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if !u.isSlave() {
		r.Error(protocol.RespSystemError, "this broker is a master; only slaves keep a master flush offset")
		return
	}
	u.leader.flushed.Store(at)
	r.Reply(r.Response())
}

const (
	seekFirst = 20 * time.Millisecond // between attempts to find the master
	seekMost  = time.Second
)

// findLeader connects the slave to its master, and does so again whenever the
// connection is lost, until stop is closed.
func (u *upstream) findLeader(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()
	pause, complaint := seekFirst, ""
	for {
		var err error
		connected := u.ha.Status().Client.Activated
		u.leader.lives.Store(connected)
		if connected && u.leader.address() != "" {
			pause, complaint = seekMost, ""
		} else {
			err = u.seekLeader(ctx)
			pause = min(2*pause, seekMost)
		}
		if err != nil && ctx.Err() == nil && err.Error() != complaint {
			complaint = err.Error()
			u.log.Warn("not replicating", "err", err)
		}
		select {
		case <-stop:
			return
		case <-u.leader.wakeup:
			pause = seekFirst
		case <-time.After(pause):
		}
	}
}

// masterServes reports whether there is a master that consumers can ask. One that lives, but has lost
// the name servers, cannot be found by them: they would be sent back to this slave.
func (u *upstream) masterServes() bool { return u.leader.lives.Load() && !u.acts() }

// whoLeads returns the master's address for requests, and its HA address. Either is "" if
// it is not known.
func (u *upstream) whoLeads(ctx context.Context) (addr, haAddr string) {
	cfg := u.config()
	addr, haAddr = u.leader.get()
	if static := cfg.haMaster(); len(static) > 0 {
		haAddr = static[0]
		if addr == "" {
			addr = requestAddr(haAddr)
		}
	} else if !cfg.EnableControllerMode {
		if now := u.registeredLeader(ctx); now != "" && now != addr {
			u.leader.report(now, "", false)
			addr, haAddr = now, ""
		}
	}
	return addr, haAddr
}

// seekLeader finds the master and its HA address, and starts replication from there.
func (u *upstream) seekLeader(ctx context.Context) error {
	cfg := u.config()
	addr, haAddr := u.whoLeads(ctx)
	if addr == "" {
		return errors.New("no name server knows a master of " + cfg.BrokerName + "; start it, or set haMasterAddress")
	}
	if err := u.checkLeader(ctx, addr); err != nil {
		return err
	}
	if len(cfg.haMaster()) > 0 {
		if err := u.checkSource(ctx, addr, haAddr); err != nil {
			return err
		}
	} else if cfg.AskMasterForHaAddress {
		if now, err := u.askHAAddress(ctx, addr); err == nil && now != "" {
			haAddr = now
		}
	}
	if haAddr == "" {
		return fmt.Errorf("the master at %s has not told its HA address yet", addr)
	}
	u.ha.SetMaster(haAddr)
	return nil
}

// checkSource makes sure that haMasterAddress is not the address of another group's master.
// An empty slave could not notice that by its log. If the group's own master confirms the
// address, it is right. Otherwise checkSource asks the broker there for its names, at the
// port where a master usually accepts requests.
func (u *upstream) checkSource(ctx context.Context, leader, haAddr string) error {
	guess := requestAddr(haAddr)
	if guess == "" || guess == leader {
		return nil
	}
	if own, err := u.askHAAddress(ctx, leader); err == nil && own == haAddr {
		return nil
	}
	resp, err := u.client.call(ctx, guess, &protocol.Command{Code: protocol.CodeGetBrokerConfig})
	if err != nil {
		return nil //nolint:nilerr // without an answer, the setting is believed
	}
	return u.sameGroup(guess, resp.Body)
}

// requestAddr guesses the address for requests from the HA address. By default its port
// is one lower.
func requestAddr(haAddr string) string {
	host, port, err := net.SplitHostPort(haAddr)
	n, notNumber := strconv.Atoi(port)
	if err != nil || notNumber != nil {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(n-1))
}

// registeredLeader returns the address of the master that a name server knows.
func (u *upstream) registeredLeader(ctx context.Context) string {
	for _, ns := range u.names.addresses() {
		if g, err := u.members(ctx, ns); err == nil && g.BrokerAddrs[masterID] != "" {
			return g.BrokerAddrs[masterID]
		}
	}
	return ""
}

// members asks a name server for the brokers of this one's name.
func (u *upstream) members(ctx context.Context, nameServer string) (*protocol.BrokerMemberGroup, error) {
	cfg := u.config()
	var body protocol.BrokerMemberGroupBody
	err := u.client.ask(ctx, nameServer, protocol.CodeGetBrokerMemberGroup, protocol.Fields{
		{Key: "clusterName", Value: cfg.BrokerClusterName}, {Key: "brokerName", Value: cfg.BrokerName},
	}, &body)
	if err == nil && body.BrokerMemberGroup == nil {
		err = errors.New("no group")
	}
	return body.BrokerMemberGroup, err
}

// others returns the addresses of the other living brokers of this one's name.
func (u *upstream) others(ctx context.Context) []string {
	for _, ns := range u.names.addresses() {
		if g, err := u.members(ctx, ns); err == nil {
			addrs := slices.Collect(maps.Values(g.BrokerAddrs))
			return slices.DeleteFunc(addrs, func(addr string) bool { return addr == u.addr })
		}
	}
	return nil
}

// checkLeader makes sure, before anything is copied, that a master belongs to the
// slave's own group.
func (u *upstream) checkLeader(ctx context.Context, addr string) error {
	if u.leader.address() == addr {
		return nil
	}
	resp, err := u.client.call(ctx, addr, &protocol.Command{Code: protocol.CodeGetBrokerConfig})
	if err != nil && !protocol.IsResponseError(err) {
		return err
	}
	if err == nil { // a master that does not show its settings is believed
		if err := u.sameGroup(addr, resp.Body); err != nil {
			return err
		}
	}
	u.leader.mu.Lock()
	defer u.leader.mu.Unlock()
	if u.leader.addr == "" {
		u.leader.addr = addr
	}
	u.leader.checked = addr
	return nil
}

// sameGroup compares the names in a master's settings with the broker's own.
func (u *upstream) sameGroup(addr string, settings []byte) error {
	p, err := conf.Parse(addr, settings)
	if err != nil {
		return fmt.Errorf("settings of %s: %w", addr, err)
	}
	cfg := u.config()
	name, _ := p.Get("brokerName")
	cluster, _ := p.Get("brokerClusterName")
	if protocol.Trim(name) == cfg.BrokerName && protocol.Trim(cluster) == cfg.BrokerClusterName {
		return nil
	}
	err = fmt.Errorf("the master at %s is %s of cluster %s, this slave is of %s of cluster %s: nothing is copied; "+
		"mend brokerName, brokerClusterName or haMasterAddress", addr, name, cluster, cfg.BrokerName, cfg.BrokerClusterName)
	if protocol.Trim(name) == cfg.BrokerName {
		err = fmt.Errorf("%w: %w", ErrPlace, err)
	}
	return err
}

// askHAAddress asks a master for its HA address.
func (u *upstream) askHAAddress(ctx context.Context, addr string) (string, error) {
	resp, err := u.client.call(ctx, addr, &protocol.Command{Code: protocol.CodeExchangeBrokerHAInfo})
	if err != nil {
		return "", err
	}
	haAddr, _ := resp.Fields.Get("masterHaAddress")
	return strings.Clone(haAddr), nil
}

// checkMaster returns an error if the master with this broker's name belongs to another
// cluster. The name servers would then replace one of that master's slaves by this broker.
// If the master does not answer, or has another name because it got the address of an old
// master, seekLeader checks it later.
func (u *upstream) checkMaster() error {
	ctx, cancel := context.WithTimeout(context.Background(), u.rivalWait)
	defer cancel()
	addr := u.registeredLeader(ctx)
	if addr == "" {
		return nil
	}
	if err := u.checkLeader(ctx, addr); errors.Is(err, ErrPlace) {
		return err
	}
	return nil
}

// checkRivals returns an error if the name already has another master. The name servers
// would name alternately the one and the other, and each would get half of the messages. A
// master that does not answer does not count.
func (u *upstream) checkRivals() error {
	ctx, cancel := context.WithTimeout(context.Background(), u.rivalWait)
	defer cancel()
	rivals := make(chan string)
	servers := u.names.addresses()
	for _, ns := range servers {
		go func() { rivals <- u.rival(ctx, ns) }()
	}
	found := ""
	for range servers {
		if addr := <-rivals; addr != "" {
			found = addr
		}
	}
	if found == "" {
		return nil
	}
	return fmt.Errorf("%w: %s has a master already, at %s; stop that one, give this one another brokerName, "+
		"or make it a slave with brokerRole=SLAVE and a brokerId greater than 0", ErrPlace, u.Name(), found)
}

// rival returns the address of another living master that a name server knows.
func (u *upstream) rival(ctx context.Context, nameServer string) string {
	g, err := u.members(ctx, nameServer)
	if err != nil || g.Cluster != u.config().BrokerClusterName {
		return ""
	}
	addr := g.BrokerAddrs[masterID]
	var status protocol.HARuntimeInfo
	if addr == "" || addr == u.addr || u.client.ask(ctx, addr, protocol.CodeGetBrokerHAStatus, nil, &status) != nil || !status.Master {
		return ""
	}
	return addr
}

// Known reports whether the name servers know this broker as the master of its name.
func (b *Broker) Known(ctx context.Context) bool { return b.upstream.registeredLeader(ctx) == b.addr }
