package main

import (
	"fmt"
	"slices"
	"strings"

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
	{name: "wipeWritePerm", about: "have the name servers tell clients not to write to a broker", flags: flags{ofBroker}, run: writePerm("wipe", protocol.CodeWipeWritePermOfBroker)},
	{name: "addWritePerm", about: "have the name servers tell clients to write to a broker again", flags: flags{ofBroker}, run: writePerm("add", protocol.CodeAddWritePermOfBroker)},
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

// tellNames sends a request to every name server, because name servers do not share
// changes.
func (c *call) tellNames(code protocol.RequestCode, fields protocol.Fields) error {
	return c.eachName(func(addr string) error {
		_, err := c.ask(addr, code, fields, nil)
		return err
	})
}

func (c *call) putKV(namespace, key, value string) error {
	return c.tellNames(protocol.CodePutKVConfig, fields("namespace", namespace, "key", key, "value", value))
}

func updateKV(c *call) error {
	err := c.putKV(c.given["s"], c.given["k"], c.given["v"])
	if err == nil {
		c.printf("create or update kv config to namespace success.\n")
	}
	return err
}

// removeKV deletes an entry, and fails if no name server has it: they report success anyway.
func (c *call) removeKV(namespace, key string) error {
	entry := fields("namespace", namespace, "key", key)
	mayHave := func(addr string) bool {
		_, err := c.ask(addr, protocol.CodeGetKVConfig, entry, nil)
		return !protocol.IsResponseError(err, protocol.RespQueryNotFound)
	}
	if err := c.namesKnown(); err != nil {
		return err
	}
	if !slices.ContainsFunc(c.names, mayHave) {
		return fmt.Errorf("no name server has an entry %s in %s", key, namespace)
	}
	return c.tellNames(protocol.CodeDeleteKVConfig, entry)
}

func deleteKV(c *call) error {
	err := c.removeKV(c.given["s"], c.given["k"])
	if err == nil {
		c.printf("delete kv config from namespace success.\n")
	}
	return err
}

// writePerm returns a command that has the name servers add or wipe the permission to write to a broker.
func writePerm(verb string, code protocol.RequestCode) func(*call) error {
	return func(c *call) error {
		name := c.given["b"]
		return c.eachName(func(addr string) error {
			resp, err := c.ask(addr, code, fields("brokerName", name), nil)
			topics := ""
			if err == nil {
				topics, _ = resp.Fields.Get(verb + "TopicCount")
			}
			if topics == "0" {
				err = fmt.Errorf("%s has no topics of a broker %s; `mqadmin clusterList` shows the brokers", addr, name)
			}
			if err != nil {
				c.printf("%s write perm of broker[%s] in name server[%s] Failed\n", verb, name, addr)
				return err
			}
			c.printf("%s write perm of broker[%s] in name server[%s] OK, %s\n", verb, name, addr, topics)
			return nil
		})
	}
}

func getNamesrvConfig(c *call) error {
	if err := c.namesKnown(); err != nil {
		return err
	}
	return c.printConfigs(c.names, protocol.CodeGetNamesrvConfig)
}

func updateNamesrvConfig(c *call) error {
	err := c.eachName(func(addr string) error {
		return c.set(addr, protocol.CodeUpdateNamesrvConfig, protocol.CodeGetNamesrvConfig)
	})
	if err != nil {
		return err
	}
	named := ""
	if c.has("n") {
		named = "[" + strings.Join(c.names, ", ") + "]"
	}
	c.printf("update name server config success!%s\n%s : %s\n", named, c.given["k"], c.given["v"])
	return nil
}

func addBroker(c *call) error {
	return c.tellContainer("add broker to", protocol.CodeAddBroker, fields("configPath", c.given["b"]))
}

func removeBroker(c *call) error {
	parts := strings.Split(c.given["b"], ":")
	if len(parts) != 3 {
		return usagef("-b %s: want CLUSTER:BROKER:ID", c.given["b"])
	}
	return c.tellContainer("remove broker from", protocol.CodeRemoveBroker,
		fields("brokerClusterName", parts[0], "brokerName", parts[1], "brokerId", parts[2]))
}

// tellContainer waits longer than for other answers: brokers start and stop meanwhile.
func (c *call) tellContainer(what string, code protocol.RequestCode, fields protocol.Fields) error {
	_, err := c.askFor(4*askTimeout, c.given["c"], code, fields)
	if err == nil {
		c.printf("%s %s success\n", what, c.given["c"])
	}
	return err
}
