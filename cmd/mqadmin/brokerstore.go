package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"rmqbench/refbroker/protocol"
)

func getColdReads(c *call) error {
	return c.headed(" ", func(addr string) error {
		info, err := c.node(addr).ColdReads(c.ctx)
		if info == nil {
			return c.confirm(err, "Broker[%s] has no cold ctr table !\n", addr)
		}
		groups := map[string]any{}
		for group, r := range info.RuntimeTable {
			groups[group] = map[string]any{
				"coldAcc":                r.ColdAcc,
				"createTimeFormat":       time.UnixMilli(r.CreateTimeMills).Format(time.DateTime),
				"lastColdReadTimeFormat": time.UnixMilli(r.LastColdReadTimeMills).Format(time.DateTime),
			}
		}
		c.printf("%s\n", pretty(protocol.Marshal(map[string]any{
			"runtimeTable": groups, "configTable": info.ConfigTable, "globalAcc": info.GlobalAcc,
			"cgColdReadThreshold": info.CgColdReadThreshold, "globalColdReadThreshold": info.GlobalColdReadThreshold,
		})))
		return nil
	})
}

func limitColdReads(c *call) error {
	limit := c.given["g"] + "=" + c.given["v"] + "\n"
	return c.tell(false, "updateColdDataFlowCtrGroupConfig success, %s\n",
		&protocol.Command{Code: protocol.CodeUpdateColdDataFlowCtrConfig, Body: []byte(limit)})
}

func unlimitColdReads(c *call) error {
	return c.tell(false, "remove broker cold read threshold success, %s\n",
		&protocol.Command{Code: protocol.CodeRemoveColdDataFlowCtrConfig, Body: []byte(c.given["g"])})
}

func setReadAhead(c *call) error {
	mode := c.given["m"]
	if mode != "0" && mode != "1" {
		return usagef("-m %s: want 0 or 1", mode)
	}
	return c.headed(" ", func(addr string) error {
		resp, err := c.node(addr).Do(c.ctx, protocol.NewRequest(protocol.CodeSetCommitLogReadMode, &protocol.SetCommitLogReadModeRequestHeader{Mode: mode}))
		if err == nil {
			c.printf("commitLog set readAhead mode rstStr%s\n", cmp.Or(resp.Remark, "null"))
		}
		return err
	})
}

const ruler = "======================================\n"

func queryQueue(c *call) error {
	topic, index := c.given["t"], c.number("i", 0)
	addr, err := c.brokerOf(topic)
	if err != nil {
		return err
	}
	queue, err := c.node(addr).ConsumeQueue(c.ctx, &protocol.QueryConsumeQueueRequestHeader{
		Topic: topic, QueueID: c.int32("q", 0), Index: index, Count: c.int32("c", 10), ConsumerGroup: c.given["g"],
	})
	if err != nil {
		return err
	}
	if s := queue.SubscriptionData; s != nil {
		c.printf("Subscription data: \n%s\n"+ruler, pretty(protocol.Marshal(s), "tagsSet", "codeSet"))
	}
	if queue.FilterData != "" {
		c.printf("Filter data: \n%s\n"+ruler, queue.FilterData)
	}
	c.printf("Queue data: \nmax: %d, min: %d\n"+ruler, queue.MaxQueueIndex, queue.MinQueueIndex)
	for i, d := range queue.QueueData {
		c.printf("idx: %d\nConsumeQueueData{physicOffset=%d, physicSize=%d, tagsCode=%d, extendDataJson='%s', bitMap='%s', eval=%t, msg='%s'}\n"+ruler,
			index+int64(i), d.PhysicOffset, d.PhysicSize, d.TagsCode, cmp.Or(d.ExtendDataJSON, "null"), cmp.Or(d.BitMap, "null"), d.Eval, cmp.Or(d.Msg, "null"))
	}
	return nil
}

// brokerOf returns the broker of -b, or the first master that has a topic.
func (c *call) brokerOf(topic string) (string, error) {
	if c.has("b") {
		return c.given["b"], nil
	}
	route, err := c.namesrv().Route(c.ctx, topic)
	if err != nil {
		return "", err
	}
	for _, b := range route.BrokerDatas {
		if addr, ok := b.BrokerAddrs[0]; ok {
			return addr, nil
		}
	}
	return "", fmt.Errorf("topic %s has no master", topic)
}

func checkRocksDB(c *call) error {
	all, err := c.masters()
	if err != nil {
		return err
	}
	since := c.number("cf", time.Now().AddDate(0, 0, -30).UnixMilli())
	return each(all, func(r replica) error {
		result, err := c.node(r.addr).CheckRocksDB(c.ctx, &protocol.CheckRocksDBCQWriteProgressRequestHeader{Topic: c.given["t"], CheckStoreTime: since})
		const failed = 3
		switch {
		case err != nil:
			return err
		case result.CheckStatus == failed:
			c.printf("%s check error, please check log... errInfo: %s\n", r.name, result.CheckResult)
			return errors.New(r.name + " could not compare the queues")
		}
		c.printf("%s check doing, please wait and get the result from log... \n", r.name)
		return nil
	})
}
