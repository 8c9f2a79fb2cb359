package refbroker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// CheckReady returns nil if producers can send now, and otherwise the reason why they cannot. It does what a producer
// does: it looks up a route and sends a message to each master. The message goes to the system topic that has the
// broker's name, like those of mqadmin sendMsgStatus. CheckReady also connects to the proxy, if there is one. It cannot
// tell whether clients reach an advertised address.
func (c *Cluster) CheckReady(ctx context.Context) error {
	client := remoting.NewClient(c.adminOptions)
	defer client.Close()

	for i := range c.cfg.Brokers {
		if err := c.sendProbe(ctx, client, brokerName(i)); err != nil {
			return fmt.Errorf("send to %s: %w", brokerName(i), err)
		}
	}

	if c.proxy == nil {
		return nil
	}

	conn, err := vnet.OrTCP(c.cfg.Network).Dial(ctx, c.Proxy())
	if err != nil {
		return fmt.Errorf("connect to the proxy: %w", err)
	}
	return conn.Close()
}

func (c *Cluster) sendProbe(ctx context.Context, client *remoting.Client, name string) error {
	route, err := admin.At(client, c.NameServer()).Route(ctx, name)
	if err != nil {
		return fmt.Errorf("the name server has no route: %w", err)
	}

	master := ""
	for _, b := range route.BrokerDatas {
		if b.BrokerName == name {
			master = c.resolveLocal(b.BrokerAddrs[protocol.MasterID])
		}
	}

	isWritable := func(q protocol.QueueData) bool { return q.BrokerName == name && q.Perm&protocol.PermWrite != 0 }
	if master == "" || !slices.ContainsFunc(route.QueueDatas, isWritable) {
		return fmt.Errorf("the route of the topic %s has no writable queue", name)
	}

	_, err = admin.At(client, master).Do(ctx, &protocol.Command{
		Code: protocol.CodeSendMessageV2,
		Body: []byte("ready?"),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: name,
			Topic:         name,
			DefaultTopic:  protocol.TopicAutoCreate,
			BornTimestamp: time.Now().UnixMilli(),
		},
	})
	return err
}
