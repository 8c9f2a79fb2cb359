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
	kvNamespaceFlag = flag{"s", "namespace", "namespace of the entry", required}
	kvKeyFlag       = flag{"k", "key", "name of the entry", required}
	brokerNameFlag  = flag{"b", "brokerName", "name of the broker", required}
	containerFlag   = flag{"c", "brokerContainerAddr", "`HOST:PORT` of the container", required}
)

var namesrvCommands = []command{
	{
		name:    "updateKvConfig",
		summary: "set a key-value entry at the name servers",
		flags: flags{
			kvNamespaceFlag,
			kvKeyFlag,
			{"v", "value", "its new value", required | allowEmpty},
		},
		run: updateKV,
	},
	{
		name:    "deleteKvConfig",
		summary: "delete a key-value entry at the name servers",
		flags:   flags{kvNamespaceFlag, kvKeyFlag},
		run:     deleteKV,
	},
	{
		name:    "wipeWritePerm",
		summary: "make a broker read-only in the routes",
		flags:   flags{brokerNameFlag},
		run:     writePermCommand("wipe", admin.Client.WipeWritePerm),
	},
	{
		name:    "addWritePerm",
		summary: "make a broker writable in the routes again",
		flags:   flags{brokerNameFlag},
		run:     writePermCommand("add", admin.Client.AddWritePerm),
	},
	{
		name:    "getNamesrvConfig",
		summary: "show the settings of the name servers",
		run:     getNamesrvConfig,
	},
	{
		name:    "updateNamesrvConfig",
		summary: "change a setting of the name servers",
		flags:   settingFlags,
		run:     updateNamesrvConfig,
	},
	{
		name:    "addBroker",
		summary: "start a broker in a broker container",
		flags: flags{
			containerFlag,
			{"b", "brokerConfigPath", "path of the broker's configuration file on the container's host", required},
		},
		run: addBroker,
	},
	{
		name:    "removeBroker",
		summary: "stop a broker in a broker container",
		flags: flags{
			containerFlag,
			{"b", "brokerIdentity", "which one: CLUSTER:BROKER:ID", required},
		},
		run: removeBroker,
	},
}

// forNameServers calls f for every name server, even if some calls fail.
func (c *invocation) forNameServers(f func(addr string) error) error {
	if err := c.resolveNameServers(); err != nil {
		return err
	}
	return forEach(c.nameServers, f)
}

func (c *invocation) putKV(namespace, key, value string) error {
	return c.forNameServers(func(addr string) error { return c.node(addr).PutKV(c.ctx, namespace, key, value) })
}

func updateKV(c *invocation) error {
	return c.confirm(c.putKV(c.options["s"], c.options["k"], c.options["v"]), "create or update kv config to namespace success.\n")
}

// removeKV deletes an entry. It fails if no name server has it, although they would report success.
func (c *invocation) removeKV(namespace, key string) error {
	mayHave := func(addr string) bool {
		_, err := c.node(addr).KV(c.ctx, namespace, key)
		return !protocol.IsResponseError(err, protocol.RespQueryNotFound)
	}

	if err := c.resolveNameServers(); err != nil {
		return err
	}
	if !slices.ContainsFunc(c.nameServers, mayHave) {
		return fmt.Errorf("no name server has an entry %s in %s", key, namespace)
	}
	return c.forNameServers(func(addr string) error { return c.node(addr).DeleteKV(c.ctx, namespace, key) })
}

func deleteKV(c *invocation) error {
	return c.confirm(c.removeKV(c.options["s"], c.options["k"]), "delete kv config from namespace success.\n")
}

// writePermCommand returns a command that adds or wipes a broker's write permission at every name server.
func writePermCommand(verb string, change func(admin.Client, context.Context, string) (int32, error)) func(*invocation) error {
	return func(c *invocation) error {
		name := c.options["b"]
		return c.forNameServers(func(addr string) error {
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

func getNamesrvConfig(c *invocation) error {
	if err := c.resolveNameServers(); err != nil {
		return err
	}
	return c.printConfigs(c.nameServers, admin.NameServer)
}

func updateNamesrvConfig(c *invocation) error {
	err := c.forNameServers(func(addr string) error { return c.updateSetting(addr, admin.NameServer) })
	named := ""
	if c.has("n") {
		named = "[" + strings.Join(c.nameServers, ", ") + "]"
	}
	return c.confirm(err, "update name server config success!%s\n%s : %s\n", named, c.options["k"], c.options["v"])
}

func addBroker(c *invocation) error {
	return c.sendToContainer("add broker to", protocol.CodeAddBroker, &protocol.AddBrokerRequestHeader{ConfigPath: c.options["b"]})
}

func removeBroker(c *invocation) error {
	parts := strings.Split(c.options["b"], ":")
	id, err := strconv.ParseInt(parts[len(parts)-1], 10, 64)
	if len(parts) != 3 || err != nil {
		return usagef("-b %s: want CLUSTER:BROKER:ID", c.options["b"])
	}
	return c.sendToContainer("remove broker from", protocol.CodeRemoveBroker,
		&protocol.RemoveBrokerRequestHeader{BrokerClusterName: parts[0], BrokerName: parts[1], BrokerID: id})
}

// sendToContainer uses a long timeout, because the container starts or stops a broker before it responds.
func (c *invocation) sendToContainer(what string, code protocol.RequestCode, header protocol.Header) error {
	err := c.exec(c.slowNode(c.options["c"], 4*requestTimeout), protocol.NewRequest(code, header))
	return c.confirm(err, "%s %s success\n", what, c.options["c"])
}
