package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

var (
	kvNamespace = flag{"s", "namespace", "name of the table", required}
	kvKey       = flag{"k", "key", "name of the entry", required}
	ofBroker    = flag{"b", "brokerName", "name of the broker", required}
	containerAt = flag{"c", "brokerContainerAddr", "`HOST:PORT` of the container", required}
)

var namesrvCommands = []command{
	{name: "updateKvConfig", about: "write an entry of the name servers' tables", flags: flags{
		kvNamespace, kvKey, {"v", "value", "its new value", required | blank},
	}, run: updateKV},
	{name: "deleteKvConfig", about: "delete an entry of the name servers' tables", flags: flags{kvNamespace, kvKey}, run: deleteKV},
	{name: "wipeWritePerm", about: "have the name servers tell clients not to write to a broker", flags: flags{ofBroker}, run: writePerm("wipe", admin.Client.WipeWritePerm)},
	{name: "addWritePerm", about: "have the name servers tell clients to write to a broker again", flags: flags{ofBroker}, run: writePerm("add", admin.Client.AddWritePerm)},
	{name: "getNamesrvConfig", about: "show the settings of the name servers", run: getNamesrvConfig},
	{name: "updateNamesrvConfig", about: "change a setting of the name servers", flags: setting, run: updateNamesrvConfig},
	{name: "addBroker", about: "start a broker in a container of brokers", flags: flags{
		containerAt, {"b", "brokerConfigPath", "the broker's configuration file, as the container finds it", required},
	}, run: addBroker},
	{name: "removeBroker", about: "stop a broker in a container of brokers", flags: flags{
		containerAt, {"b", "brokerIdentity", "which one: CLUSTER:BROKER:ID", required},
	}, run: removeBroker},
}

// eachName runs f for every name server, even if it fails for some.
func (c *call) eachName(f func(addr string) error) error {
	if err := c.namesKnown(); err != nil {
		return err
	}
	return each(c.names, f)
}

func (c *call) putKV(namespace, key, value string) error {
	return c.eachName(func(addr string) error { return c.node(addr).PutKV(c.ctx, namespace, key, value) })
}

func updateKV(c *call) error {
	return c.confirm(c.putKV(c.given["s"], c.given["k"], c.given["v"]), "create or update kv config to namespace success.\n")
}

// removeKV deletes an entry, and fails if no name server has it: they report success anyway.
func (c *call) removeKV(namespace, key string) error {
	mayHave := func(addr string) bool {
		_, err := c.node(addr).KV(c.ctx, namespace, key)
		return !protocol.IsResponseError(err, protocol.RespQueryNotFound)
	}
	if err := c.namesKnown(); err != nil {
		return err
	}
	if !slices.ContainsFunc(c.names, mayHave) {
		return fmt.Errorf("no name server has an entry %s in %s", key, namespace)
	}
	return c.eachName(func(addr string) error { return c.node(addr).DeleteKV(c.ctx, namespace, key) })
}

func deleteKV(c *call) error {
	return c.confirm(c.removeKV(c.given["s"], c.given["k"]), "delete kv config from namespace success.\n")
}

// writePerm returns a command that has the name servers add or wipe the permission to write to a broker.
func writePerm(verb string, change func(admin.Client, context.Context, string) (int32, error)) func(*call) error {
	return func(c *call) error {
		name := c.given["b"]
		return c.eachName(func(addr string) error {
			topics, err := change(c.node(addr), c.ctx, name)
			if err == nil && topics == 0 {
				err = fmt.Errorf("%s has no topics of a broker %s; `mqadmin clusterList` shows the brokers", addr, name)
			}
			if err != nil {
				c.printf("%s write perm of broker[%s] in name server[%s] Failed\n", verb, name, addr)
				return err
			}
			c.printf("%s write perm of broker[%s] in name server[%s] OK, %d\n", verb, name, addr, topics)
			return nil
		})
	}
}

func getNamesrvConfig(c *call) error {
	if err := c.namesKnown(); err != nil {
		return err
	}
	return c.printConfigs(c.names, admin.NameServer)
}

func updateNamesrvConfig(c *call) error {
	err := c.eachName(func(addr string) error { return c.set(addr, admin.NameServer) })
	named := ""
	if c.has("n") {
		named = "[" + strings.Join(c.names, ", ") + "]"
	}
	return c.confirm(err, "update name server config success!%s\n%s : %s\n", named, c.given["k"], c.given["v"])
}

func addBroker(c *call) error {
	return c.tellContainer("add broker to", protocol.CodeAddBroker, &protocol.AddBrokerRequestHeader{ConfigPath: c.given["b"]})
}

func removeBroker(c *call) error {
	parts := strings.Split(c.given["b"], ":")
	id, err := strconv.ParseInt(parts[len(parts)-1], 10, 64)
	if len(parts) != 3 || err != nil {
		return usagef("-b %s: want CLUSTER:BROKER:ID", c.given["b"])
	}
	return c.tellContainer("remove broker from", protocol.CodeRemoveBroker,
		&protocol.RemoveBrokerRequestHeader{BrokerClusterName: parts[0], BrokerName: parts[1], BrokerID: id})
}

// tellContainer waits longer than for other answers: brokers start and stop meanwhile.
func (c *call) tellContainer(what string, code protocol.RequestCode, header protocol.Header) error {
	err := c.exec(c.slowNode(c.given["c"], 4*askTimeout), protocol.NewRequest(code, header))
	return c.confirm(err, "%s %s success\n", what, c.given["c"])
}
