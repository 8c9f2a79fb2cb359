package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

var clusterCommands = []command{
	{
		name:    "clusterList",
		summary: "list clusters with their brokers",
		flags: flags{
			{"m", "moreStats", "show the messages of today and yesterday instead", noValue},
			intervalFlag,
			{"c", "clusterName", "only this cluster", 0},
		},
		run: clusterList,
	},
	{
		name:    "clusterRT",
		summary: "measure the send latency of all brokers, repeatedly",
		flags: flags{
			{"a", "amount", "messages per broker and round; default: 100", int64Value},
			{"s", "size", "bytes of a message; default: 128", int64Value},
			{"c", "cluster", "only this cluster", 0},
			{"p", "print log", "true: lines with the time, for a log", boolValue},
			{"m", "machine room", "name of the location in these lines; default: noname", 0},
			{"i", "interval", "seconds between two rounds; default: 10", int32Value},
		},
		run: clusterRT,
	},
	{
		name:    "haStatus",
		summary: "show how far slaves have replicated",
		flags: flags{
			{"c", "clusterName", "the masters of this cluster, if -b is not given", anyOf},
			{"b", "brokerAddr", "`HOST:PORT` of one broker, master or slave", anyOf},
			intervalFlag,
		},
		run: haStatus,
	},
	{
		name:    "getSyncStateSet",
		summary: "show which replicas are in sync, according to the controllers",
		flags: flags{
			anyControllerFlag,
			{"c", "clusterName", "the brokers of this cluster, if -b is not given", anyOf},
			{"b", "brokerName", "the brokers of this name", anyOf},
			intervalFlag,
		},
		run: getSyncStateSet,
	},
}

// clusters returns the cluster of -c, or all.
func (c *invocation) clusters() ([]string, error) {
	if c.has("c") {
		return []string{c.options["c"]}, nil
	}
	info, err := c.namesrv().ClusterInfo(c.ctx)
	return slices.Sorted(maps.Keys(info.ClusterAddrTable)), err
}

func clusterList(c *invocation) error {
	row := printBroker
	if c.has("m") {
		row = printMessageTotals
	}

	return c.repeatAtInterval(func() error {
		names, err := c.clusters()
		if err != nil {
			return err
		}

		if c.has("m") {
			c.printf("%-16s  %-32s %14s %14s %14s %14s\n", "#Cluster Name", "#Broker Name", "#InTotalYest", "#OutTotalYest",
				"#InTotalToday", "#OutTotalToday")
		} else {
			c.printf("%-22s  %-22s  %-4s  %-22s %-16s  %16s  %30s  %-22s  %-11s  %-12s  %-8s  %-10s\n",
				"#Cluster Name", "#Broker Name", "#BID",
				"#Addr", "#Version", "#InTPS(LOAD)", "#OutTPS(LOAD)", "#Timer(Progress)", "#PCWait(ms)", "#Hour", "#SPACE", "#ACTIVATED")
		}

		return forEach(names, func(cluster string) error {
			all, err := c.replicas(cluster)
			return errors.Join(err, forEach(all, func(r replica) error {
				info, err := c.node(r.addr).RuntimeInfo(c.ctx)
				row(c, cluster, r, info) // also if the broker did not respond
				return err
			}))
		})
	})
}

func printBroker(c *invocation, cluster string, r replica, info runtimeInfo) {
	hours := 0.0
	if _, ok := info["earliestMessageTimeStamp"]; ok {
		hours = time.Since(time.UnixMilli(int64(info.float("earliestMessageTimeStamp")))).Hours()
	}

	waits := func(pool, missing string) string {
		return info.valueOr(pool+"ThreadPoolQueueSize", missing) + "," +
			info.valueOr(pool+"ThreadPoolQueueHeadWaitTimeMills", missing) + "ms"
	}

	c.printf("%-22s  %-22s  %-4d  %-22s %-16s  %16s  %30s  %-22s  %11s  %-12s  %-8s  %10t\n",
		cluster, r.name, r.id, r.addr, info.valueOr("brokerVersionDesc", "null"),
		fmt.Sprintf("%9.2f(%s)", info.float("putTps"), waits("send", "null")),
		fmt.Sprintf("%9.2f(%s|%s)", info.float("getTransferredTps"), waits("pull", "null"), waits("ack", "N")),
		fmt.Sprintf("%.0f-%.0f(%.1fw, %.1f, %.1f)", info.float("timerReadBehind"), info.float("timerOffsetBehind"),
			info.float("timerCongestNum")/10_000, info.float("timerEnqueueTps"), info.float("timerDequeueTps")),
		info.valueOr("pageCacheLockTimeMills", "null"), fmt.Sprintf("%.2f", hours),
		fmt.Sprintf("%.4f", info.float("commitLogDiskRatio")), info["brokerActive"] == "true")
}

func printMessageTotals(c *invocation, cluster string, r replica, info runtimeInfo) {
	c.printf("%-16s  %-32s %14d %14d %14d %14d\n", cluster, r.name,
		info.yesterday("msgPutTotal"), info.yesterday("msgGetTotal"), info.today("msgPutTotal"), info.today("msgGetTotal"))
}

func clusterRT(c *invocation) error {
	forLog := c.bool("p", false)
	if !forLog {
		c.printf("%-24s  %-24s  %-4s  %-8s  %-8s\n", "#Cluster Name", "#Broker Name", "#RT", "#successCount", "#failCount")
	}

	return c.runEvery(c.int64("i", 10), func() error {
		names, err := c.clusters()
		if err != nil {
			return err
		}

		return forEach(names, func(cluster string) error {
			all, err := c.replicas(cluster)
			all = slices.CompactFunc(all, func(a, b replica) bool { return a.name == b.name })
			return errors.Join(err, forEach(all, func(r replica) error {
				millis, failures, err := c.measureSendLatency(r.name)
				if forLog {
					now := time.Now().In(time.FixedZone("GMT+8", 8*60*60)).Format(time.DateTime)
					c.printf("%s|%s|%s|%s|%.0f\n", now, c.valueOr("m", "noname"), cluster, r.name, math.Round(millis))
				} else {
					c.printf("%-24s  %-24s  %-8.2f  %-16d  %-16d\n", cluster, r.name, millis, c.int64("a", 100)-failures, failures)
				}
				return err
			}))
		})
	})
}

// measureSendLatency sends messages sequentially to the topic named after a broker. It returns their mean
// latency, excluding the first, and the number of failures.
func (c *invocation) measureSendLatency(broker string) (millis float64, failures int64, err error) {
	amount := c.int64("a", 100)
	send, err := c.brokerSender(broker, strconv.FormatInt(time.Now().UnixMilli(), 10))
	if err != nil {
		return 0, amount, err
	}

	begin := time.Now()
	for i := range amount {
		if i == 1 {
			begin = time.Now()
		}
		if _, failed := send(); failed != nil {
			failures++
			err = failed
		}
	}

	return float64(time.Since(begin).Microseconds()) / 1000 / float64(max(1, amount-1)), failures, err
}

func haStatus(c *invocation) error {
	return c.repeatAtInterval(func() error { return c.forTargets(false, c.printHAStatus) })
}

func (c *invocation) printHAStatus(addr string) error {
	info, err := c.node(addr).HAStatus(c.ctx)
	if err != nil {
		return err
	}
	if !info.Master {
		c.printHAClient(info.HAClientRuntimeInfo)
		return nil
	}

	c.printf("\n#MasterAddr\t%s\n#MasterCommitLogMaxOffset\t%d\n#SlaveNum\t%d\n#InSyncSlaveNum\t%d\n",
		addr, info.MasterCommitLogMaxOffset, len(info.HAConnectionInfo), info.InSyncSlaveNums)
	c.printf("%-32s  %-16s %16s %16s %16s %16s\n", "#SlaveAddr", "#SlaveAckOffset", "#Diff", "#TransferSpeed(KB/s)",
		"#Status", "#TransferFromWhere")

	for _, s := range info.HAConnectionInfo {
		status := "Fall Behind"
		if s.InSync {
			status = "OK"
		}
		c.printf("%-32s  %-16d %16d %16.2f %16s %16d\n", s.Addr, s.SlaveAckOffset, s.Diff,
			float64(s.TransferredByteInSecond)/1024, status, s.TransferFromWhere)
	}

	return nil
}

// printHAClient shows what a slave reports about its master.
func (c *invocation) printHAClient(m *protocol.HAClientRuntimeInfo) {
	if m == nil {
		m = &protocol.HAClientRuntimeInfo{}
	}

	c.printf("\n#MasterAddr\t%s\n", cmp.Or(m.MasterAddr, "null"))
	c.printf("#CommitLogMaxOffset\t%d\n", m.MaxOffset)
	c.printf("#TransferSpeed(KB/s)\t%.2f\n", float64(m.TransferredByteInSecond)/1024)
	c.printf("#LastReadTime\t%s\n", time.UnixMilli(m.LastReadTimestamp).Format(dateTimeMillis))
	c.printf("#LastWriteTime\t%s\n", time.UnixMilli(m.LastWriteTimestamp).Format(dateTimeMillis))
	c.printf("#MasterFlushOffset\t%d\n", m.MasterFlushOffset)
}

func getSyncStateSet(c *invocation) error {
	return c.repeatAtInterval(func() error {
		names := []string{c.options["b"]}
		if !c.has("b") {
			info, err := c.namesrv().ClusterInfo(c.ctx)
			if err != nil {
				return err
			}
			names = info.ClusterAddrTable[c.options["c"]]
		}

		if len(names) == 0 {
			return fmt.Errorf("the name servers know no broker of cluster %s", c.options["c"])
		}

		sets, err := c.leader().SyncStateSets(c.ctx, names...)
		if err != nil {
			return err
		}

		slices.Sort(names)
		return forEach(names, func(name string) error {
			r, ok := sets[name]
			if !ok {
				return fmt.Errorf("the controllers know no broker %s", name)
			}
			c.printSyncStateSet(name, &r)
			return nil
		})
	})
}

func (c *invocation) printSyncStateSet(name string, r *protocol.ReplicasInfo) {
	master := "null"
	if r.MasterBrokerID != nil {
		master = fmt.Sprint(*r.MasterBrokerID)
	}

	c.printf("\n#brokerName\t%s\n#MasterBrokerId\t%s\n#MasterAddr\t%s\n#MasterEpoch\t%d\n#SyncStateSetEpoch\t%d\n"+
		"#SyncStateSetNums\t%d\n",
		name, master, cmp.Or(r.MasterAddress, "null"), r.MasterEpoch, r.SyncStateSetEpoch, len(r.InSyncReplicas))
	show := func(title string, all []protocol.ReplicaIdentity) {
		for _, one := range all {
			c.printf("\n%s:\tReplicaIdentity{brokerName='%s', brokerId=%d, brokerAddress='%s', alive=%t}\n", title,
				one.BrokerName, one.BrokerID, one.BrokerAddress, one.Alive)
		}
	}

	show("InSyncReplica", r.InSyncReplicas)
	show("NotInSyncReplica", r.NotInSyncReplicas)
}

var (
	anyControllerFlag = flag{
		"a", "controllerAddress", "`HOST:PORT` of the controllers, separated by semicolons; one will do", required,
	}
	allControllersFlag = flag{"a", "controllerAddress", "`HOST:PORT` of the controllers, separated by semicolons", required}
	replicaNameFlag    = flag{"bn", "brokerName", "broker name", required}
)

var controllerCommands = []command{
	{
		name:    "getControllerMetaData",
		summary: "show the controllers and their leader",
		flags:   flags{anyControllerFlag},
		run:     getControllerMetadata,
	},
	{
		name:    "getControllerConfig",
		summary: "show the settings of controllers",
		flags:   flags{allControllersFlag},
		run:     getControllerConfig,
	},
	{
		name:    "updateControllerConfig",
		summary: "change a setting of controllers",
		flags:   slices.Concat(flags{allControllersFlag}, settingFlags),
		run:     updateControllerConfig,
	},
	{
		name:    "electMaster",
		summary: "make a replica the master",
		flags: flags{
			anyControllerFlag,
			replicaNameFlag,
			{"b", "brokerId", "its broker id at the controllers, as getSyncStateSet shows it", required | int64Value},
			{"c", "clusterName", "cluster of the replicas", required},
		},
		run: electMaster,
	},
	{
		name:    "cleanBrokerMetadata",
		summary: "remove replicas from the controllers' metadata",
		flags: flags{
			anyControllerFlag,
			replicaNameFlag,
			{"b", "brokerControllerIdsToClean", "their broker ids, separated by semicolons; default: all replicas", 0},
			{"c", "clusterName", "cluster of the replicas; may be left out with -l", anyOf},
			{"l", "cleanLivingBroker", "also those that are alive", noValue | anyOf},
		},
		run: cleanBrokerMetadata,
	},
}

// controllers returns the addresses of -a.
func (c *invocation) controllers() []string {
	return split(c.options["a"], "; ")
}

// controllerMetadata tries the controllers in turn until one responds.
func (c *invocation) controllerMetadata() (*protocol.GetMetaDataResponseHeader, error) {
	var failed error
	for _, addr := range c.controllers() {
		m, err := c.node(addr).ControllerMetadata(c.ctx)
		if err == nil {
			return &m, nil
		}
		failed = errors.Join(failed, err)
	}

	return nil, cmp.Or(failed, usagef("-a names no controller"))
}

// leader returns a client for the leading controller.
func (c *invocation) leader() admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		m, err := c.controllerMetadata()
		if err != nil {
			return nil, err
		}
		if m.LeaderAddress == "" {
			return nil, errors.New("the controllers have no leader now")
		}
		return c.invoke(ctx, m.LeaderAddress, request, successOnly)
	})
}

func getControllerMetadata(c *invocation) error {
	m, err := c.controllerMetadata()
	if err != nil {
		return err
	}

	c.printf("\n#ControllerGroup\t%s", cmp.Or(m.Group, "null"))
	c.printf("\n#ControllerLeaderId\t%s", cmp.Or(m.LeaderID, "null"))
	c.printf("\n#ControllerLeaderAddress\t%s", cmp.Or(m.LeaderAddress, "null"))

	for _, peer := range split(m.Peers, ";") {
		c.printf("\n#Peer:\t%s", peer)
	}

	c.printf("\n")
	return nil
}

func getControllerConfig(c *invocation) error {
	return c.printConfigs(c.controllers(), admin.Controller)
}

func updateControllerConfig(c *invocation) error {
	err := forEach(c.controllers(), func(addr string) error { return c.updateSetting(addr, admin.Controller) })
	return c.confirm(err, "update controller config success![%s]\n%s : %s\n", strings.Join(c.controllers(), ", "),
		c.options["k"], c.options["v"])
}

func electMaster(c *invocation) error {
	cluster := c.options["c"]
	name := c.options["bn"]
	master, body, err := c.leader().ElectMaster(c.ctx, &protocol.ElectMasterRequestHeader{
		ClusterName: cluster,
		BrokerName:  name,
		BrokerID:    c.int64("b", protocol.AnyBroker),
		Designate:   true,
		InvokeTime:  time.Now().UnixMilli(),
	})
	if err != nil {
		return err
	}

	c.printf("\n#ClusterName\t%s\n#BrokerName\t%s\n#BrokerMasterAddr\t%s\n#MasterEpoch\t%d\n#SyncStateSetEpoch\t%d\n",
		cluster, name, master.MasterAddress, master.MasterEpoch, master.SyncStateSetEpoch)

	if group := body.BrokerMemberGroup; group != nil {
		for _, id := range slices.Sorted(maps.Keys(group.BrokerAddrs)) {
			c.printf("\t#Broker\t%d\t%s\n", id, group.BrokerAddrs[id])
		}
	}

	return nil
}

func cleanBrokerMetadata(c *invocation) error {
	name := c.options["bn"]
	err := c.leader().CleanBrokerData(c.ctx, &protocol.CleanControllerBrokerDataRequestHeader{
		ClusterName: c.options["c"],
		BrokerName:  name,
		BrokerIDs:   c.options["b"],
		CleanLiving: c.has("l"),
		InvokeTime:  time.Now().UnixMilli(),
	})
	return c.confirm(err, "clear broker %s metadata from controller success! \n", name)
}
