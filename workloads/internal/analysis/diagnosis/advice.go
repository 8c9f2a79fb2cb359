package diagnosis

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// target has the facts that decide which advice a user can follow. Its zero value gets advice that
// fits any remote RocketMQ cluster.
type target struct {
	isJava  bool // the brokers are known to run in a JVM
	isLocal bool // the brokers run on the generator's machine
	// isPrivate says that the run has started the cluster. Such a cluster has no other clients and no
	// network, and is gone when the user reads the finding.
	isPrivate bool
}

func (p *phaseEvidence) target() target {
	// An external refbroker reports a version of RocketMQ, but not the settings of Java's Netty server.
	usesNetty := slices.ContainsFunc(p.run.Nodes, func(n results.Node) bool {
		return n.Settings["serverSelectorThreads"] != ""
	})

	return target{
		isJava:    p.run.Profile.Kind == "java" || usesNetty,
		isLocal:   p.sharesMachine(),
		isPrivate: !p.run.Profile.IsExternal(),
	}
}

// adviseOnStages returns the one next step for a symptom without a known cause.
func (t target) adviseOnStages(stages []results.Stage) i18n.Message {
	has := func(stage results.Stage) bool { return slices.Contains(stages, stage) }

	switch {
	case len(stages) == 0:
		return adviseOnLog()
	case has(results.StageProxy) && !t.isPrivate:
		return i18n.Sprintf("run again with only --namesrv, which tells the proxy from the brokers")
	case has(results.StageReplication) && !t.isPrivate:
		return i18n.Sprintf("run `mqadmin haStatus` while it happens: it shows whether a slave is behind")
	case has(results.StageDelivery):
		return i18n.Sprintf("run again with another --driver, which tells the client from the broker")
	case has(results.StageNetwork) && len(stages) == 1:
		return t.advise(results.CauseBandwidth)
	case has(results.StageNetwork) && !t.isLocal:
		return i18n.Sprintf("run again from a machine beside the broker, which tells the network from the broker")
	case t.isLocal:
		return i18n.Sprintf("run again, and watch with `vmstat 1` whether this machine waits for the CPU, the disk or memory")
	}
	return i18n.Sprintf("run `vmstat 1` on its machine while it happens: it shows waits for the CPU, the disk and memory")
}

func adviseOnLog() i18n.Message { return i18n.Sprintf("read the broker's log for that time") }

// advise says how to confirm a cause, or how to remove it.
func (t target) advise(cause results.Cause) i18n.Message {
	if advice := adviseOnPrivateCluster(cause); t.isPrivate && !advice.IsZero() {
		return advice
	}
	if advice := adviseOnThisMachine(cause); t.isLocal && !advice.IsZero() {
		return advice
	}
	if advice := adviseOnJava(cause); t.isJava && !advice.IsZero() {
		return advice
	}
	return adviseOnAnyTarget(cause)
}

// adviseOnPrivateCluster replaces the advice that needs a running cluster.
func adviseOnPrivateCluster(cause results.Cause) i18n.Message {
	switch cause {
	case results.CauseSendThreads, results.CausePullThreads:
		return adviseOnAnyTarget(cause)
	case results.CauseBrokerCPU:
		return i18n.Sprintf("lower the rate, or give the generator a machine of its own")
	case results.CauseSetting, results.CausePermission:
		return i18n.Sprintf("change that setting in the profile, and run again")
	case results.CauseReplication, results.CauseDispatch, results.CauseTimers, results.CauseProxy:
		return i18n.Sprintf("lower the rate, or use larger machines")
	case results.CauseNoResponse, results.CauseSlaveDown, results.CauseUnregistered, results.CauseRouteChange:
		return adviseOnLog()
	}
	return i18n.None
}

func adviseOnThisMachine(cause results.Cause) i18n.Message {
	switch cause {
	case results.CauseNetworkDelay, results.CausePacketLoss, results.CauseBandwidth:
		return i18n.Sprintf("its address is on this machine, so look for a tunnel, a relay or a traffic limit in front of it")
	}
	return i18n.None
}

func adviseOnJava(cause results.Cause) i18n.Message {
	switch cause {
	case results.CausePauses:
		return i18n.Sprintf(
			"look for these pauses in its garbage collection log; if they are not there, its machine or container pauses")
	case results.CauseNoResponse:
		return i18n.Sprintf("check that its process runs, and read the end of its broker.log and of its garbage collection log")
	case results.CauseSendThreads:
		return i18n.Sprintf("see with jstack what its SendMessageThreads do; only if they wait for nothing, add threads or brokers")
	case results.CausePullThreads:
		return i18n.Sprintf("see with jstack what its PullMessageThreads do; reads from the disk keep them busy")
	case results.CauseUnregistered:
		return i18n.Sprintf("look for registerBroker in its broker.log, and check its link to the name servers")
	}
	return i18n.None
}

func adviseOnAnyTarget(cause results.Cause) i18n.Message {
	switch cause {
	case results.CauseNetworkDelay:
		return i18n.Sprintf("check the path with mtr; a run from a machine beside the broker would confirm it")
	case results.CausePacketLoss:
		return i18n.Sprintf("find the hop that drops them with mtr, and check the interfaces with ip -s link")
	case results.CauseBandwidth:
		return i18n.Sprintf("compare `sar -n DEV 1` on its machine with the bandwidth of the link, and look for a traffic limit")
	case results.CauseProxy:
		return i18n.Sprintf("check its CPU, garbage collection and links; the same run with only --namesrv would confirm it")
	case results.CauseDisk:
		return i18n.Sprintf("check the disk with iostat -x, and look for a limit on its I/O")
	case results.CauseDiskFull:
		return i18n.Sprintf("check its store's file system with df; free space there, or lower fileReservedTime")
	case results.CauseBrokerCPU:
		return i18n.Sprintf("check its CPU usage, its container's throttling, and the other processes on its machine")
	case results.CausePauses:
		return i18n.Sprintf("find out what has stopped the process at that time, such as a signal, swapping or garbage collection")
	case results.CauseOpenFiles:
		return i18n.Sprintf("look for \"Too many open files\" in its logs, and compare /proc/PID/fd with /proc/PID/limits")
	case results.CauseClock:
		return i18n.Sprintf("check the clocks of its machine and of this one with chronyc tracking")
	case results.CauseFailover:
		return i18n.Sprintf("unless you caused the failover, read the logs of the former master and of the controllers")
	case results.CauseNoResponse:
		return i18n.Sprintf("check that its process runs, and read the end of its log")
	case results.CauseOtherTraffic:
		return i18n.Sprintf("find the busiest topics and groups with mqadmin statsAll, and run again while they are quiet")
	case results.CauseSendThreads:
		return i18n.Sprintf("raise its sendMessageThreadPoolNums; if that does not help, add brokers")
	case results.CausePullThreads:
		return i18n.Sprintf("raise its pullMessageThreadPoolNums; if that does not help, add brokers")
	case results.CauseReplication:
		return i18n.Sprintf("run mqadmin haStatus, and check the slave's disk and its link to the master's haListenPort")
	case results.CauseSlaveDown:
		return i18n.Sprintf("bring the slave back; mqadmin haStatus shows which slaves follow the master")
	case results.CauseDispatch:
		return i18n.Sprintf(
			"watch dispatchBehindBytes with mqadmin brokerStatus, and check the disk of its consume queues and its index")
	case results.CauseTimers:
		return i18n.Sprintf("watch timerReadBehind and scheduleMessageOffset with mqadmin brokerStatus")
	case results.CauseUnregistered:
		return i18n.Sprintf("look for failed registrations in its log, and check that it can reach the name servers")
	case results.CausePermission:
		return i18n.Sprintf("check its brokerPermission, the perm of the topic in mqadmin topicRoute, and the account's rights")
	case results.CauseSetting:
		return i18n.Sprintf("find out why it has this setting, and run again with the usual value")
	case results.CauseRouteChange:
		return i18n.Sprintf("compare mqadmin topicRoute with mqadmin topicStatus, and find out who has changed the topic")
	}
	return adviseOnLog()
}
