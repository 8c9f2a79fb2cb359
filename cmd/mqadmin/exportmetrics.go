package main

import (
	"maps"
	"slices"
	"strings"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

// through is the traffic of a broker, with the names that the file has for it.
type through struct {
	tps    map[string]float64
	oneDay map[string]int64 // messages
}

func exportMetrics(c *call) error {
	all, err := c.masters()
	if err != nil {
		return err
	}
	report, totalTPS, totalOneDay := map[string]any{}, map[string]float64{}, map[string]int64{}
	for _, r := range all {
		one, traffic, err := c.measure(r.addr)
		if err != nil {
			return err
		}
		report[r.name] = one
		for name, tps := range traffic.tps {
			totalTPS["total"+strings.ToUpper(name[:1])+name[1:]] += tps
		}
		for name, count := range traffic.oneDay {
			totalOneDay[name] += count
		}
	}
	return c.save("metrics.json", map[string]any{
		"evaluateReport": report, "totalData": map[string]any{"totalTps": totalTPS, "totalOneDayNum": totalOneDay},
	}, "")
}

// measure returns the part of the file that is about one broker.
func (c *call) measure(addr string) (map[string]any, *through, error) {
	info, err := c.node(addr).RuntimeInfo(c.ctx)
	if err != nil {
		return nil, nil, err
	}
	config, err := c.node(addr).Config(c.ctx, admin.Broker)
	if err != nil {
		return nil, nil, err
	}
	groups, err := c.userGroups(addr)
	if err != nil {
		return nil, nil, err
	}
	topics, err := c.userTopics(addr)
	if err != nil {
		return nil, nil, err
	}
	traffic, err := c.through(addr, info)
	if err != nil {
		return nil, nil, err
	}
	env := only(info, "totalMemKBytes")
	if threads, ok := config["clientCallbackExecutorThreads"]; ok { // by default one for each processor
		env["cpuNum"] = threads
	}
	return map[string]any{
		"runtimeEnv": env,
		"runtimeQuota": map[string]any{
			"diskRatio": only(info, "commitLogDiskRatio", "consumeQueueDiskRatio"), "tps": traffic.tps, "oneDayNum": traffic.oneDay,
			"messageAverageSize": info["putMessageAverageSize"], "topicSize": len(topics.TopicConfigTable), "groupSize": len(groups.SubscriptionGroupTable),
		},
		"runtimeVersion": map[string]any{"rocketmqVersion": protocol.VersionDesc, "clientInfo": c.clients(groups)},
	}, traffic, nil
}

// through reads the traffic that a broker reports. Missing values are 0.
func (c *call) through(addr string, info brokerInfo) (*through, error) {
	half, err := c.traffic([]string{addr}, "TOPIC_PUT_NUMS", protocol.TopicHalf)
	if err != nil {
		return nil, err
	}
	delayed, err := c.traffic([]string{addr}, "TOPIC_PUT_NUMS", protocol.TopicSchedule)
	if err != nil {
		return nil, err
	}
	return &through{
		tps: map[string]float64{
			"normalInTps": info.number("putTps"), "normalOutTps": info.number("getTransferredTps"),
			"transInTps": half.perSecond, "scheduleInTps": delayed.perSecond,
		},
		oneDay: map[string]int64{
			"normalOneDayInNum": info.yesterday("msgPutTotal"), "normalOneDayOutNum": info.yesterday("msgGetTotal"),
			"transOneDayInNum": half.today, "scheduleOneDayInNum": delayed.today,
		},
	}, nil
}

// clients returns the languages and versions of the consumers that are online.
func (c *call) clients(groups *protocol.SubscriptionGroupTable) []string {
	kinds := map[string]bool{}
	for group := range groups.SubscriptionGroupTable {
		members, _ := c.members(group) // most groups of a table are offline
		for _, m := range members.ConnectionSet {
			kinds[m.Language.String()+"%"+protocol.VersionName(m.Version)] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds))
}
