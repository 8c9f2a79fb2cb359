package admin

import (
	"errors"
	"runtime"
	"slices"
	"strconv"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// updateConfig handles UPDATE_BROKER_CONFIG, whose body has lines key=value.
func (p *Processor) updateConfig(r *remoting.Request) {
	changes, err := conf.Parse("request of "+r.Conn.Remote().String(), r.Body)
	if err != nil {
		r.Error(protocol.RespSystemError, "string2Properties error")
		return
	}
	before := p.Config.Get()
	if remark := p.roleChangeRemark(changes); remark != "" {
		r.Error(protocol.RespInvalidParameter, remark)
		return
	}
	problems, err := p.Config.Update(changes, conf.BlackList(before.ConfigBlackList, "rocketmqHome", "configBlackList", "brokerConfigPath")...)
	if errors.Is(err, conf.ErrBlacklisted) {
		r.Error(protocol.RespNoPermission, "Can not update config in black list.")
		return
	}
	if err != nil {
		r.Error(protocol.RespInvalidParameter, err.Error())
		return
	}
	conf.Warn(p.Log, problems)
	after := p.Config.Get()
	p.configVersion.Add(1)
	if path := after.BrokerConfigPath; path != "" {
		meta.LogUnsaved(p.Log, "settings", p.Config.Save(path))
	}
	if after.NamesrvAddr != before.NamesrvAddr || after.LocateSettings != before.LocateSettings {
		p.Registrar.Refresh()
	}
	if after.BrokerPermission != before.BrokerPermission {
		p.Topics.NextVersion()
		p.Registrar.RegisterAll()
		p.Registrar.Await(RouteWait)
	}
	r.Reply(r.Response())
}

// getConfig handles GET_BROKER_CONFIG.
func (p *Processor) getConfig(r *remoting.Request) {
	version := protocol.DataVersion{Counter: p.configVersion.Load(), Timestamp: p.Started.UnixMilli()}
	resp := r.Response()
	resp.Header = &protocol.GetBrokerConfigResponseHeader{Version: string(protocol.Marshal(&version))}
	resp.Body = []byte(p.Config.Lines() + toolSettings(p.Config.Get()))
	r.Reply(resp)
}

// toolSettings returns settings that mqadmin's exportConfigs and exportMetrics read, but that this
// broker does not have. They are written last, so that they override the same keys from the
// configuration file.
func toolSettings(cfg *config.Config) string {
	return conf.Format(map[string]string{
		"clientCallbackExecutorThreads": number(runtime.NumCPU()),                  // shown as cpuNum
		"useTLS":                        strconv.FormatBool(cfg.UsesTLS(cfg.Mode)), // of connections to other nodes
	})
}

// roleChangeRemark returns a remark if the changes would turn a master into a slave or the reverse, else "".
// Switching between ASYNC_MASTER and SYNC_MASTER is allowed.
func (p *Processor) roleChangeRemark(changes *conf.Properties) string {
	role, given := changes.Get("brokerRole")
	id, numbered := changes.Get("brokerId")
	if given && (!slices.Contains(config.Roles, role) || (role == config.RoleSlave) == p.Role.IsMaster()) || numbered && id != number(p.Role.BrokerID()) {
		return "brokerRole and brokerId do not change at run time: change them in the configuration file and start the broker again, " +
			"or run it with enableControllerMode and use mqadmin electMaster"
	}
	return ""
}
