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
	anyController  = flag{"a", "controllerAddress", "`HOST:PORT` of the controllers, with a semicolon between them; one will do", required}
	allControllers = flag{"a", "controllerAddress", "`HOST:PORT` of the controllers, with a semicolon between them", required}
	replicaName    = flag{"bn", "brokerName", "name of the replicas", required}
)

var controllerCommands = []command{
	{name: "getControllerMetaData", about: "show the controllers and which one leads them", flags: flags{anyController}, run: getControllerMetadata},
	{name: "getControllerConfig", about: "show the settings of controllers", flags: flags{allControllers}, run: getControllerConfig},
	{name: "updateControllerConfig", about: "change a setting of controllers", flags: slices.Concat(flags{allControllers}, setting), run: updateControllerConfig},
	{name: "electMaster", about: "make a replica the master", flags: flags{
		anyController, replicaName,
		{"b", "brokerId", "number that the controllers gave it; getSyncStateSet shows them", required | number},
		{"c", "clusterName", "cluster of the replicas", required},
	}, run: electMaster},
	{name: "cleanBrokerMetadata", about: "have the controllers forget replicas", flags: flags{
		anyController, replicaName,
		{"b", "brokerControllerIdsToClean", "their numbers, with a semicolon between them; default: all of the name", 0},
		{"c", "clusterName", "cluster of the replicas; may be left out with -l", some},
		{"l", "cleanLivingBroker", "also those that are alive", toggle | some},
	}, run: cleanBrokerMetadata},
}

// controllers returns the addresses of -a.
func (c *call) controllers() []string {
	return split(c.given["a"], "; ")
}

// controllerMetadata asks the controllers in turn, until one answers.
func (c *call) controllerMetadata() (*protocol.GetMetaDataResponseHeader, error) {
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
func (c *call) leader() admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		m, err := c.controllerMetadata()
		if err != nil {
			return nil, err
		}
		if m.LeaderAddress == "" {
			return nil, errors.New("the controllers have no leader now")
		}
		return c.invoke(ctx, m.LeaderAddress, request, succeeded)
	})
}

func getControllerMetadata(c *call) error {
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

func getControllerConfig(c *call) error {
	return c.printConfigs(c.controllers(), admin.Controller)
}

func updateControllerConfig(c *call) error {
	err := each(c.controllers(), func(addr string) error { return c.set(addr, admin.Controller) })
	return c.confirm(err, "update controller config success![%s]\n%s : %s\n", strings.Join(c.controllers(), ", "), c.given["k"], c.given["v"])
}

func electMaster(c *call) error {
	cluster, name := c.given["c"], c.given["bn"]
	master, body, err := c.leader().ElectMaster(c.ctx, &protocol.ElectMasterRequestHeader{
		ClusterName: cluster, BrokerName: name, BrokerID: c.number("b", protocol.AnyBroker), Designate: true, InvokeTime: time.Now().UnixMilli(),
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

func cleanBrokerMetadata(c *call) error {
	name := c.given["bn"]
	err := c.leader().CleanBrokerData(c.ctx, &protocol.CleanControllerBrokerDataRequestHeader{
		ClusterName: c.given["c"], BrokerName: name, BrokerIDs: c.given["b"], CleanLiving: c.has("l"), InvokeTime: time.Now().UnixMilli(),
	})
	return c.confirm(err, "clear broker %s metadata from controller success! \n", name)
}
