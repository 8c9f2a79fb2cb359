package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

var (
	anyControllerFlag  = flag{"a", "controllerAddress", "`HOST:PORT` of the controllers, separated by semicolons; one will do", required}
	allControllersFlag = flag{"a", "controllerAddress", "`HOST:PORT` of the controllers, separated by semicolons", required}
	replicaNameFlag    = flag{"bn", "brokerName", "broker name", required}
)

var controllerCommands = []command{
	{name: "getControllerMetaData", summary: "show the controllers and their leader", flags: flags{anyControllerFlag}, run: getControllerMetadata},
	{name: "getControllerConfig", summary: "show the settings of controllers", flags: flags{allControllersFlag}, run: getControllerConfig},
	{name: "updateControllerConfig", summary: "change a setting of controllers", flags: slices.Concat(flags{allControllersFlag}, settingFlags), run: updateControllerConfig},
	{name: "electMaster", summary: "make a replica the master", flags: flags{
		anyControllerFlag, replicaNameFlag,
		{"b", "brokerId", "its broker id at the controllers, as getSyncStateSet shows it", required | int64Value},
		{"c", "clusterName", "cluster of the replicas", required},
	}, run: electMaster},
	{name: "cleanBrokerMetadata", summary: "remove replicas from the controllers' metadata", flags: flags{
		anyControllerFlag, replicaNameFlag,
		{"b", "brokerControllerIdsToClean", "their broker ids, separated by semicolons; default: all replicas", 0},
		{"c", "clusterName", "cluster of the replicas; may be left out with -l", anyOf},
		{"l", "cleanLivingBroker", "also those that are alive", noValue | anyOf},
	}, run: cleanBrokerMetadata},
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
	cluster, name := c.options["c"], c.options["bn"]
	master, body, err := c.leader().ElectMaster(c.ctx, &protocol.ElectMasterRequestHeader{
		ClusterName: cluster, BrokerName: name, BrokerID: c.int64("b", protocol.AnyBroker), Designate: true,
		InvokeTime: time.Now().UnixMilli(),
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
		ClusterName: c.options["c"], BrokerName: name, BrokerIDs: c.options["b"], CleanLiving: c.has("l"),
		InvokeTime: time.Now().UnixMilli(),
	})
	return c.confirm(err, "clear broker %s metadata from controller success! \n", name)
}
