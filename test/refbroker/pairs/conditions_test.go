//go:build e2e || java || soak

package pairs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// condition is a column of the table.
type condition struct {
	name     string
	acl      bool // the producer and the consumer are users with minimal rights
	tls      bool // name server, brokers and proxy accept only TLS
	proxy    bool // clients know only the proxy's remoting port
	failover bool // the master is killed between a send and its delivery
}

// The users, if there is access control.
const (
	operator   = "operator"
	publisher  = "publisher"
	subscriber = "subscriber"
)

// rights are all that the users other than the operator may do.
var rights = map[string][]protocol.PolicyEntryInfo{
	publisher: {{Resource: "Topic:" + topic, Actions: []string{"Pub"}, Decision: "Allow"}},
	subscriber: {
		{Resource: "Topic:" + topic, Actions: []string{"Sub"}, Decision: "Allow"},
		{Resource: "Group:" + consumerGroup, Actions: []string{"Sub"}, Decision: "Allow"},
	},
}

func password(user string) string { return user + "-secret" }

func (cond condition) configure(cfg *refbroker.Config) {
	if cond.acl {
		cfg.Broker["authenticationEnabled"] = "true"
		cfg.Broker["authorizationEnabled"] = "true"
		cfg.Broker["initAuthenticationUser"] = fmt.Sprintf(`{"username":%q,"password":%q}`, operator, password(operator))
		cfg.Broker["innerClientAuthenticationCredentials"] = `{"accessKey":"node","secretKey":"node-secret"}`
	}

	if cond.tls {
		cfg.Broker["tls.server.mode"] = "enforcing"
		cfg.NameServer["tls.server.mode"] = "enforcing"
	}

	cfg.Proxy = cond.proxy

	if cond.failover {
		cfg.Slaves = 1
		cfg.Controllers = 1
		cfg.Broker["slaveSyncInterval"] = "100"
		for _, key := range []string{"controllerHeartBeatTimeoutMills", "haHousekeepingInterval", "haMaxTimeSlaveNotCatchup"} {
			cfg.Broker[key] = millis(timeout) // a slow machine neither causes an election nor disqualifies the slave
		}
	}
}

func (c *cell) createUsers() {
	if !c.acl {
		return
	}

	for _, b := range c.cluster.Brokers() {
		for user, entries := range rights {
			info := protocol.UserInfo{Username: user, Password: password(user), UserType: "Normal"}
			acl := protocol.ACLInfo{Subject: "User:" + user, Policies: []protocol.PolicyInfo{{Entries: entries}}}
			c.operate(b.Addr, command(protocol.CodeAuthCreateUser, protocol.Marshal(&info), "username", user))
			c.operate(b.Addr, command(protocol.CodeAuthCreateACL, protocol.Marshal(&acl), "subject", acl.Subject))
		}
	}
}

func (c *cell) endpoint(user string) endpoint {
	e := endpoint{NameServer: c.cluster.NameServer(), TLS: c.tls}
	if c.proxy {
		e.NameServer = c.cluster.RemotingProxy()
	}
	if c.acl {
		e.User = user
		e.Password = password(user)
	}

	return e
}

func (e endpoint) credentials() *protocol.Credentials {
	if e.User == "" {
		return nil
	}
	return &protocol.Credentials{AccessKey: e.User, SecretKey: e.Password}
}

func (e endpoint) tlsConfig() *tls.Config {
	if !e.TLS {
		return nil
	}
	return &tls.Config{InsecureSkipVerify: true} // the certificates are self-signed
}

// dial returns a client for single requests, which the caller has to close.
func (e endpoint) dial() *remoting.Client {
	return remoting.NewClient(remoting.ClientOptions{
		Log: slog.New(slog.DiscardHandler), DialTimeout: timeout, Timeout: timeout, Credentials: e.credentials(), TLS: e.tlsConfig(),
	})
}

// failOver kills the master and waits for its successor, if the condition has a failover.
// Each kind calls it, or failOverBefore, while the broker holds a message for later delivery.
func (c *cell) failOver() {
	c.t.Helper()
	if !c.failover {
		return
	}

	c.must(c.cluster.Kill(c.master))
	c.oldMaster = c.master
	c.killedAt = time.Now()
	c.reservePort(c.oldMaster)
	master, err := c.cluster.Master(c.ctx, brokerName)
	c.must(err)
	c.master = master.Addr
}

// reservePort binds the port of a dead broker until the cell ends. Otherwise a broker of another
// cell could get the port, and serve those who have a stale route. The socket does not listen, so
// connections are refused as they are by a dead process.
func (c *cell) reservePort(addr string) {
	at := netip.MustParseAddrPort(addr)
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	c.must(err)
	c.cleanups = append(c.cleanups, func() { _ = syscall.Close(fd) })
	c.must(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}); err != nil {
		c.t.Logf("the port of the old master is already in use again: %v", err)
	}

	// The option was needed because of the old connections. If it stayed on, a listener that names the port could
	// share it, as a broker's VIP channel does: its port is 2 below the main one.
	c.must(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 0))
}

// failOverBefore is failOver for a message that the broker delivers by itself when it is due.
func (c *cell) failOverBefore(due time.Time) error {
	c.t.Helper()
	c.failOver()
	if c.failover && !c.killedAt.Before(due) {
		return fmt.Errorf("%w: the master was killed %v after the message was due", errInconclusive, c.killedAt.Sub(due))
	}
	return nil
}

// checkCondition proves, after the scenario, that the condition was in force.
func (c *cell) checkCondition() {
	if c.acl {
		c.checkACL()
	}
	if c.tls {
		c.checkTLS()
	}
	if c.proxy {
		c.checkProxy()
	}
	if c.failover {
		c.checkFailover()
	}
}

// probe returns a message that the cell's topic accepts.
func (c *cell) probe() message {
	m := message{Bodies: []string{"probe"}}
	switch c.kind.topicType {
	case typeDelay:
		m.DelayLevel = 1
	case typeTransaction:
		m.Check = commit
	}
	return m
}

// checkACL checks that the minimal rights were enough for every request, including those whose
// errors clients ignore, and that neither user can do what the other one did.
func (c *cell) checkACL() {
	for _, reason := range c.log.denials() {
		c.t.Errorf("a request was denied: %s", reason)
	}
	_, err := c.newProducer(subscriber).send(c.ctx, c.probe())
	c.wantRefusal("a send without the right Pub", err, protocol.RespNoPermission, "has no permission to access Topic:"+topic)

	from := c.endpoint(publisher).dial()
	addr := c.master
	defer from.Close()
	if c.proxy {
		addr = c.cluster.RemotingProxy()
	}
	for _, code := range []protocol.RequestCode{protocol.CodePullMessage, protocol.CodePopMessage} {
		_, err = c.invoke(from, addr, command(code, nil, "consumerGroup", consumerGroup, "topic", topic, "bname", brokerName))
		c.wantRefusal("a read without the right Sub", err, protocol.RespNoPermission,
			"has no permission to access Group:"+consumerGroup)
	}
	if !slices.ContainsFunc(c.log.denials(), func(reason string) bool { return strings.Contains(reason, "Group:"+consumerGroup) }) {
		c.t.Error("the log does not show these denials, so it would not have shown others")
	}
}

func (c *cell) wantRefusal(what string, err error, code protocol.ResponseCode, remark string) {
	c.t.Helper()
	if !protocol.IsResponseError(err, code) || !strings.Contains(err.Error(), remark) {
		c.t.Errorf("%s: error %v, want code %d with %q", what, err, code, remark)
	}
}

// checkTLS checks that each node that the clients used responds over TLS, and closes a
// plaintext connection.
func (c *cell) checkTLS() {
	plain := c.endpoint(operator)
	plain.TLS = false
	from := plain.dial()
	defer from.Close()

	for _, addr := range []string{plain.NameServer, c.master} {
		cmd := command(protocol.CodeGetRouteInfoByTopic, nil, "topic", topic)
		if _, err := c.admin.Invoke(c.ctx, addr, cmd); err != nil {
			c.t.Errorf("TLS to %s: %v", addr, err)
		}
		if _, err := from.Invoke(c.ctx, addr, cmd); !errors.Is(err, remoting.ErrClosed) {
			c.t.Errorf("plaintext to %s: error %v, want a closed connection", addr, err)
		}
	}
}

// checkProxy checks that routes name no other address than the proxy's, and that the cell's
// producer is subject to the check of message types, which brokers do not make.
func (c *cell) checkProxy() {
	for _, addr := range c.route(c.cluster.RemotingProxy()) {
		if addr != c.cluster.RemotingProxy() {
			c.t.Errorf("the route has the address %s, want that of the proxy, %s", addr, c.cluster.RemotingProxy())
		}
	}

	wrongType := message{Bodies: []string{"probe"}}
	if c.kind.topicType == typeNormal {
		wrongType.DelayLevel = 1
	}

	_, err := c.producer.send(c.ctx, wrongType)
	c.wantRefusal("a message of the wrong type", err, protocol.RespMessageIllegal, "accepts messages of type "+c.kind.topicType)
}

// checkFailover checks that the master changed between the first send and a delivery of its
// message, which every kind calls "before".
func (c *cell) checkFailover() {
	if c.oldMaster == "" || c.oldMaster == c.master {
		c.t.Fatalf("the master is %s, and was %q", c.master, c.oldMaster)
	}
	if routed := c.route(c.cluster.NameServer())[0]; routed != c.master {
		c.t.Errorf("the route has the master %s, want %s", routed, c.master)
	}

	late := func(d delivery) bool { return strings.HasPrefix(d.Body, before) && d.at.After(c.killedAt) }
	if c.firstAck.After(c.killedAt) || !slices.ContainsFunc(c.delivered(), late) {
		c.t.Error("the master was not killed between a send and its delivery")
	}
}

// route returns the addresses in the topic's route by broker id, where 0 is the master.
func (c *cell) route(nameServer string) map[int64]string {
	var route protocol.TopicRouteData
	resp := c.operate(nameServer, command(protocol.CodeGetRouteInfoByTopic, nil, "topic", topic))
	c.must(protocol.Unmarshal(resp.Body, &route))
	if len(route.BrokerDatas) != 1 || len(route.BrokerDatas[0].BrokerAddrs) == 0 {
		c.t.Fatalf("the route has the brokers %v, want one with an address", route.BrokerDatas)
	}
	return route.BrokerDatas[0].BrokerAddrs
}
