package profiles

import (
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/internal/activemq"
	"rmqbench/profiles/internal/kafka"
	"rmqbench/profiles/internal/rabbitmq"
	"rmqbench/profiles/internal/rocketmq"
	"rmqbench/profiles/target"
)

// systems has the adapter of each system, and the kinds of its started nodes.
var systems = map[System]struct {
	newAdapter func(*target.Spec, target.Options) target.Adapter
	kinds      []Kind
}{
	target.RocketMQ: {rocketmq.New, []Kind{Go, Java}},
	target.ActiveMQ: {activemq.NewClassic, []Kind{Java}},
	target.Artemis:  {activemq.NewArtemis, []Kind{Java}},
	target.Kafka:    {kafka.New, []Kind{Java}},
	target.RabbitMQ: {rabbitmq.New, []Kind{target.Erlang}},
}

// systemNames returns the values of the key system, sorted.
func systemNames() (names []string) {
	for s := range systems {
		names = append(names, s.String())
	}
	slices.Sort(names)
	return names
}

func (p *Profile) adapter(opt Options) target.Adapter {
	return systems[p.System].newAdapter(p.spec(),
		target.Options{Overrides: opt.Overrides, Command: opt.Command, Admin: opt.Admin, TLS: opt.TLS, Notice: opt.Notice})
}

// CheckOverride returns an error if users may not set a key for all brokers of p.
func (p *Profile) CheckOverride(key string) error { return p.adapter(Options{}).CheckKey(key, true) }

// IsRocketMQ reports whether the system is RocketMQ, and not one of the other systems, such as Kafka.
func (p *Profile) IsRocketMQ() bool { return p.System == target.RocketMQ }

// TakesRocketMQSettings reports whether p starts brokers that are configured with the keys of RocketMQ's broker.conf.
func (p *Profile) TakesRocketMQSettings() bool { return p.IsRocketMQ() && len(p.Topology().Groups) > 0 }

// CheckOtherSystem returns an error if the profile of another system has keys that only RocketMQ has, or nodes that form
// no cluster.
func (p *Profile) CheckOtherSystem() error {
	if p.IsRocketMQ() {
		return nil
	}

	given := map[string]bool{
		"namesrv": p.NamesNameServers(), "cluster": p.Cluster != "", "namespace": p.Namespace != "", "maxDisk": p.MaxDisk != 0,
		"pods": p.Pods != target.Pods{}, "provision": p.ClientOnly(), "allowSharedGroups": len(p.SharedGroups) > 0,
		"acl": p.ACL != "", "proxy": len(p.ProxySettings) > 0 || slices.ContainsFunc(p.Nodes, NodeSpec.IsProxy),
		"conf": slices.ContainsFunc(p.Nodes, func(n NodeSpec) bool { return n.Conf != "" }),
	}

	for _, key := range slices.Sorted(maps.Keys(given)) {
		if given[key] {
			return i18n.Errorf("%s applies only to RocketMQ, not to %s: leave it out", key, p.System)
		}
	}

	if len(p.spec().WithRole(RoleBroker)) < len(p.Nodes) {
		return i18n.Errorf("nodes: all nodes of %s have the role broker", p.System)
	}
	return p.kind().checkOtherSystemNodes()
}

// TuneForDurability adds the client options for p.Durability to p. It returns the broker settings for that promise,
// which belong into Options.Overrides; an external cluster has none. The error says why the promise cannot be given.
func (p *Profile) TuneForDurability() (broker map[string]string, err error) {
	tuning, err := p.kind().tune()
	if err != nil {
		return nil, err
	}

	for key, value := range tuning.Client {
		p.SetClientOption(key, value)
	}
	return tuning.Broker, nil
}

// SetClientOption sets an option of the driver.
func (p *Profile) SetClientOption(key, value string) {
	if p.Client == nil {
		p.Client = map[string]string{}
	}
	p.Client[key] = value
}

// Promise returns the durability that p gives if its brokers have these settings in addition to the profile's.
func (p *Profile) Promise(broker map[string]string) target.Promise { return p.kind().promise(broker) }
