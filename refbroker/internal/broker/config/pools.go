package config

import (
	"time"

	"rmqbench/refbroker/remoting"
)

// Pools run the handlers that may block, and so cannot run in the connection's reader.
type Pools struct {
	// Send runs the requests other than sends that store messages, so that a stalled disk delays no others.
	Send, Pull, LitePull, Query, Heartbeat, ClientManage, ConsumerManage, Admin, LoadBalance, EndTransaction, Reply *remoting.Pool
}

// NewPools returns the pools with the configured sizes and queue timeouts.
func NewPools(c *Config) Pools {
	ms := func(n int64) time.Duration {
		if !c.BrokerFastFailureEnable {
			return 0
		}
		return time.Duration(n) * time.Millisecond
	}
	return Pools{
		Send:           remoting.NewPool("send", c.SendMessageThreads, c.SendQueueCapacity).MaxWait(ms(c.WaitTimeMillsInSendQueue)),
		Pull:           remoting.NewPool("pull", c.PullThreads, c.PullQueueCapacity).MaxWait(ms(c.WaitTimeMillsInPullQueue)),
		LitePull:       remoting.NewPool("litePull", c.LitePullThreads, c.LitePullQueueCapacity).MaxWait(ms(c.WaitTimeMillsInLitePullQueue)),
		Query:          remoting.NewPool("query", c.QueryThreads, c.QueryQueueCapacity),
		Heartbeat:      remoting.NewPool("heartbeat", c.HeartbeatThreads, c.HeartbeatQueueCapacity).MaxWait(ms(c.WaitTimeMillsInHeartbeatQueue)),
		ClientManage:   remoting.NewPool("clientManage", c.ClientManageThreads, c.ClientQueueCapacity),
		ConsumerManage: remoting.NewPool("consumerManage", c.ConsumerManageThreads, c.ConsumerQueueCapacity),
		Admin:          remoting.NewPool("admin", c.AdminThreads, c.AdminQueueCapacity).MaxWait(ms(c.WaitTimeMillsInAdminQueue)),
		EndTransaction: remoting.NewPool("endTransaction", c.EndTransactionThreads, c.EndTransactionQueueCapacity).
			MaxWait(ms(c.WaitTimeMillsInTransaction)),
		LoadBalance: remoting.NewPool("loadBalance", c.LoadBalanceThreads, c.LoadBalanceQueueCapacity),
		Reply:       remoting.NewPool("reply", c.ReplyThreads, c.ReplyQueueCapacity),
	}
}
