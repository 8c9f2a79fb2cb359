package peers

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// masterAddr returns the address of a broker's master, "" if the route has none. route may be nil.
func masterAddr(route *protocol.TopicRouteData, name string) string {
	if route == nil {
		return ""
	}
	for _, d := range route.BrokerDatas {
		if d.BrokerName == name {
			return d.BrokerAddrs[protocol.MasterID]
		}
	}
	return ""
}

// CallPartOwner sends a request to the master that has a part of a static topic, as Client.Call does. The
// command must name the topic and the part's physical queue.
func (t *Routes) CallPartOwner(topic string, p *statictopic.Part, cmd *protocol.Command) (*protocol.Command, error) {
	addr, err := t.masterOf(topic, p.BrokerName)
	if err != nil {
		return nil, err
	}
	cmd.Fields.Set("lo", strconv.FormatBool(false))
	cmd.Fields.Set("bname", p.BrokerName)
	resp, err := t.registrar.Client.Call(context.Background(), addr, cmd)
	if resp == nil {
		t.InvalidateMaster(p.BrokerName)
	}
	return resp, err
}

// cachedMaster is the address of another broker's master.
type cachedMaster struct {
	addr    string
	fetched time.Time // zero after InvalidateMaster
}

// masterCacheTTL is how long the address of a master is cached.
const masterCacheTTL = 5 * time.Second

// masterOf returns the address of the master of another broker that has the topic. If no name server responds,
// it returns the last known one.
func (t *Routes) masterOf(topic, broker string) (string, error) {
	t.mu.Lock()
	known := t.masters[broker]
	t.mu.Unlock()
	if time.Since(known.fetched) < masterCacheTTL {
		return known.addr, nil
	}
	addr := known.addr
	route, err := t.Fetch(context.Background(), topic)
	switch {
	case err == nil:
		addr = masterAddr(route, broker)
	case addr == "":
		return "", err
	}
	if addr == "" {
		return "", fmt.Errorf("no name server knows a master of %s, which has a part of static topic %s", broker, topic)
	}
	t.CacheMaster(broker, addr, time.Now())
	return addr, nil
}

// InvalidateMaster makes the next use of a broker's master query the name servers.
func (t *Routes) InvalidateMaster(broker string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = cachedMaster{addr: t.masters[broker].addr}
}

// StaticQueueLeader returns the address of the master that leads a queue of a static topic, or with -1
// any queue.
func (t *Routes) StaticQueueLeader(ctx context.Context, topic string, queue int32) (string, error) {
	route, err := t.Fetch(ctx, topic)
	if err != nil {
		return "", err
	}
	if route != nil {
		for id, name := range statictopic.Leaders(route) {
			if addr := masterAddr(route, name); addr != "" && (id == queue || queue < 0) {
				return addr, nil
			}
		}
	}
	return "", fmt.Errorf("no name server knows a master that leads queue %d of static topic %s", queue, topic)
}

// CacheMaster records the address of a broker's master, as a name server reported it at a time.
func (t *Routes) CacheMaster(broker, addr string, fetched time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = cachedMaster{addr, fetched}
}
