package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// brokerInfo is the state that a broker reports. It is empty if the broker does not answer.
type brokerInfo map[string]string

// or returns a value, or a default if only this value is missing.
func (i brokerInfo) or(key, missing string) string {
	if v, ok := i[key]; ok || i == nil {
		return v
	}
	return missing
}

// number returns the first number of a value, 0 if there is none.
func (i brokerInfo) number(key string) float64 {
	first, _, _ := strings.Cut(i[key], " ")
	n, _ := strconv.ParseFloat(first, 64)
	return n
}

// yesterday and today return how much a count of messages grew.
func (i brokerInfo) yesterday(key string) int64 {
	return int64(i.number(key+"TodayMorning") - i.number(key+"YesterdayMorning"))
}

func (i brokerInfo) today(key string) int64 {
	return int64(i.number(key+"TodayNow") - i.number(key+"TodayMorning"))
}

func brokerStatus(c *call) error {
	return c.forChosen(true, func(addr string) error {
		info, err := c.node(addr).RuntimeInfo(c.ctx)
		for _, key := range slices.Sorted(maps.Keys(info)) {
			if c.has("c") {
				c.printf("%-24s ", addr)
			}
			c.printf("%-32s: %s\n", key, info[key])
		}
		return err
	})
}

func brokerConsumeStats(c *call) error {
	limit := time.Duration(c.number("t", 50_000)) * time.Millisecond // the answer has every group on every topic
	all, err := c.slowNode(c.given["b"], limit).BrokerConsumeStats(c.ctx, c.yes("o", false))
	if err != nil {
		return err
	}
	c.printf("%-64s  %-64s  %-32s  %-4s  %-20s  %-20s  %-20s  %s\n",
		"#Topic", "#Group", "#Broker Name", "#QID", "#Broker Offset", "#Consumer Offset", "#Diff", "#LastTime")
	for _, groups := range all.ConsumeStatsList {
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			for _, stats := range groups[group] {
				c.printConsumeStats(group, stats.OffsetTable)
			}
		}
	}
	c.printf("\nDiff Total: %d\n", all.TotalDiff)
	return nil
}

// printConsumeStats leaves out queues of which the group has consumed nothing.
func (c *call) printConsumeStats(group string, queues map[protocol.MessageQueue]protocol.OffsetWrapper) {
	least := c.number("l", 0)
	for _, q := range inOrder(queues) {
		o := queues[q]
		diff := o.BrokerOffset - o.ConsumerOffset
		if diff < least || o.LastTimestamp <= 0 {
			continue
		}
		c.printf("%-64.64s  %-64s  %-32.32s  %-4d  %-20d  %-20d  %-20d  %s\n",
			q.Topic, group, q.BrokerName, q.QueueID, o.BrokerOffset, o.ConsumerOffset, diff, time.UnixMilli(o.LastTimestamp).Format(time.DateTime))
	}
}

func sendMsgStatus(c *call) error {
	send, err := c.sender(c.given["b"], "PID_SMSC")
	if err != nil {
		return err
	}
	if _, err := send(); err != nil { // the first one makes the connection
		return err
	}
	for range c.number("c", 50) {
		begin := time.Now()
		result, err := send()
		if err != nil {
			return err
		}
		c.printf("rt=%dms, SendResult=%s\n", time.Since(begin).Milliseconds(), result)
	}
	return nil
}
