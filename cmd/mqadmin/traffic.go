package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

func statsAll(c *call) error {
	topics, err := c.topics()
	if err != nil {
		return err
	}
	if c.has("t") && !slices.Contains(topics, c.given["t"]) {
		return fmt.Errorf("the name servers know no topic %s", c.given["t"])
	}
	c.printf("%-64s  %-64s %12s %11s %11s %14s %14s\n",
		"#Topic", "#Consumer Group", "#Accumulation", "#InTPS", "#OutTPS", "#InMsg24Hour", "#OutMsg24Hour")
	return each(topics, func(topic string) error {
		if strings.HasPrefix(topic, protocol.PrefixRetry) || strings.HasPrefix(topic, protocol.PrefixDLQ) || c.or("t", topic) != topic {
			return nil
		}
		return c.topicTraffic(topic)
	})
}

// topicTraffic writes a line for each group that consumes a topic, or one if none does.
func (c *call) topicTraffic(topic string) error {
	addrs, err := c.homes(topic)
	if err != nil {
		return unlessNothing(err)
	}
	groups, err := c.consumersOf(topic)
	if err != nil {
		return err
	}
	in, err := c.traffic(addrs, "TOPIC_PUT_NUMS", topic)
	if len(groups) == 0 && (!c.has("a") || in.today > 0) {
		c.printf("%-64.64s  %-64s %12d %11.2f %11s %14d %14s\n", topic, "", 0, in.perSecond, "", in.today, "NO_CONSUMER")
	}
	return errors.Join(err, each(groups, func(group string) error {
		out, err := c.traffic(addrs, "GROUP_GET_NUMS", topic+"@"+group)
		all, noProgress := c.progress(group, topic)
		diff, _ := behind(all)
		if !c.has("a") || in.today > 0 || out.today > 0 {
			c.printf("%-64.64s  %-64.64s %12d %11.2f %11.2f %14d %14d\n",
				topic, group, max(0, diff), in.perSecond, out.perSecond, in.today, out.today)
		}
		return errors.Join(err, unlessNothing(noProgress))
	}))
}

// traffic is how many messages passed.
type traffic struct {
	perSecond float64 // in the last minute
	today     int64   // in the last 24 hours, or since brokers began to count
}

// traffic adds up a statistic of brokers. Where no message has passed there is none.
func (c *call) traffic(addrs []string, name, key string) (sum traffic, err error) {
	err = each(addrs, func(addr string) error {
		data, err := c.node(addr).Stats(c.ctx, name, key)
		if protocol.IsResponseError(err, protocol.RespSystemError) {
			return nil
		}
		if data.StatsMinute != nil && data.StatsHour != nil && data.StatsDay != nil {
			sum.perSecond += data.StatsMinute.TPS
			sum.today += cmp.Or(data.StatsDay.Sum, data.StatsHour.Sum, data.StatsMinute.Sum)
		}
		return err
	})
	return sum, err
}
