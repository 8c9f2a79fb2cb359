package config

import (
	"time"

	"rmqbench/refbroker/remoting"
)

// Pools run the handlers that may block, and so cannot run in the connection's reader.
type Pools struct {
	// Send runs the requests other than sends that store messages, so that a stalled disk delays no other kind of request.
	Send, Pull, LitePull, Query, Heartbeat, ClientManage, ConsumerManage, Admin, LoadBalance, EndTransaction, Reply *remoting.Pool
	// Bulk runs the admin requests that copy or fill a whole table. The memory budget cannot count a copy before the copy exists,
	// so only bulkThreads such requests run at a time.
	Bulk *remoting.Pool
}

const bulkThreads = 2

// NewPools returns the pools with the configured sizes and queue timeouts.
func NewPools(c *Config) Pools {
	p := Pools{
		Send:           remoting.NewPool("send", c.SendMessageThreads, c.SendQueueCapacity),
		Pull:           remoting.NewPool("pull", c.PullThreads, c.PullQueueCapacity),
		LitePull:       remoting.NewPool("litePull", c.LitePullThreads, c.LitePullQueueCapacity),
		Query:          remoting.NewPool("query", c.QueryThreads, c.QueryQueueCapacity),
		Heartbeat:      remoting.NewPool("heartbeat", c.HeartbeatThreads, c.HeartbeatQueueCapacity),
		ClientManage:   remoting.NewPool("clientManage", c.ClientManageThreads, c.ClientQueueCapacity),
		ConsumerManage: remoting.NewPool("consumerManage", c.ConsumerManageThreads, c.ConsumerQueueCapacity),
		Admin:          remoting.NewPool("admin", c.AdminThreads, c.AdminQueueCapacity),
		Bulk:           remoting.NewPool("bulk", bulkThreads, c.AdminQueueCapacity),
		EndTransaction: remoting.NewPool("endTransaction", c.EndTransactionThreads, c.EndTransactionQueueCapacity),
		LoadBalance:    remoting.NewPool("loadBalance", c.LoadBalanceThreads, c.LoadBalanceQueueCapacity),
		Reply:          remoting.NewPool("reply", c.ReplyThreads, c.ReplyQueueCapacity),
	}

	p.SetMaxWaits(c)
	return p
}

// SetMaxWaits applies the queue timeouts.
func (p *Pools) SetMaxWaits(c *Config) {
	for pool, millis := range map[*remoting.Pool]int64{
		p.Send: c.WaitTimeMillsInSendQueue, p.Pull: c.WaitTimeMillsInPullQueue, p.LitePull: c.WaitTimeMillsInLitePullQueue,
		p.Heartbeat: c.WaitTimeMillsInHeartbeatQueue, p.EndTransaction: c.WaitTimeMillsInTransaction,
		p.Admin: c.WaitTimeMillsInAdminQueue, p.Bulk: c.WaitTimeMillsInAdminQueue,
	} {
		if !c.BrokerFastFailureEnable {
			millis = 0
		}
		pool.MaxWait(time.Duration(millis) * time.Millisecond)
	}
}
